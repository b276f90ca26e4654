//! Checks a job's gates in their fixed order (S12).
//!
//! The pool's own gates come first: its slot, then its window. Buckets and servers are shared
//! between pools, and give the same result for every head of a waiter class. Holds come last,
//! because they depend on the job's rank (S64).

use crate::model::command::Executor;
use crate::model::definitions::Algo;
use crate::model::job::ServerNumber;
use crate::model::limits::Mode;
use crate::model::outcome::Reason;
use crate::model::quota::LaunchOptions;
use crate::model::scope::Gate;
use crate::model::time::Instant;
use crate::state::Pool;
use crate::state::applicant::Applicant;
use crate::state::index::fleet::Request;
use crate::state::index::interner::InternedSpec;

/// The first gate that blocks a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Blocked {
    pub(crate) gate: Gate,
    /// The limit's mode, if the gate is a rate.
    pub(crate) mode: Option<Mode>,
}

impl Blocked {
    /// The abort reason for this gate (S16).
    pub(crate) fn reason(self) -> Reason {
        match self.gate {
            Gate::Due | Gate::Slot | Gate::TenantSlot => Reason::ConcurrencyLimited,
            Gate::Rate(_) => Reason::RateLimited,
            Gate::Server => Reason::NoServer,
        }
    }
}

impl Pool {
    /// Returns the chosen server (`None` if the caller executes the job), or the first blocking
    /// gate (S12).
    pub(crate) fn check_gates(
        &self,
        it: &Applicant,
        place: u64,
        at: Instant,
    ) -> Result<Option<ServerNumber>, Blocked> {
        self.check_own_gates(it, at)?;
        let server = match self.check_shared_gates(&it.interned, it.options.as_deref(), place, at) {
            Err(blocked) if blocked.gate == Gate::Server => {
                Some(self.reserved_server_for(it).ok_or(blocked)?)
            }
            found => found?,
        };
        match self.blocking_hold(it, at) {
            Some((_, gate)) => Err(self.blocked_at(it, gate)),
            None => Ok(server),
        }
    }

    pub(crate) fn blocked_at(&self, it: &Applicant, gate: Gate) -> Blocked {
        let mode = self.mode_at(it, gate);
        Blocked { gate, mode }
    }

    /// Whether the job's pool has a slot for it.
    pub(crate) fn has_slot(&self, it: &Applicant) -> bool {
        let slots = self.slots_in_pool(it, it.priority());
        slots.is_none_or(|slots| u64::from(self.running_in(it)) < slots)
    }

    /// The concurrency limit in effect for the job, if it had this priority.
    pub(crate) fn slots_in_pool(&self, it: &Applicant, priority: i8) -> Option<u64> {
        let sizes = self.scopes.get(&it.pool)?.sizes.as_ref();
        it.slots(sizes.and_then(|sizes| sizes.amount), priority)
    }

    pub(crate) fn running_in(&self, it: &Applicant) -> u32 {
        self.scopes.get(&it.pool).map_or(0, |scope| scope.running)
    }

    /// Checks the pool's slot and window, and the other gates of its quota (S80).
    pub(crate) fn check_own_gates(&self, it: &Applicant, at: Instant) -> Result<(), Blocked> {
        self.check_tenant_gates(it, at)?;
        if !self.has_slot(it) {
            return Err(self.blocked_at(it, Gate::Slot));
        }
        if !self.is_open_for(it, it.pool, at) {
            return Err(self.blocked_at(it, Gate::Rate(it.pool)));
        }
        self.check_quota_buckets(it, at)
    }

    /// Checks the buckets, then picks a server unless the caller executes the job.
    pub(crate) fn check_shared_gates(
        &self,
        interned: &InternedSpec,
        options: Option<&LaunchOptions>,
        place: u64,
        at: Instant,
    ) -> Result<Option<ServerNumber>, Blocked> {
        for bucket in &interned.rules.buckets {
            let cost = options.map_or(1, |options| options.cost_of(&bucket.name));
            if let Some(number) = self.index.scope_names.get(&*bucket.name)
                && !self.is_rate_open(*number, cost, at)
            {
                return Err(Blocked {
                    gate: Gate::Rate(*number),
                    mode: Some(bucket.mode),
                });
            }
        }
        if interned.terms.executor == Executor::Caller {
            return Ok(None);
        }
        match self.pick(interned, place) {
            Some(server) => Ok(Some(server)),
            None => Err(Blocked {
                gate: Gate::Server,
                mode: None,
            }),
        }
    }

    /// Picks a server with enough capacity, using the job's algorithm (S18).
    pub(crate) fn pick(&self, interned: &InternedSpec, place: u64) -> Option<ServerNumber> {
        self.index.fleet.pick(&self.server_request(interned, place))
    }

    pub(super) fn server_request<'a>(
        &'a self,
        interned: &'a InternedSpec,
        place: u64,
    ) -> Request<'a> {
        Request {
            targets: &interned.terms.targets,
            weight: interned.rules.weight,
            algo: interned.terms.algo,
            last_pick: self.last_pick(interned),
            place,
        }
    }

    /// Returns any server with enough capacity.
    pub(crate) fn server_for(&self, interned: &InternedSpec) -> Option<ServerNumber> {
        self.index.fleet.pick(&Request {
            targets: &interned.terms.targets,
            weight: interned.rules.weight,
            algo: Algo::FewestJobs,
            last_pick: None,
            place: 0,
        })
    }

    fn last_pick(&self, interned: &InternedSpec) -> Option<&str> {
        if interned.terms.algo != Algo::RoundRobin {
            return None;
        }
        match &interned.terms.event {
            Some(event) => self
                .events
                .get(event)
                .and_then(|event| event.last_pick.as_deref()),
            None => self.header.last_pick.as_deref(),
        }
    }
}
