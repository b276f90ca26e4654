//! Parsers for names and numbers on the command line.
//!
//! Validating locally lets an error name the flag. It also catches unset shell variables: an empty
//! key would mean "no key" (S11), and an empty id would change the request path.

use std::ops::RangeInclusive;
use std::str::FromStr;

use fermata_api::bounds::{ID_BYTES_MAX, KEY_BYTES_MAX};
use fermata_api::jobs::Priority;

use crate::config::scope::{ScopeKind, pool_id};
use crate::error::CommandError;

const UNIT_BYTES_MAX: usize = 32;

/// Parses a limit key (S11).
pub(crate) fn key(text: &str) -> Result<String, String> {
    let is_allowed = (1..=KEY_BYTES_MAX).contains(&text.len()) && !text.contains(char::is_control);
    is_allowed.then(|| text.to_owned()).ok_or_else(|| {
        format!("expected 1 to {KEY_BYTES_MAX} bytes of UTF-8 without control characters")
    })
}

/// Parses a resource id (S11).
pub(crate) fn id(text: &str) -> Result<String, String> {
    let is_part = |byte: u8| byte.is_ascii_alphanumeric() || b"._:-".contains(&byte);
    let is_allowed = (1..=ID_BYTES_MAX).contains(&text.len()) && text.bytes().all(is_part);
    is_allowed.then(|| text.to_owned()).ok_or_else(|| {
        format!("expected 1 to {ID_BYTES_MAX} letters, digits or characters from `._:-`")
    })
}

/// Parses the unit of a quota's rate (S78).
pub(crate) fn unit(text: &str) -> Result<String, String> {
    let is_part = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'_';
    let is_allowed = text.len() <= UNIT_BYTES_MAX
        && text.starts_with(|first: char| first.is_ascii_lowercase())
        && text.bytes().all(is_part);
    is_allowed.then(|| text.to_owned()).ok_or_else(|| {
        format!(
            "expected 1 to {UNIT_BYTES_MAX} lowercase letters, digits or underscores, starting \
             with a letter"
        )
    })
}

/// Parses a pool or rate bucket id, including its prefix.
pub(crate) fn pool(text: &str) -> Result<String, String> {
    let is_allowed = match ScopeKind::split(text) {
        Some((ScopeKind::Capacity | ScopeKind::Rate, name)) => key(name).is_ok(),
        Some((ScopeKind::Event | ScopeKind::Job, name)) => id(name).is_ok(),
        Some((ScopeKind::Node, name)) => name
            .split_once('@')
            .is_some_and(|(node, job)| id(node).is_ok() && id(job).is_ok()),
        // The server checks the parts.
        Some((ScopeKind::QuotaRate, path)) => {
            path.split('/').count() >= 3 && !path.contains(char::is_control)
        }
        None => false,
    };
    is_allowed.then(|| text.to_owned()).ok_or_else(|| {
        "expected cap:KEY, event:ID, node:NODE@JOB, job:ID, rate:KEY or quota:NAME/UNIT/LENGTH"
            .to_owned()
    })
}

/// Parses a name, or the id of a pool or rate bucket. [`ScopeKind::of`] tells them apart.
pub(crate) fn name_or_id(text: &str) -> Result<String, String> {
    match ScopeKind::of(text) {
        None => key(text).or_else(|_| pool(text)),
        Some(_) => pool(text),
    }
}

/// Parses the name of a quota or the id of a pool, and returns the id.
pub(crate) fn as_pool_id(text: &str) -> Result<String, String> {
    name_or_id(text).map(|text| pool_id(&text))
}

/// Returns a parser for integers in the given range.
pub(crate) fn number<T>(
    allowed: RangeInclusive<T>,
) -> impl Fn(&str) -> Result<T, String> + Clone + Send + Sync + 'static
where
    T: FromStr + PartialOrd + std::fmt::Display + Clone + Send + Sync + 'static,
{
    move |text| {
        let number = text.parse().ok().filter(|number| allowed.contains(number));
        number.ok_or_else(|| {
            let (least, most) = (allowed.start(), allowed.end());
            format!("expected an integer from {least} to {most}")
        })
    }
}

pub(crate) fn priority(text: &str) -> Result<Priority, String> {
    text.parse()
        .ok()
        .and_then(Priority::new)
        .ok_or_else(|| "expected an integer from -100 to 100".to_owned())
}

/// Whether a result of [`name_or_id`] is a name. Only a quota can be given with a tenant.
pub(crate) fn is_quota(target: &str, tenant: Option<&str>) -> Result<bool, CommandError> {
    match (ScopeKind::of(target), tenant) {
        (Some(_), Some(tenant)) => Err(CommandError::Setting {
            name: "--tenant",
            given: tenant.to_owned(),
            allowed: format!("but it requires the name of a quota instead of {target}"),
        }),
        (kind, _) => Ok(kind.is_none()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_and_ids_are_validated() {
        let long = |length| "x".repeat(length);
        for allowed in ["k", "crm: é", &long(128)] {
            assert_eq!(key(allowed).as_deref(), Ok(allowed));
        }
        for invalid in ["", "a\nb", "\u{7f}", "\u{85}", &long(129)] {
            assert!(key(invalid).is_err(), "{invalid:?}");
        }
        for allowed in ["w1", "A.b_c:d-9", &long(64)] {
            assert_eq!(id(allowed).as_deref(), Ok(allowed));
        }
        for invalid in ["", "a b", "a/b", "é", "..?", &long(65)] {
            assert!(id(invalid).is_err(), "{invalid:?}");
        }
    }

    #[test]
    fn pool_ids_need_a_known_prefix() {
        for allowed in [
            "cap:a b: é",
            "rate:k",
            "event:e",
            "job:j",
            "node:n@j",
            "quota:q/tokens/60s",
        ] {
            assert_eq!(pool(allowed).as_deref(), Ok(allowed));
        }
        for invalid in [
            "",
            "k",
            "cap:",
            "event:a b",
            "job:",
            "node:n",
            "node:@j",
            "quota:q",
            "x:y",
        ] {
            assert!(pool(invalid).is_err(), "{invalid:?}");
        }
    }

    #[test]
    fn numbers_must_be_integers_in_range() {
        let read = number(3..=60_u64);
        assert_eq!((read("3"), read("60")), (Ok(3), Ok(60)));
        for invalid in ["", "x", "1.5", "-3", "2", "61", "99999999999999999999"] {
            let error = read(invalid).expect_err(invalid);
            assert_eq!(error, "expected an integer from 3 to 60");
        }
    }
}
