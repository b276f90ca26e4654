//! Views of rates in 64 bits, with costs, holds and backoffs.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::engine::ClusterState;
use crate::model::definitions::Override;
use crate::model::limits::Style;
use crate::model::named_quota::{QuotaRate, QuotaUse, pool_of};
use crate::model::rate::Rate;
use crate::model::submission::Submission;
use crate::model::time::Instant;
use crate::parts::gates::{Applicant, Need};
use crate::query::QueryView;
use crate::query::jobs::JobView;

/// The counts of an open window (S30).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WindowUsage {
    /// The units counted, or the whole tokens left in a token bucket.
    pub count: u64,
    /// The effective rate, or the burst of a token bucket.
    pub max: u64,
    /// The effective settings.
    pub rate: Rate,
    /// The units left.
    pub remaining: u64,
}

/// One window of a job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JobRate {
    /// The pool or bucket.
    pub window: String,
    /// The units that a start takes (S62).
    pub cost: u64,
    /// The effective settings of the open window, or of the one that the job would open.
    pub rate: Rate,
    /// The units left, even during a backoff.
    pub remaining: u64,
    /// The end of the backoff, if there is one (S66).
    pub backoff_until: Option<Instant>,
    /// The id of an earlier job that has first claim on the rate (S64).
    pub reserved_by: Option<Arc<str>>,
    /// What the rate counts, if it is a quota's.
    pub unit: Option<Box<str>>,
    /// The units that the job must leave unused because its priority is negative (S85).
    pub reserve: u64,
    /// When the rate's pace allows the cost, if it does not now (S134, S135).
    pub paced_until: Option<Instant>,
    /// The capacity of a new window, which an open one with other settings may lack (S26).
    pub(crate) capacity: u64,
    /// When the open window of a quota has all its units again, unless an override may end first.
    pub(crate) replenished_at: Option<Instant>,
    pub(crate) is_paused: bool,
}

impl JobRate {
    /// The units left; 0 during a backoff or a pause.
    #[must_use]
    pub fn available(&self) -> u64 {
        if self.is_paused || self.backoff_until.is_some() {
            0
        } else {
            self.remaining
        }
    }

    /// A capacity of 0 is a pause, which blocks every cost alike.
    pub(crate) fn is_oversized(&self) -> bool {
        self.capacity > 0 && self.cost + self.reserve > self.capacity
    }
}

/// The fields of a quota's [`JobRate`] that are cheap enough to compute for every take.
pub(crate) struct RateState {
    pub(crate) rate: Rate,
    remaining: u64,
    pub(crate) reserve: u64,
    pub(crate) backoff_until: Option<Instant>,
    pub(crate) replenished_at: Option<Instant>,
    is_paused: bool,
}

impl RateState {
    pub(crate) fn available(&self) -> u64 {
        if self.is_paused || self.backoff_until.is_some() {
            0
        } else {
            self.remaining
        }
    }

    /// Adds the rate's names, but neither the job that has reserved it nor its pace.
    pub(crate) fn job_rate(&self, need: &Need<'_>) -> JobRate {
        JobRate {
            window: need.id().into_owned(),
            cost: need.cost,
            rate: self.rate,
            remaining: self.remaining,
            backoff_until: self.backoff_until,
            reserved_by: None,
            unit: Some(need.rate.unit.clone()),
            reserve: self.reserve,
            paced_until: None,
            capacity: self.rate.capacity(),
            replenished_at: self.replenished_at,
            is_paused: self.is_paused,
        }
    }
}

impl ClusterState {
    /// The counts of the window that [`ClusterState::window`] returns.
    #[must_use]
    pub fn window_usage(&self, name: &str, at: Instant) -> Option<WindowUsage> {
        self.query_view().window_usage(name, at)
    }

    /// [`PoolView::rate`](super::PoolView::rate) in 64 bits.
    #[must_use]
    pub fn pool_rate(&self, name: &str) -> Option<Rate> {
        self.query_view().pool_rate(name)
    }

    /// Applies the override of a pool or bucket, if it has one (S33).
    #[must_use]
    pub fn rate_under_override(&self, name: &str, declared: Rate) -> Rate {
        self.query_view().rate_under_override(name, declared)
    }

    /// Lists the backoffs that last beyond `at` after the cursor, in name order.
    pub fn backoffs(&self, after: &str, at: Instant) -> impl Iterator<Item = (&str, Instant)> {
        self.windows.backoffs_after(after, at.max(self.now()))
    }

    /// The windows of a job in the order of its checks (S12). Empty until its limits are resolved.
    #[must_use]
    pub fn job_rates(&self, view: &JobView<'_>, at: Instant) -> Vec<JobRate> {
        let interned = self.jobs.interned(view.job);
        let name = self.jobs.pool_name(view.number, view.job, &interned);
        let quota = self
            .definitions
            .quota_of_pool(&name)
            .filter(|_| view.job.unresolved.is_none());
        if interned.pool_rate.is_none() && interned.rules.buckets.is_empty() && quota.is_none() {
            return Vec::new();
        }
        // A finished job has left its pool.
        let governed = quota.and_then(|_| self.windows.number(&name));
        let pool = view.job.pool.or(governed).unwrap_or_default();
        self.query_view().rates_of_job(
            &self.gates().applicant_in(pool, view.number, view.job),
            &name,
            at,
        )
    }

    /// The windows that a submission's job has or would have. Empty if the submission would be rejected.
    #[must_use]
    pub fn submission_rates(&self, submission: &Submission<'_>, at: Instant) -> Vec<JobRate> {
        if let Some(known) = self.job(&submission.request.id) {
            return self.job_rates(&known, at);
        }
        let Ok(resolved) = self.resolver().resolve_request(submission, None) else {
            return Vec::new();
        };
        let job = self.resolver().applicant_for(submission, &resolved);
        self.query_view()
            .rates_of_job(&job, &resolved.pool_name, at)
    }

    /// The windows of a take or charge. Empty if it would be rejected.
    #[must_use]
    pub fn quota_use_rates(&self, request: &QuotaUse, at: Instant) -> Vec<JobRate> {
        let job = self.quota_view().applicant_of_use(request);
        job.map_or_else(
            |_| Vec::new(),
            |it| {
                self.query_view()
                    .rates_of_job(&it, &pool_of(&request.quota), at)
            },
        )
    }

    /// An inline rate, which has the `declared` settings unless a window is open.
    #[must_use]
    pub fn inline_rate(&self, id: &str, declared: Rate, cost: u64, at: Instant) -> JobRate {
        self.query_view().inline_rate(id, declared, None, cost, at)
    }

    /// The override of a pool or bucket.
    #[must_use]
    pub fn override_of(&self, name: &str) -> Option<&Override> {
        self.windows.override_of(name)
    }

    /// The full count of a pool's or bucket's override. [`Override::count`] has only 32 bits (S68).
    #[must_use]
    pub fn override_count(&self, name: &str) -> Option<u64> {
        self.windows.override_count(name)
    }
}

impl QueryView<'_> {
    /// See `ClusterState::window_usage`.
    pub(crate) fn window_usage(self, name: &str, at: Instant) -> Option<WindowUsage> {
        self.usage_with_job_count(name, None, at)
    }

    fn usage_with_job_count(
        self,
        name: &str,
        own: Option<Rate>,
        at: Instant,
    ) -> Option<WindowUsage> {
        let at = at.max(self.gates.now());
        let reading = self.gates.read_named(name, at)?.with_job_count(own);
        let (window, r#override) = (reading.meter, reading.r#override);
        let shown = window.summary(r#override, at, reading.history())?;
        Some(WindowUsage {
            count: shown.count,
            max: shown.max,
            rate: window.settings.under(r#override),
            remaining: match window.settings.style {
                Style::Fixed | Style::Sliding => shown.max.saturating_sub(shown.count),
                Style::TokenBucket => shown.count,
            },
        })
    }

    /// See `ClusterState::pool_rate`.
    pub(crate) fn pool_rate(self, name: &str) -> Option<Rate> {
        match self.gates.definitions.quota_of_pool(name) {
            Some(quota) => quota.rates.first().map(QuotaRate::settings),
            None => self.shown_spec(self.gates.windows.number(name)?)?.pool_rate,
        }
    }

    /// See `ClusterState::rate_under_override`.
    pub(crate) fn rate_under_override(self, name: &str, declared: Rate) -> Rate {
        declared.under(self.gates.windows.named_rate_override(name))
    }

    /// See `ClusterState::inline_rate`.
    fn inline_rate(
        self,
        id: &str,
        declared: Rate,
        own: Option<Rate>,
        cost: u64,
        at: Instant,
    ) -> JobRate {
        let (usage, unused) = (
            self.usage_with_job_count(id, own, at),
            self.rate_under_override(id, declared),
        );
        JobRate {
            window: id.into(),
            cost,
            rate: usage.map_or(unused, |usage| usage.rate),
            remaining: usage.map_or(unused.capacity(), |usage| usage.remaining),
            backoff_until: self.gates.backoff_until(id, at),
            reserved_by: None,
            unit: None,
            reserve: 0,
            paced_until: None,
            capacity: unused.capacity(),
            replenished_at: None,
            is_paused: self.gates.named_pause(id, at).is_some(),
        }
    }

    pub(crate) fn rate_state(self, need: &Need<'_>, at: Instant) -> RateState {
        let (r#override, window) = (self.gates.override_of(need), self.gates.read(need, at));
        let rate = need.rate.settings().under(r#override);
        let used = window.as_ref().map_or(0, |window| window.used(at));
        RateState {
            rate,
            remaining: rate.capacity().saturating_sub(used),
            backoff_until: self
                .gates
                .windows
                .backoff_of(need.scope.unwrap_or_default(), at),
            is_paused: need
                .scope
                .is_some_and(|scope| self.gates.windows.pause_of(scope, at).is_some()),
            reserve: need.reserve(r#override),
            replenished_at: window
                .filter(|_| !r#override.is_set())
                .and_then(|window| window.replenished_at()),
        }
    }

    pub(crate) fn rates_of_job(self, job: &Applicant, pool: &str, at: Instant) -> Vec<JobRate> {
        let (at, gates, waiters) = (at.max(self.gates.now()), self.gates, self.waiters_view());
        let reserved_by = |scope: Option<_>, cost| {
            let holder = waiters.blocking_holder(scope?, cost, gates.is_nested_work(job), at);
            let holder = holder
                .map(|it| it.rank)
                .filter(|it| *it < waiters.rank_of(job));
            let delayed = || waiters.delayed_waiter(job, scope?, at);
            let earlier = holder.map(|it| it.job).or_else(delayed)?;
            Some(Arc::clone(&self.gates.jobs.get(earlier)?.id))
        };

        let of_quota = |need: Need<'_>| {
            let slowed_until =
                gates.slowed_until(need.scope.unwrap_or_default(), job.priority(), at);
            JobRate {
                reserved_by: reserved_by(need.scope, need.cost),
                paced_until: gates.paced_until(&need, at).max(slowed_until),
                ..self.rate_state(&need, at).job_rate(&need)
            }
        };
        let inline = job.inline_rates(pool).map(|(id, rate)| JobRate {
            reserved_by: reserved_by(self.gates.windows.number(id), job.cost_of(id)),
            ..self.inline_rate(
                id,
                rate,
                gates.as_own(rate).filter(|_| id != pool),
                job.cost_of(id),
                at,
            )
        });
        gates.needs_of(job).map(of_quota).chain(inline).collect()
    }
}
