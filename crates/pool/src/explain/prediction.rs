//! Predicts when a waiting job starts or is aborted.
//!
//! The time is exact if no queued or delayed job can go first or take what this job needs.
//! Otherwise it is a lower bound, and the job may instead be aborted by a contended `skip` bucket.
//! There is no time if something else must happen first. For a job behind the head,
//! [`super::backlog`] raises the bound by the costs ahead.
//!
//! Predictions assume that only time passes. A submission, completion, requeue, lease expiry, reset or
//! override can move them in either direction.

use crate::explain::backlog::Backlog;
use crate::explain::contention::{Contender, Contention};
use crate::explain::forecast::{Forecast, Prediction};
use crate::explain::openings::Forecaster;
use crate::explain::report::Why;
use crate::model::job_spec::next_retry;
use crate::model::outcome::{JobStatus, Reason};
use crate::model::scope::Gate;
use crate::model::time::{Calendar, Instant};
use crate::parts::gates::{Applicant, Blocked, Gates};
use crate::parts::jobs::Timer;
use crate::parts::waiters::{Decision, Status, Waiters};
use crate::query::QueryView;

/// The real or hypothetical job to predict for, as of `at`.
pub(super) struct Subject<'a> {
    pub(super) job: Applicant,
    /// The name of its pool.
    pub(super) name: &'a str,
    /// The gate that the job waits for, if it is the head.
    pub(super) gate: Gate,
    /// The due time, if the job is delayed.
    pub(super) due: Option<Instant>,
    pub(super) at: Instant,
    pub(super) calendar: Calendar<'a>,
    /// When its queue timeout ends (S88).
    pub(super) deadline: Option<Instant>,
}

impl Subject<'_> {
    pub(super) fn contender(&self) -> Contender<'_> {
        Contender {
            pool: self.job.pool,
            interned: &self.job.interned,
            order: self.job.order,
            due: self.due,
            has_options: self.job.is_ranked(),
        }
    }

    /// Returns `None` if this reason is not retried (S49).
    pub(super) fn first_retry_delay_s(&self, reason: Reason) -> Option<u64> {
        let retry = self.job.interned.rules.retry?;
        let (_, delay_s) = next_retry(0, retry, Err(reason))?;
        Some(delay_s)
    }
}

/// Explains why one job waits, and predicts when it starts or is aborted.
#[derive(Clone, Copy)]
pub(super) struct Predictor<'a> {
    pub(super) gates: Gates<'a>,
    pub(super) waiters: &'a Waiters,
    pub(super) query: QueryView<'a>,
}

impl<'a> Predictor<'a> {
    pub(super) fn new(query: QueryView<'a>) -> Self {
        Self {
            gates: query.gates,
            waiters: query.waiters,
            query,
        }
    }

    fn backlog(self) -> Backlog<'a> {
        Backlog::new(self.query)
    }

    pub(super) fn contention(self) -> Contention<'a> {
        Contention::new(self.query.waiters_view())
    }

    fn forecaster(self) -> Forecaster<'a> {
        Forecaster::new(self.query.waiters_view())
    }

    /// The first gate that will block the queue's head at `at`.
    pub(super) fn head_blocker(
        self,
        subject: &Subject<'_>,
        head: &Applicant,
        at: Instant,
    ) -> Option<Blocked> {
        let forecast =
            self.forecaster()
                .forecast_after(&subject.job, head, 0, subject.at, subject.calendar);
        forecast.first_blocked(at)
    }

    /// Fills in the gates and the predicted start or abort.
    pub(super) fn fill_prediction(self, why: &mut Why<'a>, subject: &Subject<'_>) {
        let forecast = self
            .forecaster()
            .forecast(&subject.job, 0, subject.at, subject.calendar);
        why.gates = self.gate_views(subject, &forecast);
        self.fill_times(why, subject, &forecast);
        if why.earliest.is_some() && why.position.is_some_and(|ahead| ahead > 0) {
            why.earliest = why
                .earliest
                .max(self.backlog().earliest_after_backlog(subject));
        }
        // Only a queued job times out, so a retry is evaluated even if it is due after the deadline.
        let from = subject.due.map_or(subject.at, |due| due.max(subject.at));
        let Some(deadline) = subject.deadline.map(|deadline| deadline.max(from)) else {
            return;
        };
        why.aborts.take_if(|(at, _)| *at > deadline);
        if why.earliest.take_if(|at| *at > deadline).is_some() {
            let blocked = forecast.first_blocked(deadline).filter(|_| why.is_exact);
            why.aborts = blocked.map(|blocked| (deadline, blocked.reason()));
            why.is_exact = false;
        }
    }

    fn fill_times(self, why: &mut Why<'_>, subject: &Subject<'_>, forecast: &Forecast) {
        match why.status {
            JobStatus::Starting { .. } => {
                (why.earliest, why.is_exact) = (Some(subject.at), true);
                return;
            }
            JobStatus::Delayed | JobStatus::Queued => {}
            JobStatus::Active { .. } | JobStatus::Complete { .. } | JobStatus::Aborted { .. } => {
                return;
            }
        }
        why.event_is_missing = forecast.event_is_missing();
        let is_evaluated_now =
            subject.due.is_none() && self.gates.jobs.get(subject.job.number()).is_none();
        let loosened = self
            .forecaster()
            .without_windows_of_takes(forecast, subject.at)
            .filter(|_| !is_evaluated_now);
        if loosened.is_some() || self.takes_turns(subject) {
            // Other heads or takes decide the outcome, so only the job's own gates bound the time.
            let forecast = loosened.as_ref().unwrap_or(forecast);
            let from = subject.due.map_or(subject.at, |due| due.max(subject.at));
            why.earliest = self.forecaster().optimistic(forecast).all_open(from);
            return;
        }
        let predict = |forecast: &Forecast| match subject.due {
            Some(due) => self.predict_when_due(forecast, subject, due.max(subject.at)),
            None => Some(forecast.predict(subject.at, subject.gate, subject.job.is_requeued)),
        };
        let is_followed = subject.due.is_some() || why.behind.is_none();
        let Some(predicted) = is_followed.then(|| predict(forecast)).flatten() else {
            if !why.event_is_missing {
                why.earliest = self.earliest_behind_head(subject);
            }
            return;
        };
        // If the queue changes before the job is due, its admission may change too.
        let is_settled = subject.due.is_none_or(|due| self.queue_stays(subject, due));
        let is_certain = |at| {
            is_settled
                && !self.contention().buckets_are_contested(
                    subject.contender(),
                    forecast,
                    subject.at,
                    at,
                )
                && !self.contention().has_delayed_contenders(
                    subject.contender(),
                    forecast,
                    subject.at,
                    at,
                )
        };
        match predicted {
            Prediction::Starts(at) => {
                why.is_exact = is_certain(at)
                    && !self
                        .contention()
                        .workers_are_contested(subject.job.pool, &subject.job.interned);
                let sooner = match predict(&self.forecaster().optimistic(forecast)) {
                    Some(Prediction::Starts(sooner)) if !why.is_exact => sooner.min(at),
                    _ => at,
                };
                why.earliest = Some(sooner);
            }
            Prediction::Aborted(at, reason) => {
                why.aborts = is_certain(at).then_some((at, reason));
            }
            Prediction::Waits => {}
        }
    }

    /// Whether managed heads of other queues share the job's pool, queue or gates (S64, S69).
    fn takes_turns(self, subject: &Subject<'_>) -> bool {
        let Subject { job, .. } = subject;
        let in_queue = self
            .waiters
            .jobs_in(&job.queue)
            .map_or(0, |jobs| jobs.len());
        let is_queued = self.gates.jobs.get(job.number()).is_some() && subject.due.is_none();
        let has_neighbours = match job.queue.owner.pool() {
            Some(pool) => self.waiters.waiting_in(pool) > in_queue,
            None => in_queue > usize::from(is_queued),
        };
        let head = self.waiters.managed().get(job.number());
        // The jobs ahead may time out at any gate (S88).
        let may_move_up =
            !self.waiters.queue_deadlines().is_empty() && in_queue > usize::from(is_queued);
        has_neighbours
            || may_move_up
            || self.event_is_contested(subject)
            || self.contention().relatives_have_waiters(job.pool)
            || self.contention().is_paced(job, subject.at)
            || self.contention().may_pass_over(job)
            || self
                .query
                .waiters_view()
                .blocking_hold(job, subject.at)
                .is_some()
            || self.contention().may_meet_reservation(job)
            || head.is_some_and(|head| head.status == Status::Due)
    }

    /// Whether jobs outside the job's queue may take the slots of its event (S182).
    fn event_is_contested(self, subject: &Subject<'_>) -> bool {
        let job = &subject.job;
        let mut queues =
            (job.interned.event.iter()).flat_map(|event| self.waiters.queues_of_event(event));
        self.gates.event_max(job).is_some()
            && (queues.any(|queue| *queue != job.queue) || self.others_fall_due(subject))
    }

    /// Predicts admission at `due`, assuming an unchanged queue (S16). Returns `None` if the job
    /// queues behind others.
    fn predict_when_due(
        self,
        forecast: &Forecast,
        subject: &Subject<'_>,
        due: Instant,
    ) -> Option<Prediction> {
        if forecast.event_is_missing() {
            return Some(Prediction::Aborted(due, Reason::EventMissing));
        }
        let found = forecast.first_blocked(due).map_or(Ok(None), Err);
        let mut is_reason_known = true;
        let head_blocker = |head: &Applicant| {
            // Competing jobs may close a different gate by then.
            let mut both = [head, &subject.job].into_iter();
            is_reason_known = !both.any(|job| {
                let wants = Contender {
                    interned: &job.interned,
                    has_options: job.is_ranked(),
                    ..subject.contender()
                };
                self.contention()
                    .has_queued_contenders(subject.job.pool, &job.interned)
                    || self
                        .contention()
                        .has_delayed_contenders(wants, forecast, subject.at, due)
            });
            self.head_blocker(subject, head, due)
        };
        match self
            .query
            .waiters_view()
            .decide(&subject.job, found, head_blocker)
        {
            Decision::Start(_) => Some(Prediction::Starts(due)),
            Decision::Queue(blocked) => {
                let first = self
                    .waiters
                    .jobs_in(&subject.job.queue)
                    .and_then(|jobs| jobs.first());
                let gate = blocked.map_or(Gate::Due, |it| forecast.awaited(it.gate, due));
                let is_first = first.is_none_or(|first| first > subject.job.order);
                is_first.then(|| forecast.predict(due, gate, subject.job.is_requeued))
            }
            Decision::TimeOut(_) if !is_reason_known => Some(Prediction::Waits),
            Decision::TimeOut(reason) => Some(Prediction::Aborted(due, reason)),
            Decision::Abort(reason) => match subject.first_retry_delay_s(reason) {
                // The job is retried, but time alone provides no worker.
                Some(_) => Some(Prediction::Waits),
                None if !is_reason_known => Some(Prediction::Waits),
                None => Some(Prediction::Aborted(due, reason)),
            },
        }
    }

    /// Whether no job leaves the pool's queue by `until`.
    fn queue_stays(self, subject: &Subject<'_>, until: Instant) -> bool {
        self.head_leaves(subject).is_none_or(|(at, _)| at > until)
    }

    /// The earliest time that the head leaves the queue, and the slots that it takes (0 or 1).
    /// Returns `None` if there is no head or it waits indefinitely.
    fn head_leaves(self, subject: &Subject<'_>) -> Option<(Instant, u32)> {
        let (head, gate) = self.query.waiters_view().head_of(&subject.job.queue)?;
        let job = self.gates.applicant(head)?;
        let forecast = self
            .forecaster()
            .forecast(&job, 0, subject.at, subject.calendar);
        if self
            .forecaster()
            .without_windows_of_takes(&forecast, subject.at)
            .is_some()
        {
            return Some((subject.at, 0));
        }
        let is_skipped = !job.is_requeued && job.interned.may_be_skipped();
        if (is_skipped || forecast.event_is_missing()) && self.others_fall_due(subject) {
            // A delayed job may overtake the head or use its rate, and so abort it at any time.
            return Some((subject.at, 0));
        }
        if !job.is_requeued
            && self
                .contention()
                .others_may_cause_skip(job.pool, &job.interned)
        {
            // Other jobs may exhaust a `skip` bucket before the head's next evaluation.
            return forecast
                .opens(gate)
                .next_wakeup(subject.at)
                .map(|at| (at, 0));
        }
        match forecast.predict(subject.at, gate, job.is_requeued) {
            Prediction::Starts(at) => Some((at, 1)),
            Prediction::Aborted(at, _) => Some((at, 0)),
            Prediction::Waits => None,
        }
    }

    /// Whether any other job is delayed.
    fn others_fall_due(self, subject: &Subject<'_>) -> bool {
        let own = subject.job.number();
        let mut first = self
            .gates
            .jobs
            .states()
            .deadlines(Timer::Delay)
            .iter()
            .take(2);
        first.any(|(_, number)| *number != own)
    }

    /// A lower bound for a job behind the head, which must leave first and may take a slot.
    fn earliest_behind_head(self, subject: &Subject<'_>) -> Option<Instant> {
        let (leaves_at, starts) = self.head_leaves(subject)?;
        let forecast =
            self.forecaster()
                .forecast(&subject.job, starts, subject.at, subject.calendar);
        self.forecaster()
            .optimistic(&forecast)
            .all_open(subject.due.map_or(leaves_at, |due| due.max(leaves_at)))
    }
}
