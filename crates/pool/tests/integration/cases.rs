//! Replays every file in `tests/cases` on every format that it applies to.

use crate::scenario;
use fermata_pool::command::Entry;
use fermata_pool::format::{FORMAT_FIRST, FORMAT_LATEST};
use serde_json::{Value, json};
use std::ops::RangeInclusive;

/// The log of one case on one format.
pub(crate) struct CaseLog {
    pub(crate) label: String,
    pub(crate) format: u32,
    /// All formats that the case applies to.
    pub(crate) formats: RangeInclusive<u32>,
    pub(crate) entries: Vec<Entry>,
}

/// Replays all cases, and panics at the first that fails.
pub(crate) fn replay_all() -> Vec<CaseLog> {
    let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/cases");
    let mut logs = Vec::new();
    for file in std::fs::read_dir(directory).expect("the case directory") {
        let path = file.expect("a directory entry").path();
        if path.extension().is_none_or(|it| it != "json") {
            continue;
        }
        let name = path.display();
        let text = std::fs::read_to_string(&path).expect("a readable case");
        let case: Value =
            serde_json::from_str(&text).unwrap_or_else(|error| panic!("{name}: {error}"));
        let formats = scenario::formats(&case).unwrap_or_else(|error| panic!("{name}: {error}"));
        for format in formats.clone() {
            let label = format!("{name} on format {format}");
            let entries = scenario::replay(&case, format)
                .unwrap_or_else(|differences| panic!("{label}: {differences:#?}"));
            logs.push(CaseLog {
                label,
                format,
                formats: formats.clone(),
                entries,
            });
        }
    }
    assert!(logs.len() >= 50, "only {} cases were found", logs.len());
    logs
}

#[test]
fn all_cases_pass() {
    let logs = replay_all();
    for format in FORMAT_FIRST..=FORMAT_LATEST {
        let count = logs.iter().filter(|log| log.format == format).count();
        assert!(count >= 50, "only {count} cases ran on format {format}");
    }
}

#[test]
fn wrong_expectation_fails() {
    let text = include_str!("../cases/rate-zero-is-no-rate.json");
    let wrong = text.replace("starting#1@s1", "queued");
    assert_ne!(text, wrong);
    let case = serde_json::from_str(&wrong).expect("valid JSON");
    assert!(scenario::replay(&case, FORMAT_FIRST).is_err());
}

#[test]
fn formats_key_limits_a_case() {
    let formats = |declared: Value| scenario::formats(&json!({ "formats": declared }));
    assert_eq!(scenario::formats(&json!({})), Ok(1..=FORMAT_LATEST));
    assert_eq!(formats(json!({"max": 1})), Ok(1..=1));
    assert_eq!(formats(json!({"min": 2})), Ok(2..=FORMAT_LATEST));
    for invalid in [
        json!([1]),
        json!({"from": 2}),
        json!({"min": "2"}),
        json!({"min": 2, "max": 1}),
        json!({"min": FORMAT_LATEST + 1}),
    ] {
        assert!(formats(invalid.clone()).is_err(), "{invalid}");
    }
}
