//! Tracks each worker's polls on the leader, to detect missing attempts and to avoid repeating
//! updates. This state is not replicated. See `handlers::workers::poll` for the protocol.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use fermata_api::bounds::POLL_WAIT_MS_MAX;
use fermata_api::servers::{AttemptRef, JobOffer, StopOrder};
use fermata_pool::command::{Holder, Term};
use fermata_pool::{ClusterState, time as pool_time};
use fermata_replica::{Arrival, WorkerLease};
use tokio::time::Instant;

use crate::protocol::deadline::Deadline;
use crate::state::run_times::RunTimes;

/// Interval for repeating an update: the response may be lost, or the worker may have been full.
pub(crate) const RESEND_MS: u64 = 1_000;
/// A poll without reports that allows at least this wait is treated as idle.
const LONG_POLL_WAIT_MIN: Duration = Duration::from_secs(1);
/// Idle polls time out on multiples of this, so thousands of them cause few wakeups.
const TIMER_GRANULARITY_MS: u32 = 100;

/// The poll history of each worker.
pub(crate) struct Polls {
    /// Origin of the timeout grid.
    since: Instant,
    workers: Mutex<HashMap<Box<str>, History>>,
}

/// One worker's poll history, valid for one term and incarnation.
struct History {
    term: Term,
    incarnation: u64,
    /// The last replicated timestamp before the first poll was handled.
    since: pool_time::Instant,
    /// The highest poll number received.
    newest: Option<u64>,
    /// The highest poll number checked for missing attempts.
    last_checked: Option<u64>,
    /// `active` attempts that the last poll omitted, and when each was first found missing.
    missing: BTreeMap<AttemptRef, Instant>,
    /// When each update was last sent.
    sent_at: HashMap<Subject, Instant>,
    /// The attempts that have failed since the last one succeeded.
    failures: u64,
    run_times: RunTimes,
}

/// The target of an update.
#[derive(Clone, PartialEq, Eq, Hash)]
enum Subject {
    /// A drain request.
    Worker,
    /// An offer or a stop order.
    Attempt(AttemptRef),
}

/// A poll in progress.
pub(crate) struct Poll {
    pub(crate) worker: Box<str>,
    pub(crate) incarnation: u64,
    pub(crate) number: Option<u64>,
    pub(crate) holder: Holder,
    pub(crate) term: Term,
    pub(crate) holds: HashSet<AttemptRef>,
    /// Attempts that this poll reports as completed.
    pub(crate) ended: HashSet<AttemptRef>,
    /// The lease that the worker says it relies on.
    pub(crate) lease: Option<Duration>,
    /// Whether the worker has stopped accepting jobs.
    pub(crate) draining: bool,
    /// Whether a completion may confirm the worker's next job (S238).
    pub(crate) takes_next: bool,
    /// Whether the worker can hold further jobs (S253).
    pub(crate) runs_ahead: bool,
    pub(crate) arrival: Arrival,
    pub(crate) hold: PollWait,
}

/// How long a poll may wait for updates.
#[derive(Clone, Copy)]
pub(crate) struct PollWait {
    pub(crate) since: Instant,
    /// The wait that the worker requested.
    pub(crate) wait: Duration,
    pub(crate) deadline: Deadline,
}

/// Whether a poll is the first of its incarnation in this term.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Registration {
    First,
    Known,
}

/// Instructions for the worker.
#[derive(Debug, Default)]
pub(crate) struct Updates {
    pub(crate) submissions: Vec<JobOffer>,
    pub(crate) stop: Vec<StopOrder>,
    pub(crate) drain: bool,
    /// Whether a held job waits for a newer poll, which the worker may send only once this one has ended.
    pub(crate) needs_newer_poll: bool,
}

impl PollWait {
    pub(crate) fn new(wait_ms: Option<u64>, deadline: Deadline) -> Self {
        let wait_ms = wait_ms.unwrap_or(u64::MAX).min(POLL_WAIT_MS_MAX);
        Self {
            since: Instant::now(),
            wait: Duration::from_millis(wait_ms),
            deadline,
        }
    }

    /// Whether the worker needs a prompt response.
    pub(crate) fn is_short(&self) -> bool {
        let is_late = self.deadline.is_given && self.deadline.left() < LONG_POLL_WAIT_MIN;
        is_late || self.wait < LONG_POLL_WAIT_MIN
    }

    /// Returns the end of the wait, leaving `spare` before the deadline.
    pub(crate) fn until(&self, lease: WorkerLease, spare: Duration) -> Instant {
        let until = self.since + self.wait.min(lease.worker_timeout / 3);
        if self.deadline.is_given {
            until.min(self.deadline.at - spare)
        } else {
            until
        }
    }
}

impl Updates {
    pub(crate) fn is_empty(&self) -> bool {
        self.submissions.is_empty() && self.stop.is_empty() && !self.drain
    }

    /// A stop order and an offer never refer to the same attempt.
    fn subjects(&self) -> impl Iterator<Item = Subject> {
        let offered = self
            .submissions
            .iter()
            .map(|offer| (&offer.job, offer.attempt));
        let stopped = self.stop.iter().map(|order| (&order.job, order.attempt));
        offered
            .chain(stopped)
            .map(|(job, attempt)| Subject::Attempt(attempt_ref(job, attempt)))
            .chain(self.drain.then_some(Subject::Worker))
    }
}

impl Polls {
    pub(crate) fn new() -> Self {
        Self {
            since: Instant::now(),
            workers: Mutex::default(),
        }
    }

    /// Rounds the timeout of an idle poll down to the timer grid.
    pub(crate) fn coalesce_timeout(&self, until: Instant) -> Instant {
        let distance = Duration::from_millis(TIMER_GRANULARITY_MS.into());
        let held = until.saturating_duration_since(self.since);
        let beyond = held.as_nanos() % distance.as_nanos();
        until - Duration::from_nanos(u64::try_from(beyond).unwrap_or(0))
    }

    /// Records a poll. Returns `None` if its incarnation is not yet known or is superseded.
    pub(crate) fn register(&self, poll: &Poll, state: &ClusterState) -> Option<Registration> {
        let worker = state.worker(&poll.worker);
        let incarnation = worker
            .as_ref()
            .and_then(|worker| worker.incarnation.as_deref());
        if incarnation != Some(&*poll.holder.incarnation) {
            return None;
        }
        let mut polls = self.lock();
        let known = polls
            .get_mut(&poll.worker)
            .filter(|history| history.term == poll.term && history.incarnation == poll.incarnation);
        if let Some(history) = known {
            history.newest = history.newest.max(poll.number);
            return Some(Registration::Known);
        }
        let history = History {
            term: poll.term,
            incarnation: poll.incarnation,
            since: state.stamp().at,
            newest: poll.number,
            last_checked: None,
            missing: BTreeMap::new(),
            sent_at: HashMap::new(),
            failures: 0,
            run_times: RunTimes::default(),
        };
        if polls.len() == polls.capacity() && !polls.contains_key(&poll.worker) {
            // Evict deleted workers and earlier terms only when the map would grow, because all
            // workers register at once after a takeover.
            polls.retain(|worker, history| {
                history.term == poll.term && state.worker(worker).is_some()
            });
        }
        polls.insert(poll.worker.clone(), history);
        Some(Registration::First)
    }

    /// Whether no later poll has arrived.
    pub(crate) fn is_newest(&self, poll: &Poll) -> bool {
        self.with_history(poll, |history| {
            poll.number.is_some() && poll.number == history.newest
        })
    }

    /// Returns the unlisted attempts that the previous poll omitted too.
    pub(crate) fn missing(
        &self,
        poll: &Poll,
        unlisted: BTreeMap<AttemptRef, Option<pool_time::Instant>>,
        now: Instant,
    ) -> Vec<AttemptRef> {
        self.with_history(poll, |history| {
            let is_numbered = poll.number.is_some();
            if is_numbered && (poll.number < history.newest || poll.number <= history.last_checked)
            {
                return Vec::new();
            }
            history.last_checked = poll.number;
            let mut lost = Vec::new();
            let mut missing = BTreeMap::new();
            for (attempt, confirmed_at) in unlisted {
                let before = history.missing.get(&attempt).copied();
                // This leader saw the confirming poll, so it can recognize older ones.
                let is_known = confirmed_at > Some(history.since);
                let is_lost =
                    |first| !is_numbered || is_known || now >= first + poll.arrival.longest;
                if before.is_some_and(is_lost) {
                    lost.push(attempt.clone());
                }
                missing.insert(attempt, before.unwrap_or(now));
            }
            history.missing = missing;
            lost
        })
    }

    /// Whether any of the updates was not sent recently.
    pub(crate) fn is_new(&self, poll: &Poll, updates: &Updates, now: Instant) -> bool {
        self.with_history(poll, |history| {
            updates.subjects().any(|subject| {
                let sent_at = history.sent_at.get(&subject);
                sent_at.is_none_or(|sent_at| now >= *sent_at + Duration::from_millis(RESEND_MS))
            })
        })
    }

    /// Replaces the record of sent updates.
    pub(crate) fn record_sent(&self, poll: &Poll, updates: &Updates, now: Instant) {
        self.with_history(poll, |history| {
            history.sent_at = updates.subjects().map(|subject| (subject, now)).collect();
        });
    }

    /// Counts the results of a poll's completions, of which `true` is a success.
    pub(crate) fn record_results(&self, poll: &Poll, results: &[bool]) {
        self.with_history(poll, |history| {
            for succeeded in results {
                history.failures = if *succeeded { 0 } else { history.failures + 1 };
            }
        });
    }

    pub(crate) fn with_run_times<R: Default>(
        &self,
        poll: &Poll,
        access: impl FnOnce(&mut RunTimes) -> R,
    ) -> R {
        self.with_history(poll, |history| access(&mut history.run_times))
    }

    /// How many attempts in a row the worker's current incarnation has failed in this term.
    pub(crate) fn failures(&self, state: &ClusterState, worker: &str) -> u64 {
        let incarnation = state
            .worker(worker)
            .and_then(|it| it.incarnation.as_deref()?.parse().ok());
        let is_current =
            |it: &&History| it.term == state.term() && Some(it.incarnation) == incarnation;
        self.lock()
            .get(worker)
            .filter(is_current)
            .map_or(0, |history| history.failures)
    }

    /// Accesses the worker's history. Returns the default if the term or incarnation has changed.
    fn with_history<R: Default>(&self, poll: &Poll, access: impl FnOnce(&mut History) -> R) -> R {
        match self.lock().get_mut(&poll.worker) {
            Some(history)
                if history.term == poll.term && history.incarnation == poll.incarnation =>
            {
                access(history)
            }
            _ => R::default(),
        }
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, HashMap<Box<str>, History>> {
        // A half-updated history only affects when a poll returns.
        self.workers.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

pub(crate) fn attempt_ref(job: &str, attempt: u32) -> AttemptRef {
    AttemptRef {
        job: job.to_owned(),
        attempt,
    }
}
