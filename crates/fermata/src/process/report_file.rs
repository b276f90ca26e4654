//! The file through which a command reports its actual cost, a throttle or a final failure.
//!
//! Each attempt gets a random path in the temporary directory, and only a command that reports
//! creates the file. Other users can neither guess the path nor have a file of theirs accepted.

use std::fs::File;
use std::io::{self, BufReader, Read, Seek, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::Path;

use fermata_client::Report;
use fermata_client::api::quotas::Throttled;
use rustix::fs::OFlags;
use rustix::process::geteuid;
use serde_json::Value;
use tracing::warn;

/// Holds the path of the file.
pub(crate) const REPORT_VARIABLE: &str = "FERMATA_REPORT";
/// Several times the size of the largest valid report.
const REPORT_BYTES_MAX: u64 = 16 * 1024;

/// The report path of one attempt. Dropping it removes the file.
#[derive(Debug)]
pub(crate) struct ReportFile {
    path: String,
}

impl ReportFile {
    pub(crate) fn new() -> Self {
        // The command may change its working directory.
        let directory = std::path::absolute(std::env::temp_dir()).ok();
        let directory = directory.as_deref().and_then(Path::to_str);
        let (directory, name) = (directory.unwrap_or("/tmp"), rand::random::<u128>());
        Self {
            path: format!("{directory}/fermata-report-{name:032x}.json"),
        }
    }

    pub(crate) fn path(&self) -> &str {
        &self.path
    }

    /// Returns a check of whether the running command has declined a retry. It logs nothing, because
    /// it runs repeatedly and may see a partial write.
    pub(crate) fn retry_probe(&self) -> impl Fn() -> bool + Send + 'static {
        let path = self.path.clone();
        move || {
            open(Path::new(&path), false).is_ok_and(|file| {
                let json = BufReader::new(file.take(REPORT_BYTES_MAX));
                serde_json::from_reader(json).is_ok_and(|report: Value| report["retry"] == false)
            })
        }
    }

    /// Returns what the command reported. Of an invalid report, which is logged, only the throttle
    /// and `retry` count.
    pub(crate) fn into_report(self, job: &str) -> Report {
        match open(Path::new(&self.path), false).and_then(|file| read(&file)) {
            Ok(report) => report,
            Err(error) if error.kind() == io::ErrorKind::NotFound => Report::default(),
            Err(error) => {
                warn!(job, %error, "ignoring an invalid report in {REPORT_VARIABLE}");
                Report::default()
            }
        }
    }
}

impl Drop for ReportFile {
    fn drop(&mut self) {
        // Usually there is no file.
        let _ = std::fs::remove_file(&self.path);
    }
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

fn open(path: &Path, for_writing: bool) -> io::Result<File> {
    // Opening a FIFO would otherwise block the worker.
    let flags = OFlags::NOFOLLOW | OFlags::NONBLOCK;
    let file = File::options()
        .read(true)
        .write(for_writing)
        .create(for_writing)
        .mode(0o600)
        .custom_flags(flags.bits().cast_signed())
        .open(path)?;
    let metadata = file.metadata()?;
    if !metadata.is_file() || metadata.uid() != geteuid().as_raw() {
        return Err(io::Error::other("not a regular file of this user"));
    }
    Ok(file)
}

fn read(file: &File) -> io::Result<Report> {
    let mut json = Vec::new();
    file.take(REPORT_BYTES_MAX + 1).read_to_end(&mut json)?;
    if json.len() as u64 > REPORT_BYTES_MAX {
        let what = format!("the report exceeds {REPORT_BYTES_MAX} bytes");
        return Err(io::Error::other(what));
    }
    if json.trim_ascii().is_empty() {
        return Ok(Report::default());
    }
    serde_json::from_slice(&json).or_else(|error| {
        let report = recover(&json).ok_or(io::Error::from(error))?;
        warn!("the report in {REPORT_VARIABLE} is invalid; using only its throttle and `retry`");
        Ok(report)
    })
}

/// Finds the throttle and `retry` in an invalid report. Without them the job could succeed with its
/// work undone, or run again although it must not.
fn recover(json: &[u8]) -> Option<Report> {
    let invalid: Value = serde_json::from_slice(json).ok()?;
    let mut report = Report::default();
    report.throttled = invalid.get("throttled").and_then(recover_throttle);
    report.retry = invalid["retry"].as_bool();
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
