//! Charges starts to rate windows, and tracks when windows open and expire.
//!
//! Every change to a window or override must end with [`Pool::refresh_rate`], which updates the
//! scope's deadlines and wakes its first waiter.

use crate::engine::context::{ApplyContext, SWEPT_PER_ENTRY_MAX};
use crate::engine::gates::Blocked;
use crate::model::job::{JobNumber, ScopeNumber, Ticket};
use crate::model::job_spec::RateSettings;
use crate::model::outcome::{RATE_CHECKS_PER_ENTRY_MAX, RateCheck, RateOutcome};
use crate::model::scope::Gate;
use crate::model::time::Instant;
use crate::model::window::{Opening, Window};
use crate::state::Pool;
use crate::state::index::WakeSource;
use crate::state::index::interner::InternedSpec;

impl Pool {
    /// When the scope's rate next allows a start. Without a window, the job's own rate applies,
    /// which is at least 1 unless overridden to 0.
    pub(crate) fn rate_opening(&self, scope: ScopeNumber, at: Instant) -> Opening {
        let Some(scope) = self.scopes.get(&scope) else {
            return Opening::Open;
        };
        match self.live_window(scope, at) {
            Some(window) => window.opening(scope.sizes.as_ref(), at, &self.runs),
            None if scope
                .sizes
                .as_ref()
                .is_some_and(|sizes| sizes.count == Some(0)) =>
            {
                Opening::Never
            }
            None => Opening::Open,
        }
    }

    /// Charges one start to the scope's window, opening one if needed.
    pub(crate) fn take_start(
        &mut self,
        number: ScopeNumber,
        settings: RateSettings,
        job: JobNumber,
    ) -> Ticket {
        let now = self.now();
        let expired = self
            .scopes
            .get(&number)
            .is_some_and(|scope| scope.window.is_some() && self.live_window(scope, now).is_none());
        if expired {
            self.close_window(number);
        }
        let stamp = self.header.stamp;
        let opening = self.header.last.window + 1;
        let runs = &mut self.runs;
        let window = self.scopes.change(&number, |scope| {
            let sizes = scope.sizes.as_ref();
            let window = scope
                .window
                .get_or_insert_with(|| Window::open(opening, job, settings, sizes, &stamp));
            window.take(job, settings, sizes, &stamp, runs);
            window.number
        });
        let window = window.unwrap_or_default();
        self.header.last.window = self.header.last.window.max(window);
        self.refresh_rate(number);
        Ticket {
            scope: number,
            window,
        }
    }

    /// Records a rate decision if recording is enabled (S44).
    pub(crate) fn record_rate_check(
        &self,
        number: ScopeNumber,
        interned: &InternedSpec,
        outcome: RateOutcome,
        context: &mut ApplyContext,
    ) {
        if !self.records_rate_checks || context.checks.len() >= RATE_CHECKS_PER_ENTRY_MAX {
            return;
        }
        let Some(scope) = self.scopes.get(&number) else {
            return;
        };
        let rules = &interned.rules;
        let own = || {
            let bucket = rules.buckets.iter().find(|it| it.name == scope.name);
            bucket.map(|bucket| bucket.settings).or(rules.rate)
        };
        let window = self.live_window(scope, self.now());
        let Some(settings) = window.map(|window| window.settings).or_else(own) else {
            return;
        };
        let settings = settings.under(scope.sizes.as_ref());
        context.checks.push(RateCheck {
            key: scope.name.clone(),
            count: settings.rate,
            window_s: settings.window_s,
            style: settings.style,
            outcome,
        });
    }

    /// Removes the window and leaves its history for a later sweep.
    pub(crate) fn close_window(&mut self, number: ScopeNumber) {
        let closed = self.scopes.change(&number, |scope| scope.window.take());
        if let Some(window) = closed.flatten()
            && self.first_run(window.number).is_some()
        {
            self.index.closed_windows.insert(window.number);
        }
    }

    pub(crate) fn has_rate_waiters(&self, scope: ScopeNumber) -> bool {
        // A parked class is waiting but has no registered representative.
        self.first_rate_waiter(scope).is_some() || self.index.classes.has_waiters(Gate::Rate(scope))
    }

    /// The order and pool of the first head that waits for the rate.
    pub(crate) fn first_rate_waiter(&self, scope: ScopeNumber) -> Option<(u64, ScopeNumber)> {
        let all = (scope, 0, ScopeNumber(0))..=(scope, u64::MAX, ScopeNumber(u64::MAX));
        let mut waiters = self.index.rate_waiters.range(all);
        waiters.next().map(|(_, order, pool)| (*order, *pool))
    }

    /// Updates the rate's deadlines, and makes its first waiter a candidate if it is open.
    pub(crate) fn refresh_rate(&mut self, number: ScopeNumber) {
        let Some(scope) = self.scopes.get(&number) else {
            return;
        };
        let sizes = scope.sizes.as_ref();
        let expiry = scope
            .window
            .as_ref()
            .and_then(|window| window.expires_at(sizes, &self.runs));
        let waiter = self.first_rate_waiter(number);
        let opening = waiter.map(|_| self.rate_opening(number, self.now()));
        if let (Some((order, pool)), Some(Opening::Open)) = (waiter, opening) {
            self.index
                .candidates
                .insert((order, pool, WakeSource::Rate(number)));
        }
        let opening = match opening {
            Some(Opening::At(at)) => Some(at),
            _ => None,
        };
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
                self.runs.remove(&(window, at));
            }
            // List a window exactly while it has rows, to match an index rebuilt from a snapshot.
            if self.first_run(window).is_none() {
                self.index.closed_windows.remove(&window);
            }
        }
    }

    /// The time of the window's oldest history row.
    fn first_run(&self, window: u64) -> Option<Instant> {
        let all = (window, Instant::EPOCH)..=(window, Instant::from_us(i64::MAX));
        self.runs.range(all).next().map(|((_, at), _)| *at)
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
            self.record_rate_check(scope, interned, outcome, context);
        }
    }
}
