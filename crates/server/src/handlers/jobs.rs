//! Launching, reading and listing jobs.

use std::sync::Arc;

use axum::Extension;
use axum::extract::{Request, State};
use axum::response::Response;
use fermata_api::headers;
use fermata_api::jobs::{
    AbortReason, BatchAnswer, BatchItem, JobQuery, JobView, JobsQuery, LaunchQuery, LaunchResult,
    Launches,
};
use fermata_api::problem::{ErrorCode, Problem};
use fermata_api::query::Page;
use fermata_pool::command::Launch;
use fermata_pool::job::JobNumber;
use fermata_pool::outcome::{Outcome, Refusal};
use fermata_pool::query::JobFilter;
use http::StatusCode;
use tokio::time::Instant;

use crate::convert::to_api::{self, Detail};
use crate::convert::{from_api, rates, rejections};
use crate::handlers::ownership::Launcher;
use crate::handlers::pagination;
use crate::handlers::rate_headers::{self, Rate};
use crate::idempotency::fingerprint;
use crate::idempotency::job_id::{self, IdSeed};
use crate::protocol::deadline::Deadline;
use crate::protocol::extract::{self, Id, Query};
use crate::protocol::principal::Principal;
use crate::protocol::response::{self, ApiError, json};
use crate::state::capacity::RequestSlot;
use crate::state::{AppState, unexpected};
use crate::telemetry::trace_context;

/// Maximum rows scanned per page. A selective filter returns a short page instead of blocking the
/// state machine.
const ROWS_MAX: usize = 10_000;

pub(crate) async fn launch(
    State(app): State<AppState>,
    principal: Principal,
    Extension(deadline): Extension<Deadline>,
    Query(query): Query<LaunchQuery>,
    request: Request,
) -> Result<Response, ApiError> {
    let is_dry = query.dry_run == Some(true);
    if is_dry && query.wait.is_some() {
        let detail = "wait cannot be combined with dry_run, which launches nothing";
        return Err(Problem::new(ErrorCode::InvalidRequest, detail)
            .with_field("wait")
            .into());
    }
    let key = extract::idempotency_key(request.headers())?.map(str::to_owned);
    let seed = key.is_none().then(|| IdSeed::read(request.headers()));
    let launcher = Launcher {
        key: app.owning_key(&principal),
        trace: trace_context::of_launch(&app, &request),
    };
    // Reading the body drops the request, but the body must stay counted while it is in memory.
    let _slot = request.extensions().get::<Arc<RequestSlot>>().cloned();
    let body = extract::body(request, &app).await?;
    match Launches::decode(&body)? {
        Launches::One(request) => {
            app.check_params(request.params.as_ref())?;
            let key = key.map(|key| app.canonical_key(key, 1));
            let own = request.id.clone().or_else(|| Some(seed?.id(0)));
            let id = job_id::choose(own.as_deref(), key.as_deref(), 0);
            // The body parsed as JSON, so it is UTF-8.
            let json = std::str::from_utf8(&body).unwrap_or_default();
            let launch = from_api::launch(*request, &id, fingerprint::of_launch(json))?;
            app.authorize_launch(&principal, deadline, &launch).await?;
            if is_dry {
                app.dry_run_one(&launch)
            } else {
                app.launch_one(deadline, &launcher, launch).await
            }
        }
        Launches::Batch(items) => {
            let key = key.map(|key| app.canonical_key(key, items.len()));
            let checked = app.check_batch(items, key.as_deref(), seed)?;
            app.authorize_batch(&principal, deadline, &checked).await?;
            if is_dry {
                Ok(app.dry_run_all(checked)?)
            } else {
                app.launch_all(deadline, &launcher, checked).await
            }
        }
    }
}

pub(crate) async fn get(
    State(app): State<AppState>,
    Id(id): Id,
    Query(JobQuery { .. }): Query<JobQuery>,
) -> Result<Response, ApiError> {
    Ok(json(StatusCode::OK, &app.job(&id)?))
}

pub(crate) async fn list(
    State(app): State<AppState>,
    Query(query): Query<JobsQuery>,
) -> Result<Response, ApiError> {
    let items_max = pagination::items_max(query.limit);
    let after = pagination::after(query.after.as_deref())?.map(JobNumber);
    let id = |field, id: Option<String>| id.map(|id| from_api::id(field, &id)).transpose();
    let filter = JobFilter {
        state: query.state.map(from_api::state),
        pool: query
            .pool
            .map(|name| from_api::scope("pool", &name))
            .transpose()?,
        event: id("event", query.event)?,
        server: id("server", query.server)?,
    };
    let page = app.replica.read(|pool| {
        let page = pool.jobs(&filter, after, items_max, ROWS_MAX);
        Page {
            items: page
                .jobs
                .iter()
                .map(|view| to_api::job(pool, view, Detail::Brief))
                .collect(),
            after: page.next.map(|JobNumber(number)| number.to_string()),
        }
    });
    Ok(json(StatusCode::OK, &page))
}

/// Builds the result of one batch item.
pub(crate) fn result(launched: Result<JobView, Problem>) -> LaunchResult {
    match launched {
        Ok(job) => LaunchResult {
            status: StatusCode::CREATED.as_u16(),
            job: Some(Box::new(job)),
            problem: None,
        },
        Err(problem) => LaunchResult {
            status: problem.code.status(),
            job: None,
            problem: Some(Box::new(problem)),
        },
    }
}

/// Returns the job's id, even if it was aborted, or `None` if no job was created.
fn launched_id(result: &LaunchResult) -> Option<&str> {
    let aborted = || result.problem.as_ref()?.job.as_deref();
    let job = result.job.as_deref().or_else(aborted)?;
    Some(&job.id)
}

impl AppState {
    /// Like [`JobView::launched`], with details of the limit that rejected the job.
    pub(crate) fn launched(&self, job: JobView) -> Result<JobView, Problem> {
        job.launched()
            .map_err(|problem| self.explain_rejection(*problem))
    }

    fn explain_rejection(&self, mut problem: Problem) -> Problem {
        let Some(job) = problem.job.take() else {
            return problem;
        };
        let exhausted = self
            .tightest_rate(&[&job.id])
            .and_then(|rate| rate.exhausted());
        if let (ErrorCode::RateLimited, Some(exhausted)) = (problem.code, exhausted) {
            problem.detail = format!("{}; {exhausted}", problem.detail);
        }
        problem.detail.extend(self.blocking_limit(&job));
        problem.detail.extend(self.overridden(&job.id));
        problem.retry_after_ms = self.replica.read(|pool| {
            // Use the last replicated timestamp, not the local clock: it is never ahead of the
            // leader's time.
            let at = pool.stamp().at;
            let admits = pool.admits_at(&job.id, at, &self.calendar())?;
            let admits_us = u64::try_from(admits.since_us(at)).unwrap_or(0);
            Some(admits_us.div_ceil(1_000))
        });
        problem.job = Some(job);
        problem
    }

    /// Describes the non-rate limit that rejected the job.
    fn blocking_limit(&self, job: &JobView) -> Option<String> {
        let pool = job.pool.as_deref()?;
        match job.reason? {
            AbortReason::ConcurrencyLimited => Some(format!("; {pool} has no free slot")),
            AbortReason::QueueFull => Some(format!("; the queue of {pool} is full")),
            AbortReason::NoServer => self.replica.read(|pool| {
                let targets = pool.job(&job.id)?.terms.targets.join(", ");
                let of = match targets.is_empty() {
                    true => String::new(),
                    false => format!(" matching {targets}"),
                };
                Some(format!(
                    "; no server{of} is online and enabled with enough free capacity"
                ))
            }),
            _ => None,
        }
    }

    /// Describes the pool's override, if any, since an operator may have blocked the pool.
    fn overridden(&self, job: &str) -> Option<String> {
        self.replica.read(|pool| {
            let name = pool.pool_name(&pool.job(job)?)?;
            let sizes = rates::overridden(pool.override_of(&name)?);
            Some(format!("; {name} is overridden: {sizes}"))
        })
    }

    pub(crate) fn launch_response(&self, job: JobView) -> Response {
        let id = job.id.clone();
        let answer = match self.launched(job) {
            Ok(job) => json(StatusCode::CREATED, &job),
            Err(problem) => response::problem(&problem),
        };
        self.with_rate_headers(&[&id], answer)
    }

    /// Adds the headers of the jobs' tightest rate limit.
    pub(crate) fn with_rate_headers(&self, ids: &[&str], mut answer: Response) -> Response {
        if let Some(rate) = self.tightest_rate(ids) {
            rate.write(answer.headers_mut());
        }
        answer
    }

    pub(crate) fn batch_response(&self, answer: &BatchAnswer) -> Response {
        let ids: Vec<&str> = answer.results.iter().filter_map(launched_id).collect();
        self.with_rate_headers(&ids, json(StatusCode::OK, answer))
    }

    /// Returns `None` if none of the jobs has a rate limit.
    fn tightest_rate(&self, ids: &[&str]) -> Option<Rate> {
        let calendar = self.calendar();
        self.replica.read(|pool| {
            let jobs = ids.iter().filter_map(|id| pool.job(id));
            rate_headers::tightest(pool, jobs, pool.stamp().at, &calendar)
        })
    }

    async fn launch_one(
        &self,
        deadline: Deadline,
        launcher: &Launcher,
        launch: Launch,
    ) -> Result<Response, ApiError> {
        let id = launch.id.clone();
        let command = launcher.command(launch);
        match self.propose(deadline, command).await? {
            Outcome::Job(_) => Ok(self.launch_response(self.job(&id)?)),
            outcome => Err(unexpected(&outcome)),
        }
    }

    /// Validates each batch item. Rejects the whole batch if its idempotency key was used for a
    /// different request (S40).
    fn check_batch(
        &self,
        items: Vec<BatchItem<'_>>,
        key: Option<&str>,
        seed: Option<IdSeed>,
    ) -> Result<Vec<Result<Launch, Problem>>, Problem> {
        let batch = key.map(|_| fingerprint::of_batch(items.iter().map(|item| item.json)));
        let mut keyed = 0;
        let mut launches = Vec::with_capacity(items.len());
        for (place, item) in items.into_iter().enumerate() {
            let own = item
                .request
                .as_ref()
                .ok()
                .and_then(|request| request.id.clone())
                .or_else(|| Some(seed?.id(place)));
            let id = job_id::choose(own.as_deref(), key, keyed);
            let of_key = batch.filter(|_| own.is_none());
            keyed += usize::from(of_key.is_some());
            let launch = item.request.and_then(|request| {
                let hash = match of_key {
                    Some(batch) => fingerprint::of_item(item.json, batch),
                    None => fingerprint::of_launch(item.json),
                };
                self.check_params(request.params.as_ref())
                    .and_then(|()| from_api::launch(request, &id, hash))
                    .map_err(|problem| in_batch(problem, place))
            });
            if let (Ok(launch), true) = (&launch, of_key.is_some())
                && self.replica.read(|pool| pool.is_id_conflict(launch))
            {
                let mut problem = rejections::refusal(Refusal::IdConflict);
                problem.field = Some(headers::IDEMPOTENCY_KEY.to_owned());
                return Err(problem);
            }
            launches.push(launch);
        }
        Ok(launches)
    }

    async fn launch_all(
        &self,
        deadline: Deadline,
        launcher: &Launcher,
        launches: Vec<Result<Launch, Problem>>,
    ) -> Result<Response, ApiError> {
        // The response repeats each job's parameters, so it can be far larger than the request.
        let params_bytes = self.replica.read(|pool| {
            launches
                .iter()
                .flatten()
                .map(|launch| pool.params_len(launch))
                .sum()
        });
        // Leave half of the time for the commit.
        let now = Instant::now();
        let until = now + deadline.at.saturating_duration_since(now) / 2;
        let reservation = self.capacity.reserve_response(params_bytes, until).await?;
        let mut checked: Vec<Result<Box<str>, Problem>> = Vec::with_capacity(launches.len());
        let mut commands = Vec::with_capacity(launches.len());
        for launch in launches {
            checked.push(launch.map(|launch| {
                let id = launch.id.clone();
                commands.push(launcher.command(launch));
                id
            }));
        }
        let mut outcomes = self.propose_all(deadline, commands).await?.into_iter();
        let mut results = Vec::with_capacity(checked.len());
        for (place, item) in checked.into_iter().enumerate() {
            let launched = match item {
                Err(problem) => {
                    results.push(result(Err(problem)));
                    continue;
                }
                Ok(id) => match outcomes.next() {
                    Some(Outcome::Job(_)) => self.job(&id).and_then(|job| self.launched(job)),
                    Some(Outcome::Refused(refusal)) => Err(rejections::refusal(refusal)),
                    Some(outcome) => return Err(unexpected(&outcome)),
                    None => return Err(ApiError::unknown()),
                },
            };
            results.push(result(launched.map_err(|problem| in_batch(problem, place))));
        }
        let response = self.batch_response(&BatchAnswer { results });
        reservation.attach(response).await
    }
}

/// Prefixes the problem's field with the path of its batch item.
pub(crate) fn in_batch(mut problem: Problem, place: usize) -> Problem {
    problem.field = problem.field.map(|field| format!("jobs[{place}].{field}"));
    problem
}
