//! Jobs, their attempts and their meta logs.
//!
//! Most jobs are waiting, so that case is kept small: the job spec is interned, data for running
//! and finished jobs is boxed, and parameters are in a separate table.

use crate::model::command::Parent;
use crate::model::limits::Limit;
use crate::model::outcome::Reason;
use crate::model::quota::Settlement;
use crate::model::reached_limit::ReachedLimit;
use crate::model::refund::Refund;
use crate::model::time::Instant;
use crate::model::validation::tail;
use alloc::boxed::Box;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

pub use crate::model::event_results::ResultJobs;
pub use crate::model::event_results::{EventResult, EventResults};
pub use crate::model::queue_order::Promotion;

/// A job's sequence number in submission order (S19). Never reused.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct JobNumber(pub u64);

impl From<u64> for JobNumber {
    fn from(number: u64) -> Self {
        JobNumber(number)
    }
}

impl From<JobNumber> for u64 {
    fn from(number: JobNumber) -> Self {
        number.0
    }
}

/// Identifies interned [`crate::job_spec::JobSpec`].
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct SpecNumber(pub u64);

/// Identifies a pool or bucket.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct ScopeNumber(pub u64);

/// Identifies a worker for as long as it is defined.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct WorkerNumber(pub u32);

/// Identifies a waiter class while it has members.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct ClassNumber(pub u64);

/// Maximum length of a job's meta log. The oldest lines after the first are dropped (S11).
pub const META_LINES_MAX: usize = 64;

/// A job's parameters as raw JSON (S11).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Params(#[serde(with = "serde_bytes")] pub Box<[u8]>);

/// A submitted job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Job {
    /// The job id, shared with its notifications.
    pub id: Arc<str>,
    /// The interned job spec.
    pub spec: SpecNumber,
    /// The job's pool. `None` until its limits are resolved (S8), and after it ends.
    pub pool: Option<ScopeNumber>,
    /// Higher goes first.
    pub priority: i8,
    /// Whether the job was requeued, which exempts it from queue limits and `skip` (S15).
    pub requeued: bool,
    /// The number of the latest attempt.
    pub attempt: u32,
    /// Start timeouts since the last retry (S15).
    pub timeouts: u32,
    /// Retries used (S49).
    pub retries: u32,
    /// The request fingerprint, for idempotency (S40).
    pub fingerprint: u64,
    /// When it was submitted.
    pub launched_at: Instant,
    /// The lifecycle state.
    pub state: State,
    /// The workflow node that submitted the job.
    pub parent: Option<Box<Parent>>,
    /// The lease of a caller.
    pub lease: Option<Box<Lease>>,
    /// The inputs for resolving the limits later.
    pub unresolved: Option<Box<Unresolved>>,
    /// State changes and warnings, oldest first.
    pub meta: Vec<MetaLine>,
}

impl End {
    /// The end of a job that had nothing to run.
    pub(crate) fn immediate(at: Instant) -> Box<End> {
        Box::new(End {
            at,
            result: Ok(0),
            description: "".into(),
            last: None,
        })
    }
}

impl Job {
    pub(crate) fn new(id: &str, spec: SpecNumber, fingerprint: u64, now: Instant) -> Job {
        Job {
            id: id.into(),
            spec,
            pool: None,
            priority: 0,
            requeued: false,
            attempt: 0,
            timeouts: 0,
            retries: 0,
            fingerprint,
            launched_at: now,
            state: State::Queued,
            parent: None,
            lease: None,
            unresolved: None,
            meta: Vec::new(),
        }
    }

    /// Appends to the meta log. A full log keeps its first line and drops the next oldest.
    pub(crate) fn log(&mut self, at: Instant, note: Note) {
        if self.meta.len() >= META_LINES_MAX {
            self.meta.remove(2);
            self.meta[1] = MetaLine {
                at: self.meta[1].at,
                note: Note::LinesLeftOut,
            };
        }
        if self.meta.len() == self.meta.capacity() {
            // Most waiting jobs have one line. A start is followed by a confirmation and an end.
            let waits = matches!(self.state, State::Queued | State::Delayed { .. });
            self.meta.reserve_exact(if waits { 1 } else { 3 });
        }
        self.meta.push(MetaLine { at, note });
    }

    /// Whether an attempt was ever confirmed.
    pub(crate) fn has_run(&self) -> bool {
        // The log drops lines only after many attempts.
        let mut lines = self.meta.iter();
        lines.any(|it| it.note.is_confirmation() || it.note == Note::LinesLeftOut)
    }

    /// Whether the job is active without a confirmation from its worker, which may not know of it (S238, S253).
    #[must_use]
    pub fn is_confirmed_in_advance(&self) -> bool {
        matches!(
            self.confirmation(),
            Some(Note::ConfirmedInAdvance | Note::HeldAhead { .. })
        )
    }

    /// Whether the job is active on a worker that may have begun it, or may still hold it (S253).
    #[must_use]
    pub fn is_held_ahead(&self) -> bool {
        matches!(self.confirmation(), Some(Note::HeldAhead { .. }))
    }

    /// Whether a held job ends instead of returning to its queue (S253).
    #[must_use]
    pub fn is_cancelled_unless_begun(&self) -> bool {
        let notes = self.meta.iter().rev().map(|line| &line.note);
        let mut of_attempt = notes.take_while(|it| !it.is_confirmation());
        of_attempt.any(|it| *it == Note::CancelledUnlessBegun)
    }

    /// How the attempt of an active job was confirmed.
    fn confirmation(&self) -> Option<&Note> {
        let mut notes = self.meta.iter().rev().map(|line| &line.note);
        matches!(self.state, State::Active(_)).then(|| notes.find(|it| it.is_confirmation()))?
    }

    /// The meta log without the lines that a user can cause between two steps of the job.
    pub(crate) fn steps(&self) -> impl DoubleEndedIterator<Item = &MetaLine> {
        let lines = self.meta.iter();
        lines.filter(|line| !matches!(line.note, Note::Promoted { .. } | Note::Replaced(_)))
    }

    /// Sets the pool and logs the mismatch warnings (S35, S80).
    pub(crate) fn assign_pool(&mut self, pool: ScopeNumber, now: Instant, warnings: Vec<Note>) {
        self.pool = Some(pool);
        for warning in warnings {
            self.log(now, warning);
        }
    }

    /// The exit code of a finished job, including one that exited after it was told to stop (S54).
    #[must_use]
    pub fn exit_code(&self) -> Option<i32> {
        let State::Ended(end) = &self.state else {
            return None;
        };
        // The last line is `Ended`. An earlier `Exited` belongs to an attempt that was retried.
        match self.meta.iter().nth_back(1).map(|line| &line.note) {
            Some(Note::Exited { code }) => Some(*code),
            _ => end.result.ok(),
        }
    }

    /// The attempt that is starting or active.
    #[must_use]
    pub fn current(&self) -> Option<&Attempt> {
        match &self.state {
            State::Starting(attempt) | State::Active(attempt) => Some(attempt),
            _ => None,
        }
    }
}

/// The lifecycle state of a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum State {
    /// Waiting for a delay to pass.
    Delayed {
        /// When the delay ends.
        due: Instant,
    },
    /// In its pool's queue.
    Queued,
    /// Started, not confirmed.
    Starting(Box<Attempt>),
    /// Confirmed by its executor.
    Active(Box<Attempt>),
    /// Complete or aborted.
    Ended(Box<End>),
    /// Its own work has ended like this, and it holds nothing while its children run. Its result is `cancelled` once
    /// they were told to stop (S242). Since format 8.
    AwaitsChildren(Box<End>),
}

/// One start of a job, and the resources that it acquired (S12).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attempt {
    /// The timestamp of the entry that started the attempt.
    pub at: Instant,
    /// That entry's index in the log.
    pub index: u64,
    /// The zero-based position among that entry's starts.
    pub ordinal: u32,
    /// The worker, or `None` if the caller executes the job.
    pub worker: Option<WorkerNumber>,
    /// The weight reserved on the worker.
    pub weight: u32,
    /// The confirmation deadline while starting, or the time limit while active.
    pub deadline: Option<Instant>,
    /// When it was confirmed.
    pub confirmed_at: Option<Instant>,
    /// Why the executor was asked to stop.
    pub stop: Option<Reason>,
    /// The windows that were charged, for refunds (S31).
    pub taken: Tickets,
}

/// The windows that an attempt was charged to. Avoids allocating for zero or one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Tickets {
    /// No window.
    #[default]
    None,
    /// One window.
    One(Ticket),
    /// Several windows, in acquisition order.
    Several(Vec<Ticket>),
}

impl Attempt {
    /// Whether its executor has confirmed the start, which made the job active.
    pub(crate) fn is_confirmed(&self) -> bool {
        self.confirmed_at.is_some()
    }
}

impl Tickets {
    /// The tickets in acquisition order.
    #[must_use]
    pub fn as_slice(&self) -> &[Ticket] {
        match self {
            Tickets::None => &[],
            Tickets::One(ticket) => core::slice::from_ref(ticket),
            Tickets::Several(tickets) => tickets,
        }
    }

    pub(crate) fn append(&mut self, more: Tickets) {
        match self {
            Tickets::None => *self = more,
            _ => more.as_slice().iter().for_each(|ticket| self.push(*ticket)),
        }
    }

    pub(crate) fn push(&mut self, ticket: Ticket) {
        *self = match core::mem::take(self) {
            Tickets::None => Tickets::One(ticket),
            Tickets::One(first) => Tickets::Several(Vec::from([first, ticket])),
            Tickets::Several(mut tickets) => {
                tickets.push(ticket);
                Tickets::Several(tickets)
            }
        };
    }
}

/// A receipt for one start charged to a window.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ticket {
    /// The pool or bucket.
    pub scope: ScopeNumber,
    /// The window's unique number (S26).
    pub window: u64,
}

/// How a job ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct End {
    /// When the job ended.
    pub at: Instant,
    /// The exit code or abort reason.
    pub result: Result<i32, Reason>,
    /// The executor's message.
    pub description: Box<str>,
    /// The last attempt, if there was one.
    pub last: Option<LastAttempt>,
}

/// A summary of a finished job's last attempt.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastAttempt {
    /// When it was started.
    pub at: Instant,
    /// The log index of the entry that started it.
    pub index: u64,
    /// The zero-based position among that entry's starts.
    pub ordinal: u32,
    /// The worker, or `None` if the caller executes the job.
    pub worker: Option<Arc<str>>,
    /// When it was confirmed, if it was.
    pub confirmed_at: Option<Instant>,
}

/// The part of a caller lease that a takeover needs (S46). Renewals stay in the leader's memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lease {
    /// The lease duration in seconds.
    pub lease_s: u32,
    /// The takeover under which the caller was last seen, counted from 1.
    pub seen_under: u64,
    /// The last replicated renewal: the submission, the first renewal under a leader, or a takeover.
    /// The leader may know a later one (S41).
    pub heard_at: Instant,
}

/// What a job with `resolve_limits: "first_start"` keeps until it falls due (S8).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unresolved {
    /// The submission's own limits.
    pub request: Vec<Limit>,
    /// The parent node's limits, from the parent's snapshot.
    pub node: Vec<Limit>,
}

/// One line of a job's meta log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MetaLine {
    /// The timestamp.
    pub at: Instant,
    /// What happened.
    pub note: Note,
}

/// An event in a job's meta log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Note {
    /// Submitted with a delay.
    Delayed,
    /// Queued at a blocking gate.
    Queued(Reason),
    /// Queued behind other jobs.
    QueuedBehind,
    /// An attempt started.
    Started {
        /// The attempt number.
        attempt: u32,
        /// The worker, or `None` if the caller executes the job.
        worker: Option<Arc<str>>,
    },
    /// Its executor confirmed the attempt.
    Confirmed {
        /// The attempt number.
        attempt: u32,
    },
    /// The attempt ended and the job was requeued.
    Requeued {
        /// The attempt number.
        attempt: u32,
        /// What ended the attempt.
        cause: RequeueCause,
    },
    /// The executor was asked to stop.
    Stopping(Reason),
    /// A retry was scheduled.
    Retry {
        /// The retry number, from 1.
        retry: u32,
        /// When it is due.
        due: Instant,
    },
    /// The job's limits differ from those of another job in its pool (S35).
    Differs(Box<Difference>),
    /// The job ended.
    Ended,
    /// Lines were dropped here because the log was full.
    LinesLeftOut,
    /// The job failed or could not start, and will be retried.
    Failed(Box<Failure>),
    /// The executor reported a result after it was told to stop (S54). Since format 2.
    Exited {
        /// The exit code.
        code: i32,
    },
    /// The executor reported an actual cost (S65). Since format 2.
    Settled(Box<Settlement>),
    /// The executor reported on a window that the job does not use (S65). Since format 2.
    UnknownWindow(Box<str>),
    /// The executor reported that it was throttled (S67). Since format 2.
    Throttled {
        /// The backoff, in seconds.
        retry_after_s: u64,
    },
    /// The job's limits differ from its quota's, whose name is in `job` (S80). Since format 3.
    DiffersFromQuota(Box<Difference>),
    /// The job did not start in time (S88). Since format 3.
    QueueTimeout {
        /// The timeout, in seconds.
        timeout_s: u64,
    },
    /// The nested permit was aborted, because all holders of this quota's slots wait for it (S143). Since
    /// format 5. From format 7 it may be the ID of an event or pool.
    Deadlock(Box<str>),
    /// An unconfirmed start was returned to these windows (S178). Since format 6.
    Refunded {
        /// The attempt number.
        attempt: u32,
        /// The windows whose count fell.
        windows: Box<[Refund]>,
    },
    /// This limit aborts the job (S180). Since format 6.
    LimitReached(Box<ReachedLimit>),
    /// The job was promoted (S187). Since format 6.
    Promoted {
        /// Its priority from then on.
        priority: i8,
    },
    /// The job with this ID replaced it (S186). Since format 6.
    Replaced(Arc<str>),
    /// The executor asked for no further attempt (S188). Since format 6.
    RetryDeclined,
    /// Its last attempt waits for a worker on which it has not failed (S204). Since format 7.
    AwaitsOtherWorker,
    /// The step waits until its workflow is resumed (S209). Since format 7.
    WorkflowPaused,
    /// It waits for a worker that runs no other suspect (S231). Since format 8.
    AvoidsSuspects,
    /// The completion of another job confirmed the first attempt for its worker (S238). Since format 8.
    ConfirmedInAdvance,
    /// The job began to wait for its children (S242). Since format 8.
    AwaitsChildren {
        /// How many of them have to run.
        children: u32,
    },
    /// The job was told to stop, but its work has finished (S249). Since format 9.
    FinishedDespiteStop,
    /// A retry of the run would repeat a job that must not run twice (S248). Since format 9.
    StepRunsOnce,
    /// Why a worker's code cannot run the job, in at most [`FAILURE_BYTES_MAX`] (S252). Since format 9.
    Unsupported(Box<str>),
    /// The attempt was confirmed for a worker that begins it once it has a free place (S253). Since format 9.
    HeldAhead {
        /// The attempt number.
        attempt: u32,
    },
    /// The held job ends as cancelled unless its worker begins it (S253). Since format 9.
    CancelledUnlessBegun,
}

impl Note {
    /// Whether an attempt became active here.
    pub(crate) fn is_confirmation(&self) -> bool {
        matches!(
            self,
            Note::Confirmed { .. } | Note::ConfirmedInAdvance | Note::HeldAhead { .. }
        )
    }
}

/// A job whose last attempt was lost with its worker, which it may have brought down (S231).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Suspect {
    /// How many attempts in a row were lost.
    pub losses: u32,
    /// Whether its wait for a worker without another suspect is over.
    pub has_waited: bool,
}

/// Maximum bytes of a failure description in the meta log. The tail is kept, because commands
/// usually print errors last.
pub const FAILURE_BYTES_MAX: usize = 256;

/// A failure that led to a retry (S49).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    /// The attempt number, or `None` if the job did not start.
    pub attempt: Option<u32>,
    /// The exit code or abort reason.
    pub result: Result<i32, Reason>,
    /// The end of its description, at most [`FAILURE_BYTES_MAX`].
    pub description: Box<str>,
}

impl Failure {
    pub(crate) fn new(
        attempt: Option<u32>,
        result: Result<i32, Reason>,
        description: &str,
    ) -> Self {
        Failure {
            attempt,
            result,
            description: tail(description, FAILURE_BYTES_MAX).into(),
        }
    }
}

/// How often an interrupted job is requeued without using a retry (S75).
pub const INTERRUPTIONS_MAX: u32 = 10;

/// How often a job that was lost with its worker is requeued without using a retry (S248).
pub const LOSSES_MAX: u32 = 2;

/// How often a job is requeued because its worker's code cannot run it (S252).
pub const UNSUPPORTED_MAX: usize = 16;

/// The exit code of an interrupted attempt that reported 0 and cannot be requeued: `EX_TEMPFAIL`.
pub const CODE_INTERRUPTED: i32 = 75;

/// How many workers a retry avoids (S76).
pub const FAILED_WORKERS_MAX: usize = 8;

/// What a job's earlier attempts mean for its next ones. Stored since format 3.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PastAttempts {
    /// How many were interrupted and requeued (S75).
    pub interruptions: u32,
    /// The distinct workers on which they failed, the most recent last (S76).
    pub failed_on: Vec<Arc<str>>,
}

/// Why a job was requeued.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RequeueCause {
    /// It was not confirmed in time (S15).
    StartTimeout,
    /// A new leader took over (S39).
    Takeover,
    /// The worker went offline or restarted (S42).
    WorkerOffline,
    /// The worker is draining.
    WorkerDraining,
    /// The attempt was throttled (S67). Since format 2.
    Throttled,
    /// Its executor interrupted the attempt (S75). Since format 3.
    Interrupted,
    /// The worker could not begin it (S232). Since format 8.
    WorkerBusy,
    /// The attempt was lost with its worker (S248). Since format 9.
    WorkerLost,
    /// The worker's code cannot run the job (S252). Since format 9.
    Unsupported,
    /// The worker has returned the attempt without beginning it (S253). Since format 9.
    NotBegun,
}

/// A limit mismatch between two jobs in a pool (S35).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Difference {
    /// `amount`, `rate` or `queue amount`.
    pub what: Box<str>,
    /// This job's value.
    pub ours: String,
    /// The other job's value.
    pub theirs: String,
    /// The other job.
    pub job: Arc<str>,
}

/// The line's time, if it records that the job entered its queue.
pub(crate) fn queued_at(line: &MetaLine) -> Option<Instant> {
    match line.note {
        Note::Queued(_) | Note::QueuedBehind | Note::Requeued { .. } => Some(line.at),
        _ => None,
    }
}
