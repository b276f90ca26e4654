//! Returns a start that was never confirmed to the windows that counted it (S31, S178).
//!
//! The job did no work, and its next attempt is counted again. A window that has ended or was reset
//! since the start gets nothing.

use alloc::vec::Vec;

use crate::engine::Pool;
use crate::model::job::{Attempt, JobNumber, Note};
use crate::model::refund::{Refund, RefundCause};
use crate::parts::gates::JobWindow;

impl Pool {
    pub(super) fn refund_start(
        &mut self,
        number: JobNumber,
        attempt: &Attempt,
        cause: RefundCause,
    ) {
        let Some(job) = self.gates().applicant(number) else {
            return;
        };
        let windows = self.gates().windows_of_job(&job);
        let count_of = |window: &JobWindow| self.used_of(&window.name);
        let before = (self.features().records_refunds())
            .then(|| Vec::from_iter(windows.iter().map(count_of)));
        // The ledger refunds the budgets.
        let charge = self.release_charge(number, true);
        for window in &windows {
            if !(window.is_budget && self.keeps_ledger()) {
                self.refund(&window.name, (&job, attempt), window.cost);
            }
        }
        let ancestors = charge.map(|charge| charge.ancestors).unwrap_or_default();
        self.refund_former_ancestors((&job, attempt), &ancestors, &|unit| {
            job.cost_of_rate(unit, unit)
        });
        if let Some(before) = before {
            self.record_refund(number, cause, windows.into_iter().zip(before));
        }
    }

    /// Logs and counts the refund if any window's count is lower than `before`.
    fn record_refund(
        &mut self,
        number: JobNumber,
        cause: RefundCause,
        before: impl Iterator<Item = (JobWindow, u64)>,
    ) {
        let refunds = before.filter_map(|(window, before)| {
            let used = self.used_of(&window.name);
            (used < before).then(|| Refund {
                window: window.name.into(),
                unit: window.unit,
                units: before - used,
                used,
            })
        });
        let windows = Vec::from_iter(refunds).into_boxed_slice();
        if let Some(job) = self.jobs.get(number)
            && !windows.is_empty()
        {
            let attempt = job.attempt;
            self.jobs
                .log(number, Note::Refunded { attempt, windows }, self.now());
            self.usage.count_refund(cause);
        }
    }
}
