//! Applies what a completion reports: actual costs, and a *throttle* by the vendor (S65, S67).

use alloc::boxed::Box;
use alloc::vec::Vec;

use crate::engine::ClusterState;
use crate::engine::context::ApplyContext;
use crate::engine::scopes::BackoffSender;
use crate::model::attribute::{Attribute, find_attribute};
use crate::model::id::QuotaWindow;
use crate::model::job::{Attempt, JobNumber, Note, RequeueCause, State};
use crate::model::limits::InvalidField;
use crate::model::quota::{CODE_THROTTLED, Cost, Report, Throttle};
use crate::parts::gates::{Applicant, Gates, JobWindow, check_names, unknown_window};

/// The pool and windows of a job.
struct JobWindows<'a> {
    job: &'a Applicant,
    pool: &'a str,
    rates: Vec<JobWindow<'a>>,
}

impl<'a> JobWindows<'a> {
    fn new(gates: Gates<'_>, job: &'a Applicant, pool: &'a str) -> Self {
        let rates = gates.windows_of(job, pool);
        Self { job, pool, rates }
    }

    /// A pool can back off without having a rate (S66).
    fn can_back_off(&self, id: &str) -> bool {
        // A key for one child must not be able to stop its siblings.
        let is_ancestors = |window: &JobWindow<'_>| {
            window
                .of_quota
                .as_ref()
                .is_some_and(|rate| rate.pool != self.job.pool)
        };
        self.pool == id
            || self
                .rates
                .iter()
                .any(|window| window.name == id && !is_ancestors(window))
    }
}

impl ClusterState {
    /// A job and the ID of its pool. A finished job has left its pool, but its completion may be repeated.
    fn reporting_job(&self, number: JobNumber) -> Option<(Applicant, Box<str>)> {
        let row = self.jobs.get(number)?;
        let pool: Box<str> = self
            .jobs
            .pool_name(number, row, &self.jobs.interned(row))
            .into();
        let scope = self.windows.number(&pool).unwrap_or_default();
        Some((self.gates().applicant_in(scope, number, row), pool))
    }

    /// Checks that a report names only windows of the job. An unknown job passes.
    ///
    /// # Errors
    /// Returns the first field that names another window.
    pub fn check_report(&self, job: &str, report: &Report) -> Result<(), InvalidField> {
        let Some(number) = self.jobs.number_of_job(job) else {
            return Ok(());
        };
        // An edit of the quota may have removed a rate that the submission named.
        let submitted = &self.jobs.job_options(number).costs;
        let is_new = |cost: &&Cost| submitted.iter().all(|it| it.window != cost.window);
        let mut costs = report.costs.iter().filter(is_new).peekable();
        // Most reports settle only what the submission named, and listing a job's windows is costly.
        if costs.peek().is_none() && report.throttle.is_none() {
            return Ok(());
        }
        let Some((job, pool)) = self.reporting_job(number) else {
            return Ok(());
        };
        let windows = JobWindows::new(self.gates(), &job, &pool);
        let names = || windows.rates.iter().map(|it| &*it.name);
        check_names(&job, &pool, &windows.rates, costs)?;
        match report.throttle.as_ref().and_then(|it| it.window.as_deref()) {
            Some(window) if !windows.can_back_off(window) => {
                let buckets =
                    names().filter(|name| **name != *windows.pool && windows.can_back_off(name));
                let allowed = core::iter::once(windows.pool).chain(buckets);
                Err(unknown_window("throttled.window", window, allowed))
            }
            _ => Ok(()),
        }
    }

    /// Applies the report of an active attempt. Returns whether a throttle requeued the job.
    pub(super) fn apply_report(
        &mut self,
        number: JobNumber,
        report: &Report,
        attributes: &[Attribute],
        code: &mut i32,
        context: &mut ApplyContext,
    ) -> bool {
        if let Some(State::Active(active)) = self.jobs.get(number).map(|job| &job.state)
            && let Some((job, pool)) = self.reporting_job(number)
        {
            let (attempt, is_stopping) = (Attempt::clone(active), active.stop.is_some());
            let windows = JobWindows::new(self.gates(), &job, &pool);
            self.job_quotas()
                .settle_report(&job, &attempt, &windows.rates, report, attributes);
            if let Some(throttle) = &report.throttle {
                let backs_off = self.back_off_throttled(number, &windows, throttle, attributes);
                let may_requeue = !is_stopping && !self.jobs.is_last_attempt(number);
                if backs_off && may_requeue && self.jobs.count_throttle(number) {
                    self.requeue(number, RequeueCause::Throttled, context);
                    return true;
                }
                if *code == 0 {
                    *code = CODE_THROTTLED;
                }
            }
        }
        false
    }

    /// Charges the maximum costs of an active attempt whose executor can no longer report (S160).
    pub(super) fn settle_unreported(&mut self, number: JobNumber) {
        if self.features().keeps_unreported_maximum()
            && find_attribute!(self.jobs.attributes(number), CostsMax).is_some()
            && let Some(State::Active(active)) = self.jobs.get(number).map(|job| &job.state)
            && let Some(job) = self.gates().applicant(number)
        {
            let attempt = Attempt::clone(active);
            self.job_quotas().settle_at_maximum(&job, &attempt);
        }
    }

    /// Backs off the windows that a throttle concerns. Returns whether all backoffs were stored.
    fn back_off_throttled(
        &mut self,
        number: JobNumber,
        windows: &JobWindows<'_>,
        throttle: &Throttle,
        attributes: &[Attribute],
    ) -> bool {
        let (key, job) = (find_attribute!(attributes, Key), windows.job);
        let tenant = job
            .queue
            .tenant
            .as_ref()
            .filter(|_| attributes.contains(&Attribute::TenantOnly));
        let tenant = job
            .quota
            .as_ref()
            .zip(tenant)
            .map(|(stored, tenant)| QuotaWindow::whole_tenant(&stored.quota.name, tenant));
        let names: Vec<&str> = match throttle.window.as_deref() {
            _ if tenant.is_some() => Vec::from_iter(tenant.as_deref()),
            Some(named) if windows.can_back_off(named) => Vec::from([named]),
            unknown => {
                if let Some(unknown) = unknown {
                    self.jobs
                        .log(number, Note::UnknownWindow(unknown.into()), self.now());
                }
                // A backoff of its pool covers all rates of a quota (S81).
                let is_pool = windows.rates.is_empty() || windows.job.quota.is_some();
                let rates = windows.rates.iter().filter(|it| it.is_inline());
                let own = is_pool.then_some(windows.pool);
                rates.map(|it| &*it.name).chain(own).collect()
            }
        };
        let sender = BackoffSender::new(key, &self.access);
        let retry_after_s = throttle
            .retry_after_s
            .min(sender.max_s_for(self.jobs.attributes(number)));
        self.jobs
            .log(number, Note::Throttled { retry_after_s }, self.now());
        // With a `backoff_max_s` of 0, `back_off` rejects the duration, so the job is not requeued.
        let mut is_stored = true;
        for name in names {
            is_stored &= self.scopes().back_off(name, retry_after_s, sender).is_ok();
        }
        is_stored
    }
}
