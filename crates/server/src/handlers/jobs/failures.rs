//! Groups failed jobs by their error, and dismisses them in bounded steps (S127).

use std::cmp::Reverse;
use std::collections::BTreeMap;

use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use fermata_api::failures::{
    DismissProgress, DismissRequest, FailureGroup, Failures, FailuresQuery,
};
use fermata_api::jobs::{JobResult, JobSearch};
use fermata_api::problem::ProblemDetails;
use fermata_api::query::CallQuery;
use fermata_pool::ClusterState;
use fermata_pool::command::{Command, Executor};
use fermata_pool::job::{self, JobNumber};
use fermata_pool::query::{JobError, JobSelector, JobView};
use fermata_pool::rerun::BulkKind;
use http::StatusCode;

use super::bulk::{self, JOBS_MAX, ROWS_MAX};
use crate::convert::selector::group_id;
use crate::convert::steps;
use crate::convert::to_api::time;
use crate::convert::visibility::Visibility;
use crate::protocol::actor::Actor;
use crate::protocol::deadline::Deadline;
use crate::protocol::extract::{Json, Query};
use crate::protocol::principal::Principal;
use crate::protocol::response::{ApiError, json};
use crate::state::AppState;

const GROUPS_MAX: usize = 100;
/// Each page is a read of its own, so that entries are applied in between.
const PAGES_MAX: usize = 100;

fn open_failures(
    mut search: JobSearch,
    owner: Option<&str>,
) -> Result<JobSelector, ProblemDetails> {
    (search.result, search.retried) = (Some(JobResult::Failed), Some(false));
    let mut filter = bulk::filter(&search)?;
    (filter.is_open_failure, filter.owner) = (true, owner.map(Box::from));
    Ok(filter)
}

pub(crate) async fn list(
    State(app): State<AppState>,
    visibility: Visibility,
    Query(query): Query<FailuresQuery>,
) -> Result<Response, ApiError> {
    let mut search = JobSearch::default();
    (search.pool, search.event, search.tenant) = (query.pool, query.event, query.tenant);
    (search.since, search.until) = (query.since, query.until);
    let filter = open_failures(search, visibility.owner().map(|owner| &**owner))?;
    let (mut groups, mut before) = (BTreeMap::new(), None);
    for _ in 0..PAGES_MAX {
        before = app.replica.read(|state| {
            let page = state.select_jobs_before(&filter, before, JOBS_MAX, JOBS_MAX);
            page.jobs
                .iter()
                .for_each(|view| count(state, view, &mut groups));
            page.next
        });
        if before.is_none() {
            break;
        }
        tokio::task::yield_now().await;
    }
    let mut failures = Failures::default();
    failures.complete = before.is_none();
    failures.groups = groups.into_values().collect();
    failures
        .groups
        .sort_by_key(|group| Reverse((group.jobs, group.last_at)));
    failures.other = failures
        .groups
        .iter()
        .skip(GROUPS_MAX)
        .map(|group| group.jobs)
        .sum();
    failures.groups.truncate(GROUPS_MAX);
    Ok(json(StatusCode::OK, &failures))
}

fn count(state: &ClusterState, view: &JobView<'_>, groups: &mut BTreeMap<u32, FailureGroup>) {
    let (Some(error), job::State::Ended(end)) = (JobError::of(view.job), &view.job.state) else {
        return;
    };
    let (group, at) = (groups.entry(error.group).or_default(), time(end.at));
    if group.jobs == 0 {
        (group.id, group.error) = (group_id(error.group), error.line);
        (group.example, group.first_at) = (view.job.id.to_string(), at);
    }
    group.jobs += 1;
    group.permits += u64::from(view.spec.executor == Executor::Caller);
    group.script_steps += u64::from(steps::is_step_of_ended_script(state, view));
    (group.first_at, group.last_at) = (group.first_at.min(at), group.last_at.max(at));
}

pub(crate) async fn dismiss(
    State(app): State<AppState>,
    principal: Principal,
    Extension(deadline): Extension<Deadline>,
    actor: Actor,
    Query(CallQuery { .. }): Query<CallQuery>,
    Json(mut body): Json<DismissRequest>,
) -> Result<Response, ApiError> {
    let before = body.before.take().map(JobNumber);
    let step = bulk::step(BulkKind::Dismiss, &body, before.is_some());
    let mut search = JobSearch::default();
    (search.pool, search.event, search.tenant) = (body.pool, body.event, body.tenant);
    (search.since, search.until, search.error_group) = (body.since, body.until, body.error_group);
    let filter = open_failures(search, principal.restricted_key().map(|key| &*key.owner))?;
    // A step that finds nothing commits nothing, so a deposed leader would not notice.
    app.confirm(deadline).await?;
    let mut progress = DismissProgress::default();
    let commands = app.replica.read(|state| {
        let page = state.select_jobs_before(&filter, before, JOBS_MAX, ROWS_MAX);
        progress.before = page.next.map(|number| number.0);
        Vec::from_iter(page.jobs.iter().map(|view| Command::Dismiss(view.number)))
    });
    progress.dismissed = if body.dry_run {
        commands.len() as u64
    } else {
        let outcomes = app.propose_step(actor, deadline, step, commands).await?;
        outcomes.into_iter().filter(bulk::took_effect).count() as u64
    };
    Ok(json(StatusCode::OK, &progress))
}
