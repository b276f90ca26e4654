//! Parses request bodies, and converts parse errors to problems that name the field.

use std::fmt::Display;
use std::ops::Range;

use serde::Deserialize;
use serde_json::error::Category;

use crate::excerpt::excerpt;
use crate::integer::NOT_INTEGER;
use crate::object::Object;
use crate::problem::{ErrorCode, ProblemDetails};

/// Replaces Rust type names in serde's messages with the allowed range.
const NUMBERS: [(&str, &str); 4] = [
    (
        "expected u64",
        "expected an integer from 0 to 18446744073709551615",
    ),
    ("expected u32", "expected an integer from 0 to 4294967295"),
    (
        "expected i32",
        "expected an integer from -2147483648 to 2147483647",
    ),
    (
        "expected i64",
        "expected an integer from -9223372036854775808 to 9223372036854775807",
    ),
];

/// The prefix of serde's unknown-field error. The name follows, up to a backtick.
const UNKNOWN: &str = "unknown field `";

/// The text before and after the input in each serde message that quotes it.
const QUOTES: [(&str, &str); 5] = [
    (UNKNOWN, "`, there are no fields"),
    (UNKNOWN, "`, expected "),
    ("unknown variant `", "`, expected "),
    ("invalid type: string \"", "\", expected "),
    ("invalid value: string \"", "\", expected "),
];

/// Parses a body that holds exactly one JSON value.
///
/// # Errors
/// `invalid_json` for a syntax error. `unknown_field` or `invalid_request` with the path of the
/// offending field.
pub fn parse<'de, T: Deserialize<'de>>(body: &'de [u8]) -> Result<T, ProblemDetails> {
    if body.is_empty() {
        let detail = "the body is empty, expected a JSON object";
        return Err(ProblemDetails::new(ErrorCode::InvalidJson, detail));
    }
    // Tracking the path allocates for every key, so only an invalid body is parsed that way.
    if let Ok(Object(value)) = serde_json::from_slice(body) {
        return Ok(value);
    }
    let mut deserializer = serde_json::Deserializer::from_slice(body);
    let Object(value) = serde_path_to_error::deserialize(&mut deserializer).map_err(|error| {
        let path = error.path().to_string();
        problem(&path, &error.into_inner())
    })?;
    deserializer
        .end()
        .map_err(|error| ProblemDetails::new(ErrorCode::InvalidJson, error.to_string()))?;
    Ok(value)
}

/// Like [`parse`], for the list item at path `place`.
pub(crate) fn parse_item<'de, T: Deserialize<'de>>(
    json: &'de str,
    place: impl Display,
) -> Result<T, ProblemDetails> {
    // Unlike bytes, text needs no second check for UTF-8.
    if let Ok(Object(value)) = serde_json::from_str(json) {
        return Ok(value);
    }
    parse(json.as_bytes()).map_err(|mut problem| {
        problem.field = Some(match problem.field {
            None => place.to_string(),
            Some(field) => format!("{place}.{field}"),
        });
        problem
    })
}

fn problem(path: &str, error: &serde_json::Error) -> ProblemDetails {
    let mut detail = error.to_string();
    if error.classify() != Category::Data {
        return ProblemDetails::new(ErrorCode::InvalidJson, detail);
    }
    // The field says where it is, also if the JSON was generated from a form, a flag or a file.
    let position = format!(" at line {} column {}", error.line(), error.column());
    detail.truncate(
        detail
            .strip_suffix(&position)
            .map_or(detail.len(), str::len),
    );
    for (name, meaning) in NUMBERS {
        // Only serde's own text is at the end, never quoted input.
        if let Some(start) = detail.strip_suffix(name) {
            detail = [start, meaning].concat();
        }
    }
    field_error(path, detail)
}

/// Converts a serde error message at `path` to a problem. For an unknown, missing or duplicate
/// field, the field's name is taken from the message. Quoted input is reduced to an excerpt.
#[must_use]
pub fn field_error(path: &str, mut message: String) -> ProblemDetails {
    let code = if message.starts_with(UNKNOWN) {
        ErrorCode::UnknownField
    } else {
        ErrorCode::InvalidRequest
    };
    let input = quoted_input(&message);
    let named = match input.clone() {
        Some(name) if code == ErrorCode::UnknownField => Some(&message[name]),
        _ => [UNKNOWN, "missing field `", "duplicate field `", NOT_INTEGER]
            .into_iter()
            .find_map(|start| message.strip_prefix(start)?.split('`').next()),
    };
    let field = field_at(path, named);
    if let Some(input) = input {
        message.replace_range(input.clone(), &excerpt(&message[input]));
    }
    let problem = ProblemDetails::new(code, message);
    match field {
        Some(field) => problem.with_field(field),
        None => problem,
    }
}

/// Locates the input in a serde message. The input may contain a delimiter, so the last one counts.
fn quoted_input(message: &str) -> Option<Range<usize>> {
    let found = QUOTES.into_iter().filter_map(|(before, after)| {
        let length = message.strip_prefix(before)?.rfind(after)?;
        Some(before.len()..before.len() + length)
    });
    found.max_by_key(|input| input.end)
}

/// Returns the full path of the field. For a missing or unknown field, `path` may end at the
/// enclosing object.
fn field_at(path: &str, named: Option<&str>) -> Option<String> {
    // serde_path_to_error writes the root as ".".
    let path = if path == "." { "" } else { path };
    match named {
        None if path.is_empty() => None,
        None => Some(path.to_owned()),
        Some(named) if path.is_empty() => Some(named.to_owned()),
        Some(named) if path == named || path.ends_with(&format!(".{named}")) => {
            Some(path.to_owned())
        }
        Some(named) => Some(format!("{path}.{named}")),
    }
}
