//! Parsers for names and numbers on the command line.
//!
//! Validating locally lets an error name the flag. It also catches unset shell variables: an empty
//! key would mean "no key" (S11), and an empty id would change the request path.

use std::ops::RangeInclusive;
use std::str::FromStr;

use fermata_api::bounds::{ID_BYTES_MAX, KEY_BYTES_MAX};
use fermata_api::jobs::Priority;
use fermata_ids as ids;

use crate::error::CommandError;

const UNIT_BYTES_MAX: usize = 32;

/// Parses a limit key (S11).
pub(crate) fn key(text: &str) -> Result<String, String> {
    ids::is_key(text).then(|| text.to_owned()).ok_or_else(|| {
        format!("expected 1 to {KEY_BYTES_MAX} bytes of UTF-8 without control characters")
    })
}

/// Parses a resource id (S11).
pub(crate) fn id(text: &str) -> Result<String, String> {
    ids::is_id(text).then(|| text.to_owned()).ok_or_else(|| {
        format!("expected 1 to {ID_BYTES_MAX} letters, digits or characters from `._:-`")
    })
}

/// Parses the unit of a quota's rate (S78).
pub(crate) fn unit(text: &str) -> Result<String, String> {
    ids::is_unit(text).then(|| text.to_owned()).ok_or_else(|| {
        format!(
            "expected 1 to {UNIT_BYTES_MAX} lowercase letters, digits or underscores, starting \
             with a letter"
        )
    })
}

/// Parses a pool or rate bucket id, including its prefix.
pub(crate) fn pool(text: &str) -> Result<String, String> {
    let is_allowed = match ids::split(text) {
        // The server checks the parts, since a backoff may also name a whole tenant.
        Some((ids::QUOTA_RATE, path)) => {
            path.split('/').count() >= 3 && !path.contains(char::is_control)
        }
        _ => ids::is_scope(text),
    };
    is_allowed.then(|| text.to_owned()).ok_or_else(|| {
        "expected cap:KEY, event:ID, node:NODE@JOB, job:ID, rate:KEY or quota:NAME/UNIT/LENGTH"
            .to_owned()
    })
}

/// Parses a name, or the id of a pool or rate bucket. [`ids::prefix`] tells them apart.
pub(crate) fn name_or_id(text: &str) -> Result<String, String> {
    match ids::prefix(text) {
        None => key(text).or_else(|_| pool(text)),
        Some(_) => pool(text),
    }
}

/// Parses the name of a quota or the id of a pool, and returns the id.
pub(crate) fn as_pool_id(text: &str) -> Result<String, String> {
    name_or_id(text).map(|text| pool_id(&text))
}

/// The pool of a quota. An ID stays as it is.
pub(crate) fn pool_id(name_or_id: &str) -> String {
    let prefix = ids::prefix(name_or_id).map_or(ids::CAPACITY, |_| "");
    ids::join(prefix, name_or_id)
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

/// The value of a flag that `none` clears.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Clearable<T>(pub(crate) Option<T>);

/// Returns a parser that also accepts `none`.
pub(crate) fn or_none<T>(
    parse: impl Fn(&str) -> Result<T, String> + Clone + Send + Sync + 'static,
) -> impl Fn(&str) -> Result<Clearable<T>, String> + Clone + Send + Sync + 'static {
    move |text| match text {
        "none" => Ok(Clearable(None)),
        _ => parse(text)
            .map(|value| Clearable(Some(value)))
            .map_err(|allowed| format!("{allowed}, or none")),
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
    match (ids::prefix(target), tenant) {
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
