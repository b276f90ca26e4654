//! Converts the flags of `fermata exec` to inline limits (S2, S4).

use std::time::Duration;

use clap::ValueEnum;
use fermata_api::bounds::{AMOUNT_MAX, COUNT_MAX};
use fermata_api::limits::{Align, JobLimit, Limit, Mode, QueueLimit, Style};
use fermata_client::Client;
use tokio::time::timeout;
use tracing::warn;

use crate::config::arguments::{key, number};
use crate::config::rate::{Rate, StyleArg, rate};
use crate::error::CommandError;

/// Window lengths that can be aligned to local time (S3).
const LOCAL_WINDOWS_S: [u64; 4] = [1, 60, 3_600, 86_400];

/// A warning is not worth a longer delay of the exit.
const LOOKUP_TIME_MAX: Duration = Duration::from_secs(1);

/// Warns if the event has retries, since `exec` runs its command once.
pub(super) async fn warn_of_retries(client: &Client, event: Option<&str>) {
    let Some(event) = event else { return };
    let retries = |limit: &Limit| matches!(limit, Limit::Retry(it) if it.enabled && it.amount > 0);
    if let Ok(Ok(stored)) = timeout(LOOKUP_TIME_MAX, client.get_event(event)).await
        && stored.limits.iter().any(retries)
    {
        warn!(
            event,
            "exec does not retry a failed command; only workers apply the event's retries"
        );
    }
}

#[derive(Debug, clap::Args)]
pub(super) struct LimitArgs {
    /// Name of a limit that the following flags define, instead of --quota; all commands and jobs
    /// with the same key share it
    #[arg(long, value_name = "KEY", value_parser = key)]
    key: Option<String>,
    /// Maximum number of concurrent commands
    #[arg(
        long,
        value_name = "NUMBER",
        value_parser = number(1..=AMOUNT_MAX)
    )]
    max: Option<u64>,
    /// Maximum starts per window, such as 10/s, 100/m, 5/1h30m or 100/60 (seconds)
    #[arg(long, value_name = "STARTS/WINDOW", value_parser = rate)]
    rate: Option<Rate>,
    /// Rate algorithm: `fixed` resets at clock boundaries, `sliding` limits every interval of the
    /// window's length, `token_bucket` paces starts [default: sliding, or token_bucket with --burst, or
    /// fixed with --align or per `day`]
    #[arg(long, value_enum, value_name = "STYLE", requires = "rate")]
    style: Option<StyleArg>,
    /// Align fixed windows to the nodes' local time or to the Unix epoch [default: local with
    /// --style fixed and a window of 1, 60, 3600 or 86400 s, otherwise utc]
    #[arg(long, value_enum, value_name = "CLOCK", requires = "rate")]
    align: Option<AlignArg>,
    /// Token bucket capacity [default: the number of starts per window]
    #[arg(
        long,
        value_name = "NUMBER",
        requires = "rate",
        value_parser = number(1..=COUNT_MAX)
    )]
    burst: Option<u64>,
    /// Maximum queue length; further commands are rejected
    #[arg(
        long,
        value_name = "NUMBER",
        default_value_t = 1_000,
        value_parser = number(1..=AMOUNT_MAX)
    )]
    queue: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum AlignArg {
    Local,
    Utc,
}

impl LimitArgs {
    fn style(&self) -> Option<StyleArg> {
        let given = self.style.or(self.align.map(|_| StyleArg::Fixed));
        Some(self.rate?.style(given, self.burst.is_some()))
    }

    /// Rejects flags that do not apply to the chosen style.
    pub(super) fn validate(&self) -> Result<(), CommandError> {
        let wrong = match (self.burst, self.align) {
            (Some(burst), _) if self.style() != Some(StyleArg::TokenBucket) => {
                ("--burst", burst.to_string(), "token_bucket")
            }
            (_, Some(align)) if self.style() != Some(StyleArg::Fixed) => {
                ("--align", format!("{align:?}").to_lowercase(), "fixed")
            }
            _ => return Ok(()),
        };
        let (name, given, style) = wrong;
        Err(CommandError::Setting {
            name,
            given,
            allowed: format!("but it requires --style {style}"),
        })
    }

    /// The limits for the submission. With `--skip` there is no queue, and with `--quota` no limit.
    pub(super) fn limits(&self, is_skipping: bool) -> Vec<Limit> {
        let Some(key) = &self.key else {
            return Vec::new();
        };
        let style = self.style().map(Style::from);
        let job = JobLimit {
            rate: self.rate.map_or(0, |rate| rate.count),
            window: self.rate.map(|rate| rate.window_s),
            style,
            align: self.align(),
            burst: self.burst,
            mode: self.rate.filter(|_| is_skipping).map(|_| Mode::Skip),
            ..JobLimit::new(self.max.unwrap_or(0)).with_cap_key(key)
        };
        let queue = (!is_skipping).then(|| QueueLimit::new(self.queue).into());
        [job.into()].into_iter().chain(queue).collect()
    }

    /// Returns `None` if the server's default applies.
    fn align(&self) -> Option<Align> {
        let rate = self.rate?;
        match self.align {
            Some(AlignArg::Local) => Some(Align::Local),
            Some(AlignArg::Utc) => Some(Align::Utc),
            None if self.style() != Some(StyleArg::Fixed) => None,
            None if self.style.is_some() && LOCAL_WINDOWS_S.contains(&rate.window_s) => None,
            None => Some(Align::Utc),
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;
    use serde_json::json;

    use super::*;

    #[derive(Debug, Parser)]
    struct Line {
        #[command(flatten)]
        limits: LimitArgs,
    }

    #[test]
    fn flags_convert_to_limits() {
        let queue = json!({"enabled": true, "type": "queue", "amount": 1_000});
        let cases = [
            (
                "--max 5 --rate 100/60",
                json!({"amount": 5, "rate": 100, "window": 60, "style": "sliding"}),
            ),
            (
                "--rate 7/day",
                json!({"amount": 0, "rate": 7, "window": 86_400, "style": "fixed", "align": "utc"}),
            ),
            (
                "--rate 7/1m --style fixed",
                json!({"amount": 0, "rate": 7, "window": 60, "style": "fixed"}),
            ),
            ("--max 1", json!({"amount": 1, "rate": 0})),
            (
                "--rate 7/90s --style fixed",
                json!({"amount": 0, "rate": 7, "window": 90, "style": "fixed", "align": "utc"}),
            ),
            (
                "--rate 7/1h --align utc",
                json!({"amount": 0, "rate": 7, "window": 3_600, "style": "fixed", "align": "utc"}),
            ),
            (
                "--rate 7/90 --style sliding",
                json!({"amount": 0, "rate": 7, "window": 90, "style": "sliding"}),
            ),
            (
                "--rate 7/1m --burst 2",
                json!({"amount": 0, "rate": 7, "window": 60, "style": "token_bucket", "burst": 2}),
            ),
            (
                "--rate 7/1m --style token-bucket",
                json!({"amount": 0, "rate": 7, "window": 60, "style": "token_bucket"}),
            ),
        ];
        for (line, expected) in cases {
            let args = format!("exec --key k {line}");
            let parsed = Line::try_parse_from(args.split(' ')).expect(line);
            let mut job = expected;
            job["enabled"] = true.into();
            job["type"] = "job".into();
            job["cap_key"] = "k".into();
            let waiting = serde_json::to_value(parsed.limits.limits(false)).expect("JSON");
            assert_eq!(waiting, json!([job, queue]), "{line}");
            if job["rate"] != 0 {
                job["mode"] = "skip".into();
            }
            let skipping = serde_json::to_value(parsed.limits.limits(true)).expect("JSON");
            assert_eq!(skipping, json!([job]), "{line}");
        }
    }

    #[test]
    fn rate_parses_count_and_window() {
        let is = |count, window_s| {
            Ok(Rate {
                count,
                window_s,
                is_calendar_day: false,
            })
        };
        assert_eq!(rate("100/60"), is(100, 60));
        assert_eq!(rate("5/2h"), is(5, 7_200));
        assert_eq!(rate("10/s"), is(10, 1));
        assert_eq!(rate("1/m"), is(1, 60));
        assert_eq!(rate("1/1h30m"), is(1, 5_400));
        for wrong in [
            "",
            "100",
            "/60",
            "100/",
            "0/60",
            "100/0",
            "-1/60",
            "1/ms",
            "1.5/60",
            "1/60/2",
            "5/8d",
            "5/604801",
            "1000000000001/60",
        ] {
            assert!(rate(wrong).is_err(), "{wrong:?}");
        }
    }
}
