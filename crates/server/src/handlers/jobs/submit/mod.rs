//! `POST /v1/jobs`: submits one job or a list of jobs.
//!
//! `single` or `list` validates the request, and `authorize` checks it against the sender's key.
//! From there every submission takes the same `steps`, as does one in `POST /v1/batch`. `dry_run`
//! predicts the outcome instead.

mod authorize;
mod dry_run;
pub(super) mod hidden;
mod lease;
mod list;
pub(crate) mod response;
pub(in crate::handlers) mod single;
pub(in crate::handlers) mod steps;
mod tenants;

use axum::response::Response;
use fermata_api::jobs::{LaunchBody, LaunchQuery};
use fermata_api::problem::{ErrorCode, ProblemDetails};

use self::list::in_batch;
use self::response::Form;
use self::single::{IdSource, SingleSubmission};
use crate::handlers::operation::{Operation, Runner};
use crate::idempotency::job_id::IdSeed;
use crate::protocol::deadline::Deadline;
use crate::protocol::extract;
use crate::protocol::principal::Principal;
use crate::protocol::request::BoxedRequest;
use crate::protocol::response::ApiError;
use crate::state::AppState;
use crate::telemetry::trace_context;

pub(crate) async fn submit(app: &AppState, request: &BoxedRequest) -> Result<Response, ApiError> {
    let BoxedRequest { parts, body } = request;
    let principal = Principal::of_request(&parts.extensions)?;
    let deadline = Deadline::of_request(&parts.extensions)?;
    let query: LaunchQuery = match parts.uri.query() {
        Some(_) => extract::query(&parts.uri)?,
        None => LaunchQuery::default(),
    };
    let is_dry = query.dry_run == Some(true);
    if is_dry && query.wait.is_some() {
        let detail = "wait cannot be combined with dry_run, which submits nothing";
        return Err(ProblemDetails::new(ErrorCode::InvalidRequest, detail)
            .with_field("wait")
            .into());
    }
    let key = extract::idempotency_key(&parts.headers)?.map(str::to_owned);
    let seed = key.is_none().then(|| IdSeed::read(&parts.headers));
    let trace = trace_context::of_headers(&parts.headers);
    // A long poll needs the full job.
    let form = if query.wait.is_none() && extract::prefers_minimal(&parts.headers) {
        Form::Minimal
    } else {
        Form::Full
    };
    extract::is_json(&parts.headers)?;
    let mut runner = Runner::new(app, &principal, deadline, body.len());
    runner.origin = parts.extensions.get();
    runner.has_generated_ids = extract::prefers_generated_ids(&parts.headers);
    match LaunchBody::decode(body)? {
        LaunchBody::One(request) => {
            let source = match key {
                Some(key) => IdSource::Key(key),
                None => IdSource::Seed(seed.unwrap_or_else(IdSeed::generate), 0),
            };
            // The body parsed as JSON, so it is UTF-8.
            let json = std::str::from_utf8(body).unwrap_or_default();
            let job_request = SingleSubmission::new(app, *request, json, source, trace)?;
            if is_dry {
                let job = runner
                    .authorize_request(runner.scoped_job(job_request))
                    .await?;
                return Box::pin(app.dry_run_one(&principal, job)).await;
            }
            runner.run_alone(Operation::Submit(job_request), form).await
        }
        LaunchBody::Batch(items) => {
            let key = key.map(|key| app.canonical_key(key, items.len()));
            let mut submissions = app.check_list(&principal, items, key.as_deref(), seed)?;
            runner
                .authorize_requests(&mut submissions, in_batch)
                .await?;
            if is_dry {
                return Box::pin(app.dry_run_list(&principal, submissions)).await;
            }
            Box::pin(runner.submit_list(submissions, trace, form)).await
        }
    }
}
