//! The duration syntax of all flags: `30s`, `1h30m`, `500ms`, or a bare number in the flag's unit.

use std::ops::RangeInclusive;

const SECOND_MS: u64 = 1_000;
/// In the order in which they must appear.
const UNITS_MS: [(&str, u64); 5] = [
    ("d", 86_400_000),
    ("h", 3_600_000),
    ("m", 60_000),
    ("s", SECOND_MS),
    ("ms", 1),
];

/// Returns a parser for whole seconds in the given range.
pub(crate) fn seconds(
    allowed: RangeInclusive<u64>,
) -> impl Fn(&str) -> Result<u64, String> + Clone + Send + Sync + 'static {
    move |text| {
        let seconds = parse_s(text).filter(|seconds| allowed.contains(seconds));
        seconds.ok_or_else(|| {
            let range = match (allowed.start(), *allowed.end()) {
                (0, u64::MAX) => "in".to_owned(),
                (least, most) => format!("from {least} to {most}"),
            };
            format!("expected a duration such as 90s or 1h30m, {range} whole seconds")
        })
    }
}

/// Parses the value of a flag whose bare numbers are milliseconds.
pub(crate) fn milliseconds(text: &str) -> Result<u64, &'static str> {
    let duration_ms = text.parse().ok().or_else(|| with_units_ms(text));
    duration_ms.ok_or("expected a duration such as 500ms or 2s")
}

/// Returns `None` unless the text is a whole number of seconds.
pub(crate) fn parse_s(text: &str) -> Option<u64> {
    text.parse().ok().or_else(|| {
        let duration_ms = with_units_ms(text)?;
        duration_ms
            .is_multiple_of(SECOND_MS)
            .then_some(duration_ms / SECOND_MS)
    })
}

fn with_units_ms(mut text: &str) -> Option<u64> {
    let mut units = UNITS_MS.iter();
    let mut total_ms = 0_u64;
    loop {
        let (number, rest) = text.split_at(text.find(char::is_alphabetic)?);
        text = rest.trim_start_matches(char::is_alphabetic);
        let unit = rest.strip_suffix(text)?;
        let (_, unit_ms) = units.find(|(name, _)| *name == unit)?;
        total_ms = total_ms.checked_add(unit_ms.checked_mul(number.parse().ok()?)?)?;
        if text.is_empty() {
            return Some(total_ms);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn units_add_up_and_bare_numbers_use_the_flags_unit() {
        for (text, expected) in [
            ("0", 0),
            ("90", 90),
            ("1h30m", 5_400),
            ("1d1s", 86_401),
            ("2000ms", 2),
        ] {
            assert_eq!(parse_s(text), Some(expected), "{text}");
        }
        assert_eq!(milliseconds("90"), Ok(90));
        assert_eq!(milliseconds("1s500ms"), Ok(1_500));
    }

    #[test]
    fn ambiguous_and_out_of_range_durations_are_rejected() {
        for text in [
            "",
            "s",
            "1h30",
            "30m1h",
            "1m1m",
            "1M",
            "1é",
            "1500ms",
            "-1s",
            "999999999999999d",
        ] {
            assert_eq!(parse_s(text), None, "{text}");
        }
        assert!(seconds(3..=60)("1m1s").is_err());
    }
}
