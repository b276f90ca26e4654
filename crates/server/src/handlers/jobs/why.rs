//! `GET /v1/jobs/{id}/why`: explains why a job is waiting.

use axum::extract::State;
use axum::response::Response;
use fermata_api::query::CallQuery;
use fermata_api::watches::WaitCause;
use fermata_api::why::Explanation;
use fermata_pool::ClusterState;
use fermata_pool::time::Instant;
use http::StatusCode;

use crate::convert::rejections::unknown_job;
use crate::convert::visibility::Visibility;
use crate::convert::{estimates, steps, waits, why};
use crate::protocol::extract::{Id, Query};
use crate::protocol::response::{ApiError, json};
use crate::state::AppState;

pub(crate) async fn get(
    State(app): State<AppState>,
    visibility: Visibility,
    Id(id): Id,
    Query(CallQuery { .. }): Query<CallQuery>,
) -> Result<Response, ApiError> {
    let at = app.replica.now();
    let view = (app.replica).read(|state| app.explain(state, &id, &visibility, at));
    let mut view = view.ok_or_else(|| unknown_job(&id))?;
    view.summary = waits::summary(&view);
    Ok(json(StatusCode::OK, &view))
}

impl AppState {
    fn explain(
        &self,
        state: &ClusterState,
        id: &str,
        visibility: &Visibility,
        at: Instant,
    ) -> Option<Explanation> {
        let job = state.job(id).filter(|it| visibility.sees_job(state, it))?;
        let calendar = self.calendar();
        let found = state.why(id, at, &calendar)?;
        let mut view = why::of_job(state, &job, &found, at, &calendar);
        view.step = steps::step_to_explain(state, &job, visibility);
        Some(visibility.redact_why(state, view))
    }

    /// What a watch says about a waiting job, or `None` if the job has no queue timeout.
    pub(super) fn wait_cause(&self, id: &str, visibility: &Visibility) -> Option<WaitCause> {
        let at = self.replica.now();
        self.replica.read(|state| {
            let job = state.job(id)?;
            state.queue_deadline(job.number)?;
            let why = self.explain(state, id, visibility, at)?;
            let mut cause = waits::cause(&why, &estimates::cost_max(state, &job), at);
            id.clone_into(&mut cause.id);
            Some(cause)
        })
    }
}
