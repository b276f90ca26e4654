//! Consumes the changes that other parts record, and lists the heads that they concern for the next pass.
//!
//! A plain head becomes a *candidate*, and a holder is marked for a *recheck*.

use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::collections::sorted::SortedSet;
use crate::model::change::Change;
use crate::model::interned_spec::InternedSpec;
use crate::model::job::{ScopeNumber, WorkerNumber};
use crate::model::scope::Gate;
use crate::model::time::Instant;
use crate::model::window::Opening;
use crate::parts::waiters::managed::index::Contended;
use crate::parts::waiters::managed::spare::Size;
use crate::parts::waiters::plain::WakeSource;
use crate::parts::waiters::{Scheduler, Waiters, WaitersView};

impl Scheduler<'_> {
    pub(crate) fn consume(&mut self, change: Change) {
        match change {
            Change::Rate(scope) => {
                self.refresh_rate(scope);
                self.recheck_key_watchers(scope);
            }
            Change::RateClosed(scope) => self.recheck_own_gates(scope),
            Change::BackoffEnded(scope) => {
                self.waiters.ended_backoffs.insert(scope);
                self.reopen(scope);
            }
            Change::SlotFreed(pool, tenant) => self.offer_slot(pool, tenant.as_ref()),
            Change::EventSlotFreed(event) => self.offer_event_slot(event),
            Change::Event(event) => self.reindex_event(&event),
            Change::WorkerWithdrawn => self.recheck_worker_watchers(),
            Change::Worker(worker) => {
                let managed = &mut self.waiters.managed;
                managed
                    .to_recheck
                    .extend(managed.reserver(worker).map(|head| head.job));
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
            managed.recheck_rate_holders(number);
        }
        self.refresh_opening(number);
    }

    /// `refresh_rate` without a recheck of a holder for which the rate stays closed.
    pub(super) fn refresh_opening(&mut self, number: ScopeNumber) {
        // A bucket may be gone, or missing from the partial copy of a dry run.
        if self.windows.scope(number).is_none() {
            return;
        }
        let (view, now) = (self.view(), self.header.now());
        let waiter = view.next_rate_waiter(number);
        let admitted = waiter.and_then(|waiter| view.admit(number, waiter));
        let holders = || view.waiters.managed.rate_holders(number);
        // A head that waits behind a kept rate has no timer of its own for passing it.
        let passes_at = |cost| {
            holders()
                .filter_map(|it| view.surplus_at(it, number, cost))
                .min()
        };
        let mut opening = waiter.and_then(|(_, opening)| {
            let opens_at = opening.time(now).filter(|at| *at > now);
            opens_at.into_iter().chain(passes_at(1)).min()
        });
        let mut opened = Vec::new();
        for holder in holders().filter(|it| it.status.gate() == Gate::Rate(number)) {
            let next = match view.gates.opening_for(&holder.job, number, now) {
                Opening::Open if view.is_behind_other_count(holder, number) => {
                    view.gates.cost_at(&holder.job, number).and_then(passes_at)
                }
                Opening::Open => {
                    opened.push(holder.rank.job);
                    None
                }
                later => later.time(now),
            };
            opening = opening.into_iter().chain(next).min();
        }
        self.waiters.managed.to_recheck.extend(opened);
        let candidate = admitted.map(|(order, pool)| (order, pool, WakeSource::Rate(number)));
        self.waiters.candidates.extend(candidate);
        // A tenant's backoff has no holder whose timer would wake its heads, so it needs its own.
        let resumes_at = self
            .windows
            .suspended_until(number, self.header.now())
            .filter(|until| *until != Instant::FOREVER)
            .filter(|_| {
                self.windows.is_whole_tenant(number) && self.waiters.has_rate_waiters(number)
            });
        let opening = opening.into_iter().chain(resumes_at).min();
        let scopes = &mut self.waiters.scopes;
        let before = match opening {
            Some(at) => scopes.entry(number).or_default().opening.replace(at),
            None => scopes.get_mut(&number).and_then(|it| it.opening.take()),
        };
        self.waiters.openings.reschedule(number, before, opening);
    }

    /// Makes the first head that fits on the worker a candidate. Returns whether there was one.
    pub(crate) fn offer_worker(&mut self, number: WorkerNumber) -> bool {
        let Some(worker) = self.fleet.get(number) else {
            return false;
        };
        let may_reserve = self.header.features().schedules_fairly();
        self.waiters
            .managed
            .offer_worker(self.fleet, number, worker, may_reserve);
        let Some((order, pool)) = self.waiters.worker_waiters.best_fit(self.fleet, number) else {
            return false;
        };
        self.waiters
            .candidates
            .insert((order, pool, WakeSource::Worker(number)));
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
    pub(super) fn waiter_opening(
        self,
        scope: ScopeNumber,
        (order, pool): (u64, ScopeNumber),
    ) -> Opening {
        // A backoff stops every job of the pool, including jobs that have no rate (S66).
        let own = (scope == pool).then(|| self.gates.applicant(self.gates.jobs.job_at(order)));
        if let Some(head) = own.flatten() {
            return self.gates.opening_for(&head, scope, self.now());
        }
        let own = self
            .spec_at(order)
            .and_then(|job| self.gates.own_rate(&job, scope));
        self.gates.windows.rate_opening(scope, 1, own, self.now())
    }

    /// The order from which plain heads of this spec must wait behind a holder of the rate, if one blocks any (S64).
    pub(super) fn hold_bound(self, scope: ScopeNumber, job: &InternedSpec) -> Option<u64> {
        let (gate, now) = (Gate::Rate(scope), self.now());
        let blocks = |it: &_| Some(Size::Units(1)) > self.slack_for(job, it, gate, now);
        let blocking = self.waiters.managed.first_rate_holder(scope, blocks);
        let of_other_count =
            self.holder_of_other_count(self.count_class_at(job, scope), scope, now);
        let first = blocking
            .iter()
            .map(|it| it.rank)
            .chain(of_other_count)
            .min()?;
        Some(first.order_bound())
    }

    pub(super) fn spec_at(self, order: u64) -> Option<Arc<InternedSpec>> {
        let jobs = self.gates.jobs;
        Some(jobs.interned(jobs.get(jobs.job_at(order))?))
    }

    /// The order and pool of the plain head that a rate admits now.
    pub(super) fn admitted_waiter(self, scope: ScopeNumber) -> Option<(u64, ScopeNumber)> {
        self.admit(scope, self.next_rate_waiter(scope)?)
    }

    fn admit(
        self,
        scope: ScopeNumber,
        (waiter, opening): ((u64, ScopeNumber), Opening),
    ) -> Option<(u64, ScopeNumber)> {
        let bound = || self.hold_bound(scope, &*self.spec_at(waiter.0)?);
        let is_ahead = || bound().is_none_or(|bound| waiter.0 < bound);
        (opening == Opening::Open && is_ahead()).then_some(waiter)
    }
}
