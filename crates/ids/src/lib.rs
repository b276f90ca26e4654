//! The syntax of names and amounts, and of the IDs of pools and buckets (S9, S11, S78). No other Rust code knows
//! the prefixes.

#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

pub mod amount;

use alloc::borrow::Cow;
use alloc::string::String;

/// The prefix of a capacity key's or quota's pool.
pub const CAPACITY: &str = "cap:";
/// The prefix of an event's own pool.
pub const EVENT: &str = "event:";
/// The prefix of a workflow node's pool.
pub const NODE: &str = "node:";
/// The prefix of a single job's pool.
pub const JOB: &str = "job:";
/// The prefix of the bucket of a `rate` limit.
pub const RATE: &str = "rate:";
/// The prefix of a quota's further rates.
pub const QUOTA_RATE: &str = "quota:";
/// The unit and length in the ID of a whole tenant.
pub const ANY: &str = "*";

/// An ID's prefix and the rest. `None` for other text, such as the name of a quota.
#[must_use]
#[inline]
pub fn split(id: &str) -> Option<(&str, &str)> {
    let parts = id.split_at(id.bytes().position(|byte| byte == b':')? + 1);
    matches!(parts.0, CAPACITY | EVENT | NODE | JOB | RATE | QUOTA_RATE).then_some(parts)
}

/// The prefix of an ID.
#[must_use]
pub fn prefix(id: &str) -> Option<&str> {
    Some(split(id)?.0)
}

/// An ID from a prefix and the rest.
#[must_use]
pub fn join(prefix: &str, rest: &str) -> String {
    [prefix, rest].concat()
}

/// The quota, unit, length and tenant that follow [`QUOTA_RATE`], if they are valid.
#[must_use]
#[inline]
pub fn split_quota_rate(rest: &str) -> Option<(Cow<'_, str>, &str, &str, Option<&str>)> {
    let mut parts = rest.splitn(4, '/');
    let (mut quota, unit, length) = (Cow::from(parts.next()?), parts.next()?, parts.next()?);
    if quota.contains('%') {
        quota = quota.replace("%2F", "/").replace("%25", "%").into();
    }
    let tenant = parts.next();
    let names_rates =
        (is_unit(unit) && is_length(length)) || ([unit, length] == [ANY; 2] && tenant.is_some());
    let is_valid = is_key(&quota) && names_rates && tenant.is_none_or(is_key);
    is_valid.then_some((quota, unit, length, tenant))
}

/// Whether the text is the ID of a pool or bucket.
#[must_use]
pub fn is_scope(text: &str) -> bool {
    match split(text) {
        Some((CAPACITY | RATE, key)) => is_key(key),
        Some((EVENT | JOB, id)) => is_id(id),
        Some((NODE, rest)) => rest.contains('@') && rest.splitn(2, '@').all(is_id),
        Some((_, rest)) => split_quota_rate(rest).is_some_and(|(_, unit, ..)| unit != ANY),
        None => false,
    }
}

/// Whether the text matches `[A-Za-z0-9._:-]{1,64}`.
#[must_use]
#[inline]
pub fn is_id(text: &str) -> bool {
    let allowed =
        |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b':' | b'-');
    // Avoids a branch per byte, because this runs on every submission.
    (1..=64).contains(&text.len()) && text.bytes().fold(true, |good, byte| good & allowed(byte))
}

/// Whether `id` is a generated job ID that ends with `short`, as tables show it. An ID that a caller
/// chose has no short form, so that `7` never stands for `order-7`.
#[must_use]
pub fn has_short_id(id: &str, short: &str) -> bool {
    let begins_like = |shape: &str| {
        let fits = |(byte, wanted): (u8, u8)| {
            byte == wanted || (wanted == b'x' && byte.is_ascii_hexdigit())
        };
        id.len() >= shape.len() && id.bytes().zip(shape.bytes()).all(fits)
    };
    id.ends_with(short)
        && (begins_like("xxxxxxxx-xxxx-xxxx-xxxx-xxxxxxxxxxxx")
            || begins_like("key-xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx"))
}

/// Whether the text has 1 to 128 bytes and no control characters.
#[must_use]
#[inline]
pub fn is_key(text: &str) -> bool {
    (1..=128).contains(&text.len()) && !text.chars().any(char::is_control)
}

/// Whether the text matches `[a-z][a-z0-9_]{0,31}`.
#[must_use]
#[inline]
pub fn is_unit(text: &str) -> bool {
    let allowed = |byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_');
    matches!(text.as_bytes(), [b'a'..=b'z', ..]) && text.len() <= 32 && text.bytes().all(allowed)
}

fn is_length(text: &str) -> bool {
    let is_seconds = |digits: &str| digits.len() <= 6 && digits.parse::<u32>().is_ok();
    matches!(text, "day" | "week" | "month") || text.strip_suffix('s').is_some_and(is_seconds)
}
