//! Applies what a completion reports: actual costs, and a *throttle* by the vendor (S65, S67).

use alloc::boxed::Box;
use alloc::vec::Vec;

use crate::engine::Pool;
use crate::engine::context::ApplyContext;
use crate::engine::ledger::LedgerSettlement;
use crate::model::attribute::{Attribute, find_attribute};
use crate::model::id::QuotaWindow;
use crate::model::interned_spec::pool_name_of;
use crate::model::job::{JobNumber, Note, RequeueCause, State};
use crate::model::limits::InvalidField;
use crate::model::quota::{CODE_THROTTLED, Cost, Report, Settlement, Throttle};
use crate::model::window::meter::Charge;
use crate::parts::gates::{Applicant, JobWindow, check_names, unknown_window};

/// The pool and windows of a job.
struct JobWindows {
    job: Applicant,
    pool: Box<str>,
    rates: Vec<JobWindow>,
}

impl JobWindows {
    /// A pool can back off without having a rate (S66).
    fn can_back_off(&self, window: &str) -> bool {
        // A key for one child must not be able to stop its siblings.
        let mut needs = self.job.tenant_costs().chain(self.job.quota_needs());
        let is_ancestors = needs.any(|need| need.pool != self.job.pool && need.window() == window);
        *self.pool == *window || (!is_ancestors && self.rates.iter().any(|it| it.name == window))
    }
}

impl Pool {
    fn reportable_windows(&self, number: JobNumber) -> Option<JobWindows> {
        let row = self.jobs.get(number)?;
        let pool: Box<str> = pool_name_of(row, &self.jobs.interned(row)).into();
        // A finished job has left its pool, but its completion may be repeated.
        let scope = self.windows.number(&pool).unwrap_or_default();
        let job = self.gates().applicant_in(scope, number, row);
        let rates = self.gates().windows_of(&job, &pool);
        Some(JobWindows { job, pool, rates })
    }

    /// Checks that a report names only windows of the job. An unknown job passes.
    ///
    /// # Errors
    /// Returns the first field that names another window.
    pub fn check_report(&self, job: &str, report: &Report) -> Result<(), InvalidField> {
        let Some(windows) = self
            .jobs
            .number_of_job(job)
            .and_then(|it| self.reportable_windows(it))
        else {
            return Ok(());
        };
        let names = || windows.rates.iter().map(|it| &*it.name);
        // An edit of the quota may have removed a rate that the launch named.
        let launched = &windows.job.options().costs;
        let is_new = |cost: &&Cost| launched.iter().all(|it| it.window != cost.window);
        let costs = report.costs.iter().filter(is_new);
        check_names(&windows.job, (&windows.pool, &windows.rates), costs)?;
        match report.throttle.as_ref().and_then(|it| it.window.as_deref()) {
            Some(window) if !windows.can_back_off(window) => {
                let buckets =
                    names().filter(|name| **name != *windows.pool && windows.can_back_off(name));
                let allowed = core::iter::once(&*windows.pool).chain(buckets);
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
            && let Some(windows) = self.reportable_windows(number)
        {
            let is_stopping = active.stop.is_some();
            let key = find_attribute!(attributes, Key);
            let costs = &*self.confine_report(&windows.job, &report.costs, key);
            let (job, is_confined) = (&windows.job, self.is_confined_id(key));
            let settlement = self.prepare_settlement(job, (&report.costs, costs), is_confined);
            for cost in costs {
                self.settle(number, &windows, (cost, costs), settlement.as_ref());
            }
            if let Some(settlement) = &settlement {
                self.post_settlement(job, settlement);
            }
            self.scheduler()
                .account_for_settlement(&windows.job, &report.costs);
            self.record_report(job, report, settlement.is_some());
            self.follow_vendor(&windows.job, attributes);
            if let Some(throttle) = &report.throttle {
                let backs_off = self.back_off_throttled(number, &windows, throttle, attributes);
                if backs_off && !is_stopping && self.jobs.count_throttle(number) {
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

    /// Refunds or charges the difference between an actual cost and its estimate (S65). A cost for a
    /// unit skips the windows that another cost in `all` names by ID (S81). Budgets follow the ledger
    /// instead, if there is one.
    fn settle(
        &mut self,
        number: JobNumber,
        windows: &JobWindows,
        (cost, all): (&Cost, &[Cost]),
        posted: Option<&LedgerSettlement<'_>>,
    ) {
        let is_meant = |window: &&JobWindow| {
            let has_own = all.iter().any(|it| *it.window == *window.name);
            window.name == *cost.window || !has_own && window.unit.as_ref() == Some(&cost.window)
        };
        let attempt = self.jobs.get(number).and_then(|job| job.current().cloned());
        let mut first_charged = None;
        for window in windows.rates.iter().filter(is_meant) {
            first_charged.get_or_insert(window.cost);
            if window.is_budget && posted.is_some() {
                continue;
            }
            if cost.amount > window.cost {
                self.charge_overrun(&windows.job, window, cost.amount - window.cost);
            } else if let Some(attempt) = attempt.as_ref().filter(|_| cost.amount < window.cost) {
                self.refund(
                    &window.name,
                    (&windows.job, attempt),
                    window.cost - cost.amount,
                );
            }
        }
        let unlimited = posted.and_then(|it| it.differences().find(|it| *it.0 == *cost.window));
        let unlimited =
            unlimited.map(|(_, difference)| cost.amount.saturating_add_signed(-difference));
        let Some(charged) = first_charged.or(unlimited) else {
            return self
                .jobs
                .log(number, Note::UnknownWindow(cost.window.clone()), self.now());
        };
        let settlement = Settlement {
            window: cost.window.clone(),
            charged,
            actual: cost.amount,
        };
        self.jobs
            .log(number, Note::Settled(Box::new(settlement)), self.now());
    }

    fn charge_overrun(&mut self, job: &Applicant, window: &JobWindow, cost: u64) {
        self.claim_take_windows(job);
        let of_tenant = job.tenant_costs().find(|need| need.window() == window.name);
        if let Some(need) = of_tenant
            && let Some(level) = job.level(need.pool)
        {
            self.charge_tenant(job, level, core::iter::once((need.rate, cost)));
        } else {
            let scope = self.windows.ensure_scope(&window.name, &mut self.header);
            let (job, settings) = (Some(job.number()), window.rate);
            self.charge(
                scope,
                &Charge {
                    job,
                    settings,
                    cost,
                },
            );
        }
        self.windows.record_overrun(&window.name);
    }

    /// Backs off the windows that a throttle concerns. Returns whether all backoffs were stored.
    fn back_off_throttled(
        &mut self,
        number: JobNumber,
        windows: &JobWindows,
        throttle: &Throttle,
        attributes: &[Attribute],
    ) -> bool {
        let (key, job) = (find_attribute!(attributes, Key), &windows.job);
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
                let rates = windows.rates.iter().filter(|it| it.unit.is_none());
                let own = is_pool.then_some(&*windows.pool);
                rates.map(|it| &*it.name).chain(own).collect()
            }
        };
        let max_s = find_attribute!(self.jobs.attributes(number), BackoffMax).copied();
        let limits = [max_s, self.access.backoff_max_s_of(key)]
            .into_iter()
            .flatten();
        let retry_after_s = limits.fold(throttle.retry_after_s, u64::min);
        self.jobs
            .log(number, Note::Throttled { retry_after_s }, self.now());
        // With a `backoff_max_s` of 0, `back_off` rejects the duration, so the job is not requeued.
        let mut is_stored = true;
        for name in names {
            is_stored &= self.back_off(name, retry_after_s, key).is_ok();
        }
        is_stored
    }
}
