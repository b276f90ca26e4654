//! Sends polls and applies their responses.

use std::fmt::Display;
use std::future::Future;
use std::time::Duration;

use fermata_api::bounds::{DURATION_S_MAX, POLL_WAIT_MS_MAX};
use fermata_api::jobs::JobState;
use fermata_api::problem::{ErrorCode, ProblemDetails};
use fermata_api::servers::{AttemptRef, AttemptResult, JobOffer, PollResponse, WorkerPoll};
use fermata_api::trace::PollTraces;
use tokio::time::{Instant, sleep};
use tracing::{debug, info, warn};

use super::{EventLoop, PollKind, TaskOutput};
use crate::endpoints::report::{has_report, may_reject_report};
use crate::error::ClientError;
use crate::transport::RESPONSE_TIMEOUT_MIN;
use crate::transport::backoff::{BACKOFF_MIN, jitter};
use crate::worker::handle::WorkerError;
use crate::worker::lease::{Lease, LeaseEnd, Stage};
use crate::worker::run::{Ending, Run};
use crate::worker::shutdown::Phase;

/// Longer leases are clamped to this (S3).
const LEASE_MAX: Duration = Duration::from_secs(DURATION_S_MAX);
/// The maximum delay after a failed poll. It is higher than for other requests, because a thousand
/// workers would burden nodes during an election.
const POLL_BACKOFF_MAX: Duration = Duration::from_secs(1);
/// How long polls must fail before a warning. This covers a failover or a hint to an unreachable
/// node.
const WARN_AFTER: Duration = Duration::from_secs(5);

impl<F, E> EventLoop<F>
where
    F: Fn(Run) -> E + Send + Sync + 'static,
    E: Future<Output = Ending> + Send + 'static,
{
    pub(super) fn send_polls(&mut self) {
        if !self.long_poll.is_taken {
            self.long_poll.is_taken = true;
            // After a failure, skip the wait to renew the lease quickly.
            let wait = if self.failing_since.is_some() {
                Duration::ZERO
            } else {
                self.wait
            };
            // Another poll in flight may return a different lease.
            let is_sole = !self.report.is_taken && self.long_poll.pause.is_zero();
            let lease = self.lease.filter(|_| is_sole);
            let mut poll = self.poll();
            poll.wait_ms = Some(millis(wait));
            poll.lease_ms = lease.map(|lease| millis(lease.ends - lease.sent));
            self.send_poll(PollKind::LongPoll, poll, self.long_poll.pause);
        }
        if !self.report.is_taken && self.has_news() {
            self.report.is_taken = true;
            let mut poll = self.poll();
            poll.wait_ms = Some(0);
            poll.started = self.ledger.confirm();
            poll.completed = self.ledger.completions();
            poll.no_retry = self.declines_to_send();
            let reports = poll.completed.iter().filter(|it| has_report(it));
            self.sent_reports = reports
                .map(|it| AttemptRef {
                    job: it.job.clone(),
                    attempt: it.attempt,
                })
                .collect();
            self.send_poll(PollKind::Report, poll, self.report.pause);
        }
    }

    fn has_news(&self) -> bool {
        self.ledger.has_reports()
            || !self.declines.is_empty()
            || self.shutdown.has_news()
            || self.has_new_progress
    }

    /// Builds the next poll with the attempts currently held.
    fn poll(&mut self) -> WorkerPoll {
        self.polls += 1;
        let mut poll = WorkerPoll::new(self.options.incarnation);
        poll.number = Some(self.polls);
        poll.holds = self.ledger.holds();
        poll.draining = self.shutdown.is_draining();
        poll.requeue = self.recovery.requeues_interrupted;
        poll
    }

    fn send_poll(&mut self, kind: PollKind, mut poll: WorkerPoll, pause: Duration) {
        self.add_live(&mut poll);
        let client = self.client.clone();
        let server = self.options.server.clone();
        let options = client.options();
        let has_short_lease = self.answer_timeout < options.answer_timeout;
        let answer_timeout = match kind {
            // Reports wait for a commit.
            PollKind::Report if !has_short_lease => options.deadline.max(self.answer_timeout),
            _ => self.answer_timeout,
        };
        let registers = self.must_register && kind == PollKind::LongPoll;
        let registration = self
            .recovery
            .registration
            .as_ref()
            .filter(|_| registers)
            .cloned();
        self.tasks.spawn(async move {
            if !pause.is_zero() {
                sleep(jitter(pause)).await;
            }
            let registered = match &registration {
                Some(body) => Box::pin(client.register_worker(&server, body))
                    .await
                    .map(drop),
                None => Ok(()),
            };
            let sent = Instant::now();
            let result = match registered {
                Ok(()) => {
                    client
                        .poll_with_traces(&server, &poll, answer_timeout)
                        .await
                }
                Err(error) => Err(error),
            };
            TaskOutput::Polled {
                kind,
                poll: Box::new(poll),
                sent,
                result,
            }
        });
    }

    pub(super) fn polled(
        &mut self,
        kind: PollKind,
        poll: &WorkerPoll,
        sent: Instant,
        result: Result<(PollResponse, PollTraces), ClientError>,
    ) -> Result<(), WorkerError> {
        if result.is_err() && !poll.progress.is_empty() {
            self.forget_sent_progress();
        }
        let made_progress = match result {
            Ok((answer, traces)) => {
                self.denials.clear();
                self.must_register = false;
                // Recovery counts as progress, so the next poll needs no backoff.
                let was_failing = self.failing_since.take().is_some();
                if std::mem::take(&mut self.has_warned) {
                    info!("polling recovered");
                }
                let had_news = self.shutdown.acknowledged(poll) || !poll.progress.is_empty();
                self.on_response(sent, answer, &traces) || was_failing || had_news
            }
            // Escaping can make output too large for a proxy, which must not hold up the reports.
            Err(error) if !poll.output.is_empty() && is_too_large(&error) => {
                self.followed.retain(|_| false);
                true
            }
            Err(error) => match error.into_problem() {
                Ok(problem)
                    if problem.code == ErrorCode::UnknownServer && self.on_unknown_server(sent) =>
                {
                    false
                }
                Ok(problem) => self.on_rejection(kind, *problem)?,
                Err(error) if self.denials.record(&error) => {
                    return Err(WorkerError::Denied(error));
                }
                Err(error @ (ClientError::InvalidRequest(_) | ClientError::InvalidUrl { .. })) => {
                    return Err(WorkerError::Invalid(error));
                }
                Err(error) => {
                    self.failed(&error);
                    false
                }
            },
        };
        // A poll that waited needs no backoff even without progress, as when a stop order is
        // repeated.
        let held_for = (self.wait / 2).min(POLL_BACKOFF_MAX);
        let was_held =
            kind == PollKind::LongPoll && !self.wait.is_zero() && sent.elapsed() >= held_for;
        let poll = match kind {
            PollKind::LongPoll => &mut self.long_poll,
            PollKind::Report => &mut self.report,
        };
        poll.is_taken = false;
        poll.pause = if made_progress || was_held {
            Duration::ZERO
        } else {
            (poll.pause * 2).clamp(BACKOFF_MIN, POLL_BACKOFF_MAX)
        };
        self.forget_offers();
        Ok(())
    }

    /// Handles a rejected poll. Returns whether it made progress.
    fn on_rejection(
        &mut self,
        kind: PollKind,
        problem: ProblemDetails,
    ) -> Result<bool, WorkerError> {
        if problem.code == ErrorCode::Superseded {
            return Err(WorkerError::Superseded(Box::new(problem)));
        }
        if kind == PollKind::Report
            && may_reject_report(problem.code)
            && !self.sent_reports.is_empty()
        {
            for attempt in std::mem::take(&mut self.sent_reports) {
                self.reduce_report(&attempt, &problem);
            }
            return Ok(true);
        }
        if !self.is_recoverable(problem.code) {
            return Err(WorkerError::Refused(Box::new(problem)));
        }
        self.denials.clear();
        self.failed(&problem.into());
        Ok(false)
    }

    /// Returns whether the worker continues. Only an offline worker expires (S77), so one that was
    /// renewed recently has been deleted on purpose.
    fn on_unknown_server(&mut self, sent: Instant) -> bool {
        let Some(lease) = self.lease.filter(|_| self.recovery.registration.is_some()) else {
            return false;
        };
        if sent < lease.sent {
            // The worker may have been registered since. The next poll will tell.
            return true;
        }
        let was_offline = lease.sent.elapsed() >= self.server_timeout;
        if was_offline && !std::mem::replace(&mut self.must_register, true) {
            warn!("the server was removed while it was offline; registering it again");
        }
        was_offline
    }

    /// Whether the worker continues after a poll is rejected with this code.
    fn is_recoverable(&self, code: ErrorCode) -> bool {
        match code {
            // Only this poll is affected, so running jobs continue.
            ErrorCode::BodyTooLarge | ErrorCode::RateLimited => true,
            // Running jobs may finish while the lease lasts.
            ErrorCode::WrongCluster => self.lease.is_some_and(|it| it.stage != Stage::Dropped),
            _ => false,
        }
    }

    /// Prepares a completion to be sent again with less of its report. Returns false if it had none.
    fn reduce_report(&mut self, attempt: &AttemptRef, error: &dyn Display) -> bool {
        let is_reduced = self.ledger.reduce_report(attempt);
        if is_reduced {
            let what = "the cluster rejected a report; resending the completion";
            warn!(job = attempt.job, attempt = attempt.attempt, %error, "{what}");
        }
        is_reduced
    }

    /// Records a failed poll, and warns once if failures persist.
    fn failed(&mut self, error: &ClientError) {
        let cause = error.cause().map_or(error as &dyn Display, |cause| cause);
        let since = *self.failing_since.get_or_insert_with(Instant::now);
        if !self.has_warned && since.elapsed() >= WARN_AFTER {
            self.has_warned = true;
            warn!(%cause, "polls are failing; retrying");
        } else {
            debug!(%cause, "poll failed");
        }
    }

    /// Applies a poll response. Returns whether it made progress.
    fn on_response(&mut self, sent: Instant, answer: PollResponse, traces: &PollTraces) -> bool {
        let length = Duration::from_millis(answer.lease_ms).min(LEASE_MAX);
        let lease = Lease::new(sent, length, self.options.kill_margin);
        if Instant::now() >= lease.kills {
            warn!("ignoring a poll response whose lease has already expired");
            return false;
        }
        let mut made_progress = self.lease.is_none();
        if self.lease.is_none_or(|old| old.sent < sent) {
            self.lease = Some(lease);
            let Lease { kills, ends, .. } = lease;
            self.lease_sender
                .send_replace(Some(LeaseEnd { kills, ends }));
        }
        self.server_timeout = Duration::from_millis(answer.server_timeout_ms);
        let wait_ms = (answer.server_timeout_ms / 3).min(POLL_WAIT_MS_MAX);
        self.wait = Duration::from_millis(wait_ms);
        let answer_timeout = self.client.options().answer_timeout;
        self.answer_timeout = answer_timeout.min(self.wait.max(RESPONSE_TIMEOUT_MIN));
        for result in answer.completed {
            made_progress |= self.on_completion_result(&result);
        }
        for result in answer.no_retry {
            made_progress |= self.on_decline_result(&result);
        }
        for result in answer.started {
            made_progress |= self.on_confirmation_result(&result, traces);
        }
        for order in answer.stop {
            let attempt = AttemptRef {
                job: order.job,
                attempt: order.attempt,
            };
            made_progress |= self.ordered_to_stop(&attempt, order.reason);
        }
        if answer.drain && !self.shutdown.is_draining() {
            info!("the cluster requested a drain");
            self.enter(Phase::Draining);
            made_progress = true;
        }
        if answer.standby && !self.is_on_standby {
            warn!("waiting until the previous worker with this id has drained");
        }
        self.is_on_standby = answer.standby;
        if let Some(offer) = answer.launches.iter().find(|it| !self.takes(it))
            && !self.shutdown.is_draining()
        {
            // Only a drain returns an offer without a failure or a timeout.
            warn!(
                job = offer.job,
                "offered a job outside this worker's events; draining"
            );
            self.foreign_job = Some(offer.job.clone());
            self.enter(Phase::Draining);
        }
        if !self.shutdown.is_draining() {
            made_progress |= self.ledger.offered(answer.launches);
        }
        made_progress | self.follow(answer.follow)
    }

    fn takes(&self, offer: &JobOffer) -> bool {
        let registration = self.recovery.registration.as_ref();
        let events = registration
            .and_then(|it| it.events.as_deref())
            .unwrap_or_default();
        events.is_empty()
            || offer
                .event
                .as_ref()
                .is_some_and(|event| events.contains(event))
    }

    /// Returns whether the result is definite. That counts as progress even if a stop order has
    /// already removed the attempt.
    fn on_completion_result(&mut self, result: &AttemptResult) -> bool {
        match result.error {
            None => {}
            Some(
                code @ (ErrorCode::StaleAttempt
                | ErrorCode::Final
                | ErrorCode::UnknownJob
                | ErrorCode::NotActive),
            ) => {
                let what = "completion rejected or already recorded";
                warn!(job = result.job, attempt = result.attempt, %code, "{what}");
            }
            Some(code) if may_reject_report(code) => {
                return self.reduce_report(&attempt_of(result), &code);
            }
            Some(_) => return false,
        }
        let attempt = attempt_of(result);
        // A job that failed instead has ended, or is delayed until its retry.
        let is_requeued = matches!(
            result.state,
            Some(JobState::Queued | JobState::Starting | JobState::Active)
        );
        if self.shutdown.requeueing.remove(&attempt) && is_requeued {
            self.shutdown.stopped -= 1;
        }
        self.ledger.acknowledged(&attempt);
        true
    }

    fn on_confirmation_result(&mut self, result: &AttemptResult, traces: &PollTraces) -> bool {
        let attempt = attempt_of(result);
        match (result.error, result.state) {
            (None, Some(JobState::Active)) => self.execute(&attempt, traces),
            (Some(ErrorCode::StaleAttempt | ErrorCode::Final | ErrorCode::UnknownJob), _) => {
                info!(
                    job = attempt.job,
                    attempt = attempt.attempt,
                    "confirmation rejected; skipping the attempt"
                );
                self.ledger.discard(&attempt)
            }
            _ => false,
        }
    }
}

/// A proxy's rejection has no error code.
fn is_too_large(error: &ClientError) -> bool {
    error.code() == Some(ErrorCode::BodyTooLarge)
        || matches!(error, ClientError::Unexpected { status: 413, .. })
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

pub(super) fn attempt_of(result: &AttemptResult) -> AttemptRef {
    AttemptRef {
        job: result.job.clone(),
        attempt: result.attempt,
    }
}
