//! Parses the count of a rate as people write it: `90000`, `90,000`, `90k` or `1.5M`, and money as `0.50usd`.

use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};

use fermata_api::bounds::COUNT_MAX;
use fermata_ids::amount::{MONEY, number};

/// Warnings about amounts that were accepted. Flags are parsed before the output format is known, and
/// some of them twice, so these are collected here.
static AMBIGUITIES: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());

/// Returns the warnings about the amounts that were parsed since the last call.
pub(crate) fn take_ambiguities() -> BTreeSet<String> {
    std::mem::take(&mut AMBIGUITIES.lock().unwrap_or_else(PoisonError::into_inner))
}

/// In much of Europe, `2.000` is two thousand.
fn ambiguity(amount: &str, count: u64) -> Option<String> {
    let (whole, fraction) = amount.split_once('.')?;
    let grouped = ungrouped(&format!("{whole},{fraction}"))?;
    grouped.parse::<u64>().ok()?;
    Some(format!(
        "{amount}usd has a decimal point, so it is read as {}; for {grouped} dollars, write {grouped}usd",
        number(MONEY, count)
    ))
}

pub(super) fn count(text: &str, least: u64) -> Result<u64, String> {
    if text
        .strip_suffix('m')
        .is_some_and(|number| parse(&format!("{number}M"), 0).is_some())
    {
        return Err("m is ambiguous, since it also means minutes; write M for millions".to_owned());
    }
    let count = parse(text, 0).filter(|count| (least..=COUNT_MAX).contains(count));
    count.ok_or_else(|| {
        format!("expected an integer from {least} to {COUNT_MAX}, such as 500, 90,000, 90k or 1.5M")
    })
}

/// Parses `AMOUNTusd` as millionths of a dollar. `None` if the text is not meant as money.
pub(super) fn money(text: &str, least: u64) -> Option<Result<u64, String>> {
    let amount = text
        .strip_suffix("usd")
        .or_else(|| text.strip_suffix("USD"));
    let amount = amount.or(text.contains('$').then_some(text))?;
    let count = parse(amount.trim_end(), 6).filter(|count| (least..=COUNT_MAX).contains(count));
    if let Some(warning) = count.and_then(|count| ambiguity(amount.trim_end(), count)) {
        AMBIGUITIES
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .insert(warning);
    }
    let [least, most] = [least, COUNT_MAX].map(format_money);
    let allowed = format!(
        "expected money such as 500usd or 0.50usd, from {least} to {most}, with no unit or $"
    );
    Some(count.ok_or(allowed))
}

/// The syntax that [`money`] parses.
pub(crate) fn format_money(count: u64) -> String {
    let (whole, digits) = (count / 1_000_000, format!("{:06}", count % 1_000_000));
    match digits.trim_end_matches('0') {
        "" => format!("{whole}usd"),
        fraction => format!("{whole}.{fraction:0<2}usd"),
    }
}

/// The number times ten to the power of `decimals`, if that is an integer.
fn parse(text: &str, decimals: usize) -> Option<u64> {
    let text = text.strip_prefix('+').unwrap_or(text);
    let mut suffixes = [('k', 3), ('K', 3), ('M', 6), ('B', 9), ('G', 9)].into_iter();
    let scaled =
        suffixes.find_map(|(suffix, zeros)| Some((text.strip_suffix(suffix)?, zeros + decimals)));
    let (number, zeros) = scaled.unwrap_or((text, decimals));
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    // The comma of `1,500k` may be a decimal one.
    let whole = scaled.map_or_else(|| ungrouped(whole), |_| Some(whole.to_owned()))?;
    let digits = format!("{whole}{fraction:0<zeros$}");
    let is_valid = !whole.is_empty() && !number.ends_with('.') && fraction.len() <= zeros;
    (is_valid && digits.bytes().all(|byte| byte.is_ascii_digit())).then(|| digits.parse().ok())?
}

/// Accepts only groups of three, because the comma of `1,5` or `0,500` is a decimal one.
fn ungrouped(text: &str) -> Option<String> {
    let groups = Vec::from_iter(text.split([',', '_']));
    let (first, rest) = groups.split_first()?;
    let is_grouped = (1..=3).contains(&first.len())
        && !first.starts_with('0')
        && rest.iter().all(|group| group.len() == 3);
    (rest.is_empty() || is_grouped).then(|| groups.concat())
}
