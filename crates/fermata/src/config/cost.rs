//! Parses `--cost`.

use fermata_ids::amount::MONEY;

use super::arguments::{pool, unit};
use super::count::{count, money};

/// Parses `UNIT=N` or `[WINDOW=]N`. Only the cost of a unit may be 0.
pub(super) fn submission_cost(text: &str) -> Result<(Option<String>, u64), String> {
    cost(text, 1)
}

/// Parses `UNIT=N` or `WINDOW=N`, where N may be 0.
pub(crate) fn actual_cost(text: &str) -> Result<(String, u64), String> {
    let (name, amount) = cost(text, 0)?;
    let name = name.ok_or("expected UNIT=N or WINDOW=N, such as tokens=900")?;
    Ok((name, amount))
}

fn cost(text: &str, window_least: u64) -> Result<(Option<String>, u64), String> {
    if let Some(amount) = money(text, 0).filter(|_| !text.contains(':')) {
        return Ok((Some(MONEY.to_owned()), amount?));
    }
    // A key may contain `=`.
    let (name, amount, least) = match text.rsplit_once('=') {
        Some((window, amount)) if window.contains(':') => {
            (Some(pool(window)?), amount, window_least)
        }
        Some((name, amount)) => {
            let name =
                unit(name).map_err(|it| format!("unit: {it}, or a window such as rate:KEY"))?;
            (Some(name), amount, 0)
        }
        None => (None, text, window_least),
    };
    Ok((name, count(amount, least)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn costs_name_a_unit_or_a_window() {
        let named = |name: &str, amount| Ok((Some(name.to_owned()), amount));
        assert_eq!(submission_cost("input_tokens=0"), named("input_tokens", 0));
        assert_eq!(submission_cost("rate:a=b=5"), named("rate:a=b", 5));
        assert_eq!(submission_cost("0.25usd"), named("microusd", 250_000));
        assert_eq!(submission_cost("5"), Ok((None, 5)));
        assert_eq!(submission_cost("tokens=1.5k"), named("tokens", 1_500));
        let long = format!("{}=1", "a".repeat(33));
        for invalid in [
            "0",
            "rate:a=0",
            "=1",
            "Tokens=1",
            "1st=1",
            "tokens=",
            "tokens=1.5",
            &long,
        ] {
            assert!(submission_cost(invalid).is_err(), "{invalid}");
        }
    }
}
