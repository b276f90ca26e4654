//! Advances time and handles the deadlines that have passed (S36).

use crate::engine::context::ApplyContext;
use crate::engine::{ClusterState, legacy};
use crate::model::job::{JobNumber, RequeueCause};
use crate::model::outcome::Reason;
use crate::model::time::{Instant, Stamp};
use crate::parts::jobs::Timer;
use alloc::vec::Vec;

impl ClusterState {
    /// Jumps to the timestamp, and starts the jobs that were waiting for it. Deadlines that passed in between
    /// take effect now, not earlier (S36).
    pub(super) fn advance_time(&mut self, stamp: Stamp, context: &mut ApplyContext) {
        if stamp.at >= self.now() {
            self.header.stamp = stamp;
        }
        let now = self.now();
        self.waiters.begin_entry();
        self.scopes().expire();
        self.job_quotas().advance_time();
        self.evict();
        self.fleet.expire_workers(&mut self.header);
        self.time_out_starts(now, context);
        self.enforce_time_limits(now, context);
        legacy::migrate_lanes(self);
        self.scopes().wake_heads();
        // Jobs that are already queued go before those whose delay ends now.
        self.schedule(context);
        self.admit_due(now, context);
        self.schedule(context);
        self.time_out_queued(context);
    }

    /// Removes the receipts and finished jobs that exceed their bounds.
    pub(super) fn evict(&mut self) {
        // A partial copy was told the sizes of the whole state.
        if !self.is_partial
            && let Some(budget) = self.jobs.budget_bytes(self.features())
        {
            self.receipts.evict(&self.header, budget);
            self.share_budget();
        }
        self.jobs.evict_finished(&self.header);
    }

    pub(super) fn share_budget(&mut self) {
        self.jobs.set_other_bytes(self.other_bytes().iter().sum());
    }

    /// What the tenants, the receipts and the ledger take of the memory budget.
    pub(crate) fn other_bytes(&self) -> [u64; 3] {
        let tenants = self.windows.tenants_size().bytes;
        [tenants, self.receipts.bytes(), self.ledger.bytes()]
    }

    fn time_out_starts(&mut self, now: Instant, context: &mut ApplyContext) {
        for number in Vec::from_iter(self.jobs.states().due(Timer::Confirmation, now)) {
            self.avoid_worker_of(number);
            let timeouts = self.jobs.count_start_timeout(number);
            if timeouts.is_none_or(|it| it >= self.header.settings.max_start_attempts) {
                self.end(number, Err(Reason::StartTimeout), "".into(), context);
            } else {
                self.requeue(number, RequeueCause::StartTimeout, context);
            }
        }
    }

    /// Takes the worker that missed this job's start offline (S55). Its other attempts keep their
    /// own deadlines, because the worker may only be slow.
    fn avoid_worker_of(&mut self, number: JobNumber) {
        if self.features().avoids_worker_after_missed_start()
            && let Some(worker) = self.jobs.get(number).and_then(|job| job.current()?.worker)
        {
            self.take_offline(worker);
        }
    }

    /// Stops active jobs that exceeded their time limit (S50).
    fn enforce_time_limits(&mut self, now: Instant, context: &mut ApplyContext) {
        for number in Vec::from_iter(self.jobs.states().due(Timer::TimeLimit, now)) {
            let may_clean_up = self.features().cleans_up_after_time_limit()
                && !self.jobs.always_steps(number).is_cleaning_up;
            self.stop(number, Reason::TimeLimit, context);
            if may_clean_up {
                self.jobs.begin_clean_up(number, now);
            }
        }
    }

    /// Admits due jobs in submission order (S12).
    fn admit_due(&mut self, now: Instant, context: &mut ApplyContext) {
        let due = self.jobs.states().due(Timer::Delay, now);
        let mut numbers = Vec::from_iter(due.take(context.budget));
        numbers.sort_unstable();
        context.budget -= numbers.len();
        for number in numbers {
            self.fall_due(number, context);
        }
    }
}
