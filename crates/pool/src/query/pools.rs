//! Views of pools, windows and overrides.

use crate::model::definitions::Override;
use crate::model::id::is_bucket_name;
use crate::model::job::{JobNumber, ScopeNumber};
use crate::model::job_spec::RateSettings;
use crate::model::queue_order::job_of;
use crate::model::scope::Gate;
use crate::model::time::Instant;
use crate::state::Pool;
use core::ops::Bound;

/// The current state of a pool.
#[derive(Clone, Debug)]
pub struct PoolView<'a> {
    /// Its name.
    pub name: &'a str,
    /// Jobs in `starting` and `active`.
    pub running: u32,
    /// Jobs in `queued`.
    pub waiting: u64,
    /// Jobs in `delayed`.
    pub delayed: u64,
    /// The job at the head of the queue, and what it waits for.
    pub head: Option<(&'a str, Gate)>,
    /// The effective concurrency limit of the head, or else the newest job. `None` means unlimited.
    pub amount: Option<u32>,
    /// The queue limit of the same job, if it has one.
    pub queue: Option<u32>,
    /// The rate of the same job, if it has one.
    pub rate: Option<RateSettings>,
    /// The active override, if any.
    pub sizes: Option<&'a Override>,
    /// The open window, if any.
    pub window: Option<WindowView<'a>>,
}

/// The current state of a rate window (S30).
#[derive(Clone, Debug)]
pub struct WindowView<'a> {
    /// The pool's or bucket's name.
    pub name: &'a str,
    /// The window's unique number.
    pub number: u64,
    /// The starts counted, or the whole tokens left in a token bucket.
    pub count: u32,
    /// The effective rate, or the burst of a token bucket.
    pub max: u32,
    /// The effective settings.
    pub settings: RateSettings,
    /// When the window expires without further starts. `None` if an override keeps it alive.
    pub expires_at: Option<Instant>,
    /// The active override, if any.
    pub sizes: Option<&'a Override>,
    /// Whether a job in the pool has different rate settings.
    pub settings_differ: bool,
}

/// The range of names after a cursor.
pub(super) fn beyond(name: &str) -> (Bound<&str>, Bound<&str>) {
    (Bound::Excluded(name), Bound::Unbounded)
}

impl Pool {
    /// The name of a pool or bucket.
    #[must_use]
    pub fn scope_name(&self, number: ScopeNumber) -> Option<&str> {
        self.scopes.get(&number).map(|scope| &*scope.name)
    }

    pub(super) fn pool_view(&self, number: ScopeNumber, at: Instant) -> Option<PoolView<'_>> {
        let scope = self.scopes.get(&number)?;
        let known = self.index.scopes.get(&number)?;
        if is_bucket_name(&scope.name) {
            return None;
        }
        let head = scope
            .head
            .and_then(|head| Some((self.jobs.get(&head.job)?, self.gate_of(head))));
        let newest = || {
            let last = known.running.len().checked_sub(1)?;
            self.jobs.get(&JobNumber(known.running.nth(last)?))
        };
        let rules = match head.map(|(job, _)| job).or_else(newest) {
            Some(job) => Some(self.interned(job)),
            None => {
                let terms = self.index.members.newest_spec(number);
                terms.and_then(|terms| self.index.interner.get(terms).cloned())
            }
        };
        let rules = rules.as_ref().map(|interned| &interned.rules);
        let own = rules.map_or(0, |rules| rules.amount);
        Some(PoolView {
            name: &scope.name,
            running: scope.running,
            waiting: known.queue.len() as u64,
            delayed: known.delayed,
            head: head.map(|(job, gate)| (&*job.id, gate)),
            amount: scope.amount_in_force(own),
            queue: rules.and_then(|rules| rules.queue),
            rate: rules.and_then(|rules| rules.rate),
            sizes: scope.sizes.as_ref(),
            window: self.window_view(number, at),
        })
    }

    /// Looks up a pool. Returns `None` for a bucket, or a pool with no jobs, window or override.
    #[must_use]
    pub fn pool(&self, name: &str, at: Instant) -> Option<PoolView<'_>> {
        self.pool_view(*self.index.scope_names.get(name)?, at)
    }

    /// Lists pools after the cursor, in name order.
    pub fn pools(&self, after: &str, at: Instant) -> impl Iterator<Item = PoolView<'_>> {
        let names = self.index.scope_names.range::<str, _>(beyond(after));
        names.filter_map(move |(_, number)| self.pool_view(*number, at))
    }

    pub(super) fn window_view(&self, number: ScopeNumber, at: Instant) -> Option<WindowView<'_>> {
        let at = at.max(self.now());
        let scope = self.scopes.get(&number)?;
        let sizes = scope.sizes.as_ref();
        let window = self.live_window(scope, at)?;
        let shown = window.summary(sizes, at, &self.runs)?;
        Some(WindowView {
            name: &scope.name,
            number: window.number,
            count: shown.count,
            max: shown.max,
            settings: window.settings.under(sizes),
            expires_at: shown.expires_at,
            sizes,
            settings_differ: self.index.members.rates_differ(number, window.settings),
        })
    }

    /// A scope's open window as of `at`, or the state's timestamp if that is later.
    #[must_use]
    pub fn window(&self, name: &str, at: Instant) -> Option<WindowView<'_>> {
        self.window_view(*self.index.scope_names.get(name)?, at)
    }

    /// Lists open windows after the cursor, in name order.
    pub fn windows(&self, after: &str, at: Instant) -> impl Iterator<Item = WindowView<'_>> {
        let names = self.index.scope_names.range::<str, _>(beyond(after));
        names.filter_map(move |(_, number)| self.window_view(*number, at))
    }

    /// Lists overrides after the cursor, in name order.
    pub fn overrides(&self, after: &str) -> impl Iterator<Item = (&str, &Override)> {
        let names = self.index.scope_names.range::<str, _>(beyond(after));
        names.filter_map(|(_, number)| {
            let scope = self.scopes.get(number)?;
            Some((&*scope.name, scope.sizes.as_ref()?))
        })
    }

    /// The ids of the jobs that wait in a pool, in the queue's order.
    pub fn queue(&self, name: &str) -> impl Iterator<Item = &str> {
        let number = self.index.scope_names.get(name);
        let known = number.and_then(|number| self.index.scopes.get(number));
        let orders = known.map(|known| known.queue.iter()).into_iter().flatten();
        orders
            .filter_map(|order| self.jobs.get(&job_of(order)))
            .map(|job| &*job.id)
    }
}
