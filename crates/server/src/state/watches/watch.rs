//! One watch: its entries, and which of them must be checked.

use std::collections::{HashMap, HashSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use fermata_api::jobs::Wait;
use fermata_api::watches::{JOBS_MAX, REPORTS_MAX, WatchRequest, WatchResponse};
use fermata_pool::access::KeyHash;
use fermata_pool::command::Term;
use fermata_pool::outcome::{Applied, Move};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::entry::{Entry, Reader, Report};
use super::explanations::Explanations;
use crate::protocol::response::ApiError;
use crate::state::budget::Share;

/// Maximum jobs checked in one read of the replica, which blocks applying entries.
const CHECKS_PER_READ_MAX: usize = 1_000;
/// A response is full once its descriptions and parameters are this long.
const TEXT_BYTES_MAX: usize = 256 << 10;
/// About the size of a whole job's other fields.
const FULL_JOB_BYTES: usize = 1 << 10;
/// A busy watch has many requests a second, of which few need to renew its takes.
const RENEWAL_INTERVAL_MIN: Duration = Duration::from_secs(1);

/// The sender's key and the id that it chose.
pub(super) type Name = Arc<(Option<KeyHash>, Box<str>)>;
/// For each job, the watches that track it, with the id by which they do.
pub(super) type Watchers = HashMap<Arc<str>, HashSet<(Name, Arc<str>)>>;

pub(super) struct Watch {
    pub(super) name: Name,
    pub(super) term: Term,
    /// The request that gets the reports.
    pub(super) turn: u64,
    pub(super) used_at: Instant,
    pub(super) notify: Arc<Notify>,
    /// The highest request number received.
    newest: Option<u64>,
    entries: HashMap<Arc<str>, Entry>,
    /// Invariant: has each entry with `is_pending` once, and no other id.
    pending: VecDeque<Arc<str>>,
    /// The entries that are takes with a lease (S116).
    takes: HashSet<Arc<str>>,
    renewed_at: Option<Instant>,
    pub(super) explanations: Explanations,
    _share: Share,
}

/// A response that is being filled.
#[derive(Default)]
pub(crate) struct Reports {
    pub(crate) body: WatchResponse,
    text_bytes: usize,
}

impl Watch {
    pub(super) fn new(name: Name, term: Term, share: Share) -> Self {
        Self {
            name,
            term,
            turn: 0,
            used_at: Instant::now(),
            notify: Arc::default(),
            newest: None,
            entries: HashMap::new(),
            pending: VecDeque::new(),
            takes: HashSet::new(),
            renewed_at: None,
            explanations: Explanations::default(),
            _share: share,
        }
    }

    /// After an error the watch is partly changed, and must be closed.
    pub(super) fn change(
        &mut self,
        request: WatchRequest,
        watchers: &mut Watchers,
        reserve: impl Fn(usize) -> Result<Share, ApiError>,
    ) -> Result<(), ApiError> {
        // The later request may have added the same jobs again.
        let is_overtaken = request.number.is_some() && request.number < self.newest;
        self.newest = self.newest.max(request.number);
        if !is_overtaken {
            let mut was_pending = false;
            for id in &request.remove {
                was_pending |= self.remove(id, watchers).is_some_and(|it| it.is_pending);
            }
            if was_pending {
                self.pending.retain(|id| self.entries.contains_key(id));
            }
        }
        // Adding a job again ends its explanations, so those come last.
        for (ids, wanted, is_explained) in [
            (request.start, Wait::Start, false),
            (request.end, Wait::End, false),
            (request.explain, Wait::Start, true),
        ] {
            for id in ids {
                // The id may stand for another job by now, so it is looked up again.
                let known = self.remove(&id, watchers);
                let (was_pending, wait) = match known {
                    Some(it) if it.wait == Wait::Start => (it.is_pending, Wait::Start),
                    known => (known.is_some_and(|it| it.is_pending), wanted),
                };
                if self.entries.len() >= JOBS_MAX {
                    let detail = format!("a watch may have at most {JOBS_MAX} jobs");
                    return Err(ApiError::overloaded(&detail));
                }
                let entry = Entry::new(wait, reserve(1)?);
                let id = Arc::from(id);
                if !was_pending {
                    self.pending.push_back(Arc::clone(&id));
                }
                if is_explained {
                    self.explanations.add(Arc::clone(&id), self.used_at);
                }
                self.entries.insert(id, entry);
            }
        }
        Ok(())
    }

    pub(super) fn observe(&mut self, id: &Arc<str>, moved: &Move, applied: &Applied) {
        if let Some(entry) = self.entries.get_mut(id)
            && entry.observe(moved, applied)
            && !std::mem::replace(&mut entry.is_pending, true)
        {
            // The request waits only while nothing is pending.
            if self.pending.is_empty() {
                self.notify.notify_waiters();
            }
            self.pending.push_back(Arc::clone(id));
        }
    }

    pub(super) fn recheck(&mut self) {
        for (id, entry) in &mut self.entries {
            entry.miss_moves();
            if !std::mem::replace(&mut entry.is_pending, true) {
                self.pending.push_back(Arc::clone(id));
            }
        }
        self.notify.notify_waiters();
    }

    pub(super) fn takes_to_renew(&mut self) -> Option<Vec<Arc<str>>> {
        if self.takes.is_empty() {
            return None;
        }
        let now = Instant::now();
        if self
            .renewed_at
            .is_some_and(|at| now < at + RENEWAL_INTERVAL_MIN)
        {
            return Some(Vec::new());
        }
        self.renewed_at = Some(now);
        Some(self.takes.iter().cloned().collect())
    }

    pub(super) fn has_pending(&self) -> bool {
        !self.pending.is_empty()
    }

    pub(super) fn check(
        &mut self,
        reader: &Reader<'_>,
        watchers: &mut Watchers,
        reports: &mut Reports,
    ) {
        for _ in 0..CHECKS_PER_READ_MAX {
            if reports.is_full() {
                return;
            }
            let Some(id) = self.pending.pop_front() else {
                return;
            };
            let Some(entry) = self.entries.get_mut(&id) else {
                continue;
            };
            entry.is_pending = false;
            let is_new = entry.job().is_none();
            if let Some(report) = entry.check(&id, reader) {
                self.remove(&id, watchers);
                reports.push(&id, report);
            } else if is_new && let Some(job) = entry.job() {
                if entry.is_leased_take() {
                    self.takes.insert(Arc::clone(&id));
                }
                let of_job = watchers.entry(Arc::clone(job)).or_default();
                of_job.insert((Arc::clone(&self.name), id));
            }
        }
    }

    pub(super) fn close(self, watchers: &mut Watchers) {
        self.notify.notify_waiters();
        for (id, entry) in self.entries {
            untrack(watchers, &self.name, id, &entry);
        }
    }

    /// Leaves the id in `pending`.
    fn remove(&mut self, id: &str, watchers: &mut Watchers) -> Option<Entry> {
        let (id, entry) = self.entries.remove_entry(id)?;
        self.takes.remove(&id);
        self.explanations.remove(&id);
        untrack(watchers, &self.name, id, &entry);
        // The capacity that was reserved for the entries must bound the tables too.
        let kept = self.entries.len().max(4);
        if self.entries.capacity() > 8 * kept {
            self.entries.shrink_to(2 * kept);
            self.pending.shrink_to(2 * kept);
            self.takes.shrink_to(2 * kept);
        }
        Some(entry)
    }
}

fn untrack(watchers: &mut Watchers, name: &Name, id: Arc<str>, entry: &Entry) {
    if let Some(job) = entry.job()
        && let Some(of_job) = watchers.get_mut(job)
    {
        of_job.remove(&(Arc::clone(name), id));
        if of_job.is_empty() {
            watchers.remove(job);
        } else if of_job.capacity() > 8 * of_job.len() {
            of_job.shrink_to(2 * of_job.len());
        }
    }
}

impl Reports {
    pub(super) fn is_empty(&self) -> bool {
        self.count() == 0
    }

    pub(crate) fn is_full(&self) -> bool {
        self.count() >= REPORTS_MAX || self.text_bytes >= TEXT_BYTES_MAX
    }

    fn count(&self) -> usize {
        let body = &self.body;
        body.jobs.len() + body.full_jobs.len() + body.unknown.len() + body.waits.len()
    }

    fn push(&mut self, id: &str, report: Report) {
        match report {
            Report::Summary(mut job) => {
                if job.id != id {
                    (job.id, job.deduplicated) = (id.to_owned(), true);
                }
                self.text_bytes += job.description.as_ref().map_or(0, String::len)
                    + job.value.as_ref().map_or(0, |it| it.as_json().len());
                self.body.jobs.push(*job);
            }
            Report::Full(mut job) => {
                if job.id != id {
                    (job.id, job.deduplicated) = (id.to_owned(), true);
                }
                self.text_bytes += FULL_JOB_BYTES
                    + job.description.as_ref().map_or(0, String::len)
                    + job.value.as_ref().map_or(0, |it| it.as_json().len())
                    + job.params.as_ref().map_or(0, |it| it.as_json().len());
                self.body.full_jobs.push(*job);
            }
            Report::Unknown => self.body.unknown.push(id.to_owned()),
        }
    }
}
