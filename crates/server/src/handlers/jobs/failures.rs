//! Groups failed jobs by their error, and dismisses them in bounded steps (S127).

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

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
use fermata_pool::attribute::Attribute;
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

fn open_failures(mut search: JobSearch) -> Result<JobSelector, ProblemDetails> {
    (search.result, search.retried) = (Some(JobResult::Failed), Some(false));
    let mut filter = bulk::filter(&search)?;
    filter.is_open_failure = true;
    Ok(filter)
}

/// A run that has failed in a step counts as that step, unless the filter selects the run without its steps.
fn is_counted(state: &ClusterState, view: &JobView<'_>, filter: &JobSelector) -> bool {
    let is_narrowed =
        filter.event.is_some() || filter.pool.is_some() || filter.error_group.is_some();
    is_narrowed || !has_failed_in_step(state, view.number)
}

fn has_failed_in_step(state: &ClusterState, run: JobNumber) -> bool {
    state.job_attributes(run).contains(&Attribute::FailedInStep)
}

/// The other records of the same failures: the steps of a run, and a run whose failed steps are all selected.
fn same_failures(state: &ClusterState, selected: &BTreeSet<JobNumber>) -> BTreeSet<JobNumber> {
    let mut others = BTreeSet::new();
    for &job in selected {
        if has_failed_in_step(state, job) {
            others.extend(state.failed_steps(job));
        } else if let Some(step) = state.step_id(job)
            && has_failed_in_step(state, step.run)
            && state
                .failed_steps(step.run)
                .all(|it| selected.contains(&it))
        {
            others.insert(step.run);
        }
    }
    &others - selected
}

pub(crate) async fn list(
    State(app): State<AppState>,
    visibility: Visibility,
    Query(query): Query<FailuresQuery>,
) -> Result<Response, ApiError> {
    let mut search = JobSearch::default();
    (search.pool, search.event, search.tenant) = (query.pool, query.event, query.tenant);
    (search.since, search.until) = (query.since, query.until);
    let mut filter = open_failures(search)?;
    visibility.select_visible(&mut filter);
    let (mut groups, mut before) = (BTreeMap::new(), None);
    for _ in 0..PAGES_MAX {
        before = app.replica.read(|state| {
            let page = state.select_jobs_before(&filter, before, JOBS_MAX, JOBS_MAX);
            (page.jobs.iter())
                .filter(|view| is_counted(state, view, &filter))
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
    let mut filter = open_failures(search)?;
    principal.select_own(&mut filter);
    // A step that finds nothing commits nothing, so a deposed leader would not notice.
    app.confirm(deadline).await?;
    let (mut progress, visibility) = (DismissProgress::default(), principal.visibility());
    let (selected, others) = app.replica.read(|state| {
        let page = state.select_jobs_before(&filter, before, JOBS_MAX, ROWS_MAX);
        progress.before = page.next.map(|number| number.0);
        let counted = page
            .jobs
            .iter()
            .filter(|view| is_counted(state, view, &filter));
        let selected = BTreeSet::from_iter(counted.map(|view| view.number));
        let mut others = same_failures(state, &selected);
        others.retain(|job| visibility.sees_jobs_of(state.job_options(*job).tenant.as_deref()));
        (selected, others)
    });
    progress.dismissed = if body.dry_run {
        selected.len() as u64
    } else {
        let commands = selected
            .iter()
            .chain(&others)
            .copied()
            .map(Command::Dismiss);
        let outcomes = app
            .propose_step(actor, deadline, step, commands.collect())
            .await?;
        let counted = outcomes.into_iter().take(selected.len());
        counted.filter(bulk::took_effect).count() as u64
    };
    Ok(json(StatusCode::OK, &progress))
}
