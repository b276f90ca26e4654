//! Completes, aborts and retries jobs (S46–S49).

use crate::engine::context::ApplyContext;
use crate::model::job::{Attempt, End, Failure, JobNumber, LastAttempt, Note, ScopeNumber, State};
use crate::model::job_spec::next_retry;
use crate::model::outcome::Reason;
use crate::model::retention::Tier;
use crate::state::Pool;
use crate::state::index::interner::InternedSpec;
use alloc::boxed::Box;
use alloc::sync::Arc;

impl Pool {
    /// Finishes a job in any state, or schedules its retry (S49).
    pub(crate) fn end(
        &mut self,
        number: JobNumber,
        result: Result<i32, Reason>,
        description: Box<str>,
        context: &mut ApplyContext,
    ) {
        let Some(job) = self.jobs.get(&number) else {
            return;
        };
        let interned = self.interned(job);
        let pool = job.pool;
        match &job.state {
            State::Ended(_) => return,
            State::Delayed { due } => {
                let due = *due;
                self.index.delayed.remove(&(due, number));
                self.change_delayed(pool, -1);
            }
            State::Queued => {
                if let Some(pool) = pool {
                    self.dequeue(number, pool);
                }
            }
            State::Starting(_) | State::Active(_) => {}
        }
        let attempt = self.release(number);
        let stop = attempt.as_ref().and_then(|attempt| attempt.stop);
        if let (Some(_), Ok(code)) = (stop, result)
            && self.features().keeps_stopped_exit_code()
        {
            let now = self.now();
            self.jobs
                .change(&number, |job| job.log(now, Note::Exited { code }));
        }
        let result = stop.map_or(result, Err);
        let retry = interned.rules.retry.and_then(|retry| {
            let job = self.jobs.get(&number)?;
            let retry = next_retry(job.retries, retry, result)?;
            let made = attempt.is_some().then_some(job.attempt);
            Some((retry, Failure::new(made, result, &description)))
        });
        if let Some((retry, failure)) = retry {
            self.record_failed_server(number, attempt.as_deref());
            let server = attempt.and_then(|attempt| attempt.server);
            self.delay_retry(number, pool, retry, failure);
            self.notify_with_server(number, server, context);
        } else {
            self.finish(number, &interned, result, description, attempt, context);
        }
    }

    fn delay_retry(
        &mut self,
        number: JobNumber,
        pool: Option<ScopeNumber>,
        (retry, delay_s): (u32, u64),
        failure: Failure,
    ) {
        let now = self.now();
        let due = now.plus_s(delay_s);
        self.index.delayed.insert((due, number));
        self.change_delayed(pool, 1);
        self.jobs.change(&number, |job| {
            job.retries = retry;
            job.timeouts = 0;
            job.put_back = true;
            job.state = State::Delayed { due };
            job.log(now, Note::Failed(Box::new(failure)));
            job.log(now, Note::Retry { retry, due });
        });
    }

    pub(super) fn finish(
        &mut self,
        number: JobNumber,
        interned: &InternedSpec,
        result: Result<i32, Reason>,
        description: Box<str>,
        attempt: Option<Box<Attempt>>,
        context: &mut ApplyContext,
    ) {
        let now = self.now();
        let server = attempt.as_ref().and_then(|attempt| attempt.server);
        let last = attempt.map(|attempt| LastAttempt {
            at: attempt.at,
            index: attempt.index,
            ordinal: attempt.ordinal,
            server: attempt
                .server
                .and_then(|server| self.servers.get(&server))
                .map(|server| Arc::clone(&server.definition.id)),
            confirmed_at: attempt.confirmed_at,
        });
        let end = Box::new(End {
            at: now,
            result,
            description,
            last,
        });
        self.subtract_usage(number);
        let left = self.jobs.change(&number, |job| {
            job.state = State::Ended(end);
            job.lease = None;
            job.unresolved = None;
            job.log(now, Note::Ended);
            (job.pool.take(), job.terms, Tier::of(job, &interned.terms))
        });
        self.add_usage(number);
        let Some((pool, terms, tier)) = left else {
            return;
        };
        if let Some(pool) = pool {
            self.record_end(number, pool, interned);
            self.index.members.leave(pool, terms, interned, number);
            self.scopes.change(&pool, |scope| {
                scope.members = scope.members.saturating_sub(1);
            });
            self.drop_unused_scope(pool);
        }
        self.forget_past_attempts(number);
        self.index.leased.remove(&number);
        self.index.finished.insert(tier, (now, number));
        self.header.unfinished = self.header.unfinished.saturating_sub(1);
        let stats = &mut self.header.stats;
        match result {
            _ if interned.is_take => {}
            Ok(0) => stats.succeeded += 1,
            Ok(_) => stats.failed += 1,
            Err(reason) => {
                let place = Reason::ALL.iter().position(|it| *it == reason);
                if let Some(count) = place.and_then(|place| stats.aborted.get_mut(place)) {
                    *count += 1;
                }
            }
        }
        self.notify_with_server(number, server, context);
    }

    /// Adjusts a pool's count of delayed jobs.
    pub(crate) fn change_delayed(&mut self, pool: Option<ScopeNumber>, by: i64) {
        if let Some(known) = pool.and_then(|pool| self.index.scopes.get_mut(&pool)) {
            known.delayed = known.delayed.saturating_add_signed(by);
        }
    }
}
