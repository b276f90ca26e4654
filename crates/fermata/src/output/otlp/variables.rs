//! Parses `OTEL_*` variables by the rules of the OpenTelemetry specification.
//!
//! An empty variable is unset, enum values ignore case, and an invalid value is ignored with a
//! warning. The SDK follows these rules only in part.

use std::fmt::Display;
use std::ops::RangeInclusive;
use std::str::FromStr;

use percent_encoding::percent_decode_str;

pub(super) struct Variables<'a> {
    lookup: &'a dyn Fn(&str) -> Option<String>,
    /// Collected, because logging starts after the exporter.
    warnings: &'a mut Vec<String>,
}

impl<'a> Variables<'a> {
    pub(super) fn new(
        lookup: &'a dyn Fn(&str) -> Option<String>,
        warnings: &'a mut Vec<String>,
    ) -> Self {
        Self { lookup, warnings }
    }

    /// The name and value of the first variable that is set.
    pub(super) fn text(&self, names: &[&'static str]) -> Option<(&'static str, String)> {
        names.iter().find_map(|&name| {
            let value = (self.lookup)(name).filter(|value| !value.is_empty())?;
            Some((name, value))
        })
    }

    /// The first valid value. Warnings do not quote the others, which may hold credentials.
    pub(super) fn parsed<T>(
        &mut self,
        names: &[&'static str],
        expected: &str,
        parse: impl Fn(&str) -> Option<T>,
    ) -> Option<T> {
        names.iter().find_map(|&name| {
            let (_, text) = self.text(&[name])?;
            let value = parse(text.trim());
            if value.is_none() {
                self.warn(format!("ignoring {name}: expected {expected}"));
            }
            value
        })
    }

    pub(super) fn choice(
        &mut self,
        names: &[&'static str],
        choices: &[&'static str],
    ) -> Option<&'static str> {
        self.parsed(names, &choices.join(" or "), |text| {
            let mut choices = choices.iter().copied();
            choices.find(|choice| choice.eq_ignore_ascii_case(text))
        })
    }

    pub(super) fn number<T: Display + FromStr + PartialOrd>(
        &mut self,
        names: &[&'static str],
        range: &RangeInclusive<T>,
    ) -> Option<T> {
        let expected = format!("a number from {} to {}", range.start(), range.end());
        self.parsed(names, &expected, |text| {
            text.parse().ok().filter(|number| range.contains(number))
        })
    }

    pub(super) fn warn(&mut self, message: String) {
        self.warnings.push(message);
    }
}

/// Splits `key=value,…` into trimmed parts. An entry without a key or `=` yields `None`.
pub(super) fn pairs(list: &str) -> impl Iterator<Item = Option<(&str, &str)>> {
    let entries = list.split(',').filter(|entry| !entry.trim().is_empty());
    entries.map(|entry| {
        let (key, value) = entry.split_once('=')?;
        Some((key.trim(), value.trim())).filter(|(key, _)| !key.is_empty())
    })
}

/// Returns `None` for an incomplete escape or invalid UTF-8.
pub(super) fn percent_decode(text: &str) -> Option<String> {
    let is_escape = |rest: &str| rest.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2;
    let decoded = percent_decode_str(text).decode_utf8().ok()?;
    text.split('%')
        .skip(1)
        .all(is_escape)
        .then(|| decoded.into_owned())
}
