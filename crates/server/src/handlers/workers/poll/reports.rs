//! Commits a poll's flags, confirmations and completions.
//!
//! They form one proposal, in that order. The commit confirms the leader, so it also renews the
//! lease. Reports are idempotent (S40), so a worker resends a failed poll in full.

use std::collections::HashSet;

use fermata_api::jobs::JobState;
use fermata_api::problem::{ErrorCode, ProblemDetails};
use fermata_api::servers::{AttemptRef, AttemptResult, CompletedAttempt};
use fermata_pool::attribute::Attribute;
use fermata_pool::command::Command;
use fermata_pool::format::{FINISHED_WORK, TASK_VERSIONS};
use fermata_pool::outcome::{JobStatus, Outcome, Refusal};
use fermata_replica::WorkerLease;
use tokio::time::timeout_at;

use super::attempt_of;
use crate::convert::repairs::Repairs;
use crate::convert::{from_api, rejections, reports, to_api};
use crate::handlers::jobs::attempts::NotReady;
use crate::protocol::principal::Principal;
use crate::protocol::response::ApiError;
use crate::state::polls::Poll;
use crate::state::{AppState, unexpected};

/// Confirmations and completions, each with its command.
pub(super) struct Reports {
    /// What the poll changes about its worker: that it drains or is busy, and which attempts may or must be requeued.
    pub(super) status: Vec<Command>,
    started: Vec<(AttemptRef, Command)>,
    completed: Vec<(AttemptRef, Command)>,
    /// How many further jobs the worker may hold.
    pub(super) ahead: Option<Command>,
    /// Whether each completion is a success, or `None` if it says nothing about the worker's health.
    successes: Vec<Option<bool>>,
    /// The warnings about each completion.
    warnings: Vec<Vec<String>>,
    /// The size of the descriptions and values.
    bytes: usize,
}

/// The renewed lease and one result per report, in request order.
pub(super) struct Renewal {
    pub(super) lease: WorkerLease,
    pub(super) started: Vec<AttemptResult>,
    pub(super) completed: Vec<AttemptResult>,
    pub(super) no_retry: Vec<AttemptResult>,
}

impl Renewal {
    pub(super) fn without_reports(lease: WorkerLease) -> Self {
        Self {
            lease,
            started: Vec::new(),
            completed: Vec::new(),
            no_retry: Vec::new(),
        }
    }

    /// Whether the worker is waiting for any result.
    pub(super) fn has_results(&self) -> bool {
        !self.started.is_empty() || !self.completed.is_empty()
    }
}

impl Reports {
    /// Validates the reports and converts them to commands.
    pub(super) fn read(
        poll: &Poll,
        started: Vec<AttemptRef>,
        completed: Vec<CompletedAttempt>,
        sender: impl Fn(&[Attribute]) -> Option<Attribute>,
        format: u32,
    ) -> Result<Self, ProblemDetails> {
        let mut reports = Self {
            status: Vec::new(),
            started: Vec::with_capacity(started.len()),
            completed: Vec::with_capacity(completed.len()),
            ahead: None,
            successes: Vec::with_capacity(completed.len()),
            warnings: Vec::with_capacity(completed.len()),
            bytes: 0,
        };
        for (position, confirmed) in started.into_iter().enumerate() {
            let command = Command::Started {
                job: from_api::id(&format!("started[{position}].job"), &confirmed.job)?,
                attempt: confirmed.attempt,
                from: Some(poll.holder.clone()),
            };
            reports.started.push((confirmed, command));
        }
        for (position, mut ended) in completed.into_iter().enumerate() {
            let field = format!("completed[{position}]");
            let attempt = attempt_of(&ended);
            let (description, cost) = (&mut ended.description, &mut ended.cost);
            let repairs = Repairs::of(ended.code, description, cost, &mut ended.throttled);
            reports.warnings.push(repairs.0);
            reports.bytes += ended.description.as_ref().map_or(0, String::len);
            reports.bytes += ended.value.as_ref().map_or(0, |it| it.as_json().len());
            let is_result = ended.throttled.is_none() && !ended.requeue && !ended.unsupported;
            reports.successes.push(is_result.then_some(ended.code == 0));
            let tenant_only = reports::tenant_only(ended.throttled.as_ref());
            let report = reports::report(ended.cost, ended.throttled);
            let mut attributes = report.into_attributes();
            attributes.extend(tenant_only);
            attributes.extend(reports::no_retry(ended.retry));
            attributes.extend(ended.requeue.then_some(Attribute::Interrupted));
            attributes.extend(sender(&attributes));
            attributes.extend(reports::output(
                ended.value,
                ended.value_error,
                ended.children,
            ));
            let has_finished = ended.finished && format >= FINISHED_WORK;
            attributes.extend(has_finished.then_some(Attribute::Finished));
            let is_unsupported = ended.unsupported && format >= TASK_VERSIONS;
            attributes.extend(is_unsupported.then_some(Attribute::Unsupported));
            attributes.extend((ended.take_next && poll.takes_next).then_some(Attribute::TakeNext));
            let command = Command::Completed {
                job: from_api::id(&format!("{field}.job"), &ended.job)?,
                attempt: attempt.attempt,
                code: ended.code,
                description: reports::description(
                    &format!("{field}.description"),
                    ended.description,
                    ended.code,
                )?,
                from: Some(poll.holder.clone()),
            };
            let command = command.with(attributes);
            reports.completed.push((attempt, command));
        }
        Ok(reports)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    fn len(&self) -> usize {
        self.status.len() + self.started.len() + self.completed.len() + self.ahead.iter().len()
    }
}

impl AppState {
    /// Like [`Self::commit_reports`], within the owner's share of the proposal queue. A job that
    /// the sender does not see is reported as unknown (S113).
    pub(super) async fn commit_reports_of(
        &self,
        principal: &Principal,
        poll: &Poll,
        reports: Reports,
    ) -> Result<Renewal, ApiError> {
        let _share = self
            .capacity
            .reserve_commands(principal, reports.len(), reports.bytes)?;
        let visibility = principal.visibility();
        let mut hidden = HashSet::new();
        if !visibility.is_all() {
            let reported = reports.started.iter().chain(&reports.completed);
            let jobs = reported.map(|(attempt, _)| &attempt.job);
            self.replica.read(|state| {
                hidden.extend(
                    jobs.filter(|id| !visibility.sees_job_id(state, id))
                        .cloned(),
                );
            });
        }
        let mut renewal = self.commit_reports(poll, reports).await?;
        let results = renewal.started.iter_mut().chain(&mut renewal.completed);
        for result in results.filter(|it| hidden.contains(&it.job)) {
            (result.state, result.error) = (None, Some(ErrorCode::UnknownJob));
        }
        Ok(renewal)
    }

    /// Commits the reports and renews the lease (S41). Confirmations that are not ready get an
    /// error and stay out of the log.
    async fn commit_reports(&self, poll: &Poll, reports: Reports) -> Result<Renewal, ApiError> {
        // Every offered attempt started in this term or an earlier one.
        let not_ready: Vec<Option<NotReady>> = self.replica.read(|state| {
            let confirmed = reports.started.iter().map(|(attempt, _)| attempt);
            let not_ready = confirmed
                .map(|AttemptRef { job, attempt }| self.not_ready(state, poll.term, job, *attempt));
            not_ready.collect()
        });
        let (status_len, ahead_len) = (reports.status.len(), reports.ahead.iter().len());
        let (started, confirmations): (Vec<_>, Vec<_>) = reports.started.into_iter().unzip();
        let (completed, ends): (Vec<_>, Vec<_>) = reports.completed.into_iter().unzip();
        let ready = confirmations.into_iter().zip(&not_ready);
        let ready = ready.filter_map(|(command, not_ready)| not_ready.is_none().then_some(command));
        let commands: Vec<Command> = reports
            .status
            .into_iter()
            .chain(ready)
            .chain(ends)
            .chain(reports.ahead)
            .collect();
        let late = if commands.is_empty() {
            ApiError::quorum_timeout
        } else {
            ApiError::unknown
        };
        let reporting = self.replica.worker_reported(poll.holder.clone(), commands);
        let (lease, outcomes) = timeout_at(poll.hold.deadline.at, reporting)
            .await
            .map_err(|_| late())??;
        let ends = &outcomes[outcomes.len().saturating_sub(completed.len() + ahead_len)..];
        let results = ends.iter().zip(reports.successes);
        let results =
            results.filter_map(|(outcome, success)| success.filter(|_| is_own_result(outcome)));
        self.polls.record_results(poll, &Vec::from_iter(results));
        let mut outcomes = outcomes.into_iter();
        for outcome in outcomes.by_ref().take(status_len) {
            // An attempt that declined its retry may have ended meanwhile, which is no error.
            if let Outcome::Refused(
                refusal @ (Refusal::Superseded | Refusal::UnknownWorker { .. }),
            ) = outcome
            {
                return Err(rejections::refusal(refusal).into());
            }
        }
        let mut result = |attempt: AttemptRef| match outcomes.next() {
            Some(outcome) => self.result(attempt, outcome),
            None => Err(ApiError::unknown()),
        };
        let confirmed = started.into_iter().zip(not_ready);
        let confirmed = confirmed.map(|(attempt, not_ready)| match not_ready {
            None => result(attempt),
            Some(NotReady::Pending) => Ok(pending(attempt)),
            Some(NotReady::NotStarted(refusal)) => self.result(attempt, Outcome::Refused(refusal)),
        });
        let started = confirmed.collect::<Result<_, _>>()?;
        let completed = completed.into_iter().zip(reports.warnings);
        let completed = completed
            .map(|(attempt, warnings)| result(attempt).map(|it| AttemptResult { warnings, ..it }));
        Ok(Renewal {
            lease,
            started,
            completed: completed.collect::<Result<_, _>>()?,
            no_retry: Vec::new(),
        })
    }

    fn result(&self, attempt: AttemptRef, outcome: Outcome) -> Result<AttemptResult, ApiError> {
        let (state, error) = match outcome {
            Outcome::Job(outcome) => (Some(to_api::job_status(&outcome.status)), None),
            Outcome::Refused(refusal) => {
                let status = self
                    .replica
                    .read(|cluster_state| cluster_state.job_status(&attempt.job));
                let state = status.as_ref().map(to_api::job_status);
                (state, Some(rejections::code(&refusal)))
            }
            outcome @ (Outcome::Done | Outcome::Stored { .. }) => return Err(unexpected(&outcome)),
        };
        Ok(AttemptResult {
            job: attempt.job,
            attempt: attempt.attempt,
            state,
            error,
            warnings: Vec::new(),
        })
    }
}

/// Whether a completion is new, and not that of a job that was told to stop.
fn is_own_result(outcome: &Outcome) -> bool {
    matches!(outcome, Outcome::Job(it) if !it.repeated && !matches!(it.status, JobStatus::Aborted { .. }))
}

/// The result of a confirmation that arrived before the start action finished.
fn pending(attempt: AttemptRef) -> AttemptResult {
    AttemptResult {
        job: attempt.job,
        attempt: attempt.attempt,
        state: Some(JobState::Starting),
        error: Some(ErrorCode::StartActionPending),
        warnings: Vec::new(),
    }
}
