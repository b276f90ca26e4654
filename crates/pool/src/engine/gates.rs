//! Checks a job's gates in their fixed order (S12).
//!
//! The pool's own gates come first: its slot, then its window. Buckets and servers are shared
//! between pools, and give the same result for every head of a waiter class.

use crate::model::command::Executor;
use crate::model::definitions::Algo;
use crate::model::job::{ScopeNumber, ServerNumber};
use crate::model::job_spec::Rules;
use crate::model::limits::Mode;
use crate::model::outcome::Reason;
use crate::model::scope::Gate;
use crate::model::time::Instant;
use crate::model::window::Opening;
use crate::state::Pool;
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
            Gate::Due | Gate::Slot => Reason::ConcurrencyLimited,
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
        pool: ScopeNumber,
        interned: &InternedSpec,
        place: u64,
        at: Instant,
    ) -> Result<Option<ServerNumber>, Blocked> {
        self.check_own_gates(pool, &interned.rules, at)?;
        self.check_shared_gates(interned, place, at)
    }

    /// Checks the pool's slot and window.
    pub(crate) fn check_own_gates(
        &self,
        pool: ScopeNumber,
        rules: &Rules,
        at: Instant,
    ) -> Result<(), Blocked> {
        if let Some(scope) = self.scopes.get(&pool)
            && scope
                .amount_in_force(rules.amount)
                .is_some_and(|amount| scope.running >= amount)
        {
            return Err(Blocked {
                gate: Gate::Slot,
                mode: None,
            });
        }
        if rules.rate.is_some() && self.rate_opening(pool, at) != Opening::Open {
            return Err(Blocked {
                gate: Gate::Rate(pool),
                mode: rules.mode,
            });
        }
        Ok(())
    }

    /// Checks the buckets, then picks a server unless the caller executes the job.
    pub(crate) fn check_shared_gates(
        &self,
        interned: &InternedSpec,
        place: u64,
        at: Instant,
    ) -> Result<Option<ServerNumber>, Blocked> {
        let rules = &interned.rules;
        for bucket in &rules.buckets {
            if let Some(number) = self.index.scope_names.get(&*bucket.name)
                && self.rate_opening(*number, at) != Opening::Open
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
        self.index.fleet.pick(&Request {
            targets: &interned.terms.targets,
            weight: interned.rules.weight,
            algo: interned.terms.algo,
            last_pick: self.last_pick(interned),
            place,
        })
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
