//! Validates and proposes single launches and batches.

mod authorize;
mod lease;
pub(crate) mod response;
pub(super) mod single;

use axum::response::Response;
use fermata_api::headers;
use fermata_api::jobs::{LaunchBody, LaunchQuery, ParsedLaunch};
use fermata_api::problem::{ErrorCode, ProblemDetails};
use fermata_pool::outcome::{Outcome, Refusal};
use fermata_pool::trace::TraceContext;
use tokio::time::Instant;

use self::response::Form;
use self::single::{IdSource, SingleLaunch};
use super::operation::{Operation, Runner};
use crate::convert::rejections;
use crate::convert::submission::NewJob;
use crate::idempotency::fingerprint;
use crate::idempotency::job_id::{self, IdSeed};
use crate::protocol::deadline::Deadline;
use crate::protocol::extract;
use crate::protocol::principal::Principal;
use crate::protocol::request::BoxedRequest;
use crate::protocol::response::ApiError;
use crate::state::{AppState, unexpected};
use crate::telemetry::trace_context;

pub(crate) async fn launch(app: &AppState, request: &BoxedRequest) -> Result<Response, ApiError> {
    let BoxedRequest { parts, body } = request;
    let principal = Principal::of_request(&parts.extensions)?;
    let deadline = Deadline::of_request(&parts.extensions)?;
    let query: LaunchQuery = match parts.uri.query() {
        Some(_) => extract::query(&parts.uri)?,
        None => LaunchQuery::default(),
    };
    let is_dry = query.dry_run == Some(true);
    if is_dry && query.wait.is_some() {
        let detail = "wait cannot be combined with dry_run, which launches nothing";
        return Err(ProblemDetails::new(ErrorCode::InvalidRequest, detail)
            .with_field("wait")
            .into());
    }
    let key = extract::idempotency_key(&parts.headers)?.map(str::to_owned);
    let seed = key.is_none().then(|| IdSeed::read(&parts.headers));
    let trace = trace_context::of_launch(app, &parts.headers);
    // A long poll needs the full job.
    let form = match query.wait.is_none() && extract::prefers_minimal(&parts.headers) {
        true => Form::Minimal,
        false => Form::Full,
    };
    extract::is_json(&parts.headers)?;
    let mut runner = Runner::new(app, &principal, deadline, body.len());
    match LaunchBody::decode(body)? {
        LaunchBody::One(request) => {
            let source = match key {
                Some(key) => IdSource::Key(key),
                None => IdSource::Seed(seed.unwrap_or_else(IdSeed::generate), 0),
            };
            // The body parsed as JSON, so it is UTF-8.
            let json = std::str::from_utf8(body).unwrap_or_default();
            let launch = SingleLaunch::new(app, *request, json, source, trace)?;
            if is_dry {
                let job = runner.authorize_launch(runner.scoped_job(launch)).await?;
                return Box::pin(app.dry_run_one(&principal, job)).await;
            }
            runner.run_alone(Operation::Launch(launch), form).await
        }
        LaunchBody::Batch(items) => {
            let key = key.map(|key| app.canonical_key(key, items.len()));
            let mut launches = app.check_batch(&principal, items, key.as_deref(), seed)?;
            runner.authorize_launches(&mut launches, in_batch).await?;
            if is_dry {
                return Box::pin(app.dry_run_all(&principal, launches)).await;
            }
            Box::pin(runner.launch_all(launches, trace, form)).await
        }
    }
}

impl AppState {
    /// Validates each batch item. Rejects the whole batch if its idempotency key was used for a
    /// different request (S40).
    fn check_batch(
        &self,
        principal: &Principal,
        items: Vec<ParsedLaunch<'_>>,
        key: Option<&str>,
        seed: Option<IdSeed>,
    ) -> Result<Vec<Result<NewJob, ProblemDetails>>, ProblemDetails> {
        let batch = key.map(|_| fingerprint::of_batch(items.iter().map(|item| item.json)));
        let mut keyed = 0;
        let mut launches = Vec::with_capacity(items.len());
        for (place, item) in items.into_iter().enumerate() {
            let given = item.request.as_ref().ok().and_then(|it| it.id.clone());
            let has_new_id = given.is_none() && seed.is_some();
            let own = given.or_else(|| Some(seed?.id(place)));
            let of_key = batch.filter(|_| own.is_none());
            let id = job_id::choose(own, key, keyed);
            keyed += usize::from(of_key.is_some());
            let mut launch = item.request.and_then(|request| {
                let hash = match of_key {
                    Some(batch) => fingerprint::of_item(item.json, batch),
                    None => fingerprint::of_launch(item.json),
                };
                self.check_params(request.params.as_ref())
                    .and_then(|()| NewJob::new(request, &id, hash))
                    .map_err(|problem| in_batch(problem, place))
            });
            if let Ok(job) = &mut launch {
                job.has_new_id = has_new_id;
            }
            if let (Ok(job), true) = (&mut launch, of_key.is_some()) {
                self.scope_job(principal, job);
                if self
                    .replica
                    .read(|pool| pool.conflicts_with_job(&job.submission()))
                {
                    let mut problem = rejections::refusal(Refusal::IdConflict);
                    problem.field = Some(headers::IDEMPOTENCY_KEY.to_owned());
                    return Err(problem);
                }
            }
            launches.push(launch);
        }
        Ok(launches)
    }

    /// Whether the launch with this id joined another job (S101).
    fn has_joined(&self, id: &str) -> bool {
        self.replica
            .read(|pool| pool.job(id).is_some_and(|it| *it.job.id != *id))
    }
}

impl Runner<'_> {
    /// Proposes authorized launches. Unlike in [`Self::run`], a failed proposal or an unknown outcome
    /// fails the whole request.
    async fn launch_all(
        &self,
        launches: Vec<Result<NewJob, ProblemDetails>>,
        trace: Option<TraceContext>,
        form: Form,
    ) -> Result<Response, ApiError> {
        let (app, deadline, visibility) = (self.app, self.deadline, &self.visibility);
        let sender = self.sender(trace);
        let share = self.reserve_commands(launches.len())?;
        // The response repeats each job's parameters, so it can be far larger than the request.
        // A minimal one repeats those of aborted jobs, and any job may be aborted.
        let params_bytes = app.replica.read(|pool| {
            launches
                .iter()
                .flatten()
                .map(|job| job.params_len(pool))
                .sum()
        });
        // Leave half of the time for the commit.
        let now = Instant::now();
        let until = now + deadline.at.saturating_duration_since(now) / 2;
        let reservation = app.capacity.reserve_response(params_bytes, until).await?;
        let dedup_id = |(index, job): (usize, &Result<NewJob, _>)| {
            Some((index, job.as_ref().ok()?.dedup_id()?))
        };
        let dedup_ids = Vec::from_iter(launches.iter().enumerate().filter_map(dedup_id));
        let mut commands = Vec::with_capacity(launches.len());
        let mut add = |job: NewJob| commands.push(job.into_command(&sender));
        let checked = Vec::from_iter(launches.into_iter().map(|launch| launch.map(&mut add)));
        let mut outcomes = app
            .propose_reserved(deadline, commands, share)
            .await?
            .into_iter();
        let mut items = Vec::with_capacity(checked.len());
        let mut reject = app.batch_rejections(visibility);
        for (index, item) in checked.into_iter().enumerate() {
            items.push(match item.map(|()| outcomes.next()) {
                Err(problem) => Err(problem),
                Ok(Some(Outcome::Job(outcome))) => Ok(outcome),
                Ok(Some(Outcome::Refused(refusal))) => Err(in_batch(reject(refusal), index)),
                Ok(Some(outcome)) => return Err(unexpected(&outcome)),
                Ok(None) => return Err(ApiError::unknown()),
            });
        }
        let repeated = items.iter_mut().flatten();
        let repeated = Vec::from_iter(repeated.filter(|outcome| app.needs_renewal(outcome)));
        if !repeated.is_empty()
            && app
                .renew_repeated(deadline, repeated)
                .await
                .contains(&false)
        {
            return Err(ApiError::unknown());
        }
        let joined = dedup_ids.iter().filter(|(_, id)| app.has_joined(id));
        let joined = Vec::from_iter(joined.map(|(index, _)| *index));
        reservation
            .attach(app.respond_to_batch(items, &joined, params_bytes, form, visibility))
            .await
    }
}

/// Prefixes the problem's field with the path of its batch item.
pub(crate) fn in_batch(mut problem: ProblemDetails, place: usize) -> ProblemDetails {
    problem.field = problem.field.map(|field| format!("jobs[{place}].{field}"));
    problem
}
