//! Records arrivals and starts for estimates (S105). No decision reads them.

use crate::engine::admission::Decision;
use crate::model::job::ScopeNumber;
use crate::model::outcome::Reason;
use crate::state::Pool;
use crate::state::applicant::Applicant;

/// A job overtakes the backlog if less than one in this many waiting jobs is ahead in its queue.
pub(crate) const OVERTAKING_RATIO: usize = 8;

impl Pool {
    /// Counts a job that starts, queues, or would have queued if there were room.
    pub(super) fn count_arrival(&mut self, it: &Applicant, decision: Decision) {
        let starts = match decision {
            Decision::Start(_) => true,
            Decision::Queue(_) | Decision::Abort(Reason::QueueFull) => false,
            Decision::Abort(_) | Decision::TimeOut(_) => return,
        };
        let now = self.now();
        let ahead = match (it.is_ranked() || it.priority() != 0) && !starts {
            true => Some(
                self.jobs_in(&it.queue)
                    .map_or(0, |jobs| jobs.rank(it.order)),
            ),
            false => starts.then_some(0),
        };
        let Some(known) = self.index.scopes.get_mut(&it.pool) else {
            return;
        };
        let waiting = known.queue.len() + known.tenant_jobs.len();
        let Some(traffic) = known.traffic.for_event(now) else {
            return;
        };
        (0..it.count).for_each(|_| traffic.arrivals.record(now));
        if waiting == 0 {
            traffic.backlog_since = now;
        } else if ahead.is_some_and(|ahead| ahead * OVERTAKING_RATIO < waiting) {
            traffic.overtaking.record(now);
        }
    }

    pub(super) fn count_start(&mut self, scope: ScopeNumber, it: &Applicant) {
        let now = self.now();
        let known = self.index.scopes.get_mut(&scope);
        if let Some(traffic) = known.and_then(|known| known.traffic.for_event(now)) {
            (0..it.count).for_each(|_| traffic.starts.record(now));
        }
    }
}
