//! Reads event definitions from JSON or TOML files.
//!
//! JSON goes to the API decoder unchanged, which preserves parameters and reports errors by field
//! path. TOML is converted to JSON first, so dates must be written as strings. Errors include a
//! line number only if it refers to the original file.

use std::io::Read;
use std::path::Path;

use fermata_api::decode::decode;
use fermata_api::events::Event;
use fermata_api::problem::{ErrorCode, Problem};
use serde_json::value::RawValue;

use super::arguments::id;
use crate::error::CommandError;

const FILE_BYTES_MAX: u64 = 64 * 1024 * 1024;

/// Reads one event, a list of events, or an object with an `events` list. `-` is stdin.
pub(crate) fn events(path: &Path) -> Result<Vec<(String, Event)>, CommandError> {
    let place = path.display().to_string();
    let text = read_text(path)?;
    let is_toml = is_toml(path, &text);
    let json = if is_toml { as_json(path, &text)? } else { text };
    let parts = parts(&place, &json)?;
    let is_one = parts.len() == 1;
    let parts = parts.into_iter().enumerate();
    parts
        .map(|(index, part)| {
            let place = if is_one {
                place.clone()
            } else {
                format!("{place}, event {}", index + 1)
            };
            let is_file = !is_toml && part.len() == json.len();
            event(&place, part, is_file)
        })
        .collect()
}

/// Reads a file, or stdin for `-`.
pub(crate) fn read_text(path: &Path) -> Result<String, CommandError> {
    let unreadable = |source| CommandError::Unreadable {
        path: path.to_owned(),
        source,
    };
    let input: Box<dyn Read> = if path == Path::new("-") {
        Box::new(std::io::stdin())
    } else {
        Box::new(std::fs::File::open(path).map_err(unreadable)?)
    };
    let mut text = String::new();
    let mut input = input.take(FILE_BYTES_MAX + 1);
    let length = input.read_to_string(&mut text).map_err(unreadable)?;
    if u64::try_from(length).is_ok_and(|length| length > FILE_BYTES_MAX) {
        let what = format!("file is larger than {FILE_BYTES_MAX} bytes");
        return Err(unreadable(std::io::Error::other(what)));
    }
    Ok(text)
}

/// Decides by the file extension, or else by the first character.
fn is_toml(path: &Path, text: &str) -> bool {
    match path.extension().and_then(|extension| extension.to_str()) {
        Some("toml") => true,
        Some("json") => false,
        _ => {
            let first = text.trim_start();
            !first.starts_with('{')
                && (!first.starts_with('[') || serde_json::from_str::<&RawValue>(text).is_err())
        }
    }
}

fn as_json(path: &Path, text: &str) -> Result<String, CommandError> {
    let value: serde_json::Value =
        toml::from_str(text).map_err(|error| CommandError::toml(path, text, error))?;
    Ok(value.to_string())
}

/// Splits a document into the raw JSON of each definition.
fn parts<'a>(place: &str, json: &'a str) -> Result<Vec<&'a str>, CommandError> {
    #[derive(serde::Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Events<'a> {
        #[serde(borrow)]
        events: Vec<&'a RawValue>,
    }

    let list = if json.trim_start().starts_with('[') {
        serde_json::from_str::<Vec<&RawValue>>(json)
    } else {
        match serde_json::from_str::<Events<'_>>(json) {
            Ok(events) => Ok(events.events),
            // Treat it as a single event. The decoder reports any error.
            Err(_) => return Ok(vec![json]),
        }
    };
    let list = list.map_err(|error| invalid_json(place, &error))?;
    Ok(list.into_iter().map(RawValue::get).collect())
}

pub(crate) fn invalid_json(place: &str, error: &impl ToString) -> CommandError {
    CommandError::InvalidInput {
        place: place.to_owned(),
        problem: Box::new(Problem::new(ErrorCode::InvalidJson, error.to_string())),
    }
}

/// Strips the line and column from an error in generated JSON, where they would mislead.
pub(crate) fn without_line(mut problem: Problem) -> Problem {
    if let Some(at) = problem.detail.rfind(" at line ") {
        problem.detail.truncate(at);
    }
    problem
}

fn event(place: &str, json: &str, is_file: bool) -> Result<(String, Event), CommandError> {
    let invalid_input = |problem| CommandError::InvalidInput {
        place: place.to_owned(),
        problem: Box::new(problem),
    };
    let event: Event = decode(json.as_bytes()).map_err(|problem| {
        let problem = if is_file {
            problem
        } else {
            without_line(problem)
        };
        invalid_input(problem)
    })?;
    let checked = match &event.id {
        Some(given) => id(given).map_err(|allowed| format!("invalid id: got {given:?}, {allowed}")),
        None => Err("an event in a file must have an id".to_owned()),
    };
    match checked {
        Ok(id) => Ok((id, event)),
        Err(detail) => Err(invalid_input(
            Problem::new(ErrorCode::InvalidRequest, detail).with_field("id"),
        )),
    }
}
