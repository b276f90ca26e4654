//! Reads the children of a job, and the steps of a run with what they have produced (S241, S245).

use axum::extract::State;
use axum::response::Response;
use fermata_api::children::ChildrenQuery;
use fermata_api::excerpt::excerpt;
use fermata_api::jobs::{Job, JobSearch};
use fermata_api::problem::{ErrorCode, ProblemDetails};
use fermata_api::query::{CallQuery, Page};
use fermata_pool::ClusterState;
use fermata_pool::limits::InvalidField;
use fermata_pool::query::{ChildView, JobView};
use fermata_pool::workflow::StepId;
use http::StatusCode;

use crate::convert::from_api::invalid;
use crate::convert::to_api::{self, Detail};
use crate::convert::visibility::Visibility;
use crate::convert::{children, steps};
use crate::handlers::pagination;
use crate::protocol::extract::{Id, Query};
use crate::protocol::response::{ApiError, json};
use crate::state::AppState;

/// A page ends once it has this many bytes of params and values.
const PAGE_BYTES_MAX: usize = 2 << 20;
/// A filter returns a short page after this many children, instead of blocking the state machine.
const ROWS_MAX: usize = 2_000;

pub(crate) async fn list(
    State(app): State<AppState>,
    visibility: Visibility,
    Id(id): Id,
    Query(query): Query<ChildrenQuery>,
) -> Result<Response, ApiError> {
    let mut page = app.replica.read(|state| {
        let view = visibility.find_job(state, &id)?;
        let parent = match &query.step {
            Some(node) => parent_of_step(state, &visibility, &view, node)?,
            None => Some(view),
        };
        let Some(parent) = parent else {
            return Ok(page(std::iter::empty(), query.limit));
        };
        let all = children_after(state, &parent, query.after.as_deref())?;
        let all = all.map(|it| {
            let is_visible = children::is_visible(&it, &visibility);
            let shown = is_visible.then(|| children::whole(state, &parent, &it));
            (it.position, shown)
        });
        Ok::<_, ProblemDetails>(page(all, query.limit))
    })?;
    app.progress.show(&mut page.items);
    Ok(json(StatusCode::OK, &page))
}

pub(crate) async fn steps(
    State(app): State<AppState>,
    visibility: Visibility,
    Id(id): Id,
    Query(CallQuery { .. }): Query<CallQuery>,
) -> Result<Response, ApiError> {
    let results = app.replica.read(|state| {
        let found = readable_steps(state, &visibility, &visibility.find_job(state, &id)?);
        let results =
            found.map_or_default(|(run, positions)| steps::results(state, &run, &positions));
        Ok::<_, ProblemDetails>(results)
    })?;
    Ok(json(StatusCode::OK, &results))
}

/// A page of `GET /v1/jobs` with `parent`.
pub(super) fn search(
    state: &ClusterState,
    visibility: &Visibility,
    parent: &str,
    query: &JobSearch,
) -> Result<Page<Job>, ProblemDetails> {
    let parent = visibility.find_job(state, parent)?;
    let matching = |job: Job| {
        Some(job)
            .filter(|job| visibility.sees_jobs_of(job.tenant.as_deref()) && matches(job, query))
    };
    let Some((_, run)) = state.workflow_run(parent.number) else {
        let all = children_after(state, &parent, query.after.as_deref())?;
        let all = all.map(|it| (it.position, matching(children::brief(state, &parent, &it))));
        return Ok(page(all, query.limit));
    };
    let after: Option<u32> = pagination::after(query.after.as_deref())?;
    let later = (0..)
        .zip(&run.steps)
        .filter(|(position, _)| Some(*position) > after);
    let jobs = later.map(|(position, step)| {
        let view = step
            .job
            .as_ref()
            .and_then(|link| state.job_by_number(link.number));
        (
            position,
            view.and_then(|it| matching(to_api::job(state, &it, Detail::Brief))),
        )
    });
    Ok(page(jobs, query.limit))
}

/// The steps of a run without a tenant have their events', and one tenant's key must not read another's.
fn readable_steps<'a>(
    state: &'a ClusterState,
    visibility: &Visibility,
    reader: &JobView<'a>,
) -> Option<(JobView<'a>, Vec<usize>)> {
    let found = steps::readable_steps(state, reader);
    found
        .filter(|(run, _)| visibility.sees_jobs_of(state.job_options(run.number).tenant.as_deref()))
}

fn evicted(whose: &str) -> ProblemDetails {
    let detail = format!("the children of {whose} are no longer retained");
    ProblemDetails::new(ErrorCode::UnknownJob, detail)
}

/// The job that has the children of an earlier step. `None` if that step has none.
fn parent_of_step<'a>(
    state: &'a ClusterState,
    visibility: &Visibility,
    reader: &JobView<'a>,
    node: &str,
) -> Result<Option<JobView<'a>>, ProblemDetails> {
    let step = readable_steps(state, visibility, reader).and_then(|(run, positions)| {
        let position = positions
            .into_iter()
            .find(|at| *run.spec.nodes[*at].id == *node)?;
        Some(StepId::new(run.number, position))
    });
    let step = step.ok_or_else(|| {
        let given = format!("{:?}", excerpt(node));
        invalid(InvalidField::new(
            "step",
            given,
            "a node of the run, or one that the step comes after",
        ))
    })?;
    let unfinished = || {
        let (_, run) = state.workflow_run(step.run)?;
        state.job_by_number(run.steps[step.position()].job.as_ref()?.number)
    };
    match state.step_output(step).and_then(|output| output.parent) {
        Some(parent) => state
            .job_by_number(parent)
            .map(Some)
            .ok_or_else(|| evicted(&format!("step \"{node}\""))),
        None => Ok(unfinished()),
    }
}

fn children_after<'a>(
    state: &'a ClusterState,
    parent: &JobView<'_>,
    cursor: Option<&str>,
) -> Result<impl Iterator<Item = ChildView<'a>> + use<'a>, ProblemDetails> {
    let from = pagination::after(cursor)?.map_or(0, |after: u32| after.saturating_add(1));
    let children = state.children(parent.number, from);
    children.ok_or_else(|| {
        evicted(&format!(
            "job \"{}\", which its rerun took over,",
            parent.job.id
        ))
    })
}

/// Each row is a position, with its job unless a filter has left that out.
fn page(rows: impl Iterator<Item = (u32, Option<Job>)>, limit: Option<u32>) -> Page<Job> {
    let (mut items, mut last, mut bytes) = (Vec::new(), None::<u32>, 0);
    for (read, (position, job)) in rows.enumerate() {
        if items.len() == pagination::items_max(limit)
            || read == ROWS_MAX
            || bytes >= PAGE_BYTES_MAX
        {
            let after = last.map(|last| last.to_string());
            return Page { items, after };
        }
        let texts = job
            .iter()
            .flat_map(|job| job.params.iter().chain(&job.value));
        bytes += texts.map(|it| it.as_json().len()).sum::<usize>();
        items.extend(job);
        last = Some(position);
    }
    Page { items, after: None }
}

/// The indexes of the other lists lack the children that have no job.
fn matches(job: &Job, query: &JobSearch) -> bool {
    fn allows<T: Copy + PartialEq>(wanted: Option<T>, actual: Option<T>) -> bool {
        wanted.is_none() || wanted == actual
    }
    let names = [
        (&query.pool, &job.pool),
        (&query.event, &job.event),
        (&query.server, &job.server),
        (&query.tenant, &job.tenant),
        (&query.owner, &job.owner),
        (&query.error_group, &job.error_group),
    ];
    let at = job.ended_at.unwrap_or(job.launched_at);
    names
        .iter()
        .all(|(wanted, actual)| allows(wanted.as_ref(), actual.as_ref()))
        && (query.short_id.as_deref()).is_none_or(|it| fermata_ids::has_short_id(&job.id, it))
        && allows(query.state, Some(job.state))
        && allows(query.result, job.result)
        && allows(query.reason, job.reason)
        && allows(query.retried, Some(job.retried_as.is_some()))
        && allows(query.dismissed, Some(job.dismissed))
        && query.since.is_none_or(|since| since <= at)
        && query.until.is_none_or(|until| at < until)
}
