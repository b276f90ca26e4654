//! `POST /v1/jobs` with a list of jobs.
//!
//! The submissions run through the same steps as a single one, but the list is one request. Unlike the
//! items of `POST /v1/batch`, they share an idempotency key, and these fail them all: a reused key,
//! a forbidden submission, a failed proposal, and an unknown outcome. An invalid or rejected submission
//! fails alone.

use axum::response::Response;
use fermata_api::headers;
use fermata_api::jobs::ParsedLaunch;
use fermata_api::problem::{ErrorCode, ProblemDetails};
use fermata_pool::outcome::Refusal;
use fermata_pool::trace::TraceContext;
use tokio::time::Instant;

use super::response::Form;
use crate::convert::rejections;
use crate::convert::submission::NewJob;
use crate::handlers::operation::{Reply, Runner, Submitted};
use crate::idempotency::fingerprint;
use crate::idempotency::job_id::{self, IdSeed};
use crate::protocol::principal::Principal;
use crate::protocol::response::ApiError;
use crate::state::AppState;
use crate::state::rejections::Suggestions;

impl AppState {
    /// Validates each submission. Rejects the whole list if its idempotency key was used for a
    /// different request (S40).
    pub(super) fn check_list(
        &self,
        principal: &Principal,
        items: Vec<ParsedLaunch<'_>>,
        key: Option<&str>,
        seed: Option<IdSeed>,
    ) -> Result<Vec<Result<NewJob, ProblemDetails>>, ProblemDetails> {
        let batch = key.map(|_| fingerprint::of_batch(items.iter().map(|item| item.json)));
        let mut keyed = 0;
        let mut submissions = Vec::with_capacity(items.len());
        for (position, item) in items.into_iter().enumerate() {
            let given = item.request.as_ref().ok().and_then(|it| it.id.clone());
            let has_new_id = given.is_none() && seed.is_some();
            let own = given.or_else(|| Some(seed?.id(position)));
            let of_key = batch.filter(|_| own.is_none());
            let id = job_id::choose(own, key, keyed);
            keyed += usize::from(of_key.is_some());
            let mut job_request = item.request.and_then(|request| {
                let hash = match of_key {
                    Some(batch) => fingerprint::of_item(item.json, batch),
                    None => fingerprint::of_submission(item.json),
                };
                self.check_params(request.params.as_ref())
                    .and_then(|()| NewJob::new(request, &id, hash))
                    .map_err(|problem| in_batch(problem, position))
            });
            if let Ok(job) = &mut job_request {
                job.has_new_id = has_new_id;
            }
            if let (Ok(job), true) = (&mut job_request, of_key.is_some()) {
                self.scope_job(principal, job);
                if self
                    .replica
                    .read(|state| state.conflicts_with_job(&job.submission()))
                {
                    let mut problem = rejections::refusal(Refusal::IdConflict);
                    problem.field = Some(headers::IDEMPOTENCY_KEY.to_owned());
                    return Err(problem);
                }
            }
            submissions.push(job_request);
        }
        Ok(submissions)
    }
}

impl Runner<'_> {
    /// Runs submissions that are already authorized. Their problems must name their positions.
    pub(super) async fn submit_list(
        &mut self,
        submissions: Vec<Result<NewJob, ProblemDetails>>,
        trace: Option<TraceContext>,
        form: Form,
    ) -> Result<Response, ApiError> {
        let app = self.app;
        // Reserved first, so that a sender over its share does not wait for response capacity.
        let share = self.reserve_commands(submissions.len())?;
        // The response repeats each job's parameters, so it can be far larger than the request.
        // A minimal one repeats those of aborted jobs, and any job may be aborted.
        let params_bytes = app.replica.read(|state| {
            let jobs = submissions.iter().flatten();
            jobs.map(|job| job.params_len(state)).sum()
        });
        // Leave half of the time for the commit.
        let until = Instant::now() + self.deadline.left() / 2;
        let reservation = app.capacity.reserve_response(params_bytes, until).await?;

        let sender = self.sender(trace);
        let is_proposed = Vec::from_iter(submissions.iter().map(Result::is_ok));
        let steps = submissions
            .into_iter()
            .map(|request| Ok(self.build_submission(request?, &sender)))
            .collect();
        self.suggestions = Suggestions::ForFirst;
        let replies = self.run_as_one(steps, share).await?;
        let items = list_results(replies, &is_proposed)?;
        reservation
            .attach(app.respond_to_list(items, params_bytes, form, &self.visibility))
            .await
    }
}

/// Returns the result of each submission. A rejection fails its submission, but an unknown or unexpected
/// outcome fails the request, so that the client retries the whole list.
fn list_results(
    replies: Vec<Result<Reply, ApiError>>,
    is_proposed: &[bool],
) -> Result<Vec<Result<Submitted, ProblemDetails>>, ApiError> {
    let mut items = Vec::with_capacity(replies.len());
    for (position, reply) in replies.into_iter().enumerate() {
        items.push(match reply {
            Ok(Reply::Submitted(submitted)) => Ok(submitted),
            Ok(_) => return Err(ApiError::unknown()),
            Err(error) if !is_proposed[position] => Err(*error.problem),
            Err(error) => match error.problem.code {
                ErrorCode::UnknownOutcome | ErrorCode::Internal => return Err(error),
                _ => Err(in_batch(*error.problem, position)),
            },
        });
    }
    Ok(items)
}

/// Prefixes the problem's field with the path of its submission in the list.
pub(super) fn in_batch(mut problem: ProblemDetails, position: usize) -> ProblemDetails {
    problem.field = problem
        .field
        .map(|field| format!("jobs[{position}].{field}"));
    problem
}
