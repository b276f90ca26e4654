//! Builds the responses to submissions, in full or minimal form.

use std::cell::Cell;

use axum::response::Response;
use fermata_api::batch::JobSummary;
use fermata_api::headers::{PREFERENCE_APPLIED, RETURN_MINIMAL};
use fermata_api::jobs::{
    AbortReason, BatchResponse, BatchResult, Job, MinimalBatchResponse, MinimalJob,
};
use fermata_api::problem::{ErrorCode, ProblemDetails};
use fermata_pool::ClusterState;
use fermata_pool::outcome::JobStatus;
use http::{HeaderValue, StatusCode};
use serde::{Serialize, Serializer};

use super::list::in_batch;
use crate::convert::full_queue::{self, Cause};
use crate::convert::visibility::Visibility;
use crate::convert::{meta_log, pools, reasons, summary, to_api};
use crate::handlers::operation::Submitted;
use crate::handlers::rate_headers::{self, Rate, with_rate};
use crate::protocol::response::{self, json, large_json};
use crate::state::AppState;

/// Fits a job with a few limits, without its parameters.
const RESULT_BYTES_TYPICAL: usize = 640;

/// The JSON form of [`BatchResponse`]. Each result is written as soon as it is built, while its
/// memory is still in the cache and can be reused for the next.
#[derive(Serialize)]
#[serde(bound = "I: Iterator<Item = BatchResult>")]
struct LazyBatchResponse<I> {
    #[serde(serialize_with = "drain")]
    results: Cell<Option<I>>,
}

fn drain<S: Serializer>(
    results: &Cell<Option<impl Iterator<Item = BatchResult>>>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(results.take().into_iter().flatten())
}

/// How much a response says about each job. A problem always has the full job.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Form {
    Full,
    /// Only the id and state, taken from the result of applying the submission.
    Minimal,
}

pub(crate) fn mark_minimal(mut response: Response) -> Response {
    let value = HeaderValue::from_static(RETURN_MINIMAL);
    response.headers_mut().insert(PREFERENCE_APPLIED, value);
    response
}

fn created_or_rejected(submitted: Result<Job, ProblemDetails>) -> Response {
    match submitted {
        Ok(job) => json(StatusCode::CREATED, &job),
        Err(problem) => response::problem(&problem),
    }
}

fn describe_each<T>(
    items: Vec<Result<Submitted, ProblemDetails>>,
    describe: impl Fn(&Submitted) -> Result<T, ProblemDetails>,
) -> impl Iterator<Item = Result<T, ProblemDetails>> {
    let items = items.into_iter().enumerate();
    items.map(move |(position, item)| {
        describe(&item?).map_err(|problem| in_batch(problem, position))
    })
}

/// Returns the job's id, even if it was aborted, or `None` if no job was created.
fn submitted_id(result: &BatchResult) -> Option<&str> {
    let aborted = || result.problem.as_ref()?.job.as_deref();
    let job = result.job.as_deref().or_else(aborted)?;
    Some(&job.id)
}

impl AppState {
    pub(in crate::handlers) fn respond_to_submission(
        &self,
        submitted: &Submitted,
        form: Form,
        visibility: &Visibility,
    ) -> Response {
        let response = match form {
            Form::Full => created_or_rejected(self.submitted_job(submitted, visibility)),
            Form::Minimal => match self.minimal(submitted, visibility) {
                Ok(job) => mark_minimal(json(StatusCode::CREATED, &job)),
                Err(problem) => response::problem(&problem),
            },
        };
        self.with_rate_headers(&[&submitted.outcome.job], response)
    }

    pub(in crate::handlers) fn submitted_job(
        &self,
        submitted: &Submitted,
        visibility: &Visibility,
    ) -> Result<Job, ProblemDetails> {
        let outcome = &submitted.outcome;
        let mut job = self.job(&outcome.job, visibility)?;
        (job.deduplicated, job.repeated) = (submitted.has_joined, outcome.repeated);
        job.warnings.clone_from(&submitted.warnings);
        job.fitted.clone_from(&submitted.fitted);
        self.submitted(job, visibility)
    }

    pub(in crate::handlers) fn submission_summary(
        &self,
        submitted: &Submitted,
        visibility: &Visibility,
    ) -> Result<JobSummary, ProblemDetails> {
        let outcome = &submitted.outcome;
        let read = |state: &ClusterState| Some(summary::job(state, &state.job(&outcome.job)?));
        match self.replica.read(read).filter(|it| it.reason.is_none()) {
            Some(mut job) => {
                (job.deduplicated, job.repeated) = (submitted.has_joined, outcome.repeated);
                job.warnings.clone_from(&submitted.warnings);
                job.fitted.clone_from(&submitted.fitted);
                Ok(job)
            }
            // The error for an aborted job includes the full job, even in a minimal response.
            None => self.submitted_job(submitted, visibility).map(Into::into),
        }
    }

    /// The problems in `items` must already name their positions.
    pub(super) fn respond_to_list(
        &self,
        items: Vec<Result<Submitted, ProblemDetails>>,
        params_bytes: usize,
        form: Form,
        visibility: &Visibility,
    ) -> Response {
        let ids: Vec<&str> = items.iter().flatten().map(|it| &*it.outcome.job).collect();
        let rate = self.tightest_rate(&ids);
        let response = match form {
            Form::Full => {
                let bytes = items.len() * RESULT_BYTES_TYPICAL + params_bytes;
                let jobs = describe_each(items, |it| self.submitted_job(it, visibility));
                let results = Cell::new(Some(jobs.map(BatchResult::from)));
                large_json(StatusCode::OK, &LazyBatchResponse { results }, bytes)
            }
            Form::Minimal => {
                let batch: MinimalBatchResponse =
                    describe_each(items, |it| self.minimal(it, visibility)).collect();
                mark_minimal(json(StatusCode::OK, &batch))
            }
        };
        with_rate(rate, response)
    }

    fn minimal(
        &self,
        submitted: &Submitted,
        visibility: &Visibility,
    ) -> Result<MinimalJob, ProblemDetails> {
        let outcome = &submitted.outcome;
        if matches!(outcome.status, JobStatus::Aborted { .. }) {
            self.submitted_job(submitted, visibility)?;
        }
        let state = to_api::job_status(&outcome.status);
        let mut job = MinimalJob::new(String::from(&*outcome.job), state);
        (job.deduplicated, job.repeated) = (submitted.has_joined, outcome.repeated);
        job.warnings.clone_from(&submitted.warnings);
        job.fitted.clone_from(&submitted.fitted);
        Ok(job)
    }

    /// Like [`Job::launched`], with details of the limit that rejected the job.
    pub(crate) fn submitted(
        &self,
        job: Job,
        visibility: &Visibility,
    ) -> Result<Job, ProblemDetails> {
        job.launched()
            .map_err(|problem| self.explain_rejection(*problem, visibility))
    }

    fn explain_rejection(
        &self,
        mut problem: ProblemDetails,
        visibility: &Visibility,
    ) -> ProblemDetails {
        // A deadlock has its own detail, and time does not resolve it.
        let Some(job) = problem.job.take_if(|job| job.deadlock.is_none()) else {
            return problem;
        };
        let recorded =
            |state: &ClusterState| meta_log::pause_or_event_max(state, &state.job(&job.id)?);
        if let Some(cause) = self.replica.read(recorded) {
            problem.detail = format!("{}; {cause}", problem.detail);
        } else if problem.code == ErrorCode::RateLimited
            && let Some(cause) = self.blocking_rate(&job.id, visibility)
        {
            problem.detail = format!("{}; {cause}", problem.detail);
        } else if let Some(cause) = self.blocking_limit(&job, visibility) {
            problem.detail = format!("{}; {}", problem.detail, cause.detail);
            problem.field = cause.field;
        }
        problem.detail.extend(self.overridden(&job.id));
        // A repeat of a rejected submission gets no retry time, because it can never succeed (S40).
        if !job.repeated {
            problem.retry_after_ms = self.replica.read(|state| {
                // Use the last replicated timestamp, not the local clock: it is never ahead of the
                // leader's time.
                let at = state.stamp().at;
                let admits = state.admits_at(&job.id, at, &self.calendar())?;
                Some(to_api::millis_until(admits, at))
            });
        }
        problem.job = Some(job);
        problem
    }

    fn blocking_rate(&self, job: &str, visibility: &Visibility) -> Option<String> {
        self.replica.read(|state| {
            let (view, at) = (state.job(job)?, state.stamp().at);
            let (rates, name) = (state.job_rates(&view, at), state.pool_name(&view));
            let tenant = state.job_options(view.number).tenant.as_deref();
            let denial = state.denial(
                &rates,
                (&name.unwrap_or_default(), tenant),
                at,
                &self.calendar(),
            )?;
            Some(reasons::denial(state, &denial, visibility))
        })
    }

    /// Describes the lack of a slot, worker or place in the queue that rejected the job.
    fn blocking_limit(&self, job: &Job, visibility: &Visibility) -> Option<Cause> {
        let name = job.pool.as_deref()?;
        let detail = match job.reason? {
            AbortReason::QueueFull => {
                let cause = |state: &ClusterState| {
                    full_queue::cause(state, name, job.tenant.as_deref(), visibility)
                };
                return Some(self.replica.read(cause));
            }
            AbortReason::ConcurrencyLimited => self
                .replica
                .read(|state| full_queue::no_slot(state, name, job.tenant.as_deref())),
            AbortReason::NoServer => self.replica.read(|state| {
                let spec = state.job(&job.id)?.spec;
                let targets = spec.named_targets().join(", ");
                let event = spec.event.as_ref().filter(|_| visibility.is_all());
                let idle =
                    event.map(|event| reasons::idle_workers(state, event, spec.named_targets()));
                let of = if targets.is_empty() {
                    String::new()
                } else {
                    format!(" matching {targets}")
                };
                Some(format!(
                    "no worker{of} is online and enabled with enough free capacity{}",
                    idle.unwrap_or_default()
                ))
            })?,
            _ => return None,
        };
        Some(Cause {
            detail,
            field: None,
        })
    }

    /// Describes the pool's override, if any, since an operator may have blocked the pool.
    fn overridden(&self, job: &str) -> Option<String> {
        self.replica.read(|state| {
            let name = state.pool_name(&state.job(job)?)?;
            Some(format!("; {}", pools::explain_overrides(state, &name)?))
        })
    }

    pub(crate) fn submission_response(&self, job: Job, visibility: &Visibility) -> Response {
        let id = job.id.clone();
        self.with_rate_headers(&[&id], created_or_rejected(self.submitted(job, visibility)))
    }

    /// Adds the headers of the jobs' tightest rate limit.
    pub(crate) fn with_rate_headers(&self, ids: &[&str], response: Response) -> Response {
        with_rate(self.tightest_rate(ids), response)
    }

    pub(crate) fn batch_response(&self, batch: &BatchResponse) -> Response {
        let ids: Vec<&str> = batch.results.iter().filter_map(submitted_id).collect();
        self.with_rate_headers(&ids, json(StatusCode::OK, batch))
    }

    /// Returns `None` if none of the jobs has a rate limit.
    fn tightest_rate(&self, ids: &[&str]) -> Option<Rate> {
        let calendar = self.calendar();
        self.replica.read(|state| {
            let jobs = ids.iter().filter_map(|id| state.job(id));
            rate_headers::tightest(state, jobs, state.stamp().at, &calendar)
        })
    }
}
