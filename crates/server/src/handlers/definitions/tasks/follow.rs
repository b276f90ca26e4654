//! The task with which the leader applies the code of running workers, so that a rollback takes effect (S251).
//!
//! Each round reads the versions that are due from the state, so a failover needs no recovery.

use std::collections::BTreeSet;
use std::time::Duration;

use fermata_replica::Leadership;
use futures_util::future::join_all;
use tokio::time::{Instant, sleep};

use super::{Declared, Edit, Sender, rate_keys};
use crate::convert::task_versions;
use crate::protocol::actor::Actor;
use crate::protocol::deadline::Deadline;
use crate::protocol::response::ApiError;
use crate::state::AppState;

const INTERVAL: Duration = Duration::from_secs(1);

/// Runs until it is dropped or the node stops.
pub(crate) async fn follow_workers(app: AppState) {
    let mut leadership = app.replica.leadership();
    let leads = |it: &Leadership| matches!(it, Leadership::Leader { .. });
    let mut logged = BTreeSet::new();
    while leadership.wait_for(leads).await.is_ok() {
        let errors = apply_due_versions(&app).await.into_iter();
        let errors = BTreeSet::from_iter(errors.map(|error| error.problem.detail));
        // A cause such as a deleted quota lasts for many rounds.
        for error in errors.difference(&logged) {
            tracing::warn!(%error, "cannot apply the task of a running worker");
        }
        logged = errors;
        sleep(INTERVAL).await;
    }
}

async fn apply_due_versions(app: &AppState) -> Vec<ApiError> {
    let _turn = app.task_edits.lock().await;
    let (now, deadline) = (app.replica.now(), Deadline::default_from(Instant::now()));
    let due = app.replica.read(|state| {
        Vec::from_iter(state.due_versions(now).into_iter().map(|due| {
            let task = Declared {
                name: due.event.into(),
                module: None,
                id: due.version.id,
                settings: task_versions::settings(&due.version.settings),
            };
            (task, Actor::worker(due.worker))
        }))
    });
    let (mut edits, mut plans, mut errors) = (Vec::new(), Vec::new(), Vec::new());
    for (task, actor) in &due {
        let edit = Edit::by_admin(app.clone(), deadline, actor.clone(), Sender::RunningWorker);
        match edit.plans([task], false).remove(0) {
            Ok(plan) => {
                edits.push(edit);
                plans.push(plan);
            }
            Err(error) => errors.push(error),
        }
    }
    // A task that stays as it is may in turn conflict with another one.
    while let Some(conflict) = (app
        .replica
        .read(|state| rate_keys::conflicts(state, &plans)))
    .pop()
        && let Some(position) = plans.iter().position(|it| it.task.name == conflict.task)
    {
        errors.push(conflict.error());
        edits.remove(position);
        plans.remove(position);
    }
    let stored = join_all(edits.iter().zip(plans).map(|(edit, plan)| edit.store(plan))).await;
    errors.extend(stored.into_iter().filter_map(Result::err));
    errors
}
