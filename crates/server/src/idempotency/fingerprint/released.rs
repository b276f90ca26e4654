//! Compares the canonical form with the implementation of the first release, whose fingerprints
//! are stored.

use std::collections::BTreeMap;

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use serde_json::Value;
use serde_json::value::RawValue;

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

const STRINGS: &[&str] = &[
    r#""""#,
    r#""id""#,
    r#""i\u0064""#,
    r#""priority""#,
    r#""params""#,
    r#""a""#,
    r#""a b""#,
    r#""a\"1""#,
    r#""\\""#,
    r#""\/\b\f\n\r\t\u0001\u007f""#,
    r#""é🎼""#,
    r#""\ud83c\udfbc""#,
    r#""\ud83c""#,
    r#""[{,-1:}]""#,
];
const WORDS: &[&str] = &[
    "null", "true", "false", "0", "-0", "1", "1.0", "-1.5e-7", "1E+400",
];

fn random_json(rng: &mut StdRng, depth: u32) -> String {
    let pick = |rng: &mut StdRng, from: &[&str]| (*from.choose(rng).unwrap()).to_owned();
    let pad = |rng: &mut StdRng, text: String| {
        let space = pick(rng, &["", "", " ", "\n\t\r"]);
        format!("{space}{text}{space}")
    };
    let items = 0..rng.random_range(0..5);
    let json = match rng.random_range(0..if depth == 0 { 2 } else { 5 }) {
        0 => pick(rng, STRINGS),
        1 => pick(rng, WORDS),
        2 => {
            let items = Vec::from_iter(items.map(|_| random_json(rng, depth - 1)));
            format!("[{}]", pad(rng, items.join(",")))
        }
        _ => {
            let members = Vec::from_iter(items.map(|_| {
                let key = pick(rng, STRINGS);
                format!("{}:{}", pad(rng, key), random_json(rng, depth - 1))
            }));
            format!("{{{}}}", pad(rng, members.join(",")))
        }
    };
    pad(rng, json)
}

fn assert_same(json: &str) {
    serde_json::from_str::<&RawValue>(json).unwrap();
    for left_out in [&[][..], &["id"]] {
        let mut written = String::new();
        super::write_request(json, left_out, &mut written);
        assert_eq!(written, canonical(json, left_out), "{json}");
    }
}

#[test]
fn random_requests_have_their_released_form() {
    let mut rng = StdRng::seed_from_u64(1);
    for _ in 0..5_000 {
        assert_same(&random_json(&mut rng, 3));
    }
}

#[test]
fn deep_requests_have_their_released_form() {
    for depth in 125..131 {
        for (open, close) in [("[ ", "]"), (r#"{"b": 1, "a":"#, "}")] {
            let json = format!("{}1{}", open.repeat(depth), close.repeat(depth));
            assert_same(&json);
            assert_same(&format!(r#"{{"params": {json}}}"#));
        }
    }
}
