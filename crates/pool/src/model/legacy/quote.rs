//! Quotes text in format 1 audit records. It enters the digest, so the output may not change.

use super::escaped::RANGES;
use alloc::format;
use alloc::string::String;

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
}
