//! Reading and listing jobs.

use axum::extract::State;
use axum::response::Response;
use fermata_api::jobs::{Job, JobQuery, JobSearch};
use fermata_api::query::Page;
use fermata_pool::job::JobNumber;
use http::StatusCode;

use crate::convert::rejections::unknown_job;
use crate::convert::selector::selector;
use crate::convert::steps;
use crate::convert::to_api::{self, Detail};
use crate::convert::visibility::Visibility;
use crate::handlers::pagination;
use crate::protocol::extract::{Id, Query};
use crate::protocol::response::{ApiError, json};
use crate::state::{AppState, take_leases};

/// Maximum rows read per page. A filter without an index returns a short page instead of blocking the
/// state machine.
const ROWS_MAX: usize = 10_000;

pub(crate) async fn get(
    State(app): State<AppState>,
    visibility: Visibility,
    Id(id): Id,
    Query(JobQuery { .. }): Query<JobQuery>,
) -> Result<Response, ApiError> {
    let job = app.replica.read(|state| {
        let view = state.job(&id).filter(|it| visibility.sees_job(state, it))?;
        let mut job = to_api::job(state, &view, Detail::Full(&visibility));
        job.deduplicated = *job.id != *id;
        if job.child_counts.is_some() {
            job.expected_end_at = state
                .expected_end(view.number, app.replica.now())
                .map(to_api::time);
        }
        if !job.steps.is_empty() {
            steps::explain_waits(
                state,
                &mut job,
                &visibility,
                app.replica.now(),
                &app.calendar(),
            );
        }
        Some(job)
    });
    let mut job = job.ok_or_else(|| unknown_job(&id))?;
    app.progress.show([&mut job]);
    if take_leases::is_leased(&job) {
        Box::pin(app.renew_takes(&[&job.id])).await;
    }
    Ok(json(StatusCode::OK, &job))
}

pub(crate) async fn list(
    State(app): State<AppState>,
    visibility: Visibility,
    Query(query): Query<JobSearch>,
) -> Result<Response, ApiError> {
    let items_max = pagination::items_max(query.limit);
    let after = pagination::after(query.after.as_deref())?.map(JobNumber);
    let mut filter = selector(&query)?;
    if let Some(parent) = &query.parent {
        let mut page = app
            .replica
            .read(|state| super::children::search(state, &visibility, parent, &query))?;
        app.progress.show(&mut page.items);
        return Ok(json(StatusCode::OK, &page));
    }
    if let Some(own) = visibility.owner()
        && filter.owner.as_deref().is_some_and(|owner| *owner != **own)
    {
        let nothing: Page<Job> = Page {
            items: Vec::new(),
            after: None,
        };
        return Ok(json(StatusCode::OK, &nothing));
    }
    visibility.select_visible(&mut filter);
    let mut page = app.replica.read(|state| {
        let page = state.select_jobs(&filter, after, items_max, ROWS_MAX);
        Page {
            items: page
                .jobs
                .iter()
                .map(|view| to_api::job(state, view, Detail::Brief))
                .collect(),
            after: page.next.map(|JobNumber(number)| number.to_string()),
        }
    });
    app.progress.show(&mut page.items);
    Ok(json(StatusCode::OK, &page))
}
