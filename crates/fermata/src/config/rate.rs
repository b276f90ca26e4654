//! Parses `--rate` and `--style`.

use super::count::count;
use fermata_api::bounds::{COUNT_MAX, WINDOW_S_MAX};
use fermata_api::limits::Style;

use super::duration::parse_s;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Rate {
    pub(crate) count: u64,
    pub(crate) window_s: u64,
    /// Whether the window was written as `day`, which in a quota ends at midnight UTC.
    pub(crate) is_calendar_day: bool,
}

impl Rate {
    /// The style that the same text has in a quota, unless `--style` says otherwise.
    pub(crate) fn style(self, given: Option<StyleArg>, has_burst: bool) -> StyleArg {
        given.unwrap_or(match (has_burst, self.is_calendar_day) {
            (true, _) => StyleArg::TokenBucket,
            (false, true) => StyleArg::Fixed,
            (false, false) => StyleArg::Sliding,
        })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum StyleArg {
    Fixed,
    Sliding,
    #[value(name = "token_bucket", alias = "token-bucket")]
    TokenBucket,
}

impl From<StyleArg> for Style {
    fn from(style: StyleArg) -> Self {
        match style {
            StyleArg::Fixed => Self::Fixed,
            StyleArg::Sliding => Self::Sliding,
            StyleArg::TokenBucket => Self::TokenBucket,
        }
    }
}

/// Splits `COUNT/LENGTH` or `COUNT per LENGTH`.
pub(super) fn split_rate(text: &str) -> Option<(&str, &str)> {
    text.split_once(" per ").or_else(|| text.split_once('/'))
}

/// Parses the length of a window: a duration, or a unit alone.
pub(super) fn window_s(window: &str) -> Option<u64> {
    let window_s = match window {
        "s" | "sec" | "second" => Some(1),
        "m" | "min" | "minute" => Some(60),
        "h" | "hour" => Some(3_600),
        "d" | "day" => Some(86_400),
        _ => parse_s(window),
    };
    window_s.filter(|window_s| (1..=WINDOW_S_MAX).contains(window_s))
}

/// Parses `100/60`, `100/1m` or `100/m`.
pub(crate) fn rate(text: &str) -> Result<Rate, String> {
    let read = || {
        let (size, window) = split_rate(text)?;
        Some(Rate {
            count: count(size, 1).ok()?,
            window_s: window_s(window)?,
            is_calendar_day: window == "day",
        })
    };
    read().ok_or_else(|| {
        format!(
            "expected a count of 1 to {COUNT_MAX} per window of 1 to {WINDOW_S_MAX} s (7 days), \
             such as 100/60, 100/1m or 5/1h"
        )
    })
}
