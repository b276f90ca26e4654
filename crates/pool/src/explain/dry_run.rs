//! Predicts the result of one launch without changing the state.

use crate::engine::Pool;
use crate::explain::contention::Contention;
use crate::explain::openings::Forecaster;
use crate::explain::prediction::{Predictor, Subject};
use crate::explain::report::Why;
use crate::model::attribute::Attribute;
use crate::model::command::Executor;
use crate::model::definitions::Algo;
use crate::model::outcome::{JobStatus, Refusal};
use crate::model::scope::Gate;
use crate::model::submission::Submission;
use crate::model::time::{Calendar, Instant};
use crate::parts::gates::Applicant;
use crate::parts::jobs::fingerprint;
use crate::parts::waiters::Decision;

/// Runs launches and resets without changing the state.
///
/// It alone holds the [`Pool`], because it copies rows into a second one and applies commands there.
#[derive(Clone, Copy)]
pub(super) struct DryRunner<'a> {
    pub(super) pool: &'a Pool,
}

impl<'a> DryRunner<'a> {
    pub(super) fn contention(self) -> Contention<'a> {
        Contention::new(self.pool.waiters_view())
    }

    fn forecaster(self) -> Forecaster<'a> {
        Forecaster::new(self.pool.waiters_view())
    }

    fn predictor(self) -> Predictor<'a> {
        Predictor::new(self.pool.query_view())
    }

    /// See `Pool::dry_run`.
    pub(super) fn dry_run(
        self,
        submission: &Submission<'_>,
        at: Instant,
        calendar: Calendar<'_>,
    ) -> Result<Why<'a>, Refusal> {
        let launch = submission.launch;
        let at = at.max(self.pool.now());
        let owner = self.pool.resolver().owner_of_sender(submission.attributes);
        let holder = self
            .pool
            .jobs
            .row_with_id(&launch.id)
            .filter(|row| self.pool.jobs.holds_id(*row, at, &self.pool.header));
        if holder.is_none() {
            self.pool.check_no_receipt(submission, at)?;
        }
        let existing = match holder {
            Some(row) => Some(self.pool.jobs.repeated_job(row, fingerprint(submission))?),
            None => self.pool.resolver().job_to_join(submission, owner)?,
        };
        if let Some(job) = existing.and_then(|number| self.pool.jobs.get(number)) {
            return self
                .predictor()
                .why(&job.id, at, calendar)
                .ok_or(Refusal::IdConflict);
        }
        let bounded = self.pool.resolver().with_bounded_delay(submission, at);
        let launch = bounded.as_ref().unwrap_or(launch);
        let submission = &Submission::new(launch, submission.attributes);
        let resolved = self.pool.resolver().resolve_launch(submission, None)?;
        let name = &*resolved.pool_name;
        let delay_s = launch.delay_s.filter(|delay_s| *delay_s > 0);
        let mut subject = Subject {
            job: self.pool.resolver().applicant_for(submission, &resolved),
            name,
            gate: Gate::Due,
            due: delay_s.map(|delay_s| at.plus_s(delay_s)),
            at,
            calendar,
            deadline: resolved
                .timeout_s
                .map(|it| at.plus_s(delay_s.unwrap_or(0) + it)),
        };
        if resolved.is_late {
            let mut why = Why::new(JobStatus::Delayed, None);
            why.earliest = subject.due;
            return Ok(why);
        }
        if subject.due.is_none() {
            subject.at = self.evaluation_time(&subject);
        }
        let standing = match subject.due {
            Some(_) => JobStatus::Delayed,
            None => self.initial_status(&mut subject),
        };
        let waits = standing == JobStatus::Queued;
        let mut why = Why::new(standing, Some(name.into()));
        self.predictor()
            .fill_position(&mut why, &subject.job, waits);
        if waits && why.behind.is_none() {
            why.waits_for = Some(subject.gate);
        }
        self.predictor().fill_prediction(&mut why, &subject);
        if let JobStatus::Starting { attempt, .. } = why.standing
            && (submission.attributes.contains(&Attribute::Confirm)
                || subject.job.interned.spec.executor == Executor::Cluster)
        {
            why.standing = JobStatus::Active {
                attempt,
                server: None,
            };
        }
        Ok(why)
    }

    /// If a tick is overdue and competing jobs wait, what they leave is unknown until it is
    /// applied. The launch is then evaluated at the state's timestamp, as if it had arrived before
    /// the tick.
    fn evaluation_time(self, subject: &Subject<'_>) -> Instant {
        let is_tick_due = self
            .pool
            .next_deadline()
            .is_some_and(|next| next <= subject.at);
        let others_wait = self.pool.waiters.waiting_in(subject.job.pool) > 0
            || self
                .contention()
                .has_queued_contenders(subject.job.pool, &subject.job.interned);
        if is_tick_due && others_wait {
            self.pool.now()
        } else {
            subject.at
        }
    }

    /// The job's status right after admission.
    fn initial_status(self, subject: &mut Subject<'_>) -> JobStatus {
        let forecast = self
            .forecaster()
            .forecast(&subject.job, 0, subject.at, subject.calendar);
        let found = match forecast.first_blocked(subject.at) {
            Some(blocked) => Err(blocked),
            None if subject.job.interned.spec.executor != Executor::Server => Ok(None),
            None => Ok(self
                .pool
                .gates()
                .pick(&subject.job.interned, 0)
                .or_else(|| self.pool.waiters_view().reserved_server_for(&subject.job))),
        };
        let head_blocker =
            |head: &Applicant| self.predictor().head_blocker(subject, head, subject.at);
        match self
            .pool
            .waiters_view()
            .decide(&subject.job, found, head_blocker)
        {
            Decision::Start(server) => JobStatus::Starting {
                attempt: 1,
                // The choice of `random` depends on the future log index (S18).
                server: server
                    .filter(|_| subject.job.interned.spec.algo != Algo::Random)
                    .and_then(|server| {
                        let server = self.pool.fleet.get(server)?;
                        Some(server.definition.id.clone())
                    }),
            },
            Decision::Queue(blocked) => {
                subject.gate =
                    blocked.map_or(Gate::Due, |first| forecast.awaited(first.gate, subject.at));
                JobStatus::Queued
            }
            Decision::TimeOut(reason) => JobStatus::Aborted { reason },
            Decision::Abort(reason) => match subject.first_retry_delay_s(reason) {
                Some(delay_s) => {
                    (subject.job.is_requeued, subject.due) =
                        (true, Some(subject.at.plus_s(delay_s)));
                    JobStatus::Delayed
                }
                None => JobStatus::Aborted { reason },
            },
        }
    }
}
