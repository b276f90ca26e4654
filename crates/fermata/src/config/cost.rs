//! Parses `--cost`.

use fermata_api::bounds::COUNT_MAX;

use super::arguments::{number, pool};

/// Parses `[WINDOW=]N`, where N is at least 1.
pub(super) fn launch_cost(text: &str) -> Result<(Option<String>, u64), String> {
    cost(text, 1)
}

/// Parses `WINDOW=N`, where N may be 0.
pub(crate) fn actual_cost(text: &str) -> Result<(String, u64), String> {
    let (window, amount) = cost(text, 0)?;
    let window = window.ok_or("expected WINDOW=N, such as rate:tokens=900")?;
    Ok((window, amount))
}

fn cost(text: &str, least: u64) -> Result<(Option<String>, u64), String> {
    // A key may contain `=`.
    let (window, amount) = match text.rsplit_once('=') {
        Some((window, amount)) => (Some(pool(window)?), amount),
        None => (None, text),
    };
    Ok((window, number(least..=COUNT_MAX)(amount)?))
}
