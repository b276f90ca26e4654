//! Releases what an attempt holds, and requeues jobs (S15).
//!
//! Every transition out of `starting` or `active` goes through [`Pool::release`], which offers the
//! freed capacity to waiting jobs.

use crate::collections::violations::Required;
use crate::engine::Pool;
use crate::engine::context::ApplyContext;
use crate::model::job::{JobNumber, RequeueCause};
use crate::model::refund::RefundCause;
use crate::parts::fleet::ServerChange;
use crate::parts::jobs::Released;

impl Pool {
    /// Frees a running job's slot and server. Refunds its rates if it never became active (S31).
    pub(super) fn release(&mut self, number: JobNumber, cause: RefundCause) -> Option<Released> {
        let Released { attempt, pool } = self.jobs.release(number)?;
        let was_active = attempt.confirmed_at.is_some();
        if was_active {
            self.touch_history(pool);
        } else {
            self.touch_rates(pool);
        }
        if !self.jobs.is_uncounted(number) {
            self.windows.count_running(pool, -1);
        }

        self.end_loans(number);
        if let Some(server) = attempt.server {
            let weight = attempt.weight;
            self.fleet
                .apply(server, ServerChange::AttemptEnded { weight }, &self.header);
            self.scheduler().offer_server(server);
        }
        self.release_reservation(number);
        if was_active {
            self.release_charge(number, false);
        } else {
            self.refund_start(number, &attempt, cause);
        }
        Some(Released { attempt, pool })
    }

    /// Ends the current attempt and returns the job to its original queue position.
    pub(crate) fn requeue(
        &mut self,
        number: JobNumber,
        cause: RequeueCause,
        context: &mut ApplyContext,
    ) {
        let Some(Released { attempt, pool }) = self.release(number, cause.into()).required() else {
            return;
        };
        self.header.stats.put_back += 1;
        self.jobs.mark_requeued(number, cause, self.now());
        self.notify_with_server(number, attempt.server, context);
        self.request_loans(number);
        self.enqueue(number, pool);
    }
}
