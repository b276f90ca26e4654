//! `fermata worker --echo`: copies the jobs' output to stdout, each line behind its job's ID.
//!
//! A separate thread writes, so a stalled reader cannot keep the worker from renewing its lease. It
//! blocks the commands instead, as any full pipe would. Results are never delayed: what a finished
//! command left in its pipe is queued at once, or dropped with a warning if the queue is full.

use std::fs::File;
use std::io::{self, Write, stdout};
use std::os::fd::AsFd;
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, poll};
use tokio::sync::{mpsc, watch};
use tokio::time::timeout;
use tracing::warn;

use fermata_server::normalize::without_escapes;

use crate::error::CommandError;
use crate::text::printable_lines;

/// The output of running commands is not read while this much is queued.
const BACKLOG_BYTES: usize = 1 << 20;
/// Output beyond this is dropped.
const QUEUED_BYTES_MAX: usize = 32 << 20;
/// Counted for each chunk besides its text.
const CHUNK_OVERHEAD_BYTES: usize = 256;
/// A line is split once this much of it is buffered.
const LINE_BYTES_MAX: usize = 64 * 1024;
/// How long an exiting worker waits for stdout to accept anything.
const STALL_MAX: Duration = Duration::from_secs(5);

/// The queue of the thread that writes to stdout.
#[derive(Clone, Debug)]
pub(crate) struct Echo {
    chunks: mpsc::Sender<Chunk>,
    queued_bytes: watch::Sender<usize>,
}

/// Whole lines of one job. The last one may lack its newline.
#[derive(Debug)]
struct Chunk {
    job: String,
    bytes: Vec<u8>,
}

impl Chunk {
    fn size(&self) -> usize {
        self.bytes.len() + CHUNK_OVERHEAD_BYTES
    }

    fn render(&self) -> String {
        let text = String::from_utf8_lossy(&self.bytes);
        let lines = text.lines();
        lines
            .map(|line| {
                format!(
                    "[{}] {}\n",
                    self.job,
                    printable_lines(&without_escapes(line))
                )
            })
            .collect()
    }
}

impl Echo {
    pub(super) fn start() -> Result<Self, CommandError> {
        let (chunks, queue) = mpsc::channel(QUEUED_BYTES_MAX / CHUNK_OVERHEAD_BYTES);
        let queued_bytes = watch::Sender::new(0);
        let counter = queued_bytes.clone();
        // A blocked write must not hold the lock of `std::io::Stdout`.
        let output = stdout().as_fd().try_clone_to_owned().map(File::from);
        let thread = std::thread::Builder::new().name("echo".to_owned());
        output
            .and_then(|output| thread.spawn(move || write_chunks(&output, queue, &counter)))
            .map_err(CommandError::cannot("echo to stdout"))?;
        Ok(Self {
            chunks,
            queued_bytes,
        })
    }

    pub(super) fn of_job(&self, job: &str) -> JobEcho {
        JobEcho {
            echo: self.clone(),
            job: job.to_owned(),
            partial_line: Vec::new(),
            dropped_bytes: 0,
        }
    }

    /// Waits until everything is written, unless stdout stalls.
    pub(super) async fn flush(&self) {
        let mut queued_bytes = self.queued_bytes.subscribe();
        while *queued_bytes.borrow_and_update() > 0 {
            if timeout(STALL_MAX, queued_bytes.changed()).await.is_err() {
                warn!("stdout is blocked; exiting without echoing the remaining output");
                return;
            }
        }
    }

    /// Returns false if the queue is full.
    fn push(&self, chunk: Chunk) -> bool {
        let size = chunk.size();
        // The writer subtracts under the same lock, so it cannot get there first.
        self.queued_bytes.send_if_modified(|queued| {
            let fits = *queued + size <= QUEUED_BYTES_MAX && self.chunks.try_send(chunk).is_ok();
            if fits {
                *queued += size;
            }
            fits
        })
    }
}

fn write_chunks(output: &File, mut queue: mpsc::Receiver<Chunk>, queued: &watch::Sender<usize>) {
    let mut is_failing = false;
    while let Some(chunk) = queue.blocking_recv() {
        let written = Blocking(output).write_all(chunk.render().as_bytes());
        if let (Err(error), false) = (&written, is_failing) {
            warn!(%error, "cannot echo to stdout; dropping output");
        }
        is_failing = written.is_err();
        queued.send_modify(|queued| *queued -= chunk.size());
    }
}

/// Waits for room even if the worker's parent made stdout non-blocking.
struct Blocking<'a>(&'a File);

impl Write for Blocking<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        loop {
            match self.0.write(bytes) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    poll(&mut [PollFd::new(self.0, PollFlags::OUT)], None)?;
                }
                written => return written,
            }
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Collects one attempt's output into lines. Dropping it queues an unfinished last line.
pub(super) struct JobEcho {
    echo: Echo,
    job: String,
    partial_line: Vec<u8>,
    dropped_bytes: usize,
}

impl JobEcho {
    /// Resolves when stdout has caught up. Cancel safe.
    pub(super) async fn ready(&self) {
        let mut queued_bytes = self.echo.queued_bytes.subscribe();
        // `self` holds a sender, so the channel cannot close.
        let _ = queued_bytes.wait_for(|it| *it < BACKLOG_BYTES).await;
    }

    pub(super) fn write(&mut self, bytes: &[u8]) {
        let last_newline = bytes.iter().rposition(|byte| *byte == b'\n');
        let line_end = last_newline.map(|at| self.partial_line.len() + at + 1);
        self.partial_line.extend_from_slice(bytes);
        if let Some(end) = line_end {
            self.queue(end);
        } else if self.partial_line.len() > LINE_BYTES_MAX {
            self.queue(start_of_last_character(&self.partial_line));
        }
    }

    fn queue(&mut self, length: usize) {
        let chunk = Chunk {
            job: self.job.clone(),
            bytes: self.partial_line.drain(..length).collect(),
        };
        if !self.echo.push(chunk) {
            self.dropped_bytes += length;
        }
    }
}

impl Drop for JobEcho {
    fn drop(&mut self) {
        if !self.partial_line.is_empty() {
            self.queue(self.partial_line.len());
        }
        if self.dropped_bytes > 0 {
            let (job, bytes) = (&self.job, self.dropped_bytes);
            warn!(job, bytes, "stdout is blocked; some output was not echoed");
        }
    }
}

/// Where to split without cutting a UTF-8 sequence in two.
fn start_of_last_character(bytes: &[u8]) -> usize {
    let is_continuation = |at: &usize| bytes[*at] & 0xc0 == 0x80;
    let mut last = (0..bytes.len()).rev().take(4);
    last.find(|at| !is_continuation(at)).unwrap_or(bytes.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn unread_echo() -> (Echo, mpsc::Receiver<Chunk>) {
        let (chunks, queue) = mpsc::channel(QUEUED_BYTES_MAX / CHUNK_OVERHEAD_BYTES);
        let echo = Echo {
            chunks,
            queued_bytes: watch::Sender::new(0),
        };
        (echo, queue)
    }

    fn echoed(writes: &[&[u8]]) -> String {
        let (echo, mut queue) = unread_echo();
        let mut job = echo.of_job("j");
        writes.iter().for_each(|bytes| job.write(bytes));
        drop(job);
        let chunks = std::iter::from_fn(|| queue.try_recv().ok());
        chunks.map(|chunk| chunk.render()).collect()
    }

    #[test]
    fn lines_are_joined_across_reads_and_lose_their_controls() {
        assert_eq!(
            echoed(&[b"a\r\n\nb\xc3", b"\xa9\n\x1b[31mred\x1b[2J\n\x07"]),
            "[j] a\n[j] \n[j] b\u{e9}\n[j] red\n[j] \u{fffd}\n"
        );
    }

    #[test]
    fn long_line_is_split_between_characters() {
        let line = "\u{20ac}".repeat(LINE_BYTES_MAX);
        let text = echoed(&Vec::from_iter(line.as_bytes().chunks(1_000)));
        assert!(text.lines().count() > 1);
        assert_eq!(text.replace("[j] ", "").replace('\n', ""), line);
    }

    #[test]
    fn unread_queue_is_bounded() {
        let (echo, _queue) = unread_echo();
        let mut job = echo.of_job("j");
        for _ in 0..=QUEUED_BYTES_MAX / BACKLOG_BYTES {
            job.write(&vec![b'\n'; BACKLOG_BYTES]);
        }
        assert!(*echo.queued_bytes.borrow() <= QUEUED_BYTES_MAX);
        assert!(job.dropped_bytes > 0);
    }
}
