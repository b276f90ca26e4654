//! The jobs: their rows, ids, states, listings and retention.
//!
//! Jobs that were submitted alike share one job spec, so a queued job takes under 400 bytes plus its params
//! (`scripts/bench/pool weigh`).
//!
//! ```text
//! insert ─► queued ─start─► starting ─confirm─► active
//!            │ ▲ ▲             │                  │
//!      delay ▼ │ └─────────────┴──── release ─────┘
//!          delayed         queued or delayed ─finish─► ended ─evict─► gone
//! ```
//!
//! A parent awaits its children between its release and its end.
//!
//! This part records each step, and decides none but eviction. `queued` is also the state of a job
//! between two steps of one command. Waiters knows whether it is really in a queue. A row that
//! only records a request, such as a submission that joined another job, is inserted as `ended`.

mod children;
mod dedup_keys;
mod events;
mod eviction;
mod fan_outs;
mod filters;
mod idempotency;
mod index;
mod insertion;
mod leases;
mod lookup;
mod memory;
mod nesting;
mod params;
mod past_attempts;
mod places;
mod results;
mod retention;
mod runs;
mod suspects;
mod tables;
#[cfg(test)]
mod tests;
mod transitions;
mod values;
mod worker_waits;

use crate::collections::number_index::NumberIndex;
use crate::collections::sorted::{SortedMap, SortedSet};
use crate::collections::violations::Required;
use crate::model::change::Change;
use crate::model::eviction::Eviction;
use crate::model::job::{JobNumber, State};
use crate::parts::jobs::index::children::ChildIndex;
use crate::parts::jobs::index::interner::Interner;
use crate::parts::jobs::index::listing::{Listing, OpenFailures};
use crate::parts::jobs::index::sizes::Sizes;
use crate::parts::jobs::index::sources::Sources;
use crate::parts::jobs::index::states::{IndexedState, StateIndex};
use crate::parts::jobs::tables::JobsTables;
use crate::schema::rows::Row;
use alloc::borrow::Cow;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

pub(crate) use children::FanOutWork;
pub(crate) use dedup_keys::Identity;
pub(crate) use filters::listed_time;
pub(crate) use idempotency::fingerprint;
pub(crate) use index::children::ChildOrder;
pub(crate) use index::listing::{ABORTED, COMPLETE, Class, Labels, failures_since, reason_bit};
pub(crate) use index::members::Members;
pub(crate) use index::postings::{Direction, Postings, Summary};
pub(crate) use index::states::Timer;
pub(crate) use insertion::NewJob;
pub(crate) use params::NewParams;
#[cfg(test)]
pub(crate) use params::params_key;
pub(crate) use runs::StepNeed;
pub(crate) use transitions::Released;

/// Invariants:
/// - Job numbers rise in submission order and are never reused. An id names at most one row.
/// - A spec or shared parameters are stored exactly while a job refers to them.
/// - A job has a pool from when its limits are resolved until it ends.
/// - A run has a record of its steps, and is active exactly while one of them is unfinished or due.
/// - A job awaits its children exactly while its fan-out is open or cancelled.
/// - Every index follows from the rows. A state changes only in `transition`, which updates `states`.
#[derive(Debug, Default)]
pub(crate) struct Jobs {
    tables: JobsTables,
    pub(crate) changes: Vec<Change>,
    job_ids: NumberIndex,
    interner: Interner,
    states: StateIndex,
    members: Members,
    nestings: nesting::NestingIndex,
    finished: Sources,
    /// The jobs that the current entry has evicted before their time. Empty between entries.
    evictions: Vec<Eviction>,
    listing: Listing,
    open_failures: OpenFailures,
    /// The open failures that make a pool `failing`: those of events, and of other jobs that workers execute.
    reported_failures: OpenFailures,
    /// The open failures by event, whatever their pool. It has no total.
    event_failures: OpenFailures,
    /// Waiting jobs by the hash of their owner, event and `dedup_key`.
    dedup_keys: SortedSet<(u64, JobNumber)>,
    /// The jobs that a replacement concerns, by the hash of the same and their tenant.
    tenant_dedup_keys: SortedSet<(u64, dedup_keys::Version, JobNumber)>,
    /// The unfinished job that has inherited each ticket.
    ticket_holders: SortedMap<JobNumber, JobNumber>,
    /// The number of starting and active jobs of each event that has any.
    running_by_event: SortedMap<Arc<str>, u32>,
    worker_waiters: worker_waits::WorkerWaiters,
    running_suspects: suspects::RunningSuspects,
    runs: runs::RunIndex,
    children: ChildIndex,
    sizes: Sizes,
    /// What tenants and receipts took of the budget at the end of the last entry.
    other_bytes: u64,
    /// Set in the partial copy of a dry run: the sizes of the parameters that were not copied.
    omitted_params: Option<SortedMap<JobNumber, u64>>,
}

impl Jobs {
    pub(crate) fn rebuild_indexes(&mut self) {
        for (number, spec) in self.tables.specs.iter() {
            self.interner.insert(*number, Arc::clone(spec));
        }
        for (number, spec) in Vec::from_iter(self.iter().map(|(number, job)| (number, job.spec))) {
            self.interner.acquire_spec(spec).required();
            self.index_job(number);
        }
        self.nestings = self.derive_nestings();
        self.worker_waiters = self.derive_worker_waiters();
        self.running_suspects = self.derive_running_suspects();
        self.runs = self.derive_runs();
        self.children = self.derive_children();
        let tickets = self.tables.tickets.iter();
        self.ticket_holders
            .extend(tickets.map(|(job, ticket)| (*ticket, *job)));
    }

    /// Checks that the rows which a snapshot row refers to have been loaded.
    pub(crate) fn check_references(&self, row: &Row<'_>) -> Result<(), &'static str> {
        match row {
            Row::Job(_, job) if self.spec(job.spec).is_none() => Err("a job's spec is missing"),
            Row::ParamsKey(_, key) if self.tables.shared_params.get(key).is_none() => {
                Err("a job's parameters are missing")
            }
            Row::WorkflowRun(job, run)
                if !self.graph(*job).is_some_and(|it| run.matches_graph(it)) =>
            {
                Err("a run's graph is missing or has other steps")
            }
            _ => Ok(()),
        }
    }

    /// The rows of a job, without its parameters and owner, for the partial copy of a dry run.
    pub(crate) fn rows_of(&self, number: JobNumber) -> impl Iterator<Item = Row<'_>> {
        let attributes = self.tables.job_attributes.get(&number);
        let past = self.tables.past_attempts.get(&number);
        let rows = [
            self.get(number)
                .map(|job| Row::Job(number, Cow::Borrowed(job))),
            self.options(number)
                .map(|options| Row::JobOptions(number, Arc::clone(options))),
            attributes.map(|list| Row::JobAttributes(number, Arc::clone(list))),
            past.map(|past| Row::PastAttempts(number, Cow::Borrowed(past))),
            self.worker_wait(number)
                .map(|it| Row::WorkerWait(number, it)),
            self.suspect(number).map(|it| Row::Suspect(number, it)),
            self.promotion(number).map(|it| Row::Promotion(number, it)),
            self.inherited_ticket(number)
                .map(|it| Row::Ticket(number, it)),
            self.nesting(number)
                .map(|it| Row::Nesting(number, Cow::Borrowed(it))),
            (self.tables.kept.get(&number)).map(|it| Row::KeptJob(number, *it)),
            self.run(number)
                .map(|it| Row::WorkflowRun(number, Cow::Borrowed(it))),
        ];
        rows.into_iter().flatten()
    }

    pub(crate) fn check_invariants(&self) -> Result<(), String> {
        let mut states = StateIndex::default();
        for (number, job) in self.iter() {
            if self.spec(job.spec).is_none() || self.interner.get(job.spec).is_none() {
                return Err(format!("{} has no job spec", job.id));
            }
            if self.row_with_id(&job.id) != Some(number) {
                return Err(format!("{} is not found by its id", job.id));
            }
            if matches!(job.state, State::Ended(_)) && job.pool.is_some() {
                return Err(format!("{} has finished in a pool", job.id));
            }
            states.update(
                number,
                IndexedState::default(),
                IndexedState::of(job),
                self.slot_tenant(number),
            );
        }
        if !states.matches(&self.states) {
            return Err("the index of states does not match the jobs".into());
        }
        let holders = self
            .ticket_holders
            .iter()
            .filter(|(ticket, job)| self.ticket(**job) == **ticket);
        if holders.count() != self.tables.tickets.len() {
            return Err("the holders do not match the inherited tickets".into());
        }
        self.check_worker_waiters()?;
        self.check_suspects()?;
        self.check_running_by_event()?;
        self.check_nestings()?;
        self.check_runs()?;
        self.check_fan_outs()?;
        self.check_references_to_jobs()?;
        self.check_sizes()?;
        self.check_finished()?;
        self.check_listing()
    }
}
