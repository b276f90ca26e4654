//! Turns what a poll says about its worker's drain into commands (S42, S217, S238).

use fermata_api::servers::AttemptRef;
use fermata_api::servers::{CODE_INTERRUPTED, CompletedAttempt};
use fermata_pool::ClusterState;
use fermata_pool::attribute::Attribute;
use fermata_pool::command::{Command, Holder};
use fermata_pool::job_spec::Rules;

use crate::state::polls::{Poll, attempt_ref};

/// The commands for whatever the state does not have yet. A worker repeats all of it in each poll.
pub(super) fn commands(
    state: &ClusterState,
    poll: &Poll,
    requeue: bool,
    mut no_retry: Vec<AttemptRef>,
) -> Vec<Command> {
    let Some(worker) = state.worker(&poll.worker).filter(|_| poll.draining) else {
        return Vec::new();
    };
    let is_supported = state.features().requeues_after_killed_drain();
    let asks_requeue = is_supported && requeue && !state.requeues_if_lost(&poll.worker);
    no_retry
        .retain(|it| is_supported && state.may_decline_retry(&poll.worker, &it.job, it.attempt));
    // These come first, so that no prefix of the commands requeues a job that has declined.
    let declines = no_retry.into_iter().map(|it| Command::DeclineRetry {
        job: it.job.into(),
        attempt: it.attempt,
        from: poll.holder.clone(),
    });
    let drain = (asks_requeue || !worker.draining).then(|| {
        let attributes = Vec::from_iter(asks_requeue.then_some(Attribute::RequeueIfLost));
        Command::WorkerDraining(poll.holder.clone()).with(attributes)
    });
    declines.chain(drain).collect()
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

/// Format 7 would requeue an interrupted job whose retry limit is 0, although that says that it must not run
/// twice (S217). Such an attempt is reported as failed instead.
pub(super) fn fail_unrepeatable(state: &ClusterState, completed: &mut [CompletedAttempt]) {
    if state.features().requeues_after_killed_drain() {
        return;
    }
    for ended in completed.iter_mut().filter(|it| it.requeue) {
        let retry = state
            .job(&ended.job)
            .and_then(|job| Rules::of(&job.spec.limits).retry);
        if retry.is_some_and(|it| it.amount == 0) {
            ended.requeue = false;
            if ended.code == 0 {
                ended.code = CODE_INTERRUPTED.into();
            }
        }
    }
}
