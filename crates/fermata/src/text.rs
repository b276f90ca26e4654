//! Formats and sanitizes values for both errors and regular output.

use std::borrow::Cow;
use std::error::Error;

use fermata_api::jobs::{Job, JobState};
use serde::Serialize;

/// The name that an API enum value has in JSON.
pub(crate) fn json_name<T: Serialize>(value: &T) -> String {
    match serde_json::to_value(value) {
        Ok(serde_json::Value::String(json_name)) => json_name,
        Ok(other) => other.to_string(),
        Err(_) => String::new(),
    }
}

/// Whether a character can control a terminal, break a line or reorder text.
fn is_unsafe(character: char) -> bool {
    character.is_control()
        || matches!(
            character,
            '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}'
        )
}

/// Replaces control characters, including bidi controls, except for those in `kept`.
pub(crate) fn without_controls<'a>(text: &'a str, kept: &[char]) -> Cow<'a, str> {
    let is_replaced = |c: char| is_unsafe(c) && !kept.contains(&c);
    if text.contains(is_replaced) {
        Cow::Owned(text.replace(is_replaced, "\u{fffd}"))
    } else {
        Cow::Borrowed(text)
    }
}

/// Makes untrusted text safe as part of one line. A newline is shown as `\n`.
pub(crate) fn printable(text: &str) -> Cow<'_, str> {
    match printable_lines(text) {
        lines if lines.contains('\n') => Cow::Owned(lines.replace('\n', r"\n")),
        line => line,
    }
}

/// Like [`printable`], but keeps newlines.
pub(crate) fn printable_lines(text: &str) -> Cow<'_, str> {
    without_controls(text, &['\n', '\t'])
}

/// Escapes the control characters that JSON allows in strings. The value stays the same.
pub(crate) fn printable_json(json: &str) -> Cow<'_, str> {
    let is_escaped = |c: char| c >= '\u{7f}' && is_unsafe(c);
    if !json.contains(is_escaped) {
        return Cow::Borrowed(json);
    }
    let mut escaped = String::with_capacity(json.len());
    for character in json.chars() {
        if is_escaped(character) {
            escaped += &format!("\\u{:04x}", u32::from(character));
        } else {
            escaped.push(character);
        }
    }
    Cow::Owned(escaped)
}

/// Describes a job's state, to follow its name in a sentence.
pub(crate) fn job_status(job: &Job) -> String {
    match (job.state, job.code, job.reason) {
        (JobState::Complete, Some(code), _) => format!("exited with code {code}"),
        (JobState::Aborted, _, Some(reason)) => {
            // The error repeats the reason, and then names a pause or an event's `max`.
            let reason = json_name(&reason);
            let error = job.error.as_deref().filter(|it| it.starts_with(&reason));
            format!("was aborted: {}", printable(error.unwrap_or(&reason)))
        }
        (state, _, _) => format!("is {}", json_name(&state)),
    }
}

/// Sanitizes and indents untrusted text.
pub(crate) fn indented(text: &str) -> String {
    let text = printable_lines(text.trim_end()).replace('\n', "\n  ");
    format!("  {text}\n")
}

/// Formats an error and its sources on one line.
pub(crate) fn error_chain(error: &dyn Error) -> String {
    printable(&error_lines(error)).into_owned()
}

/// Like [`error_chain`], but keeps newlines.
pub(crate) fn error_lines(error: &dyn Error) -> String {
    let mut text = error.to_string();
    let mut next = error.source();
    while let Some(cause) = next {
        let cause_text = cause.to_string();
        // A transparent error repeats its source.
        if !text.ends_with(&cause_text) {
            text.push_str(": ");
            text.push_str(cause_text.trim_end());
        }
        next = cause.source();
    }
    printable_lines(text.trim_end()).into_owned()
}
