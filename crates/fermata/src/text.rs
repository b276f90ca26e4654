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

/// Makes untrusted text safe for a terminal by replacing control characters other than newline and
/// tab.
pub(crate) fn printable(text: &str) -> Cow<'_, str> {
    let is_unsafe = |c: char| c.is_control() && c != '\n' && c != '\t';
    if text.contains(is_unsafe) {
        Cow::Owned(text.replace(is_unsafe, "\u{fffd}"))
    } else {
        Cow::Borrowed(text)
    }
}

/// Describes a job's state, to follow its name in a sentence.
pub(crate) fn job_status(job: &Job) -> String {
    match (job.state, job.code, job.reason) {
        (JobState::Complete, Some(code), _) => format!("exited with code {code}"),
        (JobState::Aborted, _, Some(reason)) => {
            format!("was aborted: {}", json_name(&reason))
        }
        (state, _, _) => format!("is {}", json_name(&state)),
    }
}

/// Sanitizes and indents untrusted text.
pub(crate) fn indented(text: &str) -> String {
    let text = printable(text.trim_end()).replace('\n', "\n  ");
    format!("  {text}\n")
}

/// Formats an error and its sources on one line.
pub(crate) fn error_chain(error: &dyn Error) -> String {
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
    printable(&text).into_owned()
}
