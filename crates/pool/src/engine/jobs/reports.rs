//! Applies what a completion reports: actual costs, and a *throttle* by the vendor (S65, S67).

use alloc::boxed::Box;
use alloc::sync::Arc;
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

/// When the ledger settles an attempt.
#[derive(Clone, Copy)]
enum Posting<'a> {
    Now(&'a LedgerSettlement<'a>),
    /// With a charge under its usage ID (S162).
    Later,
    /// The job has no quota, or the format has no ledger.
    Never,
}

impl Posting<'_> {
    fn covers(self, window: &JobWindow) -> bool {
        match self {
            Self::Now(_) => window.is_budget,
            Self::Later => window.is_long(),
            Self::Never => false,
        }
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
            self.settle_report(&windows, report, attributes);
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

    /// Replaces the estimates with the actual costs, and follows what the vendor said.
    fn settle_report(
        &mut self,
        windows: &JobWindows,
        report: &Report,
        attributes: &[Attribute],
    ) -> Option<()> {
        let (job, number, key) = (
            &windows.job,
            windows.job.number(),
            find_attribute!(attributes, Key),
        );
        let attempt = self.jobs.get(number)?.current()?.clone();
        let costs = &*self.confine_report(job, &report.costs, key);
        let is_deferred = find_attribute!(attributes, UsageId)
            .and_then(|id| self.defer_usage(job, id))
            .is_some();
        self.release_reservation(number);
        let settlement = if is_deferred {
            None
        } else {
            self.prepare_settlement(job, (&report.costs, costs), self.is_confined_id(key))
        };
        let posting = match &settlement {
            Some(settlement) => Posting::Now(settlement),
            None if is_deferred => Posting::Later,
            None => Posting::Never,
        };
        for cost in costs {
            self.settle(number, windows, (cost, costs), posting);
        }
        if let Some(settlement) = &settlement {
            self.post_settlement(job, settlement, attempt.confirmed_at.unwrap_or(attempt.at));
            self.refund_former_ancestors((job, &attempt), settlement.ancestors(), &|unit| {
                settlement.surplus(unit)
            });
        }
        self.scheduler().account_for_settlement(job, &report.costs);
        self.record_report(job, report, is_deferred || settlement.is_some());
        if report.throttle.is_none() && find_attribute!(attributes, Refused).is_some() {
            self.record_refusal(job);
        }
        if self.features().has_slowdowns() {
            self.learn_from_vendor(job, costs, attributes)
        } else {
            self.follow_vendor(job, attributes)
        }
    }

    /// Refunds or charges the difference between an actual cost and its estimate (S65). A cost for a
    /// unit skips the windows that another cost in `all` names by ID (S81). Budgets follow the ledger
    /// instead, if there is one.
    fn settle(
        &mut self,
        number: JobNumber,
        windows: &JobWindows,
        (cost, all): (&Cost, &[Cost]),
        posting: Posting<'_>,
    ) {
        let is_meant = |window: &&JobWindow| {
            let has_own = all.iter().any(|it| *it.window == *window.name);
            window.name == *cost.window || !has_own && window.unit.as_ref() == Some(&cost.window)
        };
        let attempt = self.jobs.get(number).and_then(|job| job.current().cloned());
        let mut first_charged = None;
        for window in windows.rates.iter().filter(is_meant) {
            // A budget may have held more than the estimate.
            let estimate = window
                .unit
                .as_ref()
                .map(|unit| windows.job.cost_of_rate(&window.name, unit));
            first_charged.get_or_insert(estimate.unwrap_or(window.cost));
            if posting.covers(window) {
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
        let unlimited = match posting {
            Posting::Now(settlement) => settlement.differences().find(|it| *it.0 == *cost.window),
            Posting::Later => return,
            Posting::Never => None,
        };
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

    pub(crate) fn charge_overrun(&mut self, job: &Applicant, window: &JobWindow, cost: u64) {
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
        let retry_after_s = throttle
            .retry_after_s
            .min(self.backoff_s_max_of(number, key));
        self.jobs
            .log(number, Note::Throttled { retry_after_s }, self.now());
        // With a `backoff_max_s` of 0, `back_off` rejects the duration, so the job is not requeued.
        let mut is_stored = true;
        for name in names {
            is_stored &= self.back_off(name, retry_after_s, key).is_ok();
        }
        is_stored
    }

    /// The longest backoff that this key's report on a job may cause (S106).
    pub(crate) fn backoff_s_max_of(&self, job: JobNumber, key: Option<&Arc<str>>) -> u64 {
        let of_job = find_attribute!(self.jobs.attributes(job), BackoffMax).copied();
        of_job
            .into_iter()
            .chain(self.access.backoff_max_s_of(key))
            .fold(u64::MAX, u64::min)
    }
}
