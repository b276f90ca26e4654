//! Predicts the result of one submission without changing the state.

use crate::engine::ClusterState;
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

/// Runs submissions and resets without changing the state.
///
/// It alone holds the [`ClusterState`], because it copies rows into a second one and applies commands there.
#[derive(Clone, Copy)]
pub(super) struct DryRunner<'a> {
    pub(super) state: &'a ClusterState,
}

impl<'a> DryRunner<'a> {
    pub(super) fn contention(self) -> Contention<'a> {
        Contention::new(self.state.waiters_view())
    }

    fn forecaster(self) -> Forecaster<'a> {
        Forecaster::new(self.state.waiters_view())
    }

    fn predictor(self) -> Predictor<'a> {
        Predictor::new(self.state.query_view())
    }

    /// See `ClusterState::dry_run`.
    pub(super) fn dry_run(
        self,
        submission: &Submission<'_>,
        at: Instant,
        calendar: Calendar<'_>,
    ) -> Result<Why<'a>, Refusal> {
        let request = submission.request;
        let at = at.max(self.state.now());
        let owner = self.state.resolver().owner_of_sender(submission.attributes);
        let holder = self
            .state
            .jobs
            .row_with_id(&request.id)
            .filter(|row| self.state.jobs.holds_id(*row, at, &self.state.header));
        if holder.is_none() {
            self.state.check_no_receipt(submission, at)?;
        }
        let existing = match holder {
            Some(row) => Some(self.state.jobs.repeated_job(row, fingerprint(submission))?),
            None => self.state.resolver().job_to_join(submission, owner)?,
        };
        if let Some(job) = existing.and_then(|number| self.state.jobs.get(number)) {
            return self
                .predictor()
                .why(&job.id, at, calendar)
                .ok_or(Refusal::IdConflict);
        }
        let bounded = self.state.resolver().with_bounded_delay(submission, at);
        let request = bounded.as_ref().unwrap_or(request);
        let submission = &Submission::new(request, submission.attributes);
        let resolved = self.state.resolver().resolve_request(submission, None)?;
        let name = &*resolved.pool_name;
        let delay_s = request.delay_s.filter(|delay_s| *delay_s > 0);
        let mut subject = Subject {
            job: self.state.resolver().applicant_for(submission, &resolved),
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
        let status = match subject.due {
            Some(_) => JobStatus::Delayed,
            None => self.initial_status(&mut subject),
        };
        let waits = status == JobStatus::Queued;
        let mut why = Why::new(status, Some(name.into()));
        self.predictor()
            .fill_position(&mut why, &subject.job, waits);
        if waits && why.behind.is_none() {
            why.waits_for = Some(subject.gate);
        }
        self.predictor().fill_prediction(&mut why, &subject);
        if let JobStatus::Starting { attempt, .. } = why.status
            && (submission.attributes.contains(&Attribute::Confirm)
                || subject.job.interned.spec.executor == Executor::Cluster)
        {
            why.status = JobStatus::Active {
                attempt,
                worker: None,
            };
        }
        Ok(why)
    }

    /// If a tick is overdue and competing jobs wait, what they leave is unknown until it is
    /// applied. The submission is then evaluated at the state's timestamp, as if it had arrived before
    /// the tick.
    fn evaluation_time(self, subject: &Subject<'_>) -> Instant {
        let is_tick_due = self
            .state
            .next_deadline()
            .is_some_and(|next| next <= subject.at);
        let others_wait = self.state.waiters.waiting_in(subject.job.pool) > 0
            || self
                .contention()
                .has_queued_contenders(subject.job.pool, &subject.job.interned);
        if is_tick_due && others_wait {
            self.state.now()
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
            None if subject.job.interned.spec.executor != Executor::Worker => Ok(None),
            None => Ok(self
                .state
                .gates()
                .pick(&subject.job.interned, 0)
                .or_else(|| self.state.waiters_view().reserved_worker_for(&subject.job))),
        };
        let head_blocker =
            |head: &Applicant| self.predictor().head_blocker(subject, head, subject.at);
        match self
            .state
            .waiters_view()
            .decide(&subject.job, found, head_blocker)
        {
            Decision::Start(worker) => JobStatus::Starting {
                attempt: 1,
                // The choice of `random` depends on the future log index (S18).
                worker: worker
                    .filter(|_| subject.job.interned.spec.algo != Algo::Random)
                    .and_then(|worker| {
                        let worker = self.state.fleet.get(worker)?;
                        Some(worker.definition.id.clone())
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
