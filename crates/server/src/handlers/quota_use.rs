//! Takes from a named quota, and charges to it (S86).
//!
//! As in [`super::take`], a plain take that the leader's state rules out is denied without a log
//! entry. One with an idempotency key always goes through the log, which knows if it is a repeat.

use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use fermata_api::headers::IDEMPOTENCY_KEY;
use fermata_api::jobs::{AbortReason, Job, JobState, Priority};
use fermata_api::named_quotas::{QuotaCharge, QuotaReceipt, QuotaTake, TakeQuery};
use fermata_api::problem::{ErrorCode, ProblemDetails};
use fermata_api::query::CallQuery;
use fermata_pool::Pool;
use fermata_pool::attribute::Attribute;
use fermata_pool::command::Command;
use fermata_pool::named_quota::{QuotaUse, pool_of};
use fermata_pool::outcome::{Outcome, Standing};
use http::{HeaderMap, StatusCode};

use super::take::CONTENDED_RETRY_MS;
use super::{full_queue, rate_headers};
use crate::convert::from_api::invalid;
use crate::convert::visibility::Visibility;
use crate::convert::{named_quotas, rates, to_api};
use crate::idempotency::job_id::{self, IdSeed};
use crate::protocol::deadline::Deadline;
use crate::protocol::extract::{self, Key, OptionalJson, Query};
use crate::protocol::principal::Principal;
use crate::protocol::response::{self, ApiError, json};
use crate::state::AppState;

/// Responds 202 if the take waits. The node with the client's connection then does the waiting.
pub(crate) async fn take(
    State(app): State<AppState>,
    principal: Principal,
    Extension(deadline): Extension<Deadline>,
    Key(name): Key,
    Query(query): Query<TakeQuery>,
    headers: HeaderMap,
    OptionalJson(body): OptionalJson<QuotaTake>,
) -> Result<Response, ApiError> {
    let mut request = named_quotas::quota_use(&name, body.cost, body.tenant);
    let default = principal.restrictions().cap_priority(0);
    request.priority = body.priority.map_or(default, Priority::get);
    request.timeout_s = query.timeout_s.unwrap_or(0);
    request.id = app.id_of_key(&headers)?;
    let is_derived = request.id.is_some();
    if !is_derived && request.timeout_s > 0 {
        request.id = Some(IdSeed::read(&headers).id(0).into());
    }
    app.use_quota(&principal, deadline, request, is_derived)
        .await
}

pub(crate) async fn charge(
    State(app): State<AppState>,
    principal: Principal,
    Extension(deadline): Extension<Deadline>,
    Key(name): Key,
    Query(CallQuery { .. }): Query<CallQuery>,
    headers: HeaderMap,
    OptionalJson(body): OptionalJson<QuotaCharge>,
) -> Result<Response, ApiError> {
    let mut request = named_quotas::quota_use(&name, body.cost, body.tenant);
    request.is_charge = true;
    request.priority = principal.restrictions().cap_priority(0);
    request.id = app.id_of_key(&headers)?;
    let is_derived = request.id.is_some();
    app.use_quota(&principal, deadline, request, is_derived)
        .await
}

impl AppState {
    fn id_of_key(&self, headers: &HeaderMap) -> Result<Option<Box<str>>, ProblemDetails> {
        let key = extract::idempotency_key(headers)?;
        let key = key.map(|key| self.canonical_key(key.to_owned(), 1));
        Ok(key.map(|key| job_id::choose(None, Some(&key), 0).into()))
    }

    async fn use_quota(
        &self,
        principal: &Principal,
        deadline: Deadline,
        mut request: QuotaUse,
        is_derived: bool,
    ) -> Result<Response, ApiError> {
        if request.tenant.is_none() {
            request.tenant = principal.restrictions().default_tenant();
        }
        request.check().map_err(invalid)?;
        let given = request.id.as_deref().filter(|_| is_derived);
        let scoped = given.and_then(|id| self.scoped_id(principal, id));
        let derived = scoped.is_some().then_some(Attribute::DerivedId);
        if scoped.is_some() {
            request.id = scoped;
        }
        self.authorize_use(principal, deadline, &request).await?;
        let visibility = &principal.visibility();
        let is_plain = request.id.is_none() && !request.is_charge;
        if is_plain && self.quota_wait_ms(&request).is_some_and(|ms| ms > 0) {
            return Ok(self.deny_use(&request, visibility));
        }
        let owner = self.owning_key(principal).map(Attribute::Key);
        let sender = Vec::from_iter(owner.into_iter().chain(derived));
        let command = Command::UseQuota(Box::new(request.clone())).with(sender);
        let explain = |refusal| self.rejection(refusal, visibility);
        match self.propose_with(deadline, command, explain).await {
            Ok(Outcome::Job(it)) if !it.standing.is_final() => {
                // It was queued, so it is missing only if its retention is over already.
                let job = self
                    .job(&it.job, visibility)
                    .map_err(|_| ApiError::unknown())?;
                Ok(json(StatusCode::ACCEPTED, &job))
            }
            Ok(Outcome::Job(it)) if matches!(it.standing, Standing::Aborted { .. }) => {
                Ok(self.deny_use(&request, visibility))
            }
            Ok(_) => Ok(self.receipt(&request)),
            Err(mut error) => match error.problem.code {
                ErrorCode::RateLimited if request.timeout_s > 0 => {
                    Ok(self.deny_wait(&request, visibility))
                }
                ErrorCode::RateLimited => Ok(self.deny_use(&request, visibility)),
                ErrorCode::IdConflict => {
                    error.problem.detail =
                        "the key was already used for a different request".into();
                    error.problem.field = Some(IDEMPOTENCY_KEY.to_owned());
                    Err(error)
                }
                _ => Err(error),
            },
        }
    }

    /// The response to a take that waited and has ended. One whose time is up is withdrawn by
    /// cancelling it, so only an early cancellation is somebody else's.
    pub(crate) fn ended_take_response(
        &self,
        job: Job,
        is_early: bool,
        visibility: &Visibility,
    ) -> Response {
        if is_early && job.reason == Some(AbortReason::Cancelled) {
            let detail = format!("take \"{}\" was cancelled while it waited", job.id);
            return response::problem(&ProblemDetails::new(ErrorCode::Final, detail));
        }
        let is_charged = job.state == JobState::Complete;
        let request = named_quotas::use_of_job(job);
        match is_charged {
            true => self.receipt(&request),
            false => self.deny_use(&request, visibility),
        }
    }

    /// A lower bound on the wait until the take succeeds, or `None` if time alone does not help.
    fn quota_wait_ms(&self, request: &QuotaUse) -> Option<u64> {
        let now = self.replica.now();
        self.replica.read(|pool| {
            let at = now.max(pool.stamp().at);
            let opens_at = pool.quota_use_opens_at(request, at, &self.calendar())?;
            Some(to_api::millis_until(opens_at, at))
        })
    }

    fn receipt(&self, request: &QuotaUse) -> Response {
        let at = self.replica.now();
        let usage = self
            .replica
            .read(|pool| named_quotas::usage(pool, &request.quota, at));
        let mut receipt = QuotaReceipt::default();
        receipt.quota = request.quota.to_string();
        // The quota may have been deleted since, but the take has succeeded.
        receipt.usage = usage.unwrap_or_default();
        self.with_quota_headers(request, json(StatusCode::OK, &receipt))
    }

    /// A take with a timeout is denied at once only if it cannot queue. With a `queue` of 0, the
    /// blocked gate is the cause (S80).
    fn deny_wait(&self, request: &QuotaUse, visibility: &Visibility) -> Response {
        let name = pool_of(&request.quota);
        let cause = self.replica.read(|pool| {
            let has_queue = pool.quota_of_pool(&name)?.queue > 0;
            has_queue.then(|| full_queue::cause(pool, &name, request.tenant.as_deref(), visibility))
        });
        match cause {
            Some(cause) => self.denial(request, ErrorCode::QueueFull, &cause),
            None => self.deny_use(request, visibility),
        }
    }

    fn deny_use(&self, request: &QuotaUse, visibility: &Visibility) -> Response {
        let (name, at) = (pool_of(&request.quota), self.replica.now());
        let cause = self.replica.read(|pool| {
            let needs = pool.quota_use_rates(request, at);
            let overridden = || {
                let sizes = rates::overridden(pool, &name, pool.override_of(&name)?);
                Some(format!("{name} is overridden: {sizes}"))
            };
            rate_headers::blocking(pool, needs, Some(&name), visibility, at, &self.calendar())
                .or_else(overridden)
        });
        let mut cause =
            cause.unwrap_or_else(|| format!("{name} is in use by waiting jobs or other takes"));
        let usage = |pool: &Pool| Some(pool.quota_usage(&request.quota, None, at)?.queued);
        if request.timeout_s == 0 && self.replica.read(usage) > Some(0) {
            cause.push_str("; other work is waiting, so set timeout_s to get a turn");
        }
        self.denial(request, ErrorCode::RateLimited, &cause)
    }

    fn denial(&self, request: &QuotaUse, code: ErrorCode, cause: &str) -> Response {
        let mut problem = ProblemDetails::new(code, format!("take denied; {cause}"));
        problem.retry_after_ms = self.quota_wait_ms(request).map(|ms| match ms {
            0 => CONTENDED_RETRY_MS,
            ms => ms,
        });
        self.with_quota_headers(request, response::problem(&problem))
    }

    fn with_quota_headers(&self, request: &QuotaUse, mut response: Response) -> Response {
        let at = self.replica.now();
        let rate = self.replica.read(|pool| {
            let needs = pool.quota_use_rates(request, at);
            rate_headers::tightest_of(pool, needs, at, &self.calendar())
        });
        if let Some(rate) = rate {
            rate.write(response.headers_mut());
        }
        response
    }
}
