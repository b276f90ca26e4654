//! Moves a job from one state to the next, and writes its meta log.

use crate::collections::violations::{self, Required};
use crate::model::change::Change;
use crate::model::command::HOLD_US;
use crate::model::interned_spec::InternedSpec;
use crate::model::job::{
    Attempt, End, Failure, Job, JobNumber, Note, RequeueCause, ScopeNumber, SpecNumber, State,
};
use crate::model::outcome::{JobStatus, Move, Reason};
use crate::model::queue::LaneMigration;
use crate::model::time::Instant;
use crate::model::workflow::StepState;
use crate::parts::jobs::Jobs;
use crate::parts::jobs::index::states::{IndexedState, Timer};
use crate::schema::header::Header;
use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;

/// A retry is spread if another job becomes due at most this long before it (S49).
const TOGETHER_US: i64 = 1_000_000;

/// What a job held when it ceased to run.
pub(crate) struct Released {
    pub(crate) attempt: Box<Attempt>,
    pub(crate) pool: ScopeNumber,
}

impl Jobs {
    /// Changes a job's row, and moves the job in the index of states.
    #[track_caller]
    pub(super) fn transition<R>(
        &mut self,
        number: JobNumber,
        change: impl FnOnce(&mut Job) -> R,
    ) -> Option<R> {
        let changed = self.tables.jobs.change(&number, |job| {
            (IndexedState::of(job), change(job), IndexedState::of(job))
        });
        let (before, result, after) = changed.required()?;
        let mut tenant = None;
        if before.is_running() != after.is_running() {
            tenant = self.slot_tenant(number);
            self.track_dedup_key(number, true);
            self.count_for_event(number, after.is_running());
            if let Some(nesting) = self.tables.nestings.get(&number)
                && let Some(pool) = self.get(number).and_then(|job| job.pool)
            {
                self.nestings
                    .count_running(pool, nesting, after.is_running());
            }
        }
        self.states.update(number, before, after, tenant);
        Some(result)
    }

    pub(crate) fn log(&mut self, number: JobNumber, note: Note, now: Instant) {
        self.tables
            .jobs
            .change(&number, |job| job.log(now, note))
            .required();
    }

    /// The job must not be in a queue, since queues are sorted by priority.
    pub(crate) fn set_priority(&mut self, number: JobNumber, priority: i8) {
        self.transition(number, |job| job.priority = priority);
    }

    pub(crate) fn delay(&mut self, number: JobNumber, due: Instant, now: Instant) {
        self.transition(number, |job| {
            job.state = State::Delayed { due };
            job.log(now, Note::Delayed);
        });
    }

    /// Gives a delayed job an earlier time.
    pub(crate) fn bring_forward(&mut self, number: JobNumber, due: Instant) {
        self.shorten_worker_wait(number, due);
        self.transition(number, |job| {
            job.state = State::Delayed { due };
            // Exempt the job from queue limits and `skip`, because an abort at the earlier time
            // would lose the run that was due later.
            job.requeued = true;
        });
    }

    pub(crate) fn delay_retry(
        &mut self,
        number: JobNumber,
        (retry, delay_s): (u32, u64),
        failure: Failure,
        header: &Header,
    ) {
        let now = header.now();
        let mut due = now.plus_s(delay_s);
        if header.features().spreads_retries() && self.has_delay_ending_near(due, now) {
            due = due.plus_us(spread_us(number, due.since_us(now)));
        }
        self.forget_worker_wait(number);
        self.transition(number, |job| {
            job.retries = retry;
            job.timeouts = 0;
            job.requeued = true;
            job.state = State::Delayed { due };
            job.log(now, Note::Failed(Box::new(failure)));
            job.log(now, Note::Retry { retry, due });
        });
    }

    /// Whether a delayed job that is not due yet becomes so in the second up to `at`.
    fn has_delay_ending_near(&self, at: Instant, now: Instant) -> bool {
        let from = at.plus_us(-TOGETHER_US).max(now.plus_us(1)).min(at);
        let second = (from, JobNumber(0))..=(at, JobNumber(u64::MAX));
        let delayed = self.states().deadlines(Timer::Delay);
        delayed.range(second).next().is_some()
    }

    /// Delays a job that has left its queue, until another worker has room or its wait is over (S204, S231).
    pub(crate) fn await_other_worker(&mut self, number: JobNumber, now: Instant) {
        let mut earlier = self.worker_wait(number);
        // A last attempt's wait follows that of a suspect.
        if earlier.take_if(|until| *until <= now).is_some() {
            self.end_suspect_wait(number);
        }
        let (wait_s, note) = match self.suspect_wait_s(number) {
            Some(wait_s) => (wait_s, Note::AvoidsSuspects),
            None => (self.new_worker_wait_s(number), Note::AwaitsOtherWorker),
        };
        let due = earlier.unwrap_or(now.plus_s(wait_s));
        // The log of an unsupported job already says what it waits for.
        let is_news = earlier.is_none() && self.unsupported_by(number).is_empty();
        self.transition(number, |job| {
            job.state = State::Delayed { due };
            if is_news {
                job.log(now, note);
            }
        });
        self.add_worker_waiter(number, due);
    }

    /// Delays a step that has left its queue, while its workflow is paused (S209).
    pub(crate) fn pause_step(&mut self, number: JobNumber, due: Instant, now: Instant) {
        self.forget_worker_wait(number);
        self.transition(number, |job| {
            job.state = State::Delayed { due };
            // A full queue or `skip` at the end of the pause would otherwise abort it.
            job.requeued = true;
            job.log(now, Note::WorkflowPaused);
        });
        if let Some(id) = self.step_id(number) {
            self.set_step_state(id, StepState::Paused);
        }
    }

    pub(crate) fn end_delay(&mut self, number: JobNumber) {
        if let Some(id) = self.step_id(number) {
            self.set_step_state(id, StepState::Submitted);
        }
        self.remove_worker_waiter(number);
        self.transition(number, |job| job.state = State::Queued);
    }

    /// Gives a job that was submitted without resolved limits its final spec and its pool (S8).
    pub(crate) fn assign_spec(
        &mut self,
        number: JobNumber,
        spec: SpecNumber,
        (pool, warnings): (ScopeNumber, Vec<Note>),
        now: Instant,
    ) {
        self.uncount_and_unlist(number);
        if let Some(interned) = self.interner.acquire_spec(spec).required() {
            self.members.join(pool, spec, &interned, number);
        }
        let old = self.transition(number, |job| {
            job.unresolved = None;
            job.assign_pool(pool, now, warnings);
            core::mem::replace(&mut job.spec, spec)
        });
        if let Some(old) = old {
            self.release_spec(old);
        }
        self.count_and_list(number);
    }

    /// Gives a waiting job that is in no queue another spec, and the pool of that spec (S247).
    pub(crate) fn replace_spec(&mut self, number: JobNumber, spec: SpecNumber, pool: ScopeNumber) {
        let Some(job) = self.get(number).required() else {
            return;
        };
        let (old, old_interned, old_pool) = (job.spec, self.interned(job), job.pool);
        self.uncount_and_unlist(number);
        let acquired = self.interner.acquire_spec(spec);
        if let Some((interned, old_pool)) = acquired.zip(old_pool).required() {
            self.members.leave(old_pool, old, &old_interned, number);
            self.members.join(pool, spec, &interned, number);
        }
        self.transition(number, |job| (job.spec, job.pool) = (spec, Some(pool)));
        self.release_spec(old);
        self.count_and_list(number);
    }

    /// `worker` is the id of the attempt's worker. Returns the change of status.
    pub(crate) fn start(
        &mut self,
        number: JobNumber,
        attempt: Attempt,
        worker: Option<Arc<str>>,
    ) -> Option<Move> {
        self.track_suspect(number, attempt.worker, true);
        self.transition(number, |job| {
            let now = attempt.at;
            job.state = State::Starting(Box::new(attempt));
            job.attempt += 1;
            let attempt = job.attempt;
            job.log(
                now,
                Note::Started {
                    attempt,
                    worker: worker.clone(),
                },
            );
            Move {
                job: Arc::clone(&job.id),
                status: JobStatus::Starting { attempt, worker },
                left: None,
            }
        })
    }

    /// Makes a starting job active, which starts its time limit. `note` gets the attempt's number.
    pub(crate) fn confirm(&mut self, number: JobNumber, note: fn(u32) -> Note, now: Instant) {
        let time_s = self
            .get(number)
            .and_then(|job| self.interner.get(job.spec)?.rules.time_s);
        self.transition(number, |job| {
            if let Some(mut attempt) = take_attempt(job).required() {
                attempt.confirmed_at = Some(now);
                let note = note(job.attempt);
                let begins_by = match note {
                    Note::HeldAhead { .. } => now.plus_us(HOLD_US),
                    _ => now,
                };
                attempt.deadline = time_s.map(|time_s| begins_by.plus_s(time_s.into()));
                job.state = State::Active(attempt);
                job.log(now, note);
            }
        });
        self.begin_attempt_of_run(number);
    }

    /// Makes an active job starting again, because its worker has not begun the attempt. The caller then releases it.
    pub(crate) fn undo_confirmation(&mut self, number: JobNumber) {
        self.transition(number, |job| {
            if let Some(mut attempt) = take_attempt(job).required() {
                (attempt.confirmed_at, attempt.deadline, attempt.stop) = (None, None, None);
                job.state = State::Starting(attempt);
                if let Some(at) = job.meta.iter().rposition(|it| it.note.is_confirmation()) {
                    job.meta.remove(at);
                }
            }
        });
    }

    /// Does nothing unless the job is active and has a time limit.
    pub(crate) fn restart_time_limit(&mut self, number: JobNumber, now: Instant) {
        let active = self
            .get(number)
            .filter(|job| matches!(job.state, State::Active(_)));
        if let Some(time_s) = active.and_then(|job| self.interner.get(job.spec)?.rules.time_s) {
            self.transition(number, |job| {
                if let State::Active(attempt) = &mut job.state {
                    attempt.deadline = Some(now.plus_s(time_s.into()));
                }
            });
        }
    }

    /// Notes why an active job must stop, and clears its time limit.
    pub(crate) fn request_stop(&mut self, number: JobNumber, reason: Reason, now: Instant) {
        self.transition(number, |job| {
            let State::Active(attempt) = &mut job.state else {
                return violations::report();
            };
            (attempt.stop, attempt.deadline) = (Some(reason), None);
            job.log(now, Note::Stopping(reason));
        });
        self.mark_run_changed(number);
    }

    /// Withdraws the order to stop that an active job's time limit has caused, if there is one.
    pub(crate) fn forget_time_limit(&mut self, number: JobNumber) {
        self.transition(number, |job| {
            if let State::Active(attempt) = &mut job.state {
                attempt.stop.take_if(|stop| *stop == Reason::TimeLimit);
            }
        });
    }

    /// Withdraws the order to stop from an active job whose work has finished (S249).
    pub(crate) fn finish_despite_stop(&mut self, number: JobNumber, now: Instant) {
        self.transition(number, |job| {
            if let State::Active(attempt) = &mut job.state {
                attempt.stop = None;
            }
            job.log(now, Note::FinishedDespiteStop);
        });
    }

    /// Counts a start that was not confirmed in time, and returns how many there were since the last retry.
    pub(crate) fn count_start_timeout(&mut self, number: JobNumber) -> Option<u32> {
        self.transition(number, |job| {
            job.timeouts += 1;
            job.timeouts
        })
    }

    /// Ends the job's attempt, if it has one. The caller then requeues, delays or finishes the job.
    pub(crate) fn release(&mut self, number: JobNumber) -> Option<Released> {
        let released = self.transition(number, |job| {
            let (attempt, pool) = (take_attempt(job)?, job.pool.required()?);
            Some(Released { attempt, pool })
        })??;
        self.track_suspect(number, released.attempt.worker, false);
        self.discard_spawned(number);
        let tenant = self.slot_tenant(number);
        self.changes.push(Change::SlotFreed(released.pool, tenant));
        Some(released)
    }

    pub(crate) fn mark_requeued(&mut self, number: JobNumber, cause: RequeueCause, now: Instant) {
        self.transition(number, |job| {
            job.requeued = true;
            job.log(
                now,
                Note::Requeued {
                    attempt: job.attempt,
                    cause,
                },
            );
        });
    }

    /// Lets a queued job wait at a limit in `skip` mode, as a requeued job does.
    pub(crate) fn exempt_from_skip(&mut self, number: JobNumber) {
        self.tables.jobs.change(&number, |job| job.requeued = true);
    }

    /// The first queued job that has not moved into its lane since the rise to format 6.
    pub(crate) fn lane_migration(&self) -> Option<&LaneMigration> {
        self.tables.lane_migration.get(&())
    }

    pub(crate) fn set_lane_migration(&mut self, progress: Option<LaneMigration>) {
        match progress {
            Some(progress) => self.tables.lane_migration.insert((), progress),
            None => drop(self.tables.lane_migration.remove(&())),
        }
    }

    /// Ends a job that is neither running nor in a queue. Returns the pool that it left, if it had one.
    pub(crate) fn finish(
        &mut self,
        number: JobNumber,
        interned: &InternedSpec,
        end: End,
        header: &mut Header,
    ) -> Option<ScopeNumber> {
        let now = end.at;
        self.uncount_and_unlist(number);
        let (pool, spec) = self.transition(number, |job| {
            job.state = State::Ended(Box::new(end));
            job.lease = None;
            job.unresolved = None;
            job.log(now, Note::Ended);
            (job.pool.take(), job.spec)
        })?;
        self.count_and_list(number);
        self.forget_worker_wait(number);
        self.forget_past_attempts(number);
        self.forget_losses(number);
        self.forget_place(number);
        self.record_end_of_step(number);
        self.record_end_of_run(number);
        self.record_end_of_child(number, header);
        header.unfinished = header.unfinished.checked_sub(1).required().unwrap_or(0);
        self.members.leave(pool?, spec, interned, number);
        pool
    }
}

/// Takes the attempt from a running job, which leaves the job queued.
fn take_attempt(job: &mut Job) -> Option<Box<Attempt>> {
    match core::mem::replace(&mut job.state, State::Queued) {
        State::Starting(attempt) | State::Active(attempt) => Some(attempt),
        other => {
            job.state = other;
            None
        }
    }
}

/// Up to half of a retry's delay. Multiples of the golden ratio spread consecutive jobs evenly.
fn spread_us(job: JobNumber, delay_us: i64) -> i64 {
    let fraction = (job.0.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 48).cast_signed();
    (delay_us / 2).saturating_mul(fraction) >> 16
}
