//! The leader's buffers for the output that someone reads.
//!
//! A reader opens the buffer of an attempt. The leader then asks the attempt's worker for what follows
//! the buffer, in the response to a poll, and the worker's next poll brings it. All buffers of one worker
//! are asked for together, so any number of readers costs it one poll a second.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use fermata_api::bounds::LIVE_OUTPUT_BYTES_MAX;
use fermata_api::live::{OutputChunk, OutputRequest};
use fermata_api::servers::JobOffer;
use fermata_pool::ClusterState;
use fermata_pool::job::{JobNumber, State};
use fermata_pool::query::JobView;
use tokio::time::Instant;

use crate::convert::normalize::last_bytes;
use crate::protocol::response::ApiError;
use crate::state::budget::{Budget, Share};

/// The most attempts whose output is kept, which makes 128 MiB.
const BUFFERS_MAX: usize = 512;
/// How often a worker is asked, and how often a waiting reader must [`Outputs::open`] its buffer again.
pub(crate) const ASK_INTERVAL: Duration = Duration::from_secs(1);
/// The worker is asked for this long after the last read.
const READ_TIMEOUT: Duration = Duration::from_secs(3);
/// A buffer is kept this long after the last read, for a reader that has to reconnect.
const KEEP_TIME: Duration = Duration::from_secs(15);

pub(crate) struct Outputs {
    buffers: Mutex<Buffers>,
    budget: Arc<Budget>,
}

/// By job and attempt.
type Buffers = BTreeMap<(JobNumber, u32), OutputBuffer>;

/// The end of one attempt's output.
pub(crate) struct OutputBuffer {
    job: Box<str>,
    /// Unknown until the attempt starts.
    worker: Option<Box<str>>,
    /// The offset of `text`.
    start: u64,
    text: String,
    read_at: Instant,
    asked_at: Option<Instant>,
    /// Whether the worker has answered since the current readers came.
    is_fresh: bool,
    /// Whether it has the attempt's last output.
    pub(crate) is_complete: bool,
    _share: Share,
}

impl OutputBuffer {
    /// Returns the text from `offset` on, or from the first byte that is kept, and its offset.
    pub(crate) fn text_from(&self, offset: u64) -> (u64, &str) {
        let skipped = usize::try_from(offset.saturating_sub(self.start)).unwrap_or(usize::MAX);
        let skipped = self.text.ceil_char_boundary(skipped);
        (self.start + skipped as u64, &self.text[skipped..])
    }

    fn end(&self) -> u64 {
        self.start + self.text.len() as u64
    }

    /// Chunks may overlap or arrive twice, because a worker repeats a poll that has no response.
    fn append(&mut self, chunk: &OutputChunk) {
        let Some(end) = chunk.offset.checked_add(chunk.text.len() as u64) else {
            return;
        };
        let Some(new_bytes) = end.checked_sub(self.end()) else {
            return;
        };
        let new_bytes = usize::try_from(new_bytes).unwrap_or(usize::MAX);
        let new = last_bytes(&chunk.text, new_bytes.min(LIVE_OUTPUT_BYTES_MAX));
        let is_contiguous = new.len() == new_bytes;
        let room = LIVE_OUTPUT_BYTES_MAX - new.len();
        let old = last_bytes(&self.text, if is_contiguous { room } else { 0 });
        self.text = [old, new].concat();
        self.start = end - self.text.len() as u64;
    }

    fn is_read(&self, now: Instant) -> bool {
        now < self.read_at + READ_TIMEOUT
    }

    fn needs_output_from(&self, worker: &str, now: Instant) -> bool {
        self.worker.as_deref() == Some(worker) && !self.is_complete && self.is_read(now)
    }

    fn ask_at(&self) -> Instant {
        self.asked_at.map_or(self.read_at, |at| at + ASK_INTERVAL)
    }
}

impl Outputs {
    pub(crate) fn new() -> Self {
        Self {
            buffers: Mutex::default(),
            budget: Budget::new(BUFFERS_MAX),
        }
    }

    /// Records that `owner` reads an attempt that runs or has yet to start. Returns whether its worker
    /// must be asked at once.
    pub(crate) fn open(
        &self,
        view: &JobView<'_>,
        attempt: u32,
        owner: Option<&Arc<str>>,
        now: Instant,
    ) -> Result<bool, ApiError> {
        let mut buffers = self.lock();
        let buffer = self.entry(&mut buffers, view, attempt, owner, now).ok_or_else(|| {
            ApiError::overloaded(&format!(
                "at most {BUFFERS_MAX} jobs can be followed at once, and some are kept for other owners"
            ))
        })?;
        if !buffer.is_read(now) {
            (buffer.asked_at, buffer.is_fresh) = (None, false);
        }
        buffer.read_at = now;
        Ok(buffer.worker.is_some() && buffer.asked_at.is_none())
    }

    pub(crate) fn read<R>(
        &self,
        job: JobNumber,
        attempt: u32,
        read: impl FnOnce(&OutputBuffer) -> R,
    ) -> Option<R> {
        self.lock().get(&(job, attempt)).map(read)
    }

    pub(crate) fn is_fresh(&self, job: JobNumber, attempt: u32) -> bool {
        self.read(job, attempt, |buffer| buffer.is_fresh) == Some(true)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.lock().is_empty()
    }

    /// When the worker's long poll must end, so that it can be asked.
    pub(crate) fn ask_at(&self, worker: &str, now: Instant) -> Option<Instant> {
        let buffers = self.lock();
        let wanted = buffers
            .values()
            .filter(|it| it.needs_output_from(worker, now));
        wanted.map(OutputBuffer::ask_at).min()
    }

    /// Returns the requests for a poll's response. The offer of a job that someone waits for comes
    /// with one, because the job may end before the next response.
    pub(crate) fn take_requests(
        &self,
        state: &ClusterState,
        worker: &str,
        offers: &[JobOffer],
        now: Instant,
    ) -> Vec<OutputRequest> {
        let mut buffers = self.lock();
        for view in offers.iter().filter_map(|offer| state.job(&offer.job)) {
            let mut attempts = buffers.range((view.number, 0)..=(view.number, u32::MAX));
            if attempts.any(|(_, buffer)| buffer.is_read(now))
                && let Some(buffer) = self.entry(&mut buffers, &view, view.job.attempt, None, now)
            {
                buffer.asked_at = None;
            }
        }
        let mut is_due = false;
        buffers.retain(|_, buffer| {
            is_due |= buffer.needs_output_from(worker, now)
                && buffer.asked_at.is_some()
                && buffer.ask_at() <= now;
            now < buffer.read_at + KEEP_TIME
        });
        let asked = buffers.iter_mut().filter(|(_, buffer)| {
            buffer.needs_output_from(worker, now) && (is_due || buffer.asked_at.is_none())
        });
        Vec::from_iter(asked.map(|((_, attempt), buffer)| {
            buffer.asked_at = Some(now);
            OutputRequest {
                job: buffer.job.to_string(),
                attempt: *attempt,
                offset: buffer.end(),
            }
        }))
    }

    /// Stores a chunk, unless its attempt is not one of `worker`. It need not have been requested: a
    /// job's last output may reach a new leader before its reader does.
    pub(crate) fn receive(
        &self,
        view: &JobView<'_>,
        worker: &str,
        chunk: &OutputChunk,
        is_last: bool,
        now: Instant,
    ) {
        let mut buffers = self.lock();
        let buffer = if worker_of(view, chunk.attempt) == Some(worker) {
            self.entry(&mut buffers, view, chunk.attempt, None, now)
        } else {
            buffers.get_mut(&(view.number, chunk.attempt))
        };
        if let Some(buffer) = buffer.filter(|it| it.worker.as_deref() == Some(worker)) {
            buffer.append(chunk);
            buffer.is_fresh = true;
            buffer.is_complete |= is_last;
        }
    }

    /// Frees the memory of a node that no longer leads, and therefore gets no poll that would.
    pub(crate) fn clear(&self) {
        self.lock().clear();
    }

    /// Returns `None` if there is no room for another buffer.
    fn entry<'a>(
        &self,
        buffers: &'a mut Buffers,
        view: &JobView<'_>,
        attempt: u32,
        owner: Option<&Arc<str>>,
        now: Instant,
    ) -> Option<&'a mut OutputBuffer> {
        let key = (view.number, attempt);
        if !buffers.contains_key(&key) && self.budget.take(owner, 1).is_none() {
            buffers.retain(|_, buffer| buffer.is_read(now));
        }
        let buffer = match buffers.entry(key) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => entry.insert(OutputBuffer {
                job: Box::from(&*view.job.id),
                worker: None,
                start: 0,
                text: String::new(),
                read_at: now,
                asked_at: None,
                is_fresh: false,
                is_complete: false,
                _share: self.budget.take(owner, 1)?,
            }),
        };
        if buffer.worker.is_none() {
            buffer.worker = worker_of(view, attempt).map(Into::into);
        }
        Some(buffer)
    }

    fn lock(&self) -> MutexGuard<'_, Buffers> {
        // A buffer's text and offset are replaced without a step that can panic in between.
        self.buffers.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The state knows the worker of only the current or last attempt.
fn worker_of<'a>(view: &JobView<'a>, attempt: u32) -> Option<&'a str> {
    match &view.job.state {
        _ if view.job.attempt != attempt => None,
        State::Starting(_) | State::Active(_) => view.worker,
        State::Ended(end) | State::AwaitsChildren(end) => end.last.as_ref()?.worker.as_deref(),
        State::Delayed { .. } | State::Queued => None,
    }
}
