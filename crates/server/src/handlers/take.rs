//! `POST /v1/rates/{key}/take`: a rate check without a job (S72).
//!
//! A take that the leader's own state rules out is denied without a log entry, so that clients over
//! their limit cause no writes. A deposed leader may deny wrongly, but only a commit admits.

use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use fermata_api::problem::{ErrorCode, ProblemDetails};
use fermata_api::query::CallQuery;
use fermata_api::quotas::{TakeRequest, TakeView};
use fermata_pool::command::Command;
use fermata_pool::format::QUOTAS;
use fermata_pool::quota::Take;
use http::StatusCode;

use super::rate_headers::Rate;
use crate::convert::{quotas, to_api};
use crate::protocol::deadline::Deadline;
use crate::protocol::extract::{Json, Key, Query};
use crate::protocol::principal::Principal;
use crate::protocol::response::{self, ApiError, json};
use crate::state::AppState;

/// The suggested delay if a take was denied in the log and time alone does not explain it.
pub(super) const CONTENDED_RETRY_MS: u64 = 50;

pub(crate) async fn take(
    State(app): State<AppState>,
    principal: Principal,
    Extension(deadline): Extension<Deadline>,
    Key(key): Key,
    Query(CallQuery { .. }): Query<CallQuery>,
    Json(body): Json<TakeRequest>,
) -> Result<Response, ApiError> {
    let id = format!("rate:{key}");
    let take = quotas::take(body, key)?;
    principal.authorize_scope(&id)?;
    app.require_format(QUOTAS).await?;
    let wait_ms = app.wait_ms(&take);
    if wait_ms != Some(0) {
        return Ok(app.deny(id, &take, wait_ms));
    }
    let command = Command::Take(Box::new(take.clone()));
    match app.propose(deadline, command).await {
        Ok(_) => {
            let rate = app.bucket_rate(id.clone(), &take);
            let view = TakeView::new(id, take.cost, rate.remaining());
            let mut response = json(StatusCode::OK, &view);
            rate.write(response.headers_mut());
            Ok(response)
        }
        Err(error) if error.problem.code == ErrorCode::RateLimited => {
            let wait_ms = app.wait_ms(&take).map(|ms| match ms {
                0 => CONTENDED_RETRY_MS,
                ms => ms,
            });
            Ok(app.deny(id, &take, wait_ms))
        }
        Err(error) => Err(error),
    }
}

impl AppState {
    /// A lower bound on the wait until the take succeeds, or `None` if time alone does not help.
    fn wait_ms(&self, take: &Take) -> Option<u64> {
        let now = self.replica.now();
        self.replica.read(|pool| {
            let at = now.max(pool.stamp().at);
            let opens_at = pool.take_opens_at(take, at, &self.calendar())?;
            Some(to_api::millis_until(opens_at, at))
        })
    }

    fn bucket_rate(&self, id: String, take: &Take) -> Rate {
        let at = self.replica.now();
        self.replica
            .read(|pool| Rate::of_bucket(pool, id, take.rate(), at, &self.calendar()))
    }

    fn deny(&self, id: String, take: &Take, wait_ms: Option<u64>) -> Response {
        let contended = format!("{id} is in use by waiting jobs or other takes");
        let rate = self.bucket_rate(id, take);
        let cause = rate.shortfall(take.cost).unwrap_or(contended);
        let mut problem =
            ProblemDetails::new(ErrorCode::RateLimited, format!("take denied; {cause}"));
        problem.retry_after_ms = wait_ms;
        let mut response = response::problem(&problem);
        rate.write(response.headers_mut());
        response
    }
}
