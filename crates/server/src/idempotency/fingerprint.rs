//! Request fingerprints, which compare requests after parsing and before defaults (S40).
//!
//! Whitespace, key order and string escapes do not matter. The spelling of numbers does, because
//! clients may distinguish 1 from 1.0 or use more digits than a double holds. An explicit default
//! also differs from an absent field, because defaults can change.
//!
//! An `Idempotency-Key` covers the whole request, so an item whose id derives from the key matches
//! only within an identical batch.

use std::collections::BTreeMap;

use serde_json::Value;
use serde_json::value::RawValue;
use sha2::{Digest, Sha256};

/// Fingerprints a launch that has already been parsed. The id is excluded, since only requests with
/// the same id are compared.
pub(crate) fn of_launch(json: &str) -> u64 {
    first_bytes(&canonical(json, &["id"]))
}

/// Fingerprints a batch item whose id derives from the key. `batch` is the result of [`of_batch`].
pub(crate) fn of_item(json: &str, batch: u64) -> u64 {
    first_bytes(&format!("{batch:x} {}", canonical(json, &["id"])))
}

/// Fingerprints all items in order, including explicit ids.
pub(crate) fn of_batch<'a>(items: impl Iterator<Item = &'a str>) -> u64 {
    let texts: Vec<String> = items.map(|item| canonical(item, &[])).collect();
    first_bytes(&texts.join(","))
}

/// Returns the canonical JSON of a request, without the `left_out` fields.
fn canonical(json: &str, left_out: &[&str]) -> String {
    let Ok(fields) = serde_json::from_str::<BTreeMap<String, &RawValue>>(json) else {
        return exact(json).to_string();
    };
    let fields = fields.into_iter().filter_map(|(name, value)| {
        // Match the parser: null means absent, and booleans are priorities (S19).
        let value = match (name.as_str(), value.get()) {
            (name, _) if left_out.contains(&name) => return None,
            (_, "null") => return None,
            ("priority", "true") => "1",
            ("priority", "false") => "0",
            (_, value) => value,
        };
        Some((name, exact(value)))
    });
    Value::Object(fields.collect()).to_string()
}

/// Parses JSON with numbers kept as strings, to preserve their precision. Real strings get an `s`
/// prefix so that they cannot collide with numbers.
fn exact(json: &str) -> Value {
    let mut marked = String::with_capacity(json.len() * 2);
    let mut rest = json;
    while let Some(at) = rest.find(|next: char| matches!(next, '"' | '-' | '0'..='9')) {
        let (before, scalar) = rest.split_at(at);
        let (mark, (text, after)) = match scalar.strip_prefix('"') {
            Some(string) => ("\"s", string.split_at(string_length(string))),
            None => ("\"", scalar.split_at(number_length(scalar))),
        };
        marked.extend([before, mark, text, "\""]);
        rest = after.strip_prefix('"').unwrap_or(after);
    }
    marked.push_str(rest);
    // JSON that is too deep to parse is compared verbatim.
    serde_json::from_str(&marked).unwrap_or_else(|_| json.into())
}

/// Returns the offset of the closing quote.
fn string_length(string: &str) -> usize {
    let mut is_escaped = false;
    let end = string.find(|next| {
        let ends = next == '"' && !is_escaped;
        is_escaped = next == '\\' && !is_escaped;
        ends
    });
    end.unwrap_or(string.len())
}

fn number_length(number: &str) -> usize {
    let end = number.find(|next| !matches!(next, '+' | '-' | '.' | 'e' | 'E' | '0'..='9'));
    end.unwrap_or(number.len())
}

fn first_bytes(text: &str) -> u64 {
    let mut first = [0; 8];
    first.copy_from_slice(&Sha256::digest(text)[..8]);
    u64::from_le_bytes(first)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spelling_does_not_tell_requests_apart_and_what_is_given_does() {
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
            assert_eq!(of_launch(one), of_launch(other), "{one} {other}");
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
            assert_ne!(of_launch(one), of_launch(other), "{one} {other}");
        }
    }

    #[test]
    fn an_item_is_the_same_in_the_same_batch_only() {
        let batch = |items: &[&'static str]| of_batch(items.iter().copied());
        let (one, two) = (batch(&["{}"]), batch(&["{}", "{}"]));
        assert_ne!(one, two);
        assert_ne!(of_item("{}", one), of_item("{}", two));
        assert_ne!(of_item("{}", one), of_launch("{}"));
        assert_eq!(of_item("{}", one), of_item("{ }", batch(&[" {} "])));
        let named = batch(&[r#"{"id": "a"}"#, "{}"]);
        assert_ne!(of_item("{}", two), of_item("{}", named));
    }
}
