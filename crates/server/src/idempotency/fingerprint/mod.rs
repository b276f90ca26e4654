//! Request fingerprints, which compare requests after parsing and before defaults (S40).
//!
//! Whitespace, key order and string escapes do not matter. The spelling of numbers does, because
//! clients may distinguish 1 from 1.0 or use more digits than a double holds. An explicit default
//! also differs from an absent field, because defaults can change.
//!
//! An `Idempotency-Key` covers the whole request, so an item whose id derives from the key matches
//! only within an identical batch.

#[cfg(test)]
mod released;

use std::borrow::Cow;
use std::collections::BTreeMap;

use ring::digest::{SHA256, digest};
use serde::Deserialize;
use serde_json::value::RawValue;

use super::canonical_json;

/// Fingerprints a submission that has already been parsed. The id is excluded, since only requests with
/// the same id are compared.
pub(crate) fn of_submission(json: &str) -> u64 {
    let mut text = String::new();
    write_request(json, &["id"], &mut text);
    first_bytes(&text)
}

/// Fingerprints a batch item whose id derives from the key. `batch` is the result of [`of_batch`].
pub(crate) fn of_item(json: &str, batch: u64) -> u64 {
    let mut text = format!("{batch:x} ");
    write_request(json, &["id"], &mut text);
    first_bytes(&text)
}

/// Fingerprints all items in order, including explicit ids.
pub(crate) fn of_batch<'a>(items: impl Iterator<Item = &'a str>) -> u64 {
    let mut text = String::new();
    for (index, item) in items.enumerate() {
        if index > 0 {
            text.push(',');
        }
        write_request(item, &[], &mut text);
    }
    first_bytes(&text)
}

/// Whether two JSON texts have the same value, by the rules of a fingerprint.
pub(super) fn is_same_json(one: &[u8], other: &[u8]) -> bool {
    let canonical = |json| {
        let mut text = String::new();
        canonical_json::write(&String::from_utf8_lossy(json), &mut text);
        text
    };
    one == other || canonical(one) == canonical(other)
}

/// A field's name, which is borrowed unless it has escapes.
#[derive(PartialEq, Eq, PartialOrd, Ord, Deserialize)]
struct Name<'a>(#[serde(borrow)] Cow<'a, str>);

/// Appends the canonical JSON of a request, without the `left_out` fields.
fn write_request(json: &str, left_out: &[&str], out: &mut String) {
    out.reserve(json.len() + json.len() / 4);
    let Ok(fields) = serde_json::from_str::<BTreeMap<Name, &RawValue>>(json) else {
        return canonical_json::write(json, out);
    };
    out.push('{');
    let mut separator = "";
    for (Name(name), value) in &fields {
        // Match the parser: null means absent, and booleans are priorities (S19).
        let value = match (&**name, value.get()) {
            (name, _) if left_out.contains(&name) => continue,
            (_, "null") => continue,
            ("priority", "true") => "1",
            ("priority", "false") => "0",
            (_, value) => value,
        };
        out.push_str(separator);
        separator = ",";
        canonical_json::write_string("", name, out);
        out.push(':');
        canonical_json::write(value, out);
    }
    out.push('}');
}

fn first_bytes(text: &str) -> u64 {
    let mut first = [0; 8];
    first.copy_from_slice(&digest(&SHA256, text.as_bytes()).as_ref()[..8]);
    u64::from_le_bytes(first)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fingerprint_depends_on_values_not_formatting() {
        let same = [
            (r#"{"id": "a", "event": "e"}"#, r#"{ "event":"e" }"#),
            (r#"{"priority": true}"#, r#"{"priority": 1}"#),
            (r#"{"delay_s": null}"#, "{}"),
            (
                r#"{"params": {"a": 1, "b": 2}}"#,
                r#"{"params": {"b":2,"a":1}}"#,
            ),
            (
                r#"{"params": [-1.5e-7, {"\u0061\"1": "\\", "b": "\/2"}]}"#,
                r#"{"params": [ -1.5e-7,{"b":"/2","a\u00221":"\u005c"}]}"#,
            ),
        ];
        for (one, other) in same {
            assert_eq!(of_submission(one), of_submission(other), "{one} {other}");
        }
        let different = [
            (r#"{"event": "e"}"#, r#"{"event": "f"}"#),
            (r#"{"priority": 0}"#, "{}"),
            (r#"{"params": null}"#, r#"{"params": {"a": null}}"#),
            (r#"{"params": {"a": null}}"#, r#"{"params": {}}"#),
            // Numbers are compared as written, at any length.
            (
                r#"{"params": 12345678901234567890123}"#,
                r#"{"params": 12345678901234567890124}"#,
            ),
            (
                r#"{"params": [0.1234567890123456789]}"#,
                r#"{"params": [0.1234567890123456788]}"#,
            ),
            (r#"{"params": {"a": 1.0}}"#, r#"{"params": {"a": 1}}"#),
            (r#"{"params": {"a": 1}}"#, r#"{"params": {"a": "1"}}"#),
            (r#"{"params": ["1", 2]}"#, r#"{"params": [1, "2"]}"#),
            (
                r#"{"limits": [{"type": "job", "enabled": true}]}"#,
                r#"{"limits": [{"type": "job"}]}"#,
            ),
        ];
        for (one, other) in different {
            assert_ne!(of_submission(one), of_submission(other), "{one} {other}");
        }
    }

    #[test]
    fn fingerprints_are_frozen() {
        let request = r#"{"params": {"a": 1}, "id": "a", "event": "e"}"#;
        assert_eq!(of_submission(request), 0x33dc_b123_ade3_eb8f);
        let batch = [r#"{"id": "a"}"#, "{}"];
        assert_eq!(of_batch(batch.into_iter()), 0x6a10_cbd9_6787_455b);
        assert_eq!(of_item(r#"{"event": "e"}"#, 255), 0xfd36_036c_f0a8_4e76);
    }

    #[test]
    fn item_fingerprint_depends_on_its_batch() {
        let batch = |items: &[&'static str]| of_batch(items.iter().copied());
        let (one, two) = (batch(&["{}"]), batch(&["{}", "{}"]));
        assert_ne!(one, two);
        assert_ne!(of_item("{}", one), of_item("{}", two));
        assert_ne!(of_item("{}", one), of_submission("{}"));
        assert_eq!(of_item("{}", one), of_item("{ }", batch(&[" {} "])));
        let named = batch(&[r#"{"id": "a"}"#, "{}"]);
        assert_ne!(of_item("{}", two), of_item("{}", named));
    }
}
