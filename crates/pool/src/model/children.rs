//! The children that a job spawns (S240–S243). Stored since format 8.
//!
//! The children of one attempt are a *fan-out*, with a record for each. A task on the leader turns the records into
//! jobs as their queues have room. Each record then gets its job's result, so the job itself expires like any other.

use alloc::boxed::Box;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::model::attribute::Attribute;
use crate::model::command::JobRequest;
use crate::model::job::JobNumber;
use crate::model::limits::DURATION_S_MAX;
use crate::model::outcome::Reason;
use crate::model::quota::Cost;
use crate::model::time::Instant;
use crate::model::value::JobValue;

/// Maximum children of one job.
pub const CHILDREN_MAX: u32 = 100_000;

/// A job with this many parents above it cannot spawn.
pub const CHILD_DEPTH_MAX: usize = 10;

/// Maximum children that one command adds or submits.
pub const CHILDREN_PER_COMMAND_MAX: u32 = 1_000;

/// The error of a child or step that cannot go on, because the children of its earlier job were evicted.
pub(crate) const CHILDREN_EVICTED: &str = "children_evicted";

/// The attempt that spawned some children. It stays the same when a rerun takes them over.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct FanOutId {
    /// The job.
    pub job: JobNumber,
    /// The attempt.
    pub attempt: u32,
}

/// One child of one fan-out.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ChildId {
    /// The fan-out.
    pub fan_out: FanOutId,
    /// How many children were spawned before it.
    pub position: u32,
}

/// What the children of one attempt have in common.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FanOut {
    /// The job that spawned them, or its last rerun.
    pub parent: JobNumber,
    /// How far it has come.
    pub phase: Phase,
    /// The first child that a change of phase has yet to reach. Each entry visits a bounded number.
    pub cursor: Option<u32>,
    /// The counts of the current round.
    pub counts: ChildCounts,
    /// How often the parent was rerun. Each rerun begins a *round*, in which the failed children run again.
    pub round: u32,
    /// How many children succeeded in earlier rounds.
    pub reused: u32,
    /// When the round began.
    pub opened_at: Instant,
    /// The longest delay among its children, in seconds.
    pub delay_s_max: u64,
    /// The nominal size of the records, which counts as the parent's.
    pub bytes: u64,
    /// The halves of the UUID from which the IDs of the children count up.
    pub first_id: (u64, u64),
    /// Whether a child has had children of its own.
    pub is_nested: bool,
    /// Whether the parent has finished, and cannot be evicted because its own parent or run has not.
    pub is_pinned: bool,
}

/// Stored by position: only append variants.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Phase {
    /// The attempt is still running.
    #[default]
    Spawning,
    /// The children run.
    Open,
    /// The parent was cancelled, and waits for the children that still run.
    Cancelled {
        /// Whether they end without waiting for their workers.
        is_forced: bool,
    },
    /// The parent has finished.
    Closed,
    /// The attempt did not succeed, or the parent was evicted. The records are being deleted.
    Discarded,
}

/// How many children a job has, and how many have ended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChildCounts {
    /// All of them.
    pub total: u32,
    /// Those that succeeded.
    pub succeeded: u32,
    /// Those that ended in any other way.
    pub failed: u32,
}

/// A child's submission, with the defaults of its parent and the limits of the parent's key applied.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChildRequest {
    /// The event.
    pub event: Arc<str>,
    /// Raw JSON, or `None` for the event's.
    #[serde(with = "serde_bytes")]
    pub params: Option<Box<[u8]>>,
    /// The priority.
    pub priority: i8,
    /// Seconds from the end of the parent's attempt until the submission.
    pub delay_s: u64,
    /// The targets that the key allows it. If empty, it has its event's.
    pub targets: Vec<Box<str>>,
    /// The tenant.
    pub tenant: Option<Arc<str>>,
    /// The costs of a start.
    pub costs: Vec<Cost>,
}

/// The record of one child.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Child {
    /// What was spawned.
    pub request: Arc<ChildRequest>,
    /// How far it has come.
    pub state: ChildState,
    /// The last round that it took part in.
    pub round: u32,
    /// Its latest job, which may be of an earlier round or evicted.
    pub job: Option<JobNumber>,
    /// Whether that job has ended with children of its own. The record then keeps it (S212).
    pub has_children: bool,
}

/// Stored by position: only append variants.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ChildState {
    /// The opening of its fan-out has not reached it.
    #[default]
    Spawned,
    /// It is submitted once its queue has room.
    Pending {
        /// The end of its delay, if it has one.
        due: Option<Instant>,
    },
    /// Its job is unfinished.
    Submitted,
    /// Its job has finished, or it ended without one.
    Ended(Box<ChildEnd>),
}

/// The result of a child.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChildEnd {
    /// When it ended.
    pub at: Instant,
    /// The exit code or abort reason.
    pub result: Result<i32, Reason>,
    /// The line that says why it did not succeed.
    pub error: Option<Box<str>>,
    /// Its value, if it succeeded with one.
    pub value: Option<JobValue>,
}

/// Adds children to a running attempt. Those that it has already are skipped, so this can be repeated.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Spawn {
    /// The job.
    pub job: Box<str>,
    /// The attempt.
    pub attempt: u32,
    /// The position of the first child.
    pub offset: u32,
    /// A random UUID, for [`FanOut::first_id`].
    pub first_id: (u64, u64),
    /// The children.
    pub children: Vec<Arc<ChildRequest>>,
}

impl FanOutId {
    pub(crate) fn child(self, position: u32) -> ChildId {
        let fan_out = self;
        ChildId { fan_out, position }
    }
}

impl FanOut {
    pub(crate) fn is_open(&self) -> bool {
        self.phase == Phase::Open
    }

    /// Whether its parent waits for the children.
    pub(crate) fn is_awaited(&self) -> bool {
        matches!(self.phase, Phase::Open | Phase::Cancelled { .. })
    }

    /// Whether `apply` has children to visit, or the parent to finish.
    pub(crate) fn is_unsettled(&self) -> bool {
        self.cursor.is_some() || (self.is_awaited() && self.counts.unfinished() == 0)
    }

    pub(crate) fn begin(&mut self, phase: Phase) {
        let has_work = phase != Phase::Closed || self.is_nested;
        (self.phase, self.cursor) = (phase, has_work.then_some(0));
    }

    /// The ID of a child's job. It is known before the job exists, and differs in each round.
    pub(crate) fn job_id(&self, round: u32, position: u32) -> String {
        let (high, low) = self.first_id;
        let offset = u64::from(round) * u64::from(self.counts.total) + u64::from(position);
        let low = low.wrapping_add(offset);
        let (time, middle, version) = (high >> 32, (high >> 16) as u16, high as u16);
        let (variant, node) = (low >> 48, low & 0xffff_ffff_ffff);
        format!("{time:08x}-{middle:04x}-{version:04x}-{variant:04x}-{node:012x}")
    }

    /// The inverse of [`Self::job_id`] in the current round, for an ID as a number.
    pub(crate) fn position_of(&self, id: u128) -> Option<u32> {
        let (high, low) = self.first_id;
        let first = low.wrapping_add(u64::from(self.round) * u64::from(self.counts.total));
        let position = u32::try_from((id as u64).wrapping_sub(first)).ok()?;
        ((id >> 64) as u64 == high && position < self.counts.total).then_some(position)
    }
}

impl ChildCounts {
    /// Those that have not ended.
    #[must_use]
    pub fn unfinished(self) -> u32 {
        self.total.saturating_sub(self.succeeded + self.failed)
    }
}

impl ChildRequest {
    /// The submission of its job, without what that inherits from the parent. The delay is over by then.
    #[must_use]
    pub fn submission(&self, id: &str) -> (JobRequest, Vec<Attribute>) {
        let request = JobRequest {
            id: id.into(),
            event: Some(Box::from(&*self.event)),
            priority: Some(self.priority),
            params: self.params.clone(),
            targets: (!self.targets.is_empty()).then(|| self.targets.clone()),
            ..JobRequest::default()
        };
        let costs = (!self.costs.is_empty()).then(|| Attribute::Costs(self.costs.clone()));
        let tenant = self.tenant.clone().map(Attribute::Tenant);
        (request, costs.into_iter().chain(tenant).collect())
    }
}

impl Child {
    /// Its result, once it has ended.
    #[must_use]
    pub fn end(&self) -> Option<&ChildEnd> {
        match &self.state {
            ChildState::Ended(end) => Some(end),
            _ => None,
        }
    }

    /// Whether it has to run in this round, and has yet to be made pending.
    pub(crate) fn awaits_round(&self, round: u32) -> bool {
        let failed_earlier = self.round < round && self.end().is_some_and(|it| it.error.is_some());
        self.state == ChildState::Spawned || failed_earlier
    }

    /// Whether it has to run in this round, and has no job yet.
    pub(crate) fn awaits_submission(&self, round: u32) -> bool {
        matches!(self.state, ChildState::Pending { .. }) || self.awaits_round(round)
    }

    /// The end of its delay, in a round that began at `opened_at`. A child that has had a job has waited it out.
    pub(crate) fn due(&self, opened_at: Instant) -> Option<Instant> {
        let delay_s = self.request.delay_s.min(DURATION_S_MAX);
        (delay_s > 0 && self.job.is_none()).then(|| opened_at.plus_s(delay_s))
    }

    /// The job to which the record holds a reference.
    pub(crate) fn kept_job(&self) -> Option<JobNumber> {
        self.job.filter(|_| self.has_children)
    }
}

impl ChildEnd {
    pub(crate) fn failure(at: Instant, result: Result<i32, Reason>, error: &str) -> Self {
        Self {
            at,
            result,
            error: Some(error.into()),
            value: None,
        }
    }
}
