//! The leader's copies of the output that someone reads.
//!
//! A reader opens the copy of an attempt. The leader then asks the attempt's worker for what follows
//! the copy, in the response to a poll, and the worker's next poll brings it. All copies of one worker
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

use crate::protocol::response::ApiError;
use crate::state::budget::{Budget, Share};

/// The most attempts whose output is kept, which makes 128 MiB.
const COPIES_MAX: usize = 512;
/// How often a worker is asked, and how often a waiting reader must [`Outputs::open`] its copy again.
pub(crate) const ASK_INTERVAL: Duration = Duration::from_secs(1);
/// The worker is asked for this long after the last read.
const READ_TIMEOUT: Duration = Duration::from_secs(3);
/// A copy is kept this long after the last read, for a reader that has to reconnect.
const KEEP_TIME: Duration = Duration::from_secs(15);

pub(crate) struct Outputs {
    copies: Mutex<Copies>,
    budget: Arc<Budget>,
}

/// By job and attempt.
type Copies = BTreeMap<(JobNumber, u32), OutputCopy>;

/// The end of one attempt's output.
pub(crate) struct OutputCopy {
    job: Box<str>,
    /// Unknown until the attempt starts.
    worker: Option<Box<str>>,
    /// The offset of `text`.
    start: u64,
    text: String,
    read_at: Instant,
    asked_at: Option<Instant>,
    /// Whether the worker has answered since the current readers came.
    pub(crate) is_current: bool,
    /// Whether it has the attempt's last output.
    pub(crate) is_complete: bool,
    _share: Share,
}

impl OutputCopy {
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

    fn awaits(&self, worker: &str, now: Instant) -> bool {
        self.worker.as_deref() == Some(worker) && !self.is_complete && self.is_read(now)
    }

    fn ask_at(&self) -> Instant {
        self.asked_at.map_or(self.read_at, |at| at + ASK_INTERVAL)
    }
}

impl Outputs {
    pub(crate) fn new() -> Self {
        Self {
            copies: Mutex::default(),
            budget: Budget::new(COPIES_MAX),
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
        let mut copies = self.lock();
        let copy = self.entry(&mut copies, view, attempt, owner, now).ok_or_else(|| {
            ApiError::overloaded(&format!(
                "at most {COPIES_MAX} jobs can be followed at once, and some are kept for other owners"
            ))
        })?;
        if !copy.is_read(now) {
            (copy.asked_at, copy.is_current) = (None, false);
        }
        copy.read_at = now;
        Ok(copy.worker.is_some() && copy.asked_at.is_none())
    }

    pub(crate) fn read<R>(
        &self,
        job: JobNumber,
        attempt: u32,
        read: impl FnOnce(Option<&OutputCopy>) -> R,
    ) -> R {
        read(self.lock().get(&(job, attempt)))
    }

    /// When the worker's long poll must end, so that it can be asked.
    pub(crate) fn ask_at(&self, worker: &str, now: Instant) -> Option<Instant> {
        let copies = self.lock();
        let awaited = copies.values().filter(|it| it.awaits(worker, now));
        awaited.map(OutputCopy::ask_at).min()
    }

    /// Returns the requests for a poll's response. The offer of a job that someone waits for comes
    /// with one, because the job may end before the next response.
    pub(crate) fn ask(
        &self,
        state: &ClusterState,
        worker: &str,
        offers: &[JobOffer],
        now: Instant,
    ) -> Vec<OutputRequest> {
        let mut copies = self.lock();
        if copies.is_empty() {
            return Vec::new();
        }
        for view in offers.iter().filter_map(|offer| state.job(&offer.job)) {
            let mut attempts = copies.range((view.number, 0)..=(view.number, u32::MAX));
            if attempts.any(|(_, copy)| copy.is_read(now))
                && let Some(copy) = self.entry(&mut copies, &view, view.job.attempt, None, now)
            {
                copy.asked_at = None;
            }
        }
        let mut is_due = false;
        copies.retain(|_, copy| {
            is_due |= copy.awaits(worker, now) && copy.asked_at.is_some() && copy.ask_at() <= now;
            now < copy.read_at + KEEP_TIME
        });
        let asked = copies
            .iter_mut()
            .filter(|(_, copy)| copy.awaits(worker, now) && (is_due || copy.asked_at.is_none()));
        Vec::from_iter(asked.map(|((_, attempt), copy)| {
            copy.asked_at = Some(now);
            OutputRequest {
                job: copy.job.to_string(),
                attempt: *attempt,
                offset: copy.end(),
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
        let mut copies = self.lock();
        let copy = if worker_of(view, chunk.attempt) == Some(worker) {
            self.entry(&mut copies, view, chunk.attempt, None, now)
        } else {
            copies.get_mut(&(view.number, chunk.attempt))
        };
        if let Some(copy) = copy.filter(|it| it.worker.as_deref() == Some(worker)) {
            copy.append(chunk);
            copy.is_current = true;
            copy.is_complete |= is_last;
        }
    }

    /// Frees the memory of a node that no longer leads, and therefore gets no poll that would.
    pub(crate) fn clear(&self) {
        self.lock().clear();
    }

    /// Returns `None` if there is no room for another copy.
    fn entry<'a>(
        &self,
        copies: &'a mut Copies,
        view: &JobView<'_>,
        attempt: u32,
        owner: Option<&Arc<str>>,
        now: Instant,
    ) -> Option<&'a mut OutputCopy> {
        let key = (view.number, attempt);
        if !copies.contains_key(&key) && self.budget.take(owner, 1).is_none() {
            copies.retain(|_, copy| copy.is_read(now));
        }
        let copy = match copies.entry(key) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => entry.insert(OutputCopy {
                job: Box::from(&*view.job.id),
                worker: None,
                start: 0,
                text: String::new(),
                read_at: now,
                asked_at: None,
                is_current: false,
                is_complete: false,
                _share: self.budget.take(owner, 1)?,
            }),
        };
        if copy.worker.is_none() {
            copy.worker = worker_of(view, attempt).map(Into::into);
        }
        Some(copy)
    }

    fn lock(&self) -> MutexGuard<'_, Copies> {
        // A copy's text and offset are replaced without a step that can panic in between.
        self.copies.lock().unwrap_or_else(PoisonError::into_inner)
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

fn last_bytes(text: &str, bytes_max: usize) -> &str {
    &text[text.ceil_char_boundary(text.len().saturating_sub(bytes_max))..]
}
