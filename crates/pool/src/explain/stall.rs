//! Names what holds up a pool or bucket (S105).

use super::backlog::SCANNED_MAX;
use crate::engine::Pool;
use crate::explain::outlook::Stall;
use crate::model::command::Executor;
use crate::model::id::is_bucket_name;
use crate::model::job::{JobNumber, ScopeNumber};
use crate::model::queue_order::job_of;
use crate::model::resource::Resource;
use crate::model::scope::Gate;
use crate::model::time::Instant;
use crate::parts::gates::Applicant;

/// With more matching servers than this, one of them is assumed to be usable.
const SERVERS_MAX: usize = 256;

impl Pool {
    /// What holds up a pool's first head, or the first job that waits for a bucket. A pause or backoff
    /// counts even while nothing waits.
    #[must_use]
    pub fn stall(&self, name: &str, at: Instant) -> Option<Stall> {
        let at = at.max(self.now());
        let number = self.windows.number(name)?;
        if let Some(stall) = self.suspension(number, at) {
            return Some(stall);
        }
        if let Some(stall) = self
            .definitions
            .ancestors_of(number)
            .iter()
            .find_map(|pool| self.suspension(*pool, at))
        {
            return Some(stall);
        }
        if let Some(job) = self.first_oversized(number) {
            return self.rate_stall(&self.gates().applicant(job)?, number, at);
        }
        let (head, gate) = if is_bucket_name(name) {
            (self.first_waiter_at(number)?, Gate::Rate(number))
        } else {
            // Only the jobs of a quota's descendants may be waiting for it.
            let at_slots = || {
                Some((
                    self.waiters.managed().holder(&Resource::Slots(number))?.job,
                    Gate::Slot,
                ))
            };
            self.waiters_view()
                .first_head(number)
                .or_else(at_slots)
                .or_else(|| Some((self.first_waiter_at(number)?, Gate::Rate(number))))
                .or_else(|| self.descendant_at_ancestor(number))?
        };
        let head = self.gates().applicant(head)?;
        match gate {
            Gate::Due => None,
            Gate::Slot => Some(Stall::Slot),
            Gate::ParentSlot(pool) => Some(Stall::ParentSlot {
                pool: self.scope_name(pool)?.into(),
            }),
            Gate::TenantSlot | Gate::ParentTenantSlot(_) => Some(Stall::TenantSlot),
            Gate::Server => self.server_shortage(&head).or(Some(Stall::BusyServers)),
            Gate::Rate(scope) => self
                .suspension(scope, at)
                .or_else(|| self.slowdown_stall(&head, scope, at))
                .or_else(|| self.rate_stall(&head, scope, at)),
        }
    }

    /// The id of a job at the front of a queue that exceeds a rate, and which others pass (S138).
    #[must_use]
    pub fn oversized_job(&self, pool: &str) -> Option<&str> {
        Some(
            &self
                .jobs
                .get(self.first_oversized(self.windows.number(pool)?)?)?
                .id,
        )
    }

    /// The first head of a descendant that waits for one of this quota's ancestors, and its gate.
    fn descendant_at_ancestor(&self, pool: ScopeNumber) -> Option<(JobNumber, Gate)> {
        let quota_of = |gate| match gate {
            Gate::ParentSlot(pool) => Some(pool),
            Gate::Rate(scope) => Some(self.gates().quota_of_window(scope)?.0),
            _ => None,
        };
        let ancestors = self.definitions.ancestors_of(pool);
        let descendants = self.definitions.subtree(pool).skip(1);
        let mut heads = descendants.filter_map(|pool| self.waiters_view().first_head(pool));
        heads.find(|(_, gate)| quota_of(*gate).is_some_and(|pool| ancestors.contains(&pool)))
    }

    fn first_oversized(&self, pool: ScopeNumber) -> Option<JobNumber> {
        let heads = self.waiters.managed().heads_in(pool).take(SCANNED_MAX);
        let mut firsts = heads.filter_map(|head| self.waiters.jobs_in(&head.job.queue)?.first());
        firsts
            .find(|order| self.waiters_view().is_passed_over(*order))
            .map(job_of)
    }

    pub(super) fn first_waiter_at(&self, scope: ScopeNumber) -> Option<JobNumber> {
        let plain = || Some(job_of(self.waiters.first_rate_waiter(scope)?.0));
        self.waiters
            .managed()
            .rate_waiters(scope)
            .next()
            .or_else(plain)
    }

    /// The pause or backoff of a scope.
    fn suspension(&self, number: ScopeNumber, at: Instant) -> Option<Stall> {
        let scope = self.windows.scope(number)?;
        let name = &*scope.name;
        let is_paused = scope.sizes.as_ref().is_some_and(|r#override| {
            let has_rate = || is_bucket_name(name) || self.pool_rate(name).is_some();
            r#override.amount == Some(0)
                || (self.windows.override_count(name) == Some(0) && has_rate())
        });
        if is_paused {
            Some(Stall::Paused { by: name.into() })
        } else {
            self.windows
                .backoff_of(number, at)
                .map(|_| Stall::BackingOff { by: name.into() })
        }
    }

    fn slowdown_stall(&self, head: &Applicant, scope: ScopeNumber, at: Instant) -> Option<Stall> {
        let until = self.gates().slowed_until(scope, head.priority(), at)?;
        let is_last = self.gates().opening_for(head, scope, at).time(at) == Some(until);
        let by = self.scope_name(scope).filter(|_| is_last)?;
        Some(Stall::Slowed { by: by.into() })
    }

    fn rate_stall(&self, head: &Applicant, scope: ScopeNumber, at: Instant) -> Option<Stall> {
        let name = self.scope_name(scope)?;
        let windows = self.gates().windows_of(head, self.scope_name(head.pool)?);
        let capacity = |window: &str, rate| self.rate_under_override(window, rate).capacity();
        // A tenant's rate that is too small may have no gate of its own.
        let oversized = windows.iter().find(|it| {
            let capacity = capacity(&it.name, it.rate);
            capacity > 0 && it.cost + it.reserve > capacity
        });
        let window = oversized.or_else(|| windows.iter().find(|it| it.name == name));
        let Some(window) = window else {
            return Some(Stall::Slot);
        };
        let capacity = capacity(&window.name, window.rate);
        let usage = self.window_usage(&window.name, at);
        Some(Stall::Rate {
            window: window.name.clone(),
            unit: window.unit.clone(),
            cost: window.cost,
            left: usage
                .map_or(capacity, |it| it.remaining)
                .saturating_sub(window.reserve),
            capacity: capacity.saturating_sub(window.reserve),
        })
    }

    /// Why no server would take a job even if all were idle.
    pub(super) fn server_shortage(&self, job: &Applicant) -> Option<Stall> {
        if job.interned.spec.executor != Executor::Server {
            return None;
        }
        let weight = job.interned.rules.weight;
        let (mut is_matched, mut fits) = (false, false);
        let targeted = self.fleet.capacity().targeted(&job.interned.spec.targets);
        for (seen, number) in targeted.enumerate() {
            let server = self.fleet.get(number)?;
            let is_large = server.definition.max_jobs.is_none_or(|max| weight <= max);
            if seen >= SERVERS_MAX || (is_large && server.is_available()) {
                return None;
            }
            (is_matched, fits) = (true, fits || is_large);
        }
        Some(if is_matched && !fits {
            Stall::TooHeavy { weight }
        } else {
            Stall::NoServer
        })
    }
}
