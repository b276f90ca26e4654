//! Parses and prints the rates of a quota: `[UNIT=]COUNT/LENGTH[,OPTION=VALUE]...`.

use clap::ValueEnum as _;
use fermata_api::bounds::WINDOW_S_MAX;
use fermata_api::limits::Style;
use fermata_api::named_quotas::{Period, QuotaRate, TIME_ZONE_DEFAULT, UNIT_DEFAULT};
use fermata_ids::amount::MONEY;

use super::arguments::unit;
use super::count::{count, format_money, money};
use super::rate::{StyleArg, split_rate, window_s};
use crate::text::json_name;

const PERIODS: [Period; 3] = [Period::Day, Period::Week, Period::Month];

/// Parses a rate. Options that the text omits stay unset.
pub(crate) fn quota_rate(text: &str) -> Result<QuotaRate, String> {
    let (mut rate, options) = split_options(text, 1)?;
    for option in options {
        set_option(&mut rate, option)?;
    }
    if rate.burst.is_some() && *rate.style.get_or_insert(Style::TokenBucket) != Style::TokenBucket {
        return Err("burst requires style=token_bucket".to_owned());
    }
    Ok(rate)
}

/// The name of the rate that a text such as `tokens=none/month` lifts. `None` if it has a count.
pub(crate) fn lifted_rate(text: &str) -> Option<Result<String, String>> {
    let (size, length) = split_rate(text)?;
    let unit = size
        .strip_suffix("none")
        .filter(|it| it.is_empty() || it.ends_with('='))?;
    Some(quota_rate(&format!("{unit}1/{length}")).map(|rate| rate.name()))
}

/// Parses the rate of an override, whose count may be 0.
pub(crate) fn overriding_rate(text: &str) -> Result<QuotaRate, String> {
    let (rate, options) = split_options(text, 0)?;
    if options.is_empty() {
        Ok(rate)
    } else {
        Err("an override changes only the count; use `fermata quota set` for options".to_owned())
    }
}

/// Parses a rate whose count is a credit.
pub(crate) fn credited_rate(text: &str) -> Result<QuotaRate, String> {
    let (rate, options) = split_options(text, 1)?;
    if options.is_empty() {
        Ok(rate)
    } else {
        Err("a credit takes no options; it follows the budget's own calendar".to_owned())
    }
}

fn split_options(text: &str, least: u64) -> Result<(QuotaRate, Vec<&str>), String> {
    let (size, mut rest) = split_rate(text)
        .ok_or("expected [UNIT=]COUNT/LENGTH, such as 500/1m, tokens=50M/month or 500usd/month")?;
    let (unit, count) = match money(size, least) {
        Some(count) => (MONEY.to_owned(), count),
        None => split_unit(size).map(|(unit, size)| (unit, count(size, least)))?,
    };
    let count = count.map_err(|allowed| format!("count: {allowed}"))?;
    let mut options = Vec::new();
    for (comma, _) in rest.rmatch_indices(',') {
        // A comma before a digit separates thousands.
        if !rest[comma + 1..].starts_with(|next: char| next.is_ascii_digit()) {
            options.insert(0, &rest[comma + 1..]);
            rest = &rest[..comma];
        }
    }
    Ok((with_length(count, rest)?.with_unit(unit), options))
}

/// Parses `[UNIT/]LENGTH` or `UNIT=LENGTH`, which identifies a rate within its list. The count means
/// nothing.
pub(crate) fn rate_name(text: &str) -> Result<QuotaRate, String> {
    // People who type `500usd/month` need not know the name of its unit.
    if let Ok(rate) = quota_rate(text)
        && rate.unit == MONEY
    {
        return Ok(rate);
    }
    let text = text.replacen('/', "=", 1);
    let (unit, length) = split_unit(&text)?;
    Ok(with_length(1, length)?.with_unit(unit))
}

/// Whether two rates have the same unit and length (S78).
pub(crate) fn is_same_rate(one: &QuotaRate, two: &QuotaRate) -> bool {
    (&one.unit, one.per_seconds, one.period) == (&two.unit, two.per_seconds, two.period)
}

/// The syntax that [`quota_rate`] parses, without defaults.
pub(crate) fn format_rate(rate: &QuotaRate) -> String {
    let style = rate.style.filter(|style| *style != Style::Sliding);
    let zone = rate
        .time_zone
        .as_ref()
        .filter(|it| *it != TIME_ZONE_DEFAULT);
    let size = match rate.unit.as_str() {
        MONEY => format_money(rate.count),
        UNIT_DEFAULT => rate.count.to_string(),
        unit => format!("{unit}={}", rate.count),
    };
    let parts = [
        Some(format!("{size}/{}", length(rate))),
        style.map(|style| format!("style={}", json_name(&style))),
        rate.burst.map(|burst| match rate.unit.as_str() {
            MONEY => format!("burst={}", format_money(burst)),
            _ => format!("burst={burst}"),
        }),
        zone.map(|zone| format!("time_zone={zone}")),
        rate.starts_on.map(|day| format!("starts_on={day}")),
    ];
    Vec::from_iter(parts.into_iter().flatten()).join(",")
}

/// The syntax that [`rate_name`] parses.
pub(crate) fn format_rate_name(rate: &QuotaRate) -> String {
    rate.name()
}

fn split_unit(text: &str) -> Result<(String, &str), String> {
    let (name, rest) = text.split_once('=').unwrap_or((UNIT_DEFAULT, text));
    let name = unit(name).map_err(|allowed| format!("unit: {allowed}"))?;
    Ok((name, rest))
}

fn with_length(count: u64, length: &str) -> Result<QuotaRate, String> {
    if let Some(period) = PERIODS.into_iter().find(|it| it.as_str() == length) {
        return Ok(QuotaRate::per_period(count, period));
    }
    let per_seconds = window_s(length).ok_or_else(|| {
        format!(
            "length: expected day, week, month, or a duration such as 1m, from 1 to \
             {WINDOW_S_MAX} s (7 days)"
        )
    })?;
    Ok(QuotaRate::new(count, per_seconds))
}

fn set_option(rate: &mut QuotaRate, option: &str) -> Result<(), String> {
    let (name, value) = option.split_once('=').unwrap_or((option, ""));
    let is_repeated = match (name, rate.period) {
        ("style", None) => {
            let style = StyleArg::from_str(value, false)
                .map_err(|_| "style: expected sliding, fixed or token_bucket")?;
            rate.style.replace(style.into()).is_some()
        }
        ("burst", None) => {
            let burst = money(value, 1).filter(|_| rate.unit == MONEY);
            let burst = burst
                .unwrap_or_else(|| count(value, 1))
                .map_err(|it| format!("burst: {it}"))?;
            rate.burst.replace(burst).is_some()
        }
        ("starts_on", Some(Period::Month)) => {
            let day = value.parse().ok().filter(|day| (1..=31).contains(day));
            rate.starts_on
                .replace(day.ok_or("starts_on: expected a day from 1 to 31")?)
                .is_some()
        }
        ("time_zone", Some(_)) if value.is_empty() => {
            return Err("time_zone: expected an IANA name such as Europe/Berlin".to_owned());
        }
        ("time_zone", Some(_)) => rate.time_zone.replace(value.to_owned()).is_some(),
        _ => {
            return Err(format!(
                "invalid option {name:?}: a duration takes style and burst, and a day, week or \
                 month takes time_zone; a month also takes starts_on"
            ));
        }
    };
    if is_repeated {
        return Err(format!("{name} is given twice"));
    }
    Ok(())
}

fn length(rate: &QuotaRate) -> String {
    rate.name().split_off(rate.unit.len() + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn printed_rates_parse_to_the_same_rate() {
        for (text, printed) in [
            ("500/60", "500/1m"),
            ("requests=5/1m30s", "5/90s"),
            ("5/24h,style=fixed", "5/1d,style=fixed"),
            ("5/day", "5/day"),
            ("microusd=500M/month", "500usd/month"),
            ("0.5usd/day", "0.50usd/day"),
            ("5,000.000001 USD per week", "5000.000001usd/week"),
            ("1.5kusd/month", "1500usd/month"),
            ("usd=500/month", "usd=500/month"),
            ("gb=9/s,burst=2", "gb=9/1s,style=token_bucket,burst=2"),
            ("5/week,time_zone=Etc/GMT+1", "5/week,time_zone=Etc/GMT+1"),
        ] {
            let rate = quota_rate(text).expect(text);
            assert_eq!(format_rate(&rate), printed);
            assert_eq!(quota_rate(printed).as_ref(), Ok(&rate));
            let name = rate_name(&format_rate_name(&rate)).expect(text);
            assert!(is_same_rate(&name, &rate), "{text}");
        }
    }

    #[test]
    fn ambiguous_money_is_rejected() {
        for size in [
            "$500",
            "500$",
            "usd",
            "0usd",
            ".5usd",
            "5.usd",
            "0,50usd",
            "-5usd",
            "0.0000001usd",
            "tokens=5usd",
            "1000001usd",
            "5musd",
        ] {
            let error = quota_rate(&format!("{size}/day")).expect_err(size);
            assert!(error.contains("such as 500usd"), "{size}: {error}");
        }
    }
}
