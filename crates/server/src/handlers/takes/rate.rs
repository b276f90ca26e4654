//! `POST /v1/rates/{key}/take`: a rate check without a job (S72).

use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use fermata_api::problem::{ErrorCode, ProblemDetails};
use fermata_api::query::CallQuery;
use fermata_api::quotas::{TakeRequest, TakeView};
use fermata_pool::command::Command;
use fermata_pool::id::ScopeId;
use fermata_pool::outcome::{Outcome, Refusal};
use fermata_pool::quota::Take;
use http::StatusCode;

use crate::convert::visibility::Visibility;
use crate::convert::{reasons, takes, to_api};
use crate::handlers::operation::{NextAction, Operation, Pending, Reply, Runner};
use crate::handlers::rate_headers::{Rate, tightest_of};
use crate::protocol::deadline::Deadline;
use crate::protocol::extract::{Json, Key, Query};
use crate::protocol::principal::Principal;
use crate::protocol::response::{self, ApiError, json};
use crate::state::AppState;

/// The suggested delay if a take was denied in the log and time alone does not explain it.
const CONTENDED_RETRY_MS: u64 = 50;

/// A denial has the milliseconds until a retry may succeed, if they are known.
pub(in crate::handlers) type RateResult = Result<(), Option<u64>>;

pub(crate) async fn take(
    State(app): State<AppState>,
    principal: Principal,
    Extension(deadline): Extension<Deadline>,
    Key(key): Key,
    Query(CallQuery { .. }): Query<CallQuery>,
    Json(body): Json<TakeRequest>,
) -> Result<Response, ApiError> {
    let operation = Operation::TakeRate(takes::rate_take(body, key)?);
    app.run_alone(&principal, deadline, operation).await
}

impl Runner<'_> {
    pub(in crate::handlers) async fn prepare_rate_take(
        &mut self,
        take: Take,
    ) -> Result<NextAction, ApiError> {
        self.principal.authorize_scope(&bucket_id(&take))?;
        let wait_ms = self.app.wait_ms(&take);
        if wait_ms != Some(0) && !self.may_free_quota {
            return Ok(NextAction::Done(Reply::Rate(take, Err(wait_ms))));
        }
        let command = Command::Take(Box::new(take.clone()));
        Ok(NextAction::Propose(command, Pending::TakeRate(take)))
    }

    pub(in crate::handlers) fn finish_rate_take(
        &self,
        take: Take,
        outcome: Outcome,
    ) -> Result<NextAction, ApiError> {
        let result = match outcome {
            Outcome::Refused(Refusal::RateLimited) => {
                Err(self.app.wait_ms(&take).map(retry_delay_ms))
            }
            Outcome::Refused(refusal) => return Err(self.app.refusal(refusal).into()),
            _ => Ok(()),
        };
        Ok(NextAction::Done(Reply::Rate(take, result)))
    }
}

/// The suggested delay after a denial. A forecast of 0 means that other work took the units.
pub(super) fn retry_delay_ms(wait_ms: u64) -> u64 {
    match wait_ms {
        0 => CONTENDED_RETRY_MS,
        ms => ms,
    }
}

fn bucket_id(take: &Take) -> String {
    ScopeId::Rate(&take.limit.key).name()
}

impl AppState {
    /// A lower bound on the wait until the take succeeds, or `None` if time alone does not help.
    fn wait_ms(&self, take: &Take) -> Option<u64> {
        let now = self.replica.now();
        self.replica.read(|state| {
            let at = now.max(state.stamp().at);
            let opens_at = state.take_opens_at(take, at, &self.calendar())?;
            Some(to_api::millis_until(opens_at, at))
        })
    }

    /// The body of the response, and the state of the bucket.
    pub(in crate::handlers) fn rate_body(
        &self,
        take: &Take,
        result: RateResult,
    ) -> (Result<TakeView, ProblemDetails>, Option<Rate>) {
        let (id, at) = (bucket_id(take), self.replica.now());
        let calendar = self.calendar();
        let (remaining, cause, rate) = self.replica.read(|state| {
            let rates = [state.inline_rate(&id, take.rate(), take.cost, at)];
            let denial = result
                .err()
                .and_then(|_| state.denial(&rates, (&id, None), at, &calendar));
            let cause = denial.map(|reason| reasons::denial(state, &reason, &Visibility::ALL));
            (
                rates[0].available(),
                cause,
                tightest_of(state, rates, at, &calendar),
            )
        });
        let Err(wait_ms) = result else {
            return (Ok(TakeView::new(id, take.cost, remaining)), rate);
        };
        let contended = || format!("{id} is in use by waiting jobs or other takes");
        let cause = cause.unwrap_or_else(contended);
        let mut problem =
            ProblemDetails::new(ErrorCode::RateLimited, format!("take denied; {cause}"));
        problem.retry_after_ms = wait_ms;
        (Err(problem), rate)
    }

    pub(in crate::handlers) fn rate_response(&self, take: &Take, result: RateResult) -> Response {
        let (body, rate) = self.rate_body(take, result);
        let mut response = match body {
            Ok(view) => json(StatusCode::OK, &view),
            Err(problem) => response::problem(&problem),
        };
        rate.inspect(|rate| rate.write(response.headers_mut()));
        response
    }
}
