//! Applies what a completion reports: actual costs and throttles (S65, S67).

use crate::engine::context::ApplyContext;
use crate::model::attribute::find_attribute;
use crate::model::id::is_unit;
use crate::model::job::{JobNumber, Note, PutBackCause, State};
use crate::model::limits::InvalidField;
use crate::model::quota::{CODE_THROTTLED, Cost, Report, Settlement, THROTTLES_MAX, Throttle};
use crate::model::window::meter::Charge;
use crate::state::Pool;
use crate::state::applicant::Applicant;
use crate::state::quotas::JobWindow;
use alloc::boxed::Box;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

/// The pool and windows of a job.
struct JobWindows {
    job: Applicant,
    pool: Box<str>,
    rates: Vec<JobWindow>,
}

impl JobWindows {
    /// A pool can back off without having a rate (S66).
    fn can_back_off(&self, window: &str) -> bool {
        *self.pool == *window || self.rates.iter().any(|it| it.name == window)
    }
}

/// The error for a window that is not among a job's `windows`.
fn unknown_window<'a>(
    field: &str,
    given: &str,
    windows: impl Iterator<Item = &'a str>,
) -> InvalidField {
    let names: Vec<String> = windows.map(|name| format!("\"{name}\"")).collect();
    let allowed = match names.is_empty() {
        true => "no window, because the job has no rate limit".into(),
        false => format!("one of the job's windows: {}", names.join(", ")),
    };
    InvalidField::new(field, format!("\"{given}\""), allowed)
}

/// Checks that each cost names a window of the job, or its quota's pool or one of its units.
fn check_names<'a>(
    it: &Applicant,
    (pool, windows): (&str, &[JobWindow]),
    mut costs: impl Iterator<Item = &'a Cost>,
) -> Result<(), InvalidField> {
    let units = it.quota.as_ref().map(|stored| stored.quota.units());
    let names = || windows.iter().map(|window| &*window.name);
    let is_known = |name: &str| {
        names().any(|window| window == name)
            || units
                .as_ref()
                .is_some_and(|units| units.contains(name) || name == pool)
    };
    let Some(Cost { window, .. }) = costs.find(|cost| !is_known(&cost.window)) else {
        return Ok(());
    };
    Err(match units.filter(|_| is_unit(window)) {
        Some(units) => {
            let allowed = format!(
                "one of the quota's units: {}",
                Vec::from_iter(units).join(", ")
            );
            InvalidField::new("cost", format!("\"{window}\""), allowed)
        }
        None => unknown_window("cost", window, names()),
    })
}

impl Pool {
    fn reportable_windows(&self, number: JobNumber) -> Option<JobWindows> {
        let row = self.jobs.get(&number)?;
        let pool: Box<str> = Pool::pool_name_of(row, &self.interned(row)).into();
        // A finished job has left its pool, but its completion may be repeated.
        let scope = self
            .index
            .scope_names
            .get(&*pool)
            .copied()
            .unwrap_or_default();
        let job = self.applicant_in(scope, number, row);
        let rates = self.windows_of(&job, &pool);
        Some(JobWindows { job, pool, rates })
    }

    /// Rejects a cost of the job for a window or unit that it does not use (S62, S81).
    pub(crate) fn check_cost_names(&self, it: &Applicant, pool: &str) -> Result<(), InvalidField> {
        let windows = self.windows_of(it, pool);
        check_names(it, (pool, &windows), it.options().costs.iter())
    }

    /// Checks that a report names only windows of the job. An unknown job passes.
    ///
    /// # Errors
    /// Returns the first field that names another window.
    pub fn check_report(&self, job: &str, report: &Report) -> Result<(), InvalidField> {
        let Some(windows) = self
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
                let buckets = names().filter(|name| **name != *windows.pool);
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
        key: Option<&Arc<str>>,
        code: &mut i32,
        context: &mut ApplyContext,
    ) -> bool {
        if let Some(State::Active(active)) = self.jobs.get(&number).map(|job| &job.state)
            && let Some(windows) = self.reportable_windows(number)
        {
            let is_stopping = active.stop.is_some();
            let costs = &*self.confine_report(&windows.job, &report.costs, key);
            for cost in costs {
                self.settle(number, &windows, cost, costs);
            }
            self.account_for_settlement(&windows.job, &report.costs);
            self.record_report(&windows.job, report);
            if let Some(throttle) = &report.throttle {
                let backs_off = self.back_off_throttled(number, &windows, throttle, key);
                let throttles = self.throttles(number);
                if backs_off && !is_stopping && throttles < THROTTLES_MAX {
                    self.throttles.insert(number, throttles + 1);
                    self.requeue(number, PutBackCause::Throttled, context);
                    return true;
                }
                if *code == 0 {
                    *code = CODE_THROTTLED;
                }
            }
        }
        false
    }

    /// How often a job was requeued by a throttle (S67).
    #[must_use]
    pub fn throttles(&self, job: JobNumber) -> u32 {
        self.throttles.get(&job).copied().unwrap_or(0)
    }

    pub(super) fn log(&mut self, number: JobNumber, note: Note) {
        let now = self.now();
        self.jobs.change(&number, |job| job.log(now, note));
    }

    /// Refunds a surplus or charges an overrun (S65). A cost for a unit leaves out the windows for
    /// which `all` has one by ID (S81).
    fn settle(&mut self, number: JobNumber, windows: &JobWindows, cost: &Cost, all: &[Cost]) {
        let is_meant = |window: &&JobWindow| {
            let has_own = all.iter().any(|it| *it.window == *window.name);
            window.name == *cost.window || !has_own && window.unit.as_ref() == Some(&cost.window)
        };
        let attempt = self
            .jobs
            .get(&number)
            .and_then(|job| job.current().cloned());
        let mut first_charged = None;
        for window in windows.rates.iter().filter(is_meant) {
            first_charged.get_or_insert(window.cost);
            if cost.amount > window.cost {
                self.claim_take_windows(&windows.job);
                let scope = self.scope_of(&window.name);
                let overrun = Charge {
                    job: Some(number),
                    settings: window.rate,
                    cost: cost.amount - window.cost,
                };
                self.charge(scope, &overrun);
                self.recheck_own_gates(scope);
            } else if let Some(attempt) = attempt.as_ref().filter(|_| cost.amount < window.cost) {
                self.refund(&window.name, attempt, window.cost - cost.amount);
            }
        }
        let Some(charged) = first_charged else {
            return self.log(number, Note::UnknownWindow(cost.window.clone()));
        };
        let settlement = Settlement {
            window: cost.window.clone(),
            charged,
            actual: cost.amount,
        };
        self.log(number, Note::Settled(Box::new(settlement)));
    }

    /// Backs off the windows that a throttle concerns. Returns whether all backoffs were stored.
    fn back_off_throttled(
        &mut self,
        number: JobNumber,
        windows: &JobWindows,
        throttle: &Throttle,
        key: Option<&Arc<str>>,
    ) -> bool {
        let names: Vec<&str> = match throttle.window.as_deref() {
            Some(named) if windows.can_back_off(named) => Vec::from([named]),
            unknown => {
                if let Some(unknown) = unknown {
                    self.log(number, Note::UnknownWindow(unknown.into()));
                }
                // A backoff of its pool covers all rates of a quota (S81).
                let is_pool = windows.rates.is_empty() || windows.job.quota.is_some();
                let rates = windows.rates.iter().filter(|it| it.unit.is_none());
                let own = is_pool.then_some(&*windows.pool);
                rates.map(|it| &*it.name).chain(own).collect()
            }
        };
        let max_s = find_attribute!(self.job_attributes(number), BackoffMax).copied();
        let limits = [max_s, self.backoff_max_s_of(key)].into_iter().flatten();
        let retry_after_s = limits.fold(throttle.retry_after_s, u64::min);
        self.log(number, Note::Throttled { retry_after_s });
        // A key that may cause no backoff has 0, which is rejected.
        let mut is_stored = true;
        for name in names {
            is_stored &= self.back_off(name, retry_after_s, key).is_ok();
        }
        is_stored
    }
}
