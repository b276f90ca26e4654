//! Charges starts to rate windows, and tracks when windows open and expire.
//!
//! Every change to a window or override must end with [`Pool::refresh_rate`], which updates the
//! scope's deadlines and wakes its first waiter.

use crate::engine::context::{ApplyContext, SWEPT_PER_ENTRY_MAX};
use crate::engine::gates::Blocked;
use crate::model::job::{JobNumber, ScopeNumber, Ticket};
use crate::model::outcome::{RATE_CHECKS_PER_ENTRY_MAX, RateCheck, RateOutcome};
use crate::model::queue_order::job_of;
use crate::model::rate::{Rate, RateOverride, saturate};
use crate::model::scope::Gate;
use crate::model::time::Instant;
use crate::model::window::Opening;
use crate::model::window::meter::{Charge, Meter};
use crate::state::Pool;
use crate::state::applicant::Applicant;
use crate::state::index::WakeSource;
use crate::state::index::interner::InternedSpec;

impl Pool {
    /// When the scope's rate next allows a start of this cost. Without a window, the job's own
    /// rate applies, which fits its cost unless overridden (S62).
    pub(crate) fn rate_opening(&self, number: ScopeNumber, cost: u64, at: Instant) -> Opening {
        let Some(scope) = self.scopes.get(&number) else {
            return Opening::Open;
        };
        let sizes = self.rate_override(number, scope);
        if sizes.count.is_some_and(|count| count < cost.max(1)) {
            return Opening::Never;
        }
        let window = self.live_window(number, scope, at);
        let opening = window.map_or(Opening::Open, |it| {
            it.opening(cost, sizes, at, &self.history)
        });
        opening.not_before(self.backoff_of(number, at))
    }

    /// Whether [`Pool::rate_opening`] is `at`, which is cheaper to tell than a later time.
    pub(crate) fn is_rate_open(&self, number: ScopeNumber, cost: u64, at: Instant) -> bool {
        let Some(scope) = self.scopes.get(&number) else {
            return true;
        };
        let sizes = self.rate_override(number, scope);
        let window = self.live_window(number, scope, at);
        sizes.count.is_none_or(|count| cost.max(1) <= count)
            && self.backoff_of(number, at).is_none()
            && window.is_none_or(|it| it.is_open(cost, sizes, at, &self.history))
    }

    /// The units that the job needs left in its pool's window or one of its buckets: its cost, and
    /// any reserve (S85). `None` if it has no rate there (S34).
    pub(crate) fn cost_at(&self, it: &Applicant, scope: ScopeNumber) -> Option<u64> {
        if self.is_quota_window(it, scope) {
            let need = self.need_at(it, scope)?;
            return Some(need.cost + need.reserve(self.named_rate_override(&need.window)));
        }
        if scope == it.pool && it.interned.pool_rate.is_none() {
            return None;
        }
        let cost = || Some(it.options.as_ref()?.cost_of(&self.scopes.get(&scope)?.name));
        Some(cost().unwrap_or(1))
    }

    /// When the job's pool or one of its buckets next allows it to start.
    pub(crate) fn opening_for(&self, it: &Applicant, scope: ScopeNumber, at: Instant) -> Opening {
        match self.cost_at(it, scope) {
            _ if self.exceeds_quota_at(it, scope) => Opening::Never,
            Some(cost) => self.rate_opening(scope, cost, at),
            None => Opening::Open.not_before(self.backoff_of(scope, at)),
        }
    }

    /// Whether [`Pool::opening_for`] is `at`.
    pub(crate) fn is_open_for(&self, it: &Applicant, scope: ScopeNumber, at: Instant) -> bool {
        match self.cost_at(it, scope) {
            _ if self.exceeds_quota_at(it, scope) => false,
            Some(cost) => self.is_rate_open(scope, cost, at),
            None => self.backoff_of(scope, at).is_none(),
        }
    }

    /// Charges the scope's window, opening one if needed.
    pub(crate) fn charge(&mut self, number: ScopeNumber, charge: &Charge) -> Ticket {
        let (stamp, features) = (self.header.stamp, self.features());
        let Some(scope) = self.scopes.get(&number) else {
            unreachable!("a scope is created before it is charged");
        };
        let sizes = self.rate_override(number, scope);
        let mut window = match self.live_window(number, scope, stamp.at) {
            Some(window) => window,
            None => {
                let stamp = self.stamp_for(&scope.name, sizes, stamp);
                self.close_window(number);
                self.header.last.window += 1;
                Meter::open(self.header.last.window, charge, sizes, &stamp)
            }
        };
        window.charge(charge, sizes, (&stamp, features), &mut self.history);
        self.store_window(number, window);
        Ticket {
            scope: number,
            window: window.number,
        }
    }

    /// Makes a window that is in no scope the window of this one, with other settings. What was
    /// used stays used (S82, S89). `job` is the job that counts as started in it.
    pub(crate) fn convert_window(
        &mut self,
        number: ScopeNumber,
        (old, sizes_before): (Meter, RateOverride),
        settings: Rate,
        job: Option<JobNumber>,
    ) {
        self.close_window(number);
        let Some(scope) = self.scopes.get(&number) else {
            return;
        };
        let sizes = self.rate_override(number, scope);
        let stamp = self.stamp_for(&scope.name, sizes, self.header.stamp);
        let continued = old.continued(settings, (sizes_before, sizes), &stamp, &self.history);
        if let Some(mut window) = continued {
            window.newest = job.unwrap_or(window.newest);
            return self.store_window(number, window);
        }
        let cost = old.used(sizes_before, stamp.at, &self.history);
        self.discard_history(old.number);
        if cost > 0 {
            self.charge(
                number,
                &Charge {
                    job,
                    settings,
                    cost,
                },
            );
        }
        self.refresh_rate(number);
    }

    pub(crate) fn store_window(&mut self, number: ScopeNumber, window: Meter) {
        self.scopes
            .change(&number, |scope| scope.window = Some(window.into()));
        self.touch_rates(number);
        self.refresh_rate(number);
    }

    /// Records a rate decision if recording is enabled (S44).
    pub(crate) fn record_rate_check(
        &self,
        number: ScopeNumber,
        declared: impl FnOnce(&str) -> Option<Rate>,
        outcome: RateOutcome,
        context: &mut ApplyContext,
    ) {
        if !self.records_rate_checks || context.checks.len() >= RATE_CHECKS_PER_ENTRY_MAX {
            return;
        }
        let Some(scope) = self.scopes.get(&number) else {
            return;
        };
        let window = self.live_window(number, scope, self.now());
        let settings = window.map(|window| window.settings);
        let Some(settings) = settings.or_else(|| declared(&scope.name)) else {
            return;
        };
        let settings = settings.under(self.rate_override(number, scope));
        context.checks.push(RateCheck {
            key: scope.name.clone(),
            count: saturate(settings.count),
            window_s: settings.window_s,
            style: settings.style,
            outcome,
        });
    }

    /// Removes the window and leaves its history for a later sweep.
    pub(crate) fn close_window(&mut self, number: ScopeNumber) {
        let closed = self.scopes.change(&number, |scope| scope.window.take());
        if let Some(window) = closed.flatten() {
            self.discard_history(window.number);
        }
    }

    fn discard_history(&mut self, window: u64) {
        if self.first_run(window).is_some() {
            self.index.closed_windows.insert(window);
        }
    }

    pub(crate) fn has_rate_waiters(&self, scope: ScopeNumber) -> bool {
        // A parked class is waiting but has no registered representative.
        self.first_rate_waiter(scope).is_some()
            || self.index.classes.has_waiters(Gate::Rate(scope))
            || self.index.managed.rate_waiters(scope).next().is_some()
    }

    /// The order and pool of the first plain head that waits for the rate.
    pub(crate) fn first_rate_waiter(&self, scope: ScopeNumber) -> Option<(u64, ScopeNumber)> {
        let all = (scope, 0, ScopeNumber(0))..=(scope, u64::MAX, ScopeNumber(u64::MAX));
        let mut waiters = self.index.rate_waiters.range(all);
        waiters.next().map(|(_, order, pool)| (*order, *pool))
    }

    /// When a rate opens for the plain head with this order and pool, apart from any hold.
    fn waiter_opening(&self, scope: ScopeNumber, (order, pool): (u64, ScopeNumber)) -> Opening {
        // A head without a rate waits at its pool's rate gate during a backoff (S66).
        let own = (scope == pool).then(|| self.applicant(job_of(order)));
        match own.flatten() {
            Some(head) => self.opening_for(&head, scope, self.now()),
            None => self.rate_opening(scope, 1, self.now()),
        }
    }

    /// Plain heads pass a rate only if their order is below the result (S64).
    pub(crate) fn hold_bound(&self, scope: ScopeNumber) -> Option<u64> {
        let holder = self.blocking_holder(scope, 1, self.now())?;
        Some(holder.rank.order_bound())
    }

    /// Whether a rate admits the plain head with this order and pool now.
    pub(crate) fn admits_waiter(&self, scope: ScopeNumber, waiter: (u64, ScopeNumber)) -> bool {
        self.waiter_opening(scope, waiter) == Opening::Open
            && self.hold_bound(scope).is_none_or(|bound| waiter.0 < bound)
    }

    /// Updates the rate's deadlines, and wakes the first waiters if it is open for them.
    pub(crate) fn refresh_rate(&mut self, number: ScopeNumber) {
        if self.features().schedules_fairly() {
            let managed = &mut self.index.managed;
            let holder = managed.rate_holder(number).map(|it| it.rank.job);
            managed.to_recheck.extend(holder);
        }
        self.refresh_deadlines(number);
    }

    /// [`Pool::refresh_rate`] without a recheck of a holder for which the rate stays closed.
    pub(crate) fn refresh_deadlines(&mut self, number: ScopeNumber) {
        let Some(scope) = self.scopes.get(&number) else {
            return;
        };
        let sizes = self.rate_override(number, scope);
        let window = scope.window.as_ref().map(Meter::from);
        let expiry = window.and_then(|window| window.expires_at(sizes, &self.history));
        let waiter = self.first_rate_waiter(number);
        let waiter_opening = waiter.map(|waiter| self.waiter_opening(number, waiter));
        if let (Some((order, pool)), Some(Opening::Open)) = (waiter, waiter_opening)
            && self.hold_bound(number).is_none_or(|bound| order < bound)
        {
            self.index
                .candidates
                .insert((order, pool, WakeSource::Rate(number)));
        }
        let holder = self.index.managed.rate_holder(number);
        let holder = holder.filter(|it| it.status.gate() == Gate::Rate(number));
        let holder_opening = holder.map(|it| self.opening_for(&it.job, number, self.now()));
        if let (Some(holder), Some(Opening::Open)) = (holder, holder_opening) {
            let job = holder.rank.job;
            self.index.managed.to_recheck.insert(job);
        }
        let openings = [waiter_opening, holder_opening].map(|opening| match opening {
            Some(Opening::At(at)) => Some(at),
            _ => None,
        });
        let opening = openings.into_iter().flatten().min();
        let Some(known) = self.index.scopes.get_mut(&number) else {
            return;
        };
        let before = core::mem::replace(&mut known.expiry, expiry);
        if before != expiry {
            before.map(|at| self.index.expiries.remove(&(at, number)));
            self.index.expiries.extend(expiry.map(|at| (at, number)));
        }
        let before = core::mem::replace(&mut known.opening, opening);
        if before != opening {
            before.map(|at| self.index.openings.remove(&(at, number)));
            self.index.openings.extend(opening.map(|at| (at, number)));
        }
    }

    /// Removes a bounded number of expired windows and leftover history rows.
    pub(crate) fn sweep_windows(&mut self) {
        let now = self.now();
        for _ in 0..SWEPT_PER_ENTRY_MAX {
            let first = self.index.expiries.first().copied();
            let Some((_, number)) = first.filter(|(at, _)| *at <= now) else {
                break;
            };
            self.close_window(number);
            self.refresh_rate(number);
            self.drop_unused_scope(number);
        }
        for _ in 0..SWEPT_PER_ENTRY_MAX {
            let Some(window) = self.index.closed_windows.first().copied() else {
                break;
            };
            if let Some(at) = self.first_run(window) {
                self.history.set(window, at, 0);
            }
            // List a window exactly while it has rows, to match an index rebuilt from a snapshot.
            if self.first_run(window).is_none() {
                self.index.closed_windows.remove(&window);
            }
        }
    }

    /// The time of the window's oldest history row.
    fn first_run(&self, window: u64) -> Option<Instant> {
        let first = self.history.first_from(window, Instant::EPOCH);
        first.map(|(at, _)| at)
    }

    /// Wakes the heads whose rate has opened.
    pub(crate) fn offer_opened_rates(&mut self) {
        let now = self.now();
        while let Some((at, number)) = self
            .index
            .openings
            .first()
            .copied()
            .filter(|it| it.0 <= now)
        {
            self.index.openings.remove(&(at, number));
            if let Some(known) = self.index.scopes.get_mut(&number) {
                known.opening = None;
            }
            self.refresh_rate(number);
        }
    }

    /// Records a rate check if the blocking gate is a rate.
    pub(crate) fn record_blocked(
        &self,
        blocked: Blocked,
        interned: &InternedSpec,
        outcome: RateOutcome,
        context: &mut ApplyContext,
    ) {
        if let Gate::Rate(scope) = blocked.gate {
            self.record_rate_check(scope, |name| interned.rate_at(name), outcome, context);
        }
    }
}
