//! Consumes the changes that other parts record, and lists the heads that they concern for the next pass.
//!
//! A plain head becomes a *candidate*, and a holder is marked for a *recheck*.

use crate::collections::sorted::SortedSet;
use crate::model::change::Change;
use crate::model::job::{ScopeNumber, ServerNumber};
use crate::model::scope::Gate;
use crate::model::time::Instant;
use crate::model::window::Opening;
use crate::parts::waiters::managed::index::Contended;
use crate::parts::waiters::plain::WakeSource;
use crate::parts::waiters::{Scheduler, Waiters, WaitersView};

impl Scheduler<'_> {
    pub(crate) fn consume(&mut self, change: Change) {
        match change {
            Change::Rate(scope) => self.refresh_rate(scope),
            Change::RateClosed(scope) => self.recheck_own_gates(scope),
            Change::BackoffEnded(scope) => {
                self.waiters.ended_backoffs.insert(scope);
                self.reopen(scope);
            }
            Change::SlotFreed(pool, tenant) => self.offer_slot(pool, tenant.as_ref()),
            Change::EventSlotFreed(event) => self.offer_event_slot(event),
            Change::Event(event) => self.reindex_event(&event),
            Change::Server(server) => {
                let managed = &mut self.waiters.managed;
                managed
                    .to_recheck
                    .extend(managed.reserver(server).map(|head| head.job));
            }
        }
    }

    /// Wakes the heads whose time has come. Call once per entry, after windows have expired.
    pub(crate) fn advance_time(&mut self) {
        let now = self.header.now();
        while let Some(number) = self.waiters.openings.first_due(now) {
            self.waiters.openings.pop_first();
            if let Some(known) = self.waiters.scopes.get_mut(&number) {
                known.opening = None;
            }
            self.reopen(number);
        }
        self.waiters.managed.expire_spares(now);
    }

    fn reopen(&mut self, scope: ScopeNumber) {
        // Heads do not hold the gate of a tenant's backoff, so rechecking holders would miss them.
        // Of a backoff and a pause, only the one that ends last wakes them.
        let stays_closed =
            || self.header.features().has_lanes() && self.gates().is_suspended(Gate::Rate(scope));
        if self.windows.is_whole_tenant(scope) && !stays_closed() {
            self.wake_rate_waiters(scope);
        }
        self.refresh_rate(scope);
    }

    /// Updates when the rate opens, and wakes the first waiters if it is open for them.
    pub(super) fn refresh_rate(&mut self, number: ScopeNumber) {
        if self.header.features().schedules_fairly() {
            let managed = &mut self.waiters.managed;
            let holder = managed.rate_holder(number).map(|it| it.rank.job);
            managed.to_recheck.extend(holder);
        }
        self.refresh_opening(number);
    }

    /// `refresh_rate` without a recheck of a holder for which the rate stays closed.
    pub(super) fn refresh_opening(&mut self, number: ScopeNumber) {
        // A bucket may be gone, or missing from the partial copy of a dry run.
        if self.windows.scope(number).is_none() {
            return;
        }
        let waiter = self.waiters.first_rate_waiter(number);
        let waiter_opening = waiter.map(|waiter| self.view().waiter_opening(number, waiter));
        if let (Some((order, pool)), Some(Opening::Open)) = (waiter, waiter_opening)
            && self
                .view()
                .hold_bound(number)
                .is_none_or(|bound| order < bound)
        {
            self.waiters
                .candidates
                .insert((order, pool, WakeSource::Rate(number)));
        }
        let holder = self.waiters.managed.rate_holder(number);
        let holder = holder.filter(|it| it.status.gate() == Gate::Rate(number));
        let holder_opening =
            holder.map(|it| self.gates().opening_for(&it.job, number, self.header.now()));
        if let (Some(holder), Some(Opening::Open)) = (holder, holder_opening) {
            let job = holder.rank.job;
            self.waiters.managed.to_recheck.insert(job);
        }
        let openings = [waiter_opening, holder_opening].map(|opening| match opening {
            Some(Opening::At(at)) => Some(at),
            _ => None,
        });
        // A tenant's backoff has no holder whose timer would wake its heads, so it needs its own.
        let resumes_at = self
            .windows
            .suspended_until(number, self.header.now())
            .filter(|until| *until != Instant::FOREVER)
            .filter(|_| {
                self.windows.is_whole_tenant(number) && self.waiters.has_rate_waiters(number)
            });
        let opening = openings.into_iter().flatten().chain(resumes_at).min();
        let scopes = &mut self.waiters.scopes;
        let before = match opening {
            Some(at) => scopes.entry(number).or_default().opening.replace(at),
            None => scopes.get_mut(&number).and_then(|it| it.opening.take()),
        };
        self.waiters.openings.reschedule(number, before, opening);
    }

    /// Makes the first head that fits on the server a candidate. Returns whether there was one.
    pub(crate) fn offer_server(&mut self, number: ServerNumber) -> bool {
        let Some(server) = self.fleet.get(number) else {
            return false;
        };
        let may_reserve = self.header.features().schedules_fairly();
        let names = || self.fleet.target_names(number);
        self.waiters
            .managed
            .offer_server(server, names, may_reserve);
        let Some((order, pool)) = self.waiters.server_waiters.best_fit(self.fleet, number) else {
            return false;
        };
        self.waiters
            .candidates
            .insert((order, pool, WakeSource::Server(number)));
        true
    }

    /// Removes a scope unless a job, window, override, backoff, waiting head or quota needs it.
    pub(crate) fn drop_unused_scope(&mut self, number: ScopeNumber) {
        if self.windows.is_idle(number)
            && !self.waiters.has_rate_waiters(number)
            && !self.definitions.pins(number)
        {
            self.windows.remove_scope(number);
            let opening = self
                .waiters
                .scopes
                .remove(&number)
                .and_then(|known| known.opening);
            self.waiters.openings.reschedule(number, opening, None);
        }
    }
}

impl Waiters {
    /// Forgets which gates were contended, and which backoffs ended, in the previous entry.
    pub(crate) fn begin_entry(&mut self) {
        self.managed.contended = Contended::default();
        self.ended_backoffs = SortedSet::default();
    }
}

impl WaitersView<'_> {
    /// When a rate opens for the plain head with this order and pool, apart from any hold.
    fn waiter_opening(self, scope: ScopeNumber, (order, pool): (u64, ScopeNumber)) -> Opening {
        // A backoff stops every job of the pool, including jobs that have no rate (S66).
        let own = (scope == pool).then(|| self.gates.applicant(self.gates.jobs.job_at(order)));
        match own.flatten() {
            Some(head) => self.gates.opening_for(&head, scope, self.now()),
            None => self.gates.windows.rate_opening(scope, 1, self.now()),
        }
    }

    /// The order from which plain heads must wait behind the rate's holder, if it blocks any (S64).
    pub(super) fn hold_bound(self, scope: ScopeNumber) -> Option<u64> {
        let holder = self.blocking_holder(scope, 1, self.now())?;
        Some(holder.rank.order_bound())
    }

    /// Whether a rate admits the plain head with this order and pool now.
    pub(super) fn admits_waiter(self, scope: ScopeNumber, waiter: (u64, ScopeNumber)) -> bool {
        self.waiter_opening(scope, waiter) == Opening::Open
            && self.hold_bound(scope).is_none_or(|bound| waiter.0 < bound)
    }
}
