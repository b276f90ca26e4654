//! The queues, and the choice of which queued job to look at next (S19, S20).
//!
//! A pool has a queue, called a *lane*, for each tenant, event and set of gates that jobs need. Work that can run thus
//! never waits behind work that cannot. A nested permit that has *borrowed* a slot has a queue to itself.
//! A tenant's jobs that each have a pool to themselves share one queue for their spec.
//!
//! A queue is sorted by *order*, one integer made of priority and job number. Only its first job, the
//! *head*, is evaluated, so no pass scans the backlog. A blocked head waits for one gate, and is *due* when
//! that opens. A due head is evaluated in the next pass, unless an earlier head *holds it back*.
//!
//! Two schedulers serve different heads. Merging them would change how released logs replay.
//!
//! | Folder | Heads | Across queues |
//! |---|---|---|
//! | `managed` | Those with a cost, tenant, weight, promotion, event gate or dedicated worker, and all heads of a pool with a quota or several queues | By rank. A blocked head *holds* its gate against later jobs of either kind |
//! | `plain` | All others | By order. They hold nothing, and those alike move together |
//!
//! | File | Job |
//! |---|---|
//! | `admission` | Whether an arriving job starts, queues or is aborted |
//! | `queues` | Adds and removes jobs, and keeps each head up to date |
//! | `lanes` | Finds a tenant's lanes, and the one case in which a lane waits for another |
//! | `counts` | Orders the waiters of a key whose jobs have different counts |
//! | `events`, `promotion` | Finds the queues of an event, and the place of a promoted job |
//! | `wakeups`, `changes` | What other parts' changes mean for the heads |
//! | `pass` | Hands out due heads one at a time. The caller starts or aborts them |
//!
//! Jobs, Windows and Fleet record each `Change`, and `Scheduler::consume` handles it during the pass that
//! follows every command. Besides passing each job that arrives or leaves, the caller makes these calls
//! itself, because deferring them would change how released logs replay:
//!
//! | Call | Why it cannot wait |
//! |---|---|
//! | `drop_unused_scope` | A scope that is needed again in the same command gets a new number |
//! | `wake_rate_waiters`, `override_changed`, `detach_event_heads` | They decide which scopes and classes remain |
//! | `suspend_heads`, `resume_heads` | Holds refer to the rates that an edit replaces |
//! | `quota_charged`, `recheck_plain_head` | The rest of the start moves the same heads |
//! | `offer_worker` | On format 1, an outdated candidate affects who is offered the worker next |
//!
//! Methods are on three types, by what they need: [`Waiters`] alone, [`WaitersView`] to read other parts
//! too, and [`Scheduler`] to change them.

mod admission;
mod changes;
mod counts;
mod deadlock_candidates;
mod events;
mod invariants;
mod lanes;
mod lookup;
mod managed;
mod pass;
mod plain;
mod promotion;
mod queues;
mod restore;
mod statistics;
mod tables;
#[cfg(test)]
mod tests;
mod wakeups;

use alloc::boxed::Box;
use alloc::sync::Arc;

use crate::collections::ranked::Ranked;
use crate::collections::sorted::{SortedMap, SortedSet};
use crate::model::job::{JobNumber, ScopeNumber};
use crate::model::queue::{FlowKey, Lane, QueueKey, QueueOwner};
use crate::model::resource::CountClass;
use crate::model::share::AccountKey;
use crate::model::time::Instant;
use crate::parts::definitions::Definitions;
use crate::parts::fleet::Fleet;
use crate::parts::gates::Gates;
use crate::parts::jobs::Jobs;
use crate::parts::ledger::Ledger;
use crate::parts::waiters::managed::index::ManagedHeads;
use crate::parts::waiters::plain::WakeSource;
use crate::parts::waiters::plain::class_index::WaiterClasses;
use crate::parts::waiters::plain::worker_waiters::WorkerWaiters;
use crate::parts::waiters::statistics::costs::QueuedCosts;
use crate::parts::waiters::statistics::demand::DemandIndex;
use crate::parts::waiters::statistics::queue_ages::QueueAges;
use crate::parts::waiters::statistics::traffic::TrafficRecord;
use crate::parts::waiters::tables::WaitersTables;
use crate::parts::windows::Windows;
use crate::schema::header::Header;

pub(crate) use admission::{Blocker, Decision};
pub(crate) use changes::Suspended;
pub(crate) use managed::holds::last_to_open;
pub(crate) use managed::index::{ManagedHead, Status};
pub(crate) use pass::Verdict;
pub(crate) use plain::parking::Pass;
pub(crate) use statistics::OVERTAKING_RATIO;

/// Invariants, between commands:
/// - Each non-empty queue has exactly one head, which is either plain or managed.
/// - No head could start, unless the entry has used up its budget of evaluations.
/// - A gate has at most one holder, and the gate that a holder waits for is closed for it.
/// - No decision reads `demand`, `costs`, `backlogs`, `queue_ages`, `visited` or the traffic.
///
/// The queues themselves are not stored. A restore rebuilds them from the jobs.
#[derive(Debug, Default)]
pub(crate) struct Waiters {
    tables: WaitersTables,
    scopes: SortedMap<ScopeNumber, Box<ScopeWaiters>>,
    /// The sort keys of every queue's jobs, except for the one queue of each pool that is in `scopes`.
    other_queues: SortedMap<QueueKey, Ranked>,
    /// The lanes and borrowers' queues that have jobs, by pool and tenant.
    lanes: SortedSet<(ScopeNumber, Option<Arc<str>>, QueueOwner)>,
    /// The queues that have jobs of each event. Only one of format 5 can count more than 1.
    event_queues: SortedMap<(Arc<str>, QueueKey), u64>,
    /// The queued jobs of each event by shared pool, and under `None` in all pools.
    event_backlogs: SortedMap<(Arc<str>, Option<ScopeNumber>), u64>,
    /// The number of jobs in `other_queues`.
    flow_sizes: SortedMap<FlowKey, u64>,
    queued_total: u64,
    /// Queued jobs by the end of their queue timeout.
    queue_deadlines: SortedSet<(Instant, JobNumber)>,
    /// Rates with waiters, by the time that they open.
    openings: SortedSet<(Instant, ScopeNumber)>,
    /// The scopes whose backoff ended in this entry.
    ended_backoffs: SortedSet<ScopeNumber>,
    managed: ManagedHeads,
    /// The queued jobs that keep a fair queueing account of an ancestor open. It indexes
    /// `head_accounts`.
    account_pins: SortedSet<(AccountKey, JobNumber)>,
    dormant: managed::dormant::DormantHeads,
    classes: WaiterClasses,
    /// Lone plain heads and class representatives that wait for a rate, as (rate, order, pool).
    rate_waiters: SortedSet<(ScopeNumber, u64, ScopeNumber)>,
    /// Those that wait for a key, by count (S197).
    key_waiters: SortedSet<(ScopeNumber, CountClass, u64, ScopeNumber)>,
    /// The same for workers.
    worker_waiters: WorkerWaiters,
    /// Plain heads to evaluate, as (order, pool, cause). An entry may be out of date.
    candidates: SortedSet<(u64, ScopeNumber, WakeSource)>,
    /// The number of queued jobs and takes of each tenant, by pool.
    backlogs: SortedSet<(ScopeNumber, u64, Arc<str>)>,
    queue_ages: QueueAges,
    demand: DemandIndex,
    costs: QueuedCosts,
    /// The number of heads evaluated and segments moved.
    visited: u64,
    passed: SortedMap<QueueKey, managed::oversized::Passed>,
    pub(crate) deadlock_candidates: deadlock_candidates::DeadlockCandidates,
}

/// What is known of one pool or bucket. It is created on first use and removed with the scope.
#[derive(Debug, Default)]
struct ScopeWaiters {
    /// The sort keys of one queue without a tenant, which is the only queue of most pools. No decision
    /// depends on which one that is.
    queue: Ranked,
    /// The lane that `queue` is, or `None` for the queue of format 5.
    lane: Option<Lane>,
    /// The sort keys of all other queued jobs.
    other_jobs: Ranked,
    /// How many of those are in further queues that could be `queue`.
    other_lane_jobs: usize,
    /// The number of tenants with queued work.
    tenants: u64,
    /// The number of queues besides `queue`.
    queues: u64,
    /// The scope's entry in `openings`.
    opening: Option<Instant>,
    /// Not derived from the tables, so a restore starts it afresh.
    traffic: TrafficRecord,
}

/// Answers questions that depend on both the gates and who else waits.
#[derive(Clone, Copy)]
pub(crate) struct WaitersView<'a> {
    pub(crate) waiters: &'a Waiters,
    pub(crate) gates: Gates<'a>,
}

/// Changes the waiters. It never changes a job or charges a window.
pub(crate) struct Scheduler<'a> {
    pub(crate) waiters: &'a mut Waiters,
    /// To store a pool's plain head, and to create and remove scopes.
    pub(crate) windows: &'a mut Windows,
    /// To reserve workers.
    pub(crate) fleet: &'a mut Fleet,
    /// For sequence numbers and the count of throttles.
    pub(crate) header: &'a mut Header,
    pub(crate) definitions: &'a Definitions,
    pub(crate) jobs: &'a Jobs,
    pub(crate) ledger: &'a Ledger,
}

impl WaitersView<'_> {
    fn now(self) -> Instant {
        self.gates.header.now()
    }
}

impl Scheduler<'_> {
    fn gates(&self) -> Gates<'_> {
        Gates {
            header: self.header,
            definitions: self.definitions,
            fleet: self.fleet,
            jobs: self.jobs,
            ledger: self.ledger,
            windows: self.windows,
        }
    }

    fn view(&self) -> WaitersView<'_> {
        WaitersView {
            waiters: self.waiters,
            gates: self.gates(),
        }
    }
}
