//! The file through which a command reports its actual cost or a throttle.
//!
//! Each attempt gets a random path in the temporary directory, and only a command that reports
//! creates the file. Other users can neither guess the path nor have a file of theirs accepted.

use std::fs::File;
use std::io::{self, Read, Seek, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::Path;

use fermata_client::Report;
use rustix::fs::OFlags;
use rustix::process::geteuid;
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

    /// Returns what the command reported. An invalid report is logged and counts as empty.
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
    Ok(serde_json::from_slice(&json)?)
}
