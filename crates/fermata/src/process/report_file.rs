//! The file through which a command reports its value, its actual cost, a throttle or a final failure.
//!
//! Each attempt gets a private path, and only a command that reports creates the file.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Seek, Write};
use std::path::Path;

use fermata_client::Report;
use fermata_client::api::quotas::Throttled;
use serde_json::Value;
use serde_json::value::RawValue;
use tracing::warn;

use super::private_file::{PrivatePath, open, read_all};
use crate::config::definitions::MIB;

/// Holds the path of the file.
pub(crate) const REPORT_VARIABLE: &str = "FERMATA_REPORT";
/// Far more than any valid report, so that an oversized value does not discard the rest.
const REPORT_BYTES_MAX: usize = 32 * MIB;
/// Tells `fermata report` that the command holds a permit, even inside a worker's job.
const PERMIT_PREFIX: &str = "fermata-report-exec-";

/// The report path of one attempt. Dropping it removes the file.
#[derive(Debug)]
pub(crate) struct ReportFile(PrivatePath);

impl ReportFile {
    pub(crate) fn of_job() -> Self {
        Self(PrivatePath::new("fermata-report-"))
    }

    pub(crate) fn of_permit() -> Self {
        Self(PrivatePath::new(PERMIT_PREFIX))
    }

    pub(crate) fn path(&self) -> &str {
        self.0.as_str()
    }

    /// Returns a check of whether the running command has declined a retry. It logs nothing, because
    /// it runs repeatedly and may see a partial write.
    pub(crate) fn retry_probe(&self) -> impl Fn() -> bool + Send + 'static {
        let path = self.path().to_owned();
        move || {
            let json = open(&path, false).and_then(|file| read_all(&file, REPORT_BYTES_MAX));
            json.is_ok_and(|json| field(&json, "retry") == false)
        }
    }

    /// Returns what the command reported. Of an invalid report, which is logged, only the throttle
    /// and `retry` count.
    pub(crate) fn into_report(self, job: &str) -> Report {
        match open(self.path(), false).and_then(|file| read(&file)) {
            Ok(report) => report,
            Err(error) if error.kind() == io::ErrorKind::NotFound => Report::default(),
            Err(error) => {
                warn!(job, %error, "ignoring an invalid report in {REPORT_VARIABLE}");
                with_lost_value(Report::default(), &error)
            }
        }
    }
}

pub(crate) fn is_of_permit(path: &Path) -> bool {
    path.file_name().is_some_and(|name| {
        name.as_encoded_bytes()
            .starts_with(PERMIT_PREFIX.as_bytes())
    })
}

/// Merges a report into the file, which is created if necessary.
pub(crate) fn add(path: &Path, report: Report) -> io::Result<()> {
    let mut file = open(path, true)?;
    // Several processes of a command may report at once.
    file.lock()?;
    let mut merged = read(&file)?;
    merged.merge(report);
    file.set_len(0)?;
    file.rewind()?;
    file.write_all(&serde_json::to_vec(&merged)?)
}

fn read(file: &File) -> io::Result<Report> {
    let json = read_all(file, REPORT_BYTES_MAX)?;
    if json.trim_ascii().is_empty() {
        return Ok(Report::default());
    }
    serde_json::from_slice(&json).or_else(|error| {
        let error = io::Error::from(error);
        let Some(report) = recover(&json) else {
            return Err(error);
        };
        warn!("the report in {REPORT_VARIABLE} is invalid; using only its throttle and `retry`");
        Ok(with_lost_value(report, &error))
    })
}

/// An invalid report may have had a value, whose readers must not take it for null.
fn with_lost_value(mut report: Report, error: &io::Error) -> Report {
    report.value_error = Some(format!("the report is invalid: {error}"));
    report
}

/// Parses only one field, because `Value` rejects some JSON that a job's value may have. Null if absent.
fn field(json: &[u8], name: &str) -> Value {
    let fields: BTreeMap<String, &RawValue> = serde_json::from_slice(json).unwrap_or_default();
    let value = fields
        .get(name)
        .and_then(|it| serde_json::from_str(it.get()).ok());
    value.unwrap_or_default()
}

/// Finds the throttle and `retry` in an invalid report. Without them the job could succeed with its
/// work undone, or run again although it must not.
fn recover(json: &[u8]) -> Option<Report> {
    let mut report = Report::default();
    report.throttled = recover_throttle(&field(json, "throttled"));
    report.retry = field(json, "retry").as_bool();
    (report != Report::default()).then_some(report)
}

/// Scripts copy `Retry-After`, which may be a fraction, a string or missing.
fn recover_throttle(throttled: &Value) -> Option<Throttled> {
    if matches!(throttled, Value::Null | Value::Bool(false)) {
        return None;
    }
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
    fn an_invalid_report_keeps_its_throttle() {
        for (json, expected) in [
            (r#"{"throttled": {"retry_after_s": 1.5}}"#, Some(2)),
            (r#"{"throttled": {"retry_after_s": "30"}}"#, Some(30)),
            (r#"{"throttled": {"retry_after_s": -1}}"#, Some(1)),
            (
                r#"{"throttled": {"retry_after_s": "1e30"}}"#,
                Some(u64::MAX),
            ),
            (r#"{"throttled": true}"#, Some(1)),
            (r#"{"cost": 1, "throttled": {"retry_after_s": 9}}"#, Some(9)),
            (r#"{"cost": 1, "throttled": false}"#, None),
            ("throttled", None),
        ] {
            let throttled = recover(json.as_bytes()).and_then(|it| it.throttled);
            assert_eq!(throttled.map(|it| it.retry_after_s), expected, "{json}");
        }
    }

    #[test]
    fn an_invalid_report_keeps_tenant_and_retry() {
        let report = recover(br#"{"cost": 1, "throttled": {"tenant": true}, "retry": false}"#);
        let report = report.unwrap();
        assert!(report.throttled.unwrap().tenant);
        assert_eq!(report.retry, Some(false));
        let report = recover(br#"{"cost": 1, "retry": false}"#);
        assert_eq!(report, Some(Report::default().without_retry()));
    }
}
