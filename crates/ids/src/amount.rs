//! Amounts as people read them. Money is counted in millionths of a dollar, and shown in dollars.

use alloc::format;
use alloc::string::{String, ToString};

/// The unit that counts money.
pub const MONEY: &str = "microusd";

/// Such as `$4,566.10`, or `90000` for any other unit.
#[must_use]
pub fn number(unit: &str, count: u64) -> String {
    if unit != MONEY {
        return count.to_string();
    }
    let mut whole = (count / 1_000_000).to_string();
    for at in (1..whole.len()).rev().skip(2).step_by(3) {
        whole.insert(at, ',');
    }
    // Rounds down, so that a budget with something left never reads as spent.
    let digits = format!("{:06}", count % 1_000_000);
    let decimals = if count < 1_000_000 { 6 } else { 2 };
    match digits[..decimals].trim_end_matches('0') {
        "" => format!("${whole}"),
        fraction => format!("${whole}.{fraction:0<2}"),
    }
}

/// Such as `$5`, `1 request` or `90000 tokens`. The singular of a user's own unit is unknown.
#[must_use]
pub fn with_unit(unit: &str, count: u64) -> String {
    match unit {
        MONEY => number(unit, count),
        "requests" | "starts" | "tokens" | "units" => plural(count, unit.trim_end_matches('s')),
        _ => format!("{count} {unit}"),
    }
}

/// Such as `1 job` or `2 jobs`.
#[must_use]
pub fn plural(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

/// An amount that a window counts. A window without a unit counts starts.
#[must_use]
pub fn of_window(unit: Option<&str>, count: u64) -> String {
    unit.map_or_else(|| plural(count, "start"), |unit| with_unit(unit, count))
}

/// Such as `$4 of $5` or `10 of 90000 tokens`.
#[must_use]
pub fn part(unit: &str, count: u64, whole: u64) -> String {
    format!("{} of {}", number(unit, count), with_unit(unit, whole))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn money_is_shown_in_dollars() {
        for (count, text) in [
            (0, "$0"),
            (1, "$0.000001"),
            (800, "$0.0008"),
            (500_000, "$0.50"),
            (4_999_999, "$4.99"),
            (100_001_000, "$100"),
            (4_566_100_000, "$4,566.10"),
            (1_000_000_000_000, "$1,000,000"),
        ] {
            assert_eq!(number(MONEY, count), text);
        }
        assert_eq!(part("usd", 4_566, 5_000), "4566 of 5000 usd");
    }

    #[test]
    fn only_known_units_have_a_singular() {
        assert_eq!(with_unit("requests", 1), "1 request");
        assert_eq!(with_unit("requests", 0), "0 requests");
        assert_eq!(with_unit("sms", 1), "1 sms");
    }
}
