//! Releases what an attempt holds, refunds unconfirmed starts and requeues jobs (S15, S31).
//!
//! Every transition out of `starting` or `active` goes through [`Pool::release`], which offers the
//! freed capacity to waiting jobs.

use crate::engine::context::ApplyContext;
use crate::model::job::{Attempt, JobNumber, Note, PutBackCause, State, Ticket};
use crate::model::time::Instant;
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
        if let Some(deadline) = attempt.deadline {
            let by_deadline = if was_active {
                &mut self.index.time_limits
            } else {
                &mut self.index.starting
            };
            by_deadline.remove(&(deadline, number));
        }
        self.scopes.change(&pool, |scope| {
            scope.running = scope.running.saturating_sub(1);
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
            for ticket in attempt.taken.as_slice() {
                let scope = self.scopes.get(&ticket.scope);
                let cost = scope.map_or(0, |it| self.launch_options(number).cost_of(&it.name));
                self.refund(*ticket, attempt.at, cost);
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

    /// Returns units to the window that was charged, if that window is still open (S31, S65).
    pub(super) fn refund(&mut self, ticket: Ticket, taken_at: Instant, units: u64) {
        let now = self.now();
        let Some(scope) = self.scopes.get(&ticket.scope) else {
            return;
        };
        let window = self.live_window(ticket.scope, scope, now);
        let Some(mut window) = window.filter(|window| window.number == ticket.window) else {
            return;
        };
        let sizes = self.rate_override(ticket.scope, scope);
        window.refund((taken_at, units), sizes, now, &mut self.history);
        self.store_window(ticket.scope, window);
    }
}
