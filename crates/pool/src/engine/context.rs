//! The work budget and the output of the entry being applied.

use crate::collections::violations::Required;
use crate::engine::ClusterState;
use crate::engine::jobs::ExtraPlace;
use crate::model::interned_spec::InternedSpec;
use crate::model::job::{JobNumber, WorkerNumber};
use crate::model::outcome::{Move, Outcome, RateCheck};
use crate::model::trace::TraceContext;
use alloc::sync::Arc;
use alloc::vec::Vec;

/// Maximum number of heads and due jobs evaluated per entry (S20). Part of the format.
pub const MOVES_PER_ENTRY_MAX: usize = 10_000;

/// Part of the format too, like the next.
const DEADLOCK_VISITS_PER_ENTRY_MAX: usize = 100_000;
const CHILD_VISITS_PER_ENTRY_MAX: usize = 2_000;

/// State that lasts for one entry.
#[derive(Debug)]
pub(crate) struct ApplyContext {
    /// The entry's index in the log.
    pub(crate) index: u64,
    /// The newest job of an earlier entry.
    pub(crate) last_earlier_job: JobNumber,
    /// Starts so far.
    pub(crate) starts: u32,
    /// How many more heads and due jobs may be evaluated.
    pub(crate) budget: usize,
    /// How many more jobs the search for deadlocks may visit.
    pub(crate) deadlock_budget: usize,
    /// How many more children may be opened, cancelled or deleted, or parents finished.
    pub(crate) child_budget: usize,
    pub(crate) moves: Vec<Move>,
    /// Each with the trace context of its job.
    pub(crate) checks: Vec<(RateCheck, Option<TraceContext>)>,
    /// The spec of the job that the current command created last. All submissions of a batch have the same.
    pub(crate) spec: Option<Arc<InternedSpec>>,
    pub(crate) extra_place: Option<ExtraPlace>,
}

impl ApplyContext {
    pub(crate) fn new(index: u64, commands: usize) -> ApplyContext {
        ApplyContext {
            index,
            last_earlier_job: JobNumber(0),
            starts: 0,
            budget: MOVES_PER_ENTRY_MAX,
            deadlock_budget: DEADLOCK_VISITS_PER_ENTRY_MAX,
            child_budget: CHILD_VISITS_PER_ENTRY_MAX,
            moves: Vec::with_capacity(commands),
            checks: Vec::new(),
            spec: None,
            extra_place: None,
        }
    }

    /// The next start's position in the log, which seeds the `random` choice of a worker (S18).
    pub(crate) fn seed(&self) -> u64 {
        self.index.wrapping_add(u64::from(self.starts))
    }
}

/// A command's outcome before the scheduler runs.
pub(crate) enum PendingOutcome {
    /// The outcome is final.
    Plain(Outcome),
    /// The job whose status to report, and whether the command repeated an earlier one (S40).
    Job(JobNumber, bool),
    /// The final outcomes of a batch.
    Items(Vec<Outcome>),
}

impl PendingOutcome {
    pub(crate) fn first(number: JobNumber) -> PendingOutcome {
        PendingOutcome::Job(number, false)
    }

    pub(crate) fn repeated(number: JobNumber) -> PendingOutcome {
        PendingOutcome::Job(number, true)
    }
}

impl ClusterState {
    /// Reports a change of the job's status.
    pub(super) fn notify(&self, number: JobNumber, context: &mut ApplyContext) {
        self.notify_with_worker(number, None, context);
    }

    /// Reports a status change, including the worker that the job left.
    pub(super) fn notify_with_worker(
        &self,
        number: JobNumber,
        worker: Option<WorkerNumber>,
        context: &mut ApplyContext,
    ) {
        let Some(job) = self.jobs.get(number).required() else {
            return;
        };
        let left = worker.and_then(|worker| self.fleet.get(worker));
        context.moves.push(Move {
            job: Arc::clone(&job.id),
            status: self.gates().status_of(job),
            left: left.map(|worker| Arc::clone(&worker.definition.id)),
        });
    }
}
