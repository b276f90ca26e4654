//! Text that the state stores. It enters the digest, so no output here may change.

use super::escaped::RANGES;
use crate::model::limits::{Align, Style};
use crate::model::rate::Rate;
use alloc::format;
use alloc::string::{String, ToString};

// The settings that a job's mismatch warnings name (S35).
pub(crate) const AMOUNT: &str = "amount";

pub(crate) const RATE: &str = "rate";

pub(crate) const QUEUE_AMOUNT: &str = "queue amount";

/// Describes a rate in a mismatch warning (S35).
pub(crate) fn rate(rate: Option<Rate>) -> String {
    let Some(rate) = rate else {
        return "none".to_string();
    };
    let size = format!("{} per {} s", rate.count, rate.window_s);
    match (rate.style, rate.align) {
        (Style::Fixed, Align::Local) => format!("{size}, fixed, local"),
        (Style::Fixed, Align::Utc) => format!("{size}, fixed, utc"),
        (Style::Sliding, _) => format!("{size}, sliding"),
        (Style::TokenBucket, _) => format!("{size}, token bucket of {}", rate.burst),
    }
}

/// Quotes and escapes text. Unlike `{:?}`, the result does not depend on the compiler.
pub(crate) fn quote(text: &str) -> String {
    let mut quoted = String::from('"');
    for character in text.chars() {
        let code = u32::from(character);
        match character {
            '\0' => quoted.push_str("\\0"),
            '\t' => quoted.push_str("\\t"),
            '\n' => quoted.push_str("\\n"),
            '\r' => quoted.push_str("\\r"),
            '"' | '\\' => quoted.extend(['\\', character]),
            _ if is_escaped(code) => quoted.push_str(&format!("\\u{{{code:x}}}")),
            _ => quoted.push(character),
        }
    }
    quoted.push('"');
    quoted
}

fn is_escaped(code: u32) -> bool {
    let position = RANGES.partition_point(|&(_, last)| last < code);
    RANGES
        .get(position)
        .is_some_and(|&(first, _)| first <= code)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_character_is_quoted_as_in_the_first_release() {
        assert_eq!(quote("it's \"é\"\n\u{301}"), r#""it's \"é\"\n\u{301}""#);
        // Length and FNV-1a hash of `format!("{all:?}")` under Rust 1.95.
        let all: String = ('\0'..=char::MAX).collect();
        let quoted = quote(&all);
        let hash = quoted
            .bytes()
            .fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| {
                (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
            });
        assert_eq!((quoted.len(), hash), (9_220_196, 0x2668_b513_9b22_f1ee));
    }

    #[test]
    fn mismatch_warnings_keep_their_wording() {
        let of = |style, align| {
            rate(Some(Rate {
                count: 5,
                window_s: 60,
                style,
                align,
                burst: 2,
            }))
        };
        assert_eq!(
            [AMOUNT, RATE, QUEUE_AMOUNT],
            ["amount", "rate", "queue amount"]
        );
        assert_eq!(rate(None), "none");
        assert_eq!(of(Style::Fixed, Align::Local), "5 per 60 s, fixed, local");
        assert_eq!(of(Style::Fixed, Align::Utc), "5 per 60 s, fixed, utc");
        assert_eq!(of(Style::Sliding, Align::Utc), "5 per 60 s, sliding");
        assert_eq!(
            of(Style::TokenBucket, Align::Utc),
            "5 per 60 s, token bucket of 2"
        );
    }
}
