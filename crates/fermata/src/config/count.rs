//! Parses the count of a rate as people write it: `90000`, `90,000`, `90k` or `1.5M`.

use fermata_api::bounds::COUNT_MAX;

pub(super) fn count(text: &str, least: u64) -> Result<u64, String> {
    if text
        .strip_suffix('m')
        .is_some_and(|number| parse(&format!("{number}M")).is_some())
    {
        return Err("m is ambiguous, since it also means minutes; write M for millions".to_owned());
    }
    let count = parse(text).filter(|count| (least..=COUNT_MAX).contains(count));
    count.ok_or_else(|| {
        format!("expected an integer from {least} to {COUNT_MAX}, such as 500, 90,000, 90k or 1.5M")
    })
}

fn parse(text: &str) -> Option<u64> {
    let text = text.strip_prefix('+').unwrap_or(text);
    let suffixes = [('k', 3), ('K', 3), ('M', 6), ('B', 9), ('G', 9)].into_iter();
    let mut scaled =
        suffixes.filter_map(|(suffix, zeros)| Some((text.strip_suffix(suffix)?, zeros)));
    let digits = match scaled.next() {
        Some((number, zeros)) => {
            let (whole, fraction) = number.split_once('.').unwrap_or((number, "0"));
            let is_whole = !whole.is_empty() && (1..=zeros).contains(&fraction.len());
            is_whole.then(|| format!("{whole}{fraction:0<zeros$}"))?
        }
        None => ungrouped(text)?,
    };
    digits
        .bytes()
        .all(|byte| byte.is_ascii_digit())
        .then(|| digits.parse().ok())?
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
