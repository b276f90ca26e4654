//! Advances time and handles the deadlines that have passed (S36).

use crate::engine::context::ApplyContext;
use crate::model::job::{JobNumber, PutBackCause};
use crate::model::outcome::Reason;
use crate::model::time::{Instant, Stamp};
use crate::state::Pool;
use crate::state::index::managed::Contended;
use alloc::vec::Vec;

impl Pool {
    /// Jumps to the timestamp in one step (S36).
    pub(super) fn advance_time(&mut self, stamp: Stamp, context: &mut ApplyContext) {
        if stamp.at >= self.now() {
            self.header.stamp = stamp;
        }
        let now = self.now();
        self.index.managed.contended = Contended::default();
        self.sweep_backoffs();
        self.sweep_windows();
        self.end_overrides();
        self.sweep_windows();
        self.evict_finished();
        self.expire_servers();
        self.time_out_starts(now, context);
        self.enforce_time_limits(now, context);
        self.offer_opened_rates();
        self.index.managed.expire_spares(now);
        self.schedule(context);
        self.consider_due(now, context);
        self.schedule(context);
        self.time_out_queued(context);
    }

    fn time_out_starts(&mut self, now: Instant, context: &mut ApplyContext) {
        while let Some((_, number)) = self
            .index
            .starting
            .first()
            .copied()
            .filter(|(deadline, _)| *deadline <= now)
        {
            self.avoid_server_of(number);
            let timeouts = self.jobs.change(&number, |job| {
                job.timeouts += 1;
                job.timeouts
            });
            if timeouts.is_none_or(|it| it >= self.header.settings.max_start_attempts) {
                self.end(number, Err(Reason::StartTimeout), "".into(), context);
            } else {
                self.requeue(number, PutBackCause::StartTimeout, context);
            }
        }
    }

    /// Takes the server that missed this job's start offline (S55). Its other attempts keep their
    /// own deadlines, because the worker may only be slow.
    fn avoid_server_of(&mut self, number: JobNumber) {
        if self.features().avoids_server_after_missed_start()
            && let Some(server) = self.jobs.get(&number).and_then(|job| job.current()?.server)
        {
            self.change_server(server, |server| server.online = false);
        }
    }

    /// Stops active jobs that exceeded their time limit (S50).
    fn enforce_time_limits(&mut self, now: Instant, context: &mut ApplyContext) {
        while let Some(aged) = self
            .index
            .time_limits
            .first()
            .copied()
            .filter(|it| it.0 <= now)
        {
            let (_, number) = aged;
            self.index.time_limits.remove(&aged);
            self.stop(number, Reason::TimeLimit, context);
        }
    }

    /// Admits due jobs in launch order (S12).
    fn consider_due(&mut self, now: Instant, context: &mut ApplyContext) {
        let due = self.index.delayed.iter().take_while(|(due, _)| *due <= now);
        let due: Vec<(Instant, JobNumber)> = due.take(context.budget).copied().collect();
        let mut numbers: Vec<JobNumber> = due.iter().map(|(_, number)| *number).collect();
        due.iter().for_each(|it| {
            self.index.delayed.remove(it);
        });
        numbers.sort_unstable();
        context.budget -= numbers.len();
        for number in numbers {
            self.fall_due(number, context);
        }
    }
}
