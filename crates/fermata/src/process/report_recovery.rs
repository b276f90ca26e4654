//! Finds the cost, the throttle and `retry` in a report that is invalid or too large to parse.
//!
//! Without them a job could succeed with its work undone, or run again although it must not. The scan
//! splits the text into its top-level fields and parses each alone, so it takes constant memory, and a
//! broken or huge value does not hide the other fields.

use std::io::{self, Read};

use fermata_client::Report;
use fermata_client::api::quotas::Throttled;
use serde_json::Value;

/// Far more than any valid field apart from the value. The rest of a field is skipped.
const FIELD_BYTES_MAX: usize = 64 * 1024;
const READ_BYTES: usize = 64 * 1024;

pub(super) fn recover(mut input: impl Read) -> io::Result<Report> {
    let (mut scanner, mut buffer) = (Scanner::default(), vec![0; READ_BYTES]);
    loop {
        let length = input.read(&mut buffer)?;
        if length == 0 {
            scanner.end_field();
            return Ok(scanner.report);
        }
        for byte in &buffer[..length] {
            scanner.add(*byte);
        }
    }
}

#[derive(Default)]
struct Scanner {
    report: Report,
    field: Vec<u8>,
    depth: u64,
    is_in_string: bool,
    is_escaped: bool,
}

impl Scanner {
    fn add(&mut self, byte: u8) {
        match byte {
            _ if self.is_escaped => self.is_escaped = false,
            b'\\' => self.is_escaped = self.is_in_string,
            b'"' => self.is_in_string = !self.is_in_string && self.depth > 0,
            _ if self.is_in_string => {}
            b'{' | b'[' if self.depth == 0 => {
                self.depth = 1;
                return;
            }
            b'{' | b'[' => self.depth += 1,
            b'}' | b']' if self.depth <= 1 => {
                self.depth = 0;
                return self.end_field();
            }
            b'}' | b']' => self.depth -= 1,
            b',' if self.depth == 1 => return self.end_field(),
            _ => {}
        }
        // Skipping zeros makes the fields of a UTF-16 file readable.
        if self.depth > 0 && byte != 0 && self.field.len() < FIELD_BYTES_MAX {
            self.field.push(byte);
        }
    }

    fn end_field(&mut self) {
        let json_of = |name: &[u8]| {
            let rest = self.field.trim_ascii().strip_prefix(name)?;
            let json = rest.trim_ascii().strip_prefix(b":")?.trim_ascii();
            (!json.is_empty()).then_some(json)
        };
        if let Some(json) = json_of(b"\"throttled\"") {
            self.report.throttled = throttle(json);
        } else if let Some(json) = json_of(b"\"cost\"") {
            self.report.cost = serde_json::from_slice(json).unwrap_or_default();
        } else if json_of(b"\"retry\"").is_some_and(|json| json == b"false") {
            self.report.retry = Some(false);
        }
        self.field.clear();
    }
}

/// Scripts copy `Retry-After`, which may be a fraction, a string or missing.
fn throttle(json: &[u8]) -> Option<Throttled> {
    if matches!(json, b"null" | b"false") {
        return None;
    }
    let throttled: Value = serde_json::from_slice(json).unwrap_or_default();
    let time = &throttled["retry_after_s"];
    let seconds = time.as_f64().or_else(|| time.as_str()?.trim().parse().ok());
    let mut recovered = Throttled::new(seconds.map_or(1, |it: f64| it.ceil().max(1.0) as u64));
    recovered.window = throttled["window"].as_str().map(str::to_owned);
    recovered.tenant = throttled["tenant"] == true;
    Some(recovered)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_report_keeps_its_throttle() {
        for (json, expected) in [
            (r#"{"throttled": {"retry_after_s": 1.5}}"#, Some(2)),
            (r#"{"throttled": {"retry_after_s": "30"}}"#, Some(30)),
            (r#"{"throttled": {"retry_after_s": -1}}"#, Some(1)),
            (r#"{"throttled": {"retry_after_s": }}"#, Some(1)),
            (
                r#"{"throttled": {"retry_after_s": "1e30"}}"#,
                Some(u64::MAX),
            ),
            (r#"{"throttled": true}"#, Some(1)),
            (r#"{"cost": 1, "throttled": {"retry_after_s": 9}}"#, Some(9)),
            (r#"{"cost": 1, "throttled": false}"#, None),
            ("throttled", None),
        ] {
            let throttled = recover(json.as_bytes()).unwrap().throttled;
            assert_eq!(throttled.map(|it| it.retry_after_s), expected, "{json}");
        }
        let report = recover(&br#"{"cost": 1, "throttled": {"tenant": true}}"#[..]);
        assert!(report.unwrap().throttled.unwrap().tenant);
    }

    #[test]
    fn only_a_top_level_retry_declines() {
        for (json, declines) in [
            (r#"{"cost": 1, "retry": false}"#, true),
            (r#"{"value": , "retry" : false}"#, true),
            (r#"{"retry": false, "value": ["cut"#, true),
            (r#"{"value": "\"}\\"} {"retry": false"#, true),
            (r#"{"value": {"a": 1, "retry": false}, "x": 1}"#, false),
            (r#"{"value": ", \"retry\": false,", "retry": true}"#, false),
        ] {
            let retry = recover(json.as_bytes()).unwrap().retry;
            assert_eq!(retry, declines.then_some(false), "{json}");
        }
    }
}
