//! Validation of ids, keys and scope names (S9, S11).
//!
//! Ids appear in URL paths and are typed by hand, so their alphabet is small. Keys name external
//! resources, so they allow any text without control characters. Both are compared byte for byte.

use alloc::boxed::Box;
use alloc::format;
use alloc::string::String;

use crate::model::limits::InvalidField;

pub use crate::model::scope_id::{KEY_BYTES_MAX, QuotaWindow, ScopeId, is_unit};

/// Maximum length of an event, category, node, job or worker id, in bytes.
pub const ID_BYTES_MAX: usize = 64;

/// Checks that `id` matches `[A-Za-z0-9._:-]{1,64}` (S11).
///
/// # Errors
/// Reports `field` as invalid otherwise.
pub fn check_id(field: &str, id: &str) -> Result<(), InvalidField> {
    if fermata_ids::is_id(id) {
        return Ok(());
    }
    Err(InvalidField::new(
        field,
        quoted(id),
        "1 to 64 of the characters A-Z a-z 0-9 . _ : -",
    ))
}

/// Checks that `key` has 1 to 128 bytes and no control characters (S11).
///
/// # Errors
/// Reports `field` as invalid otherwise.
pub fn check_key(field: &str, key: &str) -> Result<(), InvalidField> {
    if fermata_ids::is_key(key) {
        return Ok(());
    }
    let allowed = "1 to 128 bytes of UTF-8 without control characters";
    Err(InvalidField::new(field, quoted(key), allowed))
}

/// Checks that `unit` is a unit.
///
/// # Errors
/// Reports `field` as invalid otherwise.
pub fn check_unit(field: &str, unit: &str) -> Result<(), InvalidField> {
    if is_unit(unit) {
        return Ok(());
    }
    let allowed = "1 to 32 of the characters a-z 0-9 _, starting with a letter";
    Err(InvalidField::new(field, quoted(unit), allowed))
}

pub(crate) fn is_quota_bucket(scope: &str) -> bool {
    matches!(ScopeId::parse(scope), Some(ScopeId::QuotaRate(_)))
}

/// Checks that `name` is a valid `cap:`, `event:`, `node:`, `job:`, `rate:` or `quota:` name.
///
/// # Errors
/// Reports `field` as invalid otherwise.
pub fn check_scope_name(field: &str, name: &str) -> Result<(), InvalidField> {
    if fermata_ids::is_scope(name) {
        return Ok(());
    }
    let allowed = if is_quota_bucket(name) {
        "quota:NAME/UNIT/LENGTH, such as quota:llm/tokens/60s, with /TENANT for a tenant's rate"
    } else {
        "cap:KEY, event:ID, node:NODE@JOB, job:ID or rate:KEY"
    };
    Err(InvalidField::new(field, quoted(name), allowed))
}

/// Like [`check_scope_name`], and also accepts a whole tenant.
///
/// # Errors
/// Reports `id` as invalid otherwise.
pub fn check_backoff_scope(name: &str) -> Result<(), InvalidField> {
    if is_whole_tenant(name) {
        return Ok(());
    }
    check_scope_name("id", name)
}

pub(crate) fn is_whole_tenant(scope: &str) -> bool {
    QuotaWindow::parse(scope).is_some_and(|window| window.is_whole_tenant())
}

/// Quotes, escapes and truncates text for an error message.
pub(crate) fn quoted(text: &str) -> String {
    let cut: String = text.chars().take(KEY_BYTES_MAX).collect();
    if cut.len() < text.len() {
        format!("{cut:?}… ({} bytes)", text.len())
    } else {
        format!("{cut:?}")
    }
}

/// The name of the bucket of a `rate` limit (S5).
#[must_use]
pub fn bucket_name(key: &str) -> Box<str> {
    ScopeId::Rate(key).name().into_boxed_str()
}

/// Whether the name denotes a bucket, which has a rate but no slots or queue.
#[must_use]
pub fn is_bucket_name(scope: &str) -> bool {
    ScopeId::parse(scope).is_some_and(ScopeId::is_bucket)
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::string::ToString;

    #[test]
    fn id_and_key_length_bounds() {
        assert!(check_id("id", &"a".repeat(64)).is_ok());
        assert!(check_id("id", &"a".repeat(65)).is_err());
        assert!(check_id("id", "").is_err());
        assert!(check_id("id", "a/b").is_err());
        assert!(check_key("key", &"é".repeat(64)).is_ok());
        assert!(check_key("key", &"é".repeat(65)).is_err());
        assert!(check_key("key", "a\u{0}b").is_err());
        assert!(check_key("key", "a/b @ 🎼").is_ok());
    }

    #[test]
    fn errors_name_the_field_and_escape_control_characters() {
        let error = check_id("job", "a\u{1b}[31m").expect_err("an escape is no id");
        assert_eq!(error.field, "job");
        assert!(!error.to_string().contains('\u{1b}'));
    }

    #[test]
    fn scope_names_are_validated() {
        for good in ["cap:any thing", "rate:x", "event:e", "job:j.1", "node:n@w1"] {
            assert!(check_scope_name("id", good).is_ok(), "{good}");
        }
        for bad in ["", "cap:", "pool:x", "node:n", "event:a b", "rate:\n"] {
            assert!(check_scope_name("id", bad).is_err(), "{bad}");
        }
    }
}
