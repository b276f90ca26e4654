//! Applies what a completion reports: actual costs and throttles (S65, S67).

use crate::engine::context::ApplyContext;
use crate::model::job::{JobNumber, Note, PutBackCause, State};
use crate::model::limits::InvalidField;
use crate::model::quota::{CODE_THROTTLED, Cost, Report, Settlement, THROTTLES_MAX, Throttle};
use crate::model::rate::Rate;
use crate::model::window::meter::Charge;
use crate::state::Pool;
use alloc::boxed::Box;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

/// The windows of a job, in the order of its attempt's tickets.
struct JobWindows {
    pool: Box<str>,
    rates: Vec<(Box<str>, Rate)>,
}

impl JobWindows {
    fn position(&self, window: &str) -> Option<usize> {
        self.rates.iter().position(|(name, _)| **name == *window)
    }

    /// A pool can back off without having a rate (S66).
    fn can_back_off(&self, window: &str) -> bool {
        *self.pool == *window || self.position(window).is_some()
    }
}

/// The error for a window that is not among a job's `windows`.
pub(super) fn unknown_window<'a>(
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

impl Pool {
    fn windows_of(&self, number: JobNumber) -> Option<JobWindows> {
        let job = self.jobs.get(&number)?;
        let interned = self.interned(job);
        let pool = Pool::pool_name_of(job, &interned);
        let rates = interned.windows(&pool);
        Some(JobWindows {
            rates: rates.map(|(name, rate)| (name.into(), rate)).collect(),
            pool: Box::from(&*pool),
        })
    }

    /// Checks that a report names only windows of the job. An unknown job passes.
    ///
    /// # Errors
    /// Returns the first field that names another window.
    pub fn check_report(&self, job: &str, report: &Report) -> Result<(), InvalidField> {
        let Some(windows) = self.number_of_job(job).and_then(|it| self.windows_of(it)) else {
            return Ok(());
        };
        let names = || windows.rates.iter().map(|(name, _)| &**name);
        let mut costs = report.costs.iter();
        if let Some(cost) = costs.find(|cost| windows.position(&cost.window).is_none()) {
            return Err(unknown_window("cost", &cost.window, names()));
        }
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
        code: &mut i32,
        context: &mut ApplyContext,
    ) -> bool {
        if let Some(State::Active(active)) = self.jobs.get(&number).map(|job| &job.state)
            && let Some(windows) = self.windows_of(number)
        {
            let is_stopping = active.stop.is_some();
            for cost in &report.costs {
                self.settle(number, &windows, cost);
            }
            if let Some(throttle) = &report.throttle {
                let backs_off = self.back_off_throttled(number, &windows, throttle);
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

    fn log(&mut self, number: JobNumber, note: Note) {
        let now = self.now();
        self.jobs.change(&number, |job| job.log(now, note));
    }

    /// Refunds a surplus or charges an overrun (S65).
    fn settle(&mut self, number: JobNumber, windows: &JobWindows, cost: &Cost) {
        let Some(position) = windows.position(&cost.window) else {
            return self.log(number, Note::UnknownWindow(cost.window.clone()));
        };
        let charged = self.launch_options(number).cost_of(&cost.window);
        let attempt = self.jobs.get(&number).and_then(|job| job.current());
        let taken = attempt.and_then(|it| Some((*it.taken.as_slice().get(position)?, it.at)));
        if cost.amount > charged {
            let scope = self.scope_of(&cost.window);
            let overrun = Charge {
                job: Some(number),
                settings: windows.rates[position].1,
                cost: cost.amount - charged,
            };
            self.charge(scope, &overrun);
            self.recheck_own_gates(scope);
        } else if let Some((ticket, taken_at)) = taken.filter(|_| cost.amount < charged) {
            self.refund(ticket, taken_at, charged - cost.amount);
        }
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
    ) -> bool {
        let names: Vec<&str> = match throttle.window.as_deref() {
            Some(named) if windows.can_back_off(named) => Vec::from([named]),
            unknown => {
                if let Some(unknown) = unknown {
                    self.log(number, Note::UnknownWindow(unknown.into()));
                }
                let own = windows.rates.is_empty().then_some(&*windows.pool);
                let rates = windows.rates.iter().map(|(name, _)| &**name);
                rates.chain(own).collect()
            }
        };
        let retry_after_s = throttle.retry_after_s;
        self.log(number, Note::Throttled { retry_after_s });
        let mut is_stored = true;
        for name in names {
            is_stored &= self.back_off(name, retry_after_s).is_ok();
        }
        is_stored
    }
}
