//! Turns what a poll says about requeueing its worker's attempts into commands: that the worker drains, that
//! they may run again if it is lost, and which must not (S42, S188, S238, S248).

use fermata_api::jobs::JobState;
use fermata_api::problem::ErrorCode;
use fermata_api::servers::{AttemptRef, AttemptResult};
use fermata_pool::ClusterState;
use fermata_pool::attribute::Attribute;
use fermata_pool::command::{Command, Holder};
use fermata_pool::format::LOST_JOBS;

use crate::state::polls::{Poll, attempt_ref};

/// The commands for whatever the state does not have yet. A worker repeats all of it in each poll.
pub(super) fn commands(
    state: &ClusterState,
    poll: &Poll,
    requeue: bool,
    no_retry: &[AttemptRef],
) -> Vec<Command> {
    let Some(worker) = state.worker(&poll.worker) else {
        return Vec::new();
    };
    // These come first, so that no prefix of the commands requeues a job that has declined.
    let declines = (no_retry.iter())
        .filter(|it| state.has_declined_retry(&poll.worker, &it.job, it.attempt) == Some(false));
    let mut commands = Vec::from_iter(declines.map(|it| Command::DeclineRetry {
        job: it.job.as_str().into(),
        attempt: it.attempt,
        from: poll.holder.clone(),
    }));
    let is_known = worker.incarnation.as_ref() == Some(&poll.holder.incarnation);
    let asks_requeue = requeue && !(is_known && state.requeues_if_lost(&poll.worker));
    if poll.draining && (asks_requeue || !worker.draining) {
        let attributes = Vec::from_iter(asks_requeue.then_some(Attribute::RequeueIfLost));
        commands.push(Command::WorkerDraining(poll.holder.clone()).with(attributes));
    } else if asks_requeue && state.format() >= LOST_JOBS {
        commands.push(Command::RequeueIfLost(poll.holder.clone()));
    }
    commands
}

/// Says whether each of these attempts has declined a retry, once the poll's commands have been applied.
pub(super) fn results_of_declines(
    state: &ClusterState,
    worker: &str,
    no_retry: Vec<AttemptRef>,
) -> Vec<AttemptResult> {
    let result = |AttemptRef { job, attempt }| {
        let is_stored = state.has_declined_retry(worker, &job, attempt) == Some(true);
        AttemptResult {
            job,
            attempt,
            state: is_stored.then_some(JobState::Active),
            error: (!is_stored).then_some(ErrorCode::StaleAttempt),
            warnings: Vec::new(),
        }
    };
    no_retry.into_iter().map(result).collect()
}

/// The commands that refund the attempts which were confirmed in advance and that the worker does not list. It must be draining.
pub(in crate::handlers::workers) fn unreceived(
    state: &ClusterState,
    holder: &Holder,
    is_listed: impl Fn(&AttemptRef) -> bool,
) -> Vec<Command> {
    let jobs = state.held_by(&holder.worker).map(|view| view.job);
    jobs.filter(|job| {
        job.is_confirmed_in_advance() && !is_listed(&attempt_ref(&job.id, job.attempt))
    })
    .map(|job| Command::AttemptUnreceived {
        job: (*job.id).into(),
        attempt: job.attempt,
        from: holder.clone(),
    })
    .collect()
}
