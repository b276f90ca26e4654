//! Runs the requests that may be items of a batch. On its own route, such a request is a batch of
//! one.
//!
//! Each operation is *prepared*, which authorizes it and yields its command. The commands are then
//! proposed together, and each outcome is *finished* into a [`Reply`]. Both steps are in the
//! resource's directory, `jobs` or `takes`.

use std::mem;
use std::sync::Arc;

use axum::response::Response;
use fermata_api::estimates::Fitted;
use fermata_api::jobs::{AttemptAnswer, CancelOptions, CompletionReport};
use fermata_api::problem::ProblemDetails;
use fermata_pool::attribute::Attribute;
use fermata_pool::command::{Command, PermitBatch};
use fermata_pool::format::FORMAT_SERVED_MIN;
use fermata_pool::outcome::{JobOutcome, Outcome, Refusal};
use fermata_pool::quota::Take;
use futures_util::future::join;
use http::StatusCode;
use tokio::time::timeout_at;

use super::access::ownership::Confirmation;
use super::jobs::attempts::Heartbeat;
use super::jobs::submit::response::Form;
use super::jobs::submit::single::SingleSubmission;
use super::jobs::submit::steps::ProposedSubmission;
use super::jobs::withdraw::Withdrawal;
use super::takes::list::TakeList;
use super::takes::quota::{QuotaRequest, SharedUse};
use super::takes::rate::RateResult;
use crate::convert::visibility::Visibility;
use crate::protocol::actor::Actor;
use crate::protocol::deadline::Deadline;
use crate::protocol::principal::Principal;
use crate::protocol::response::{self, ApiError, json};
use crate::state::AppState;
use crate::state::budget::Share;
use crate::state::rejections::Suggestions;

/// A parsed request.
pub(super) enum Operation {
    Submit(SingleSubmission),
    UseQuota(QuotaRequest),
    TakeRate(Take),
    Confirm(Box<str>, u32),
    Heartbeat(Box<str>, Option<u32>),
    Complete(Box<str>, CompletionReport),
    Cancel(Box<str>, CancelOptions),
    Withdraw(Withdrawal),
    Rerun(Box<str>),
}

/// What an operation needs next.
pub(super) enum NextAction {
    Propose(Command, Pending),
    /// Begins again from the state that its last command has left.
    Prepare(Box<Operation>),
    Renew(Heartbeat),
    Verify(Unverified),
    Done(Reply),
}

/// A request with an id that the current state would deny. It may repeat an earlier proposal, so
/// the denial waits until all earlier proposals are applied.
pub(super) enum Unverified {
    Take(QuotaRequest, Arc<SharedUse>),
    TakeList(Box<TakeList>),
}

/// What is needed to finish an operation whose command was proposed.
pub(super) enum Pending {
    Submit(ProposedSubmission),
    /// Has the count of a counted take.
    UseQuota(Arc<SharedUse>, Option<u32>),
    Withdrawal(Arc<SharedUse>, Arc<str>),
    TakeList(Box<TakeList>),
    TakeRate(Take),
    /// The confirmation of this attempt.
    Confirm(Box<str>, u32),
    /// A cancellation of this job, or the completion of this attempt with its warnings.
    End(Box<str>, Option<u32>, Vec<String>),
    /// One step of a permit's withdrawal.
    WithdrawPermit(Withdrawal),
    /// The rerun of this job, with its warning.
    Rerun(Box<str>, Option<String>),
}

/// The result of an operation, from which its response is built.
pub(super) enum Reply {
    Submitted(Submitted),
    /// Has the warnings of a completion.
    Job(Box<str>, Vec<String>),
    /// A new rerun, with its warning.
    Rerun(Arc<str>, Option<String>),
    Attempt(AttemptAnswer),
    /// Has the number of takes granted, if there was a count (S114).
    Charged(Arc<SharedUse>, Option<u32>),
    Denied(Arc<SharedUse>, Arc<ProblemDetails>),
    /// The id of a take that waits its turn.
    Waiting(Arc<str>),
    Rate(Take, RateResult),
    Takes(Box<TakeList>),
}

/// A submission that the pool has applied.
pub(super) struct Submitted {
    pub(super) outcome: JobOutcome,
    /// Whether it joined another job instead of creating one (S101).
    pub(super) has_joined: bool,
    /// What had no effect, such as the params of a submission that joined a job.
    pub(super) warnings: Vec<String>,
    pub(super) fitted: Option<Box<Fitted>>,
}

/// Runs operations of one sender, which share their quorum confirmations and their proposal.
pub(super) struct Runner<'a> {
    pub(super) app: &'a AppState,
    pub(super) principal: &'a Principal,
    /// Where the request came from, for the audit record of a submission that replaces jobs.
    pub(super) origin: Option<&'a Actor>,
    /// Whether the request says that its client generated its IDs (S220).
    pub(super) has_generated_ids: bool,
    pub(super) visibility: Visibility,
    pub(super) deadline: Deadline,
    pub(super) confirmation: Confirmation,
    /// Names the sender as the owner of new jobs.
    pub(super) owner: Option<Attribute>,
    /// The most recent distinct takes and charges.
    pub(super) uses: Vec<Arc<SharedUse>>,
    /// An earlier operation may return units or end a reservation, so the state cannot deny a take.
    pub(super) may_free_quota: bool,
    /// Whether a command was applied or may still be.
    pub(super) has_effect: bool,
    pub(super) suggestions: Suggestions,
    pub(super) body_bytes: usize,
    /// The cluster has at least this format.
    format: u32,
    missing_formats: Vec<(u32, ApiError)>,
}

/// The operations by their next action, each with its position.
#[derive(Default)]
struct Progress {
    commands: Vec<Command>,
    pending: Vec<(usize, Pending)>,
    unprepared: Vec<(usize, Operation)>,
    heartbeats: Vec<(usize, Heartbeat)>,
    unverified: Vec<(usize, Unverified)>,
    replies: Vec<Option<Result<Reply, ApiError>>>,
}

impl Progress {
    fn new(operations: usize) -> Self {
        let mut progress = Self::default();
        progress.replies.resize_with(operations, || None);
        progress
    }

    fn record(&mut self, position: usize, action: Result<NextAction, ApiError>) {
        match action {
            Ok(NextAction::Propose(command, pending)) => {
                self.commands.push(command);
                self.pending.push((position, pending));
            }
            Ok(NextAction::Prepare(operation)) => self.unprepared.push((position, *operation)),
            Ok(NextAction::Renew(heartbeat)) => self.heartbeats.push((position, heartbeat)),
            Ok(NextAction::Verify(request)) => self.unverified.push((position, request)),
            Ok(NextAction::Done(reply)) => self.replies[position] = Some(Ok(reply)),
            Err(error) => self.replies[position] = Some(Err(error)),
        }
    }
}

impl<'a> Runner<'a> {
    /// `body_bytes` counts against the sender's share of the proposal queue.
    pub(super) fn new(
        app: &'a AppState,
        principal: &'a Principal,
        deadline: Deadline,
        body_bytes: usize,
    ) -> Self {
        Self {
            app,
            principal,
            origin: None,
            has_generated_ids: false,
            visibility: principal.visibility(),
            deadline,
            confirmation: Confirmation::new(deadline),
            owner: principal.key_attribute(),
            uses: Vec::new(),
            may_free_quota: false,
            has_effect: false,
            suggestions: Suggestions::ForEachName(Vec::new()),
            body_bytes,
            format: FORMAT_SERVED_MIN,
            missing_formats: Vec::new(),
        }
    }

    /// The attribute of a job or charge whose ID came with the request, unless its client generated that (S220).
    pub(super) fn chosen_id(&self) -> Option<Attribute> {
        (!self.has_generated_ids).then_some(Attribute::ChosenId)
    }

    /// Runs a request on its own route. `form` applies only to a submission.
    pub(super) async fn run_alone(
        &mut self,
        operation: Operation,
        form: Form,
    ) -> Result<Response, ApiError> {
        let mut action = self.prepare(operation).await?;
        // Most requests need one command and nothing else, and so skip the bookkeeping of a list.
        if let NextAction::Propose(command, pending) = action {
            let outcomes = self.propose(vec![command]).await?;
            action = self.finish(pending, &mut outcomes.into_iter())?;
        }
        let reply = match action {
            NextAction::Done(reply) if !matches!(&reply, Reply::Submitted(it) if it.outcome.repeated) => {
                reply
            }
            action => {
                let mut progress = Progress::new(1);
                progress.record(0, Ok(action));
                let reply = Box::pin(self.complete(progress)).await.pop();
                reply.ok_or_else(ApiError::unknown)??
            }
        };
        let (app, visibility) = (self.app, &self.visibility);
        Ok(match reply {
            Reply::Submitted(submitted) => app.respond_to_submission(&submitted, form, visibility),
            Reply::Job(id, warnings) => {
                let mut job = app.job(&id, visibility)?;
                job.warnings = warnings;
                json(StatusCode::OK, &job)
            }
            Reply::Rerun(id, warning) => json(
                StatusCode::CREATED,
                &app.new_rerun(&id, warning, visibility)?,
            ),
            Reply::Attempt(answer) => json(StatusCode::OK, &answer),
            Reply::Charged(it, granted) => app.receipt_response(&it.request, granted),
            Reply::Denied(it, problem) => {
                app.with_quota_headers(&it.request, response::problem(&problem))
            }
            Reply::Waiting(id) => {
                // It was queued, so it is missing only if its retention is over already.
                let job = app.job(&id, visibility).map_err(|_| ApiError::unknown())?;
                json(StatusCode::ACCEPTED, &job)
            }
            Reply::Rate(take, result) => app.rate_response(&take, result),
            Reply::Takes(takes) => takes.into_response(app),
        })
    }

    /// Returns a result for each operation. All are authorized before the first is applied.
    pub(super) async fn run(
        &mut self,
        operations: Vec<Result<Operation, ApiError>>,
    ) -> Vec<Result<Reply, ApiError>> {
        let mut progress = Progress::new(operations.len());
        for (position, operation) in operations.into_iter().enumerate() {
            let action = match operation {
                Ok(operation) => self.prepare(operation).await,
                Err(error) => Err(error),
            };
            progress.record(position, action);
        }
        self.complete(progress).await
    }

    /// Like [`Self::run`] for prepared actions that form one request, so a failed proposal fails them
    /// all. The commands are proposed as they are, under a `share` that the caller has reserved.
    pub(super) async fn run_as_one(
        &mut self,
        actions: Vec<Result<NextAction, ApiError>>,
        share: Option<Share>,
    ) -> Result<Vec<Result<Reply, ApiError>>, ApiError> {
        let mut progress = Progress::new(actions.len());
        for (position, action) in actions.into_iter().enumerate() {
            progress.record(position, action);
        }
        let commands = mem::take(&mut progress.commands);
        let outcomes = self
            .app
            .propose_reserved(self.deadline, commands, share)
            .await?;
        self.finish_all(&mut progress, outcomes);
        Ok(self.complete(progress).await)
    }

    /// Runs the remaining actions, and returns a result for each operation.
    async fn complete(&mut self, mut progress: Progress) -> Vec<Result<Reply, ApiError>> {
        if progress.heartbeats.is_empty() {
            self.commit_all(&mut progress).await;
        } else {
            self.commit_and_renew(&mut progress).await;
        }
        let replies = progress.replies.into_iter();
        let mut replies: Vec<_> = replies
            .map(|reply| reply.unwrap_or_else(|| Err(ApiError::unknown())))
            .collect();
        self.renew_repeated_submissions(&mut replies).await;
        replies
    }

    async fn prepare(&mut self, operation: Operation) -> Result<NextAction, ApiError> {
        let action = match operation {
            Operation::Submit(job_request) => self.prepare_submission(job_request).await?,
            Operation::UseQuota(request) => self.prepare_use(request).await?,
            Operation::TakeRate(take) => self.prepare_rate_take(take).await?,
            Operation::Confirm(job, attempt) => self.prepare_confirmation(job, attempt).await?,
            Operation::Heartbeat(job, attempt) => self.prepare_heartbeat(job, attempt).await?,
            Operation::Complete(job, report) => self.prepare_completion(job, report).await?,
            Operation::Cancel(job, options) => self.prepare_cancel(job, options).await?,
            Operation::Withdraw(withdrawal) => self.prepare_withdrawal(withdrawal).await?,
            Operation::Rerun(job) => self.prepare_rerun(job).await?,
        };
        if let NextAction::Propose(command, pending) = &action {
            self.require_format(command.format()).await?;
            self.may_free_quota |= matches!(pending, Pending::End(..) | Pending::WithdrawPermit(_));
        }
        Ok(action)
    }

    /// Consumes the outcomes of the operation's command.
    fn finish(
        &mut self,
        pending: Pending,
        outcomes: &mut impl Iterator<Item = Outcome>,
    ) -> Result<NextAction, ApiError> {
        let mut outcome = || outcomes.next().ok_or_else(ApiError::unknown);
        match pending {
            Pending::Submit(proposed) => self.finish_submission(proposed, outcome()?),
            Pending::Confirm(job, attempt) => self.finish_confirmation(job, attempt, outcome()?),
            Pending::UseQuota(shared, count) => self.finish_use(shared, count, outcome()?),
            Pending::Withdrawal(shared, id) => {
                outcome().and_then(|_| self.finish_withdrawal(shared, &id))
            }
            Pending::TakeList(takes) => self.finish_take_list(takes, outcomes),
            Pending::TakeRate(take) => self.finish_rate_take(take, outcome()?),
            Pending::End(job, attempt, warnings) => {
                self.finish_end(job, attempt, warnings, outcome()?)
            }
            Pending::WithdrawPermit(withdrawal) => {
                outcome().map(|_| NextAction::Prepare(Box::new(Operation::Withdraw(withdrawal))))
            }
            Pending::Rerun(job, warning) => self.finish_rerun(&job, warning, outcome()?),
        }
    }

    /// Finishes the pending operations with the outcomes of their proposal.
    fn finish_all(&mut self, progress: &mut Progress, outcomes: Vec<Outcome>) {
        let mut outcomes = outcomes.into_iter();
        for (position, pending) in mem::take(&mut progress.pending) {
            progress.record(position, self.finish(pending, &mut outcomes));
        }
    }

    async fn commit_and_renew(&mut self, progress: &mut Progress) {
        let (positions, heartbeats): (Vec<_>, Vec<_>) =
            mem::take(&mut progress.heartbeats).into_iter().unzip();
        let (app, deadline) = (self.app, self.deadline);
        let renewed = app.renew_leases(deadline, &heartbeats);
        let (renewed, ()) = join(renewed, self.commit_all(progress)).await;
        for ((position, heartbeat), renewed) in positions.into_iter().zip(&heartbeats).zip(renewed)
        {
            progress.record(
                position,
                renewed.and_then(|()| self.finish_heartbeat(heartbeat)),
            );
        }
    }

    /// Takes few rounds: a verified take may be a repeat, which may need a withdrawal, and each operation
    /// bounds how often it is prepared again.
    async fn commit_all(&mut self, progress: &mut Progress) {
        loop {
            let has_committed = !progress.commands.is_empty() && self.commit(progress).await;
            if !progress.unverified.is_empty() {
                self.verify(progress, has_committed).await;
            }
            for (position, operation) in mem::take(&mut progress.unprepared) {
                progress.record(position, Box::pin(self.prepare(operation)).await);
            }
            if progress.commands.is_empty() {
                return;
            }
        }
    }

    pub(super) fn reserve_commands(&self, count: usize) -> Result<Option<Share>, ApiError> {
        let capacity = &self.app.capacity;
        capacity.reserve_commands(self.principal, count, self.body_bytes)
    }

    async fn propose(&self, mut commands: Vec<Command>) -> Result<Vec<Outcome>, ApiError> {
        let share = self.reserve_commands(commands.iter().map(Command::items).sum())?;
        let replica = &self.app.replica;
        // With full disks, the submissions of a batch are refused and its completions are not.
        if commands.len() > 1 && !replica.are_disks_full() {
            commands = PermitBatch::combine(commands);
        }
        self.app
            .propose_reserved(self.deadline, commands, share)
            .await
    }

    /// Returns whether the commands were applied.
    async fn commit(&mut self, progress: &mut Progress) -> bool {
        let commands = mem::take(&mut progress.commands);
        let proposed = self.propose(commands).await;
        self.has_effect |= !proposed.as_ref().is_err_and(|error| error.is_no_leader);
        match proposed {
            Ok(outcomes) => {
                self.finish_all(progress, outcomes);
                true
            }
            Err(error) => {
                for (position, _) in mem::take(&mut progress.pending) {
                    progress.record(position, Err(error.clone()));
                }
                false
            }
        }
    }

    /// Waits until earlier proposals are applied by a confirmed leader. A commit proves both.
    async fn verify(&mut self, progress: &mut Progress, has_committed: bool) {
        let confirmed = if has_committed {
            Ok(())
        } else {
            self.confirm_proposals().await
        };
        for (position, request) in mem::take(&mut progress.unverified) {
            let action = confirmed.clone().and_then(|()| match request {
                Unverified::Take(take, shared) => Ok(self.finish_denial(take, shared)),
                Unverified::TakeList(takes) => self.finish_denied_take_list(takes),
            });
            progress.record(position, action);
        }
    }

    pub(super) async fn confirm_proposals(&self) -> Result<(), ApiError> {
        match timeout_at(self.deadline.at, self.app.replica.confirm_proposals()).await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(_)) => Err(self.app.no_leader()),
            Err(_) => Err(ApiError::quorum_timeout()),
        }
    }

    /// Checks each format once, because a failure polls all nodes.
    pub(super) async fn require_format(&mut self, format: u32) -> Result<(), ApiError> {
        if format <= self.format {
            return Ok(());
        }
        if let Some((_, error)) = self.missing_formats.iter().find(|(it, _)| *it == format) {
            return Err(error.clone());
        }
        let result = self.app.require_format(format).await;
        match &result {
            Ok(()) => self.format = format,
            Err(error) => self.missing_formats.push((format, error.clone())),
        }
        result
    }

    /// Like [`AppState::rejection`], with a bounded number of searches.
    pub(super) fn rejection(&mut self, refusal: Refusal) -> ProblemDetails {
        self.suggestions
            .rejection(self.app, refusal, &self.visibility)
    }
}

impl AppState {
    /// Runs a request other than a submission on its own route.
    pub(super) async fn run_alone(
        &self,
        principal: &Principal,
        deadline: Deadline,
        operation: Operation,
    ) -> Result<Response, ApiError> {
        let mut runner = Runner::new(self, principal, deadline, 0);
        runner.run_alone(operation, Form::Full).await
    }
}
