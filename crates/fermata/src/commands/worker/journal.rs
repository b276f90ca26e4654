//! A worker's durable record of executions, for audits that are independent of the cluster.
//!
//! A begin record is synced before the command starts, and an end record before the result is
//! reported. After a crash, no execution is missing, and one without an end record was not
//! reported. The exception is a failed write of an end record: the worker reports the result and
//! then drains.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use fermata_audit::{Begin, End, LogPlace, Record};
use fermata_client::worker::Run;

use crate::config::time::now_us;
use crate::error::CommandError;

/// A generous bound, since a record holds only a few ids.
const LINE_BYTES_MAX: u64 = 64 * 1024;

const RECORD_PREFIX: &[u8] = b"{\"record\":";

/// An append-only file with one JSON record per line.
#[derive(Clone, Debug)]
pub(crate) struct Journal {
    path: PathBuf,
    file: Arc<Mutex<File>>,
}

impl Journal {
    /// Opens the journal, keeping the records of earlier workers.
    pub(crate) fn open(path: &Path) -> Result<Self, CommandError> {
        let open = || {
            let mut file = File::options()
                .read(true)
                .append(true)
                .create(true)
                .open(path)?;
            truncate_partial_record(&mut file)?;
            io::Result::Ok(file)
        };
        let file = open().map_err(|source| unwritable(path, source))?;
        Ok(Self {
            path: path.to_owned(),
            file: Arc::new(Mutex::new(file)),
        })
    }

    pub(super) async fn record_begin(&self, worker: &str, run: &Run) -> Result<(), CommandError> {
        let offer = &run.assignment;
        self.append(Record::Begin(Begin {
            job: offer.job.clone(),
            attempt: offer.attempt,
            pool: offer.pool.clone(),
            worker: worker.to_owned(),
            incarnation: run.incarnation,
            start_us: offer.start_at_us,
            start_index: LogPlace {
                index: offer.start_index.index,
                ordinal: offer.start_index.ordinal,
            },
            at_us: now_us(),
        }))
        .await
    }

    pub(super) async fn record_end(
        &self,
        worker: &str,
        run: &Run,
        code: i32,
    ) -> Result<(), CommandError> {
        self.append(Record::End(End {
            job: run.assignment.job.clone(),
            attempt: run.assignment.attempt,
            worker: worker.to_owned(),
            incarnation: run.incarnation,
            at_us: now_us(),
            code,
        }))
        .await
    }

    async fn append(&self, record: Record) -> Result<(), CommandError> {
        let journal = self.clone();
        // A slow disk must not delay polling.
        let written = tokio::task::spawn_blocking(move || {
            let line = record.to_line()?;
            let mut file = journal.file.lock().unwrap_or_else(PoisonError::into_inner);
            let length = file.metadata()?.len();
            let written = file.write_all(line.as_bytes());
            let written = written.and_then(|()| file.sync_data());
            if written.is_err() {
                // A partial record would corrupt the next one. The write error is returned either
                // way.
                let _ = file.set_len(length);
            }
            written
        });
        let written = written.await.unwrap_or_else(|error| Err(error.into()));
        written.map_err(|source| unwritable(&self.path, source))
    }
}

/// Removes a partial last record, as left by a full disk, which would corrupt the next one. No
/// command ran for a partial begin record.
fn truncate_partial_record(file: &mut File) -> io::Result<()> {
    let metadata = file.metadata()?;
    if !metadata.is_file() {
        return Ok(());
    }
    let length = metadata.len();
    let start = length.saturating_sub(LINE_BYTES_MAX);
    file.seek(SeekFrom::Start(start))?;
    let mut end = Vec::new();
    file.take(LINE_BYTES_MAX).read_to_end(&mut end)?;
    let whole = end
        .iter()
        .rposition(|byte| *byte == b'\n')
        .map_or(0, |at| at + 1);
    let rest = &end[whole..];
    if rest.is_empty() {
        return Ok(());
    }
    // After a power loss, the file may end in zeros.
    let is_void = rest.iter().all(|byte| *byte == 0);
    if !is_void && !rest.starts_with(RECORD_PREFIX) && !RECORD_PREFIX.starts_with(rest) {
        let what = "not a journal: the last line is not a record";
        return Err(io::Error::new(io::ErrorKind::InvalidData, what));
    }
    file.set_len(start + whole as u64)
}

fn unwritable(path: &Path, source: std::io::Error) -> CommandError {
    CommandError::Unwritable {
        path: path.to_owned(),
        source,
    }
}
