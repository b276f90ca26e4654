//! The text of limit mismatch warnings. It enters the digest, so no output here may change.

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

#[cfg(test)]
mod tests {
    use super::*;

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
