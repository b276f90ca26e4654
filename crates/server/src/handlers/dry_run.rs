//! Dry runs: predicts the outcome of a launch without proposing anything.
//!
//! A dry run is a `POST`, but it is routed like a read and has the same consistency.

use axum::response::Response;
use fermata_api::problem::{ErrorCode, Problem};
use fermata_api::why::{DryRunAnswer, DryRunResult, WhyView};
use fermata_pool::command::Launch;
use http::StatusCode;

use super::launch::in_batch;
use crate::convert::{rejections, why};
use crate::protocol::response::{ApiError, json};
use crate::state::AppState;

impl AppState {
    pub(crate) fn dry_run_one(&self, launch: &Launch) -> Result<Response, ApiError> {
        let view = self.dry_run(launch)?;
        Ok(json(StatusCode::OK, &view))
    }

    /// Predicts a batch. Each item sees the capacity that earlier items would use.
    pub(crate) fn dry_run_all(
        &self,
        launches: Vec<Result<Launch, Problem>>,
    ) -> Result<Response, Problem> {
        let at = self.replica.now();
        let calendar = self.calendar();
        let wanted: Vec<&Launch> = launches.iter().flatten().collect();
        let rehearsal = self
            .replica
            .read(|pool| pool.rehearse(&wanted, at, &calendar));
        let mut rehearsal = rehearsal.map_err(|error| {
            let detail = format!("{error}; send one job or a smaller batch");
            Problem::new(ErrorCode::InvalidRequest, detail).with_field("dry_run")
        })?;
        let mut results = Vec::with_capacity(launches.len());
        for (place, launch) in launches.into_iter().enumerate() {
            let view = launch.and_then(|launch| {
                let found = rehearsal.would(&launch).map_err(rejections::refusal);
                let found = found.map_err(|problem| in_batch(problem, place))?;
                let view = why::why(rehearsal.pool(), &launch.id, &found, (at, &calendar));
                rehearsal.launch(&launch);
                Ok(view)
            });
            results.push(match view {
                Ok(view) => DryRunResult {
                    status: StatusCode::OK.as_u16(),
                    why: Some(Box::new(view)),
                    problem: None,
                },
                Err(problem) => DryRunResult {
                    status: problem.code.status(),
                    why: None,
                    problem: Some(Box::new(problem)),
                },
            });
        }
        Ok(json(StatusCode::OK, &DryRunAnswer { results }))
    }

    pub(super) fn dry_run(&self, launch: &Launch) -> Result<WhyView, Problem> {
        let at = self.replica.now();
        let found = self.replica.read(|pool| {
            let calendar = self.calendar();
            pool.would(launch, at, &calendar)
                .map(|found| why::why(pool, &launch.id, &found, (at, &calendar)))
        });
        found.map_err(rejections::refusal)
    }
}
