//! Views of pools and overrides.

use alloc::sync::Arc;

use crate::engine::ClusterState;
use crate::model::definitions::Override;
use crate::model::id::is_bucket_name;
use crate::model::interned_spec::InternedSpec;
use crate::model::job::ScopeNumber;
use crate::model::job_spec::RateSettings;
use crate::model::rate::saturate;
use crate::model::scope::Gate;
use crate::model::time::Instant;
use crate::query::QueryView;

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
    /// The first of the pool's heads, and what it waits for.
    pub head: Option<(&'a str, Gate)>,
    /// The effective concurrency limit of the quota, head or newest job. `None` means unlimited.
    pub amount: Option<u32>,
    /// The queue limit of the same quota or job, if it has one.
    pub queue: Option<u32>,
    /// The rate of the same quota or job, if it has one.
    pub rate: Option<RateSettings>,
    /// The active override, if any.
    pub sizes: Option<&'a Override>,
    /// The open window, if any.
    pub window: Option<WindowView<'a>>,
}

/// The current state of a rate window (S30). Counts saturate; [`ClusterState::window_usage`] has them in
/// full.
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

impl ClusterState {
    /// The name of a pool or bucket.
    #[must_use]
    pub fn scope_name(&self, number: ScopeNumber) -> Option<&str> {
        self.query_view().scope_name(number)
    }

    /// Looks up a pool. Returns `None` for a bucket, or a pool with no jobs, window or override.
    #[must_use]
    pub fn pool(&self, name: &str, at: Instant) -> Option<PoolView<'_>> {
        self.query_view().pool_view(self.windows.number(name)?, at)
    }

    /// Lists pools after the cursor, in name order.
    pub fn pools(&self, after: &str, at: Instant) -> impl Iterator<Item = PoolView<'_>> {
        let names = self.windows.names_after(after);
        names.filter_map(move |(_, number)| self.query_view().pool_view(number, at))
    }

    /// Lists overrides after the cursor, in name order.
    pub fn overrides(&self, after: &str) -> impl Iterator<Item = (&str, &Override)> {
        let names = self.windows.overridden_after(after);
        names.filter_map(|(_, number)| {
            let scope = self.windows.scope(number)?;
            Some((&*scope.name, scope.sizes.as_ref()?))
        })
    }

    /// The ids of the jobs that wait in a pool, by priority and submission order.
    pub fn queue(&self, name: &str) -> impl Iterator<Item = &str> {
        let number = self.windows.number(name);
        let queued = number
            .into_iter()
            .flat_map(|pool| self.waiters.queued_in(pool, &self.jobs));
        queued
            .filter_map(|job| self.jobs.get(job))
            .map(|job| &*job.id)
    }
}

impl<'a> QueryView<'a> {
    /// See `ClusterState::scope_name`.
    pub(crate) fn scope_name(self, number: ScopeNumber) -> Option<&'a str> {
        self.gates.windows.scope(number).map(|scope| &*scope.name)
    }

    /// The spec of the pool's first head, or else of its newest job.
    pub(super) fn shown_spec(self, pool: ScopeNumber) -> Option<Arc<InternedSpec>> {
        let newest = || self.gates.jobs.states().newest_running(pool);
        match self
            .waiters_view()
            .first_head(pool)
            .map(|(job, _)| job)
            .or_else(newest)
        {
            Some(job) => Some(self.gates.jobs.interned(self.gates.jobs.get(job)?)),
            None => {
                let spec = self.gates.jobs.members().newest_spec(pool)?;
                self.gates.jobs.interner().get(spec).cloned()
            }
        }
    }

    pub(super) fn pool_view(self, number: ScopeNumber, at: Instant) -> Option<PoolView<'a>> {
        let scope = self.gates.windows.scope(number)?;

        if is_bucket_name(&scope.name) {
            return None;
        }
        let head = self.waiters_view().first_head(number);
        let head = head.and_then(|(job, gate)| Some((self.gates.jobs.get(job)?, gate)));
        let rules = self.shown_spec(number);
        let rules = rules.as_ref().map(|interned| &interned.rules);
        let (own, queue, rate) = match self.gates.definitions.quota_at(number).map(|it| &it.quota) {
            Some(quota) => (
                quota.max.map_or(0, saturate),
                Some(saturate(quota.queue)),
                quota.rates.first().map(|rate| rate.settings().narrow()),
            ),
            None => rules.map_or((0, None, None), |it| (it.amount, it.queue, it.rate)),
        };
        Some(PoolView {
            name: &scope.name,
            running: self.gates.running_in_only(number),
            waiting: self.waiters.waiting_in(number) as u64,
            delayed: self.gates.jobs.states().delayed_in(number),
            head: head.map(|(job, gate)| (&*job.id, gate)),
            amount: scope.amount_in_force(own),
            queue,
            rate,
            sizes: scope.sizes.as_ref(),
            window: self.window_view(number, at),
        })
    }
}
