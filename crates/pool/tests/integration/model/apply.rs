//! Applies an entry to the model: advances time (S36), then runs each command and the scheduler.

use super::commands::Response;
use super::coverage::Case;
use super::history::{Fact, Job, Model, Number, Phase};
use super::job_spec;
use fermata_pool::command::{Command, Entry, Term};
use fermata_pool::outcome::{JobStatus, Reason};
use fermata_pool::time::{Instant, Stamp};

impl Model {
    /// Applies an entry, unless it is from another leader term (S39).
    pub(crate) fn apply(&mut self, index: u64, entry: &Entry) -> Result<Vec<Response>, Term> {
        let takes_over =
            entry.commands.first() == Some(&Command::Takeover) && entry.term > self.term();
        if entry.term != self.term() && !takes_over {
            return Err(self.term());
        }
        self.advance_time(index, entry.stamp);
        let mut responses = Vec::new();
        for command in &entry.commands {
            let response = if *command == Command::Takeover {
                self.take_over(entry.term);
                self.schedule();
                Response::Done
            } else {
                self.command(command)
            };
            responses.push(response);
        }
        self.evict_finished();
        Ok(responses)
    }

    fn advance_time(&mut self, index: u64, stamp: Stamp) {
        let (_, now, boundaries) = self.entry();
        let (at, boundaries) = if stamp.at < now {
            (now, boundaries)
        } else {
            (stamp.at, stamp.boundaries)
        };
        self.push(Fact::Entry {
            index,
            at,
            boundaries,
        });
        self.expire_pauses();
        self.evict_finished();
        self.expire_workers();
        for scope in self.scopes() {
            self.expire_overrides(&scope);
        }
        for number in self.starting() {
            if self.job(number).start.is_some_and(|it| it.deadline <= at) {
                self.time_out(number);
            }
        }
        self.enforce_time_limits();
        self.schedule();
        self.consider_due();
        self.schedule();
        self.enforce_queue_timeouts();
    }

    pub(crate) fn unfinished(&self) -> Vec<Number> {
        let jobs = self.jobs();
        let unfinished = jobs.iter().filter(|job| !job.is_final());
        unfinished.map(|job| job.number).collect()
    }

    /// The starting jobs, in the order in which they are requeued (S36, S39).
    fn starting(&self) -> Vec<Number> {
        let mut jobs = self.jobs();
        jobs.retain(|job| job.phase == Phase::Starting);
        jobs.sort_by_key(|job| job.start.map(|start| start.deadline));
        jobs.iter().map(|job| job.number).collect()
    }

    pub(crate) fn has_format(&self, format: u32) -> bool {
        self.facts.iter().any(
            |fact| matches!(fact, Fact::Configured(Command::RaiseFormat { to }) if *to >= format),
        )
    }

    fn time_out(&mut self, number: Number) {
        let worker = self.job(number).worker().map(Box::from);
        if let Some(worker) = worker.filter(|_| self.has_format(2)) {
            self.push(Fact::Offline(worker));
        }
        let timeouts = self.job(number).timeouts + 1;
        if timeouts >= self.settings().max_start_attempts {
            self.end(number, Err(Reason::StartTimeout));
        } else {
            self.requeue(number, true);
        }
    }

    fn enforce_time_limits(&mut self) {
        for number in self.unfinished() {
            let job = self.job(number);
            let is_over_limit = self.time_limit_at(&job).is_some_and(|it| it <= self.now());
            if job.phase == Phase::Active && job.stop.is_none() && is_over_limit {
                self.push(Fact::StopRequested {
                    job: number,
                    reason: Reason::TimeLimit,
                });
            }
        }
    }

    /// Aborts the queued jobs whose timeout has passed, one at a time (S88).
    fn enforce_queue_timeouts(&mut self) {
        loop {
            let jobs = self.jobs();
            let queued = jobs.iter().filter(|job| job.in_queue);
            let deadlines = queued.filter_map(|job| Some((job.queue_deadline?, job.number)));
            let Some((_, number)) = deadlines.min().filter(|it| it.0 <= self.now()) else {
                return;
            };
            self.time_out_in_queue(number);
            self.schedule();
        }
    }

    pub(crate) fn time_out_in_queue(&mut self, number: Number) {
        let head = || self.first_blocked(*self.ahead_of(&self.job(number)).first()?);
        let blocked = self.first_blocked(number).or_else(head);
        self.facts.push(Fact::TimedOut(number));
        self.mute_end_of_paused_run(number);
        self.push(Fact::Ended {
            job: number,
            result: Err(blocked.map_or(Reason::ConcurrencyLimited, |it| it.reason())),
            code: None,
        });
    }

    fn consider_due(&mut self) {
        let now = self.now();
        for number in self.unfinished() {
            if matches!(self.job(number).phase, Phase::Delayed(due) if due <= now) {
                self.consider_new(number);
            }
        }
    }

    /// Refunds an unconfirmed start to the windows that were charged (S31).
    fn refund(&mut self, number: Number) {
        let job = self.job(number);
        let start = job.start.expect("a starting job").clone();
        for (scope, window, units) in start.taken {
            if let Some(scope) = self.refunded_at(&self.job(number), (&scope, window)) {
                self.push(Fact::Refunded {
                    job: number,
                    attempt: start.attempt,
                    scope,
                    units,
                });
            }
        }
    }

    pub(crate) fn requeue(&mut self, number: Number, timeout: bool) {
        if self.job(number).is_replaced {
            return self.end(number, Err(Reason::Cancelled));
        }
        self.refund(number);
        self.push(Fact::Requeued {
            job: number,
            timeout,
        });
    }

    /// Ends a job, unless it is retried (S49).
    pub(crate) fn end(&mut self, number: Number, result: Result<i32, Reason>) {
        let job = self.job(number);
        let starting = job.phase == Phase::Starting;
        let code = result
            .ok()
            .filter(|_| job.stop.is_none() || self.has_format(2));
        let result = match job.stop.filter(|_| job.phase == Phase::Active) {
            Some(reason) => Err(reason),
            None => result,
        };
        let retries = matches!(
            result,
            Ok(1..)
                | Ok(..=-1)
                | Err(Reason::WorkerLost
                    | Reason::NoWorker
                    | Reason::LeaseExpired
                    | Reason::TimeLimit)
        );
        let due = retried_at(&job, self.now()).filter(|_| retries);
        let is_last = job.is_last_attempt;
        self.reach_if(is_last && due.is_some(), Case::RetryPrevented);
        if starting {
            self.refund(number);
        }
        match due.filter(|_| !is_last) {
            Some(due) => {
                self.remember_worker(number);
                let is_lost = self.has_format(8) && result == Err(Reason::WorkerLost);
                self.push(Fact::Lost(number, is_lost));
                let due = self.spread(number, due);
                self.push(Fact::Retried { job: number, due });
            }
            None => {
                self.mute_end_of_paused_run(number);
                self.push(Fact::Ended {
                    job: number,
                    result,
                    code,
                });
            }
        }
    }

    pub(crate) fn resolve_limits(&mut self, number: Number) {
        let job = self.job(number);
        let limits = self.resolve(job.request, job.plan);
        self.push(Fact::Resolved {
            job: number,
            limits,
        });
        let of_pool = self.warnings_for(number).into_iter();
        let of_pool = of_pool.map(|(what, differing)| (what.to_owned(), differing));
        for (what, differing) in of_pool.chain(self.key_warnings_for(number)) {
            self.push(Fact::Warned {
                job: number,
                what,
                differing,
            });
        }
    }

    fn take_over(&mut self, term: Term) {
        for number in self.starting() {
            self.requeue(number, false);
        }
        self.push(Fact::Takeover(term));
    }

    /// A retry that would be due with another job comes up to half its delay later (S49).
    fn spread(&self, number: Number, due: Instant) -> Instant {
        let is_just_before =
            |other| other > self.now() && (due.plus_us(-1_000_000)..=due).contains(&other);
        let is_beside_another = (self.jobs().iter())
            .any(|job| matches!(job.phase, Phase::Delayed(other) if is_just_before(other)));
        if !self.has_format(8) || !is_beside_another {
            return due;
        }
        let fraction = (number as u64 + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 48;
        due.plus_us(due.since_us(self.now()) / 2 * fraction.cast_signed() / 65_536)
    }

    pub(crate) fn job_status(&self, number: Number) -> JobStatus {
        let job = self.job(number);
        let attempt = job.attempt;
        let worker = job.worker().map(Into::into);
        match job.phase {
            Phase::Delayed(_) => JobStatus::Delayed,
            Phase::Queued => JobStatus::Queued,
            Phase::Starting => JobStatus::Starting { attempt, worker },
            Phase::Active => JobStatus::Active { attempt, worker },
            Phase::Ended(Ok(code)) => JobStatus::Complete { code },
            Phase::Ended(Err(reason)) => JobStatus::Aborted { reason },
        }
    }
}

/// When a failed job is retried, if it has retries left (S49).
fn retried_at(job: &Job<'_>, now: Instant) -> Option<Instant> {
    const DAY_S: u64 = 86_400;
    let retry = job_spec::retry(job.limits?)?;
    if u64::from(job.retries) >= retry.amount {
        return None;
    }
    let delay_s = match retry.backoff {
        None | Some(1) => retry.duration,
        Some(factor) => {
            let grown = (0..job.retries).fold(retry.duration, |delay, _| {
                delay.saturating_mul(factor).min(DAY_S)
            });
            grown.min(DAY_S)
        }
    };
    Some(now.plus_s(delay_s))
}
