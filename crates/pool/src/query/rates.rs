//! Views of rates in 64 bits, with costs, holds and backoffs.

use crate::engine::Pool;
use crate::model::definitions::Override;
use crate::model::interned_spec::pool_name_of;
use crate::model::limits::Style;
use crate::model::named_quota::{QuotaRate, QuotaUse, pool_of};
use crate::model::rate::Rate;
use crate::model::submission::Submission;
use crate::model::time::Instant;
use crate::parts::gates::{Applicant, JobWindow};
use crate::query::jobs::JobView;
use alloc::boxed::Box;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

/// The counts of an open window (S30).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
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
#[non_exhaustive]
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
}

impl Pool {
    /// The counts of the window that [`Pool::window`] returns.
    #[must_use]
    pub fn window_usage(&self, name: &str, at: Instant) -> Option<WindowUsage> {
        let at = at.max(self.now());
        let reading = self.gates().read_named(name, at)?;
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

    /// [`PoolView::rate`](super::PoolView::rate) in 64 bits.
    #[must_use]
    pub fn pool_rate(&self, name: &str) -> Option<Rate> {
        match self.definitions.quota_of_pool(name) {
            Some(quota) => quota.rates.first().map(QuotaRate::settings),
            None => self.shown_spec(self.windows.number(name)?)?.pool_rate,
        }
    }

    /// Applies the override of a pool or bucket, if it has one (S33).
    #[must_use]
    pub fn rate_under_override(&self, name: &str, declared: Rate) -> Rate {
        declared.under(self.windows.named_rate_override(name))
    }

    /// Lists the backoffs that last beyond `at` after the cursor, in name order.
    pub fn backoffs(&self, after: &str, at: Instant) -> impl Iterator<Item = (&str, Instant)> {
        self.windows.backoffs_after(after, at.max(self.now()))
    }

    /// The windows of a job in the order of its checks (S12). Empty until its limits are resolved.
    #[must_use]
    pub fn job_rates(&self, view: &JobView<'_>, at: Instant) -> Vec<JobRate> {
        let interned = self.jobs.interned(view.job);
        let name = pool_name_of(view.job, &interned);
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
        self.rates_of(
            &self.gates().applicant_in(pool, view.number, view.job),
            &name,
            at,
        )
    }

    /// The windows that a launch's job has or would have. Empty if the launch would be rejected.
    #[must_use]
    pub fn submission_rates(&self, submission: &Submission<'_>, at: Instant) -> Vec<JobRate> {
        if let Some(known) = self.job(&submission.launch.id) {
            return self.job_rates(&known, at);
        }
        let Ok(resolved) = self.resolve_launch(submission, None) else {
            return Vec::new();
        };
        let job = self.applicant_for(submission, &resolved);
        self.rates_of(&job, &resolved.pool_name, at)
    }

    /// The windows of a take or charge. Empty if it would be rejected.
    #[must_use]
    pub fn quota_use_rates(&self, request: &QuotaUse, at: Instant) -> Vec<JobRate> {
        let job = self.applicant_of_use(request);
        job.map_or_else(
            |_| Vec::new(),
            |it| self.rates_of(&it, &pool_of(&request.quota), at),
        )
    }

    fn rates_of(&self, job: &Applicant, pool: &str, at: Instant) -> Vec<JobRate> {
        let reserved_by = |name: &str, cost| {
            let holder = self.waiters_view().blocking_holder(
                self.windows.number(name)?,
                cost,
                at.max(self.now()),
            );
            let holder = holder.filter(|holder| holder.rank < self.waiters_view().rank_of(job))?;
            Some(Arc::clone(&self.jobs.get(holder.rank.job)?.id))
        };
        let paced_until = |name: &str| {
            let at = at.max(self.now());
            let (gates, scope) = (self.gates(), self.windows.number(name)?);
            let paced = gates
                .paced_need(job, scope, at)
                .and_then(|need| gates.paced_until(&need, at));
            paced.max(gates.slowed_until(scope, job.priority(), at))
        };
        let describe = |window: JobWindow| {
            let (name, declared) = (&*window.name, window.rate);
            let usage = self.window_usage(name, at);
            let rate = usage.map_or_else(|| self.rate_under_override(name, declared), |it| it.rate);
            JobRate {
                cost: window.cost,
                rate,
                remaining: usage.map_or(rate.capacity(), |it| it.remaining),
                backoff_until: self.backoff_until(name, at),
                reserved_by: reserved_by(name, window.cost),
                paced_until: paced_until(name),
                unit: window.unit,
                reserve: window.reserve,
                window: window.name,
            }
        };
        self.gates()
            .windows_of(job, pool)
            .into_iter()
            .map(describe)
            .collect()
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
