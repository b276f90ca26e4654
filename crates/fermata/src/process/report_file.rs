//! The file through which a command reports its value, its actual cost, a throttle or a final failure.
//!
//! Each attempt gets a private path, and only a command that reports creates the file.

use std::fs::File;
use std::io::{self, Read, Seek};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::Duration;

use fermata_client::Report;
use tokio::time::sleep;
use tracing::warn;

use super::channel::{Channel, Inbox};
use super::private_file::{PrivatePath, open};
use super::report_recovery::recover;
use crate::config::definitions::MIB;

/// Holds the path of the file.
pub(crate) const REPORT_VARIABLE: &str = "FERMATA_REPORT";
/// Far more than any valid report. Parsing takes many times as much memory, so a larger file is only scanned.
const REPORT_BYTES_MAX: u64 = MIB as u64;
const JOB_PREFIX: &str = "fermata-report-";
/// Tells `fermata report` that the command holds a permit, even inside a worker's job.
const PERMIT_PREFIX: &str = "fermata-report-exec-";
/// How often to look for a decline that the command has written itself.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// The report path of one attempt. Dropping it removes the file.
#[derive(Debug)]
pub(crate) struct ReportFile {
    path: PrivatePath,
    pub(crate) inbox: Inbox,
}

impl ReportFile {
    pub(crate) fn of_job(channel: &Channel) -> Self {
        let (path, inbox) = channel.register(JOB_PREFIX);
        Self { path, inbox }
    }

    pub(crate) fn of_permit(channel: &Channel) -> Self {
        let (path, inbox) = channel.register(PERMIT_PREFIX);
        Self { path, inbox }
    }

    pub(crate) fn path(&self) -> &str {
        self.path.as_str()
    }

    /// Resolves once the running command has declined a retry.
    pub(crate) async fn declined(&self) {
        tokio::select! {
            () = self.inbox.declined() => {}
            () = self.declined_in_file() => {}
        }
    }

    /// Logs nothing, because it may see a partial write.
    async fn declined_in_file(&self) {
        let (mut seen, mut scanned) = (None, None);
        loop {
            sleep(CHECK_INTERVAL).await;
            let Ok(metadata) = std::fs::metadata(self.path()) else {
                continue;
            };
            let version = Some((metadata.len(), metadata.modified().ok()));
            let is_changing = std::mem::replace(&mut seen, version) != version;
            // Two writes may share a timestamp, so a small file is read again after a change.
            if scanned == version || (is_changing && metadata.len() > REPORT_BYTES_MAX) {
                continue;
            }
            scanned = version.filter(|_| !is_changing);
            if self.read().await.is_ok_and(|it| it.0.retry == Some(false)) {
                return;
            }
        }
    }

    /// Returns what the command reported. Of an invalid report, which is logged, only the throttle
    /// and `retry` count.
    pub(crate) async fn report(&self, job: &str) -> Report {
        let (mut report, error) = match self.read().await {
            Ok(read) => read,
            Err(error) if error.kind() == io::ErrorKind::NotFound => (Report::default(), None),
            Err(error) => invalid(Report::default(), error),
        };
        if let Some(error) = error {
            warn!(job, %error, "ignoring an invalid report in {REPORT_VARIABLE}");
        }
        report.merge(self.inbox.unwritten());
        report
    }

    async fn read(&self) -> io::Result<(Report, Option<io::Error>)> {
        let file = open(self.path(), false)?;
        if file.metadata()?.len() <= REPORT_BYTES_MAX {
            return read(&file);
        }
        // A large file must not delay polling.
        tokio::task::spawn_blocking(move || read(&file)).await?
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
    let file = open(path, true)?;
    // Several processes of a command may report at once.
    file.lock()?;
    let (mut merged, _) = read(&file)?;
    merged.merge(report);
    let json = serde_json::to_vec(&merged)?;
    // Growing the file with spaces first keeps the earlier report valid if the disk is full.
    let length = file.metadata()?.len();
    let missing = (json.len() as u64).saturating_sub(length);
    file.write_all_at(&vec![b' '; missing as usize], length)?;
    file.write_all_at(&json, 0)?;
    file.set_len(json.len() as u64)
}

/// Returns the report. If it is invalid, returns what is left of it, and why.
fn read(mut file: &File) -> io::Result<(Report, Option<io::Error>)> {
    let mut bytes = Vec::new();
    if file.take(REPORT_BYTES_MAX + 1).read_to_end(&mut bytes)? as u64 > REPORT_BYTES_MAX {
        let length = file.metadata()?.len();
        file.rewind()?;
        let error = format!("it has {length} bytes, and the limit is {REPORT_BYTES_MAX}");
        // An oversized value does not discard the cost.
        return Ok(invalid(
            recover(file.take(length))?,
            io::Error::other(error),
        ));
    }
    let json = bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&bytes);
    if json.trim_ascii().is_empty() {
        return Ok((Report::default(), None));
    }
    match serde_json::from_slice(json) {
        Ok(report) => Ok((report, None)),
        Err(error) => {
            let mut report = recover(json)?;
            report.cost.clear();
            Ok(invalid(report, error.into()))
        }
    }
}

/// An invalid report may have had a value, whose readers must not take it for null.
fn invalid(mut report: Report, error: io::Error) -> (Report, Option<io::Error>) {
    report.value_error = Some(format!("the report is invalid: {error}"));
    (report, Some(error))
}
