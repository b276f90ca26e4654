//! The window IDs and units that a report may name. No other module knows the prefixes of IDs.

use fermata_api::bounds::{ID_BYTES_MAX, KEY_BYTES_MAX};
use fermata_api::jobs::Job;
use fermata_api::limits::Limit;

/// The longest name of a unit (S78).
const UNIT_BYTES_MAX: usize = 32;

/// Whether the job may use this window or unit.
pub(crate) fn is_used_by(job: &Job, window: &str) -> bool {
    match window.strip_prefix("rate:") {
        Some(key) => {
            let mut limits = job.limits.iter();
            limits.any(|it| matches!(&it.limit, Limit::Rate(rate) if rate.key == key))
        }
        None if is_unit(window) || window.starts_with("quota:") => job.quota.is_some(),
        None => job.pool.as_deref() == Some(window),
    }
}

/// Whether the text can name a unit of a quota (S78).
pub(super) fn is_unit(text: &str) -> bool {
    let is_part = |byte: u8| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_');
    text.len() <= UNIT_BYTES_MAX
        && text.starts_with(|first: char| first.is_ascii_lowercase())
        && text.bytes().all(is_part)
}

/// Whether the text can name a pool or bucket (S11, S78).
pub(super) fn is_window_id(text: &str) -> bool {
    let is_id = |id: &str| {
        let is_part = |byte: u8| byte.is_ascii_alphanumeric() || b"._:-".contains(&byte);
        (1..=ID_BYTES_MAX).contains(&id.len()) && id.bytes().all(is_part)
    };
    match text.split_once(':') {
        Some(("cap" | "rate", key)) => {
            (1..=KEY_BYTES_MAX).contains(&key.len()) && !key.contains(char::is_control)
        }
        Some(("quota", rate)) => is_quota_rate(rate),
        Some(("event" | "job", id)) => is_id(id),
        Some(("node", name)) => name
            .split_once('@')
            .is_some_and(|(node, job)| is_id(node) && is_id(job)),
        _ => false,
    }
}

/// Whether the text is `NAME/UNIT/LENGTH[/TENANT]`.
fn is_quota_rate(text: &str) -> bool {
    let is_key =
        |key: &str| (1..=KEY_BYTES_MAX).contains(&key.len()) && !key.contains(char::is_control);
    let is_length = |length: &str| {
        let seconds = length.strip_suffix('s').filter(|digits| digits.len() <= 6);
        matches!(length, "day" | "week" | "month")
            || seconds.is_some_and(|it| it.parse::<u32>().is_ok())
    };
    let parts: Vec<&str> = text.splitn(4, '/').collect();
    let [name, unit, length, tenant @ ..] = &parts[..] else {
        return false;
    };
    is_key(&name.replace("%2F", "/").replace("%25", "%"))
        && is_unit(unit)
        && is_length(length)
        && tenant.iter().all(|it| is_key(it))
}
