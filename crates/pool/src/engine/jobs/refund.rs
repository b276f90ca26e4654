//! Returns a start that was never confirmed to the windows that counted it (S31, S178).
//!
//! A job may run only once its confirmation is committed, so an unconfirmed job has done no work. Its
//! next attempt is charged again, and without the refund it would count twice. A window that has ended
//! or was reset since the start gets nothing, because it no longer has that start.

use alloc::vec::Vec;

use crate::engine::ClusterState;
use crate::model::job::{Attempt, JobNumber, Note};
use crate::model::refund::{Refund, RefundCause};
use crate::parts::gates::JobWindow;

impl ClusterState {
    pub(super) fn refund(&mut self, number: JobNumber, attempt: &Attempt, cause: RefundCause) {
        let Some(job) = self.gates().applicant(number) else {
            return;
        };
        let windows = self.gates().windows_of_job(&job);
        let count_of = |window: &JobWindow<'_>| self.gates().used_of(&window.name);
        let counts_before = Vec::from_iter(windows.iter().map(count_of));
        self.gauges().touch_rates(job.pool);
        self.job_quotas().refund_start(&job, attempt);
        for window in windows.iter().filter(|window| window.is_inline()) {
            self.scopes().refund(&window.name, attempt, window.cost);
        }
        if self.features().records_refunds() {
            self.record_refund(number, cause, &windows, &counts_before);
        }
    }

    /// Logs and counts the refund, if it has lowered the count of any window.
    fn record_refund(
        &mut self,
        number: JobNumber,
        cause: RefundCause,
        windows: &[JobWindow<'_>],
        counts_before: &[u64],
    ) {
        let mut refunds = Vec::new();
        for (window, &before) in windows.iter().zip(counts_before) {
            let used = self.gates().used_of(&window.name);
            if used < before {
                refunds.push(Refund {
                    window: window.name.as_str().into(),
                    unit: window.unit().map(Into::into),
                    units: before - used,
                    used,
                });
            }
        }
        if let Some(job) = self.jobs.get(number)
            && !refunds.is_empty()
        {
            let (attempt, windows) = (job.attempt, refunds.into_boxed_slice());
            self.jobs
                .log(number, Note::Refunded { attempt, windows }, self.now());
            self.usage.count_refund(cause);
        }
    }
}
