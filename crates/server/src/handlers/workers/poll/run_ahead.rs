//! Turns what a poll says about short jobs into commands: the held ones that it returns, and how many more it gets (S253).

use std::sync::Arc;
use std::time::Duration;

use fermata_api::servers::{AttemptRef, WorkerPoll};
use fermata_pool::ClusterState;
use fermata_pool::command::{Command, RunAhead};
use fermata_pool::job::State;
use tokio::time::Instant;

use crate::state::polls::{Poll, Polls};

/// Learns from the poll's completions, and returns the command that follows them.
pub(super) fn command(
    state: &ClusterState,
    polls: &Polls,
    poll: &Poll,
    body: &WorkerPoll,
) -> Option<Command> {
    if !body.returned.is_empty() {
        polls.with_run_times(poll, |times| times.start_over());
        return None;
    }
    let places = poll
        .runs_ahead
        .then(|| state.places_to_run_ahead(&poll.worker))??;
    // A broken worker fails its jobs at once, and must not get more of them for that.
    let successes = (body.completed.iter()).filter(|it| it.code == 0 && it.throttled.is_none());
    let runs = Vec::from_iter(successes.filter_map(|it| {
        let duration = Duration::from_micros(it.duration_us?);
        let event = state.event_to_run_ahead(&poll.worker, &it.job, it.attempt)?;
        Some((event, duration))
    }));
    let events = polls.with_run_times(poll, |times| {
        times.record(&runs, Instant::now()).then(|| {
            let waiting = (times.limits(places)).filter(|(event, _)| state.has_backlog(event));
            Arc::from_iter(waiting.map(|(event, jobs)| (Arc::clone(event), jobs)))
        })
    });
    let holder = poll.holder.clone();
    events.map(|events| Command::RunAhead(RunAhead { holder, events }))
}

/// These precede the completions, so that no later job takes a place that those free.
pub(super) fn returns(state: &ClusterState, poll: &Poll, returned: &[AttemptRef]) -> Vec<Command> {
    // Any other is stale already, which the response says.
    let active = returned.iter().filter(|it| {
        state.job(&it.job).is_some_and(|view| {
            matches!(view.job.state, State::Active(_))
                && (view.worker, view.job.attempt) == (Some(&*poll.worker), it.attempt)
        })
    });
    Vec::from_iter(active.map(|it| Command::AttemptUnreceived {
        job: it.job.as_str().into(),
        attempt: it.attempt,
        from: poll.holder.clone(),
    }))
}
