//! Releases what an attempt holds, refunds unconfirmed starts and requeues jobs (S15, S31).
//!
//! Every transition out of `starting` or `active` goes through [`Pool::release`], which offers the
//! freed capacity to waiting jobs.

use crate::engine::context::ApplyContext;
use crate::model::job::{Attempt, JobNumber, Note, PutBackCause, State, Ticket};
use crate::state::Pool;
use alloc::boxed::Box;

impl Pool {
    /// Frees a running job's slot and server. Refunds its rates if it never became active (S31).
    pub(super) fn release(&mut self, number: JobNumber) -> Option<Box<Attempt>> {
        let released = self.jobs.change(&number, |job| {
            let was_active = matches!(job.state, State::Active(_));
            match core::mem::replace(&mut job.state, State::Queued) {
                State::Starting(attempt) | State::Active(attempt) => {
                    Some((attempt, was_active, job.pool?))
                }
                other => {
                    job.state = other;
                    None
                }
            }
        });
        let (attempt, was_active, pool) = released.flatten()?;
        if was_active {
            self.touch_history(pool);
        } else {
            self.touch_rates(pool);
        }
        if let Some(deadline) = attempt.deadline {
            let by_deadline = if was_active {
                &mut self.index.time_limits
            } else {
                &mut self.index.starting
            };
            by_deadline.remove(&(deadline, number));
        }
        let slots = u32::from(!self.borrows_slot(number));
        self.scopes.change(&pool, |scope| {
            scope.running = scope.running.saturating_sub(slots);
        });
        self.track_running(pool, number, false);
        self.offer_slot(pool);
        if let Some(server) = attempt.server {
            self.index.held.remove(&(server, number));
            self.change_server(server, |server| {
                server.jobs = server.jobs.saturating_sub(1);
                server.used = server.used.saturating_sub(attempt.weight);
            });
            self.offer_server(server);
        }
        if !was_active {
            for window in self.windows_of_job(number) {
                self.refund(&window.name, &attempt, window.cost);
            }
        }
        Some(attempt)
    }

    /// Ends the current attempt and returns the job to its original queue position.
    pub(crate) fn requeue(
        &mut self,
        number: JobNumber,
        cause: PutBackCause,
        context: &mut ApplyContext,
    ) {
        let Some(attempt) = self.release(number) else {
            return;
        };
        let now = self.now();
        self.header.stats.put_back += 1;
        let pool = self.jobs.change(&number, |job| {
            job.put_back = true;
            job.log(
                now,
                Note::PutBack {
                    attempt: job.attempt,
                    cause,
                },
            );
            job.pool
        });
        self.notify_with_server(number, attempt.server, context);
        if let Some(pool) = pool.flatten() {
            self.enqueue(number, pool);
        }
    }

    /// Returns units to a window, if it is still the one that the attempt was charged to (S31, S65).
    pub(super) fn refund(&mut self, name: &str, attempt: &Attempt, units: u64) {
        let Some((scope, mut window)) = self.named_window(name) else {
            return;
        };
        let ticket = Ticket {
            scope,
            window: window.number,
        };
        if !attempt.taken.as_slice().contains(&ticket) {
            return;
        }
        let (sizes, now) = (self.named_rate_override(name), self.now());
        window.refund((attempt.at, units), sizes, now, &mut self.history);
        self.store_window(scope, window);
    }
}
