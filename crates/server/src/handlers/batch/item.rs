//! Routes and parses the items of a batch, with the checks in the same order as on their own routes.

use fermata_api::batch::ItemRequest;
use fermata_api::decode::parse;
use fermata_api::excerpt::excerpt;
use fermata_api::jobs::{HeartbeatRequest, StartedRequest};
use fermata_api::named_quotas::TakeQuery;
use fermata_api::problem::{ErrorCode, ProblemDetails};
use fermata_api::routes;
use fermata_pool::trace::TraceContext;
use http::Uri;
use serde::de::DeserializeOwned;

use crate::convert::{from_api, takes};
use crate::handlers::jobs::submit::single::{IdSource, SingleSubmission};
use crate::handlers::jobs::withdraw::Withdrawal;
use crate::handlers::operation::Operation;
use crate::handlers::takes::quota::QuotaRequest;
use crate::idempotency::job_id::IdSeed;
use crate::protocol::extract::{self, EmptyBody};
use crate::protocol::principal::Principal;
use crate::protocol::response::ApiError;
use crate::state::AppState;

/// Checks that the sender may `POST` to a path template.
pub(crate) type Authorize = fn(&'static str, &Principal) -> Result<(), ApiError>;

pub(super) struct Item {
    /// The path template, which labels the item in metrics.
    pub(super) route: &'static str,
    /// The size of the body.
    pub(super) bytes: usize,
    pub(super) operation: Result<Operation, ApiError>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Submit,
    Take,
    Charge,
    RateTake,
    Confirm,
    Heartbeat,
    Complete,
    Cancel,
    Withdraw,
    Rerun,
}

/// Returns the kind, the path template and the undecoded id.
fn route(path: &str) -> Option<(Kind, &'static str, &str)> {
    if path == routes::JOBS {
        return Some((Kind::Submit, routes::JOBS, ""));
    }
    let (resource, rest) = path.strip_prefix("/v1/")?.split_once('/')?;
    let (id, action) = rest.split_once('/')?;
    let (kind, template) = match (resource, action) {
        ("quotas", "take") => (Kind::Take, routes::QUOTA_TAKE),
        ("quotas", "charge") => (Kind::Charge, routes::QUOTA_CHARGE),
        ("rates", "take") => (Kind::RateTake, routes::RATE_TAKE),
        ("jobs", "started") => (Kind::Confirm, routes::JOB_STARTED),
        ("jobs", "heartbeat") => (Kind::Heartbeat, routes::JOB_HEARTBEAT),
        ("jobs", "completed") => (Kind::Complete, routes::JOB_COMPLETED),
        ("jobs", "cancel") => (Kind::Cancel, routes::JOB_CANCEL),
        ("jobs", "withdraw") => (Kind::Withdraw, routes::JOB_WITHDRAW),
        ("jobs", "retry") => (Kind::Rerun, routes::JOB_RETRY),
        _ => return None,
    };
    Some((kind, template, id))
}

/// What the items of a batch have in common.
pub(super) struct Parser<'a> {
    pub(super) app: &'a AppState,
    pub(super) principal: &'a Principal,
    pub(super) authorize: Authorize,
    pub(super) seed: IdSeed,
    /// Applies to the submissions without a `traceparent` of their own.
    pub(super) trace: Option<TraceContext>,
}

impl Parser<'_> {
    pub(super) fn item(&self, item: &ItemRequest<'_>, position: usize) -> Item {
        let (path, query) = item.path.split_once('?').unwrap_or((&item.path, ""));
        let bytes = item.body.map_or(0, |body| body.get().len());
        let Some((kind, route, id)) = route(path) else {
            return Item {
                route: "unmatched",
                bytes,
                operation: Err(not_allowed(path).into()),
            };
        };
        let operation = (self.authorize)(route, self.principal).and_then(|()| {
            let timeout_s = timeout_s(kind, query)?;
            Ok(self.operation(kind, &extract::decode_id(id)?, timeout_s, item, position)?)
        });
        Item {
            route,
            bytes,
            operation,
        }
    }

    fn operation(
        &self,
        kind: Kind,
        id: &str,
        timeout_s: u64,
        item: &ItemRequest<'_>,
        position: usize,
    ) -> Result<Operation, ProblemDetails> {
        let (app, principal) = (self.app, self.principal);
        let body = item.body.map_or("", |body| body.get());
        let (job, name) = (|| from_api::id("id", id), || from_api::key("id", id));
        Ok(match kind {
            Kind::Submit => {
                let source = match key(item)? {
                    Some(key) => IdSource::Key(key.to_owned()),
                    None => IdSource::Seed(self.seed, position),
                };
                let own = item.traceparent.as_deref().and_then(TraceContext::parse);
                let trace = own.or(self.trace);
                let request = parse(body.as_bytes())?;
                Operation::Submit(SingleSubmission::new(app, request, body, source, trace)?)
            }
            Kind::Take => {
                let (name, body, key) = (name()?, optional(body)?, key(item)?);
                if timeout_s > 0 && key.is_none() {
                    let detail = "a take with timeout_s needs an idempotency_key in a batch";
                    let problem = ProblemDetails::new(ErrorCode::InvalidRequest, detail);
                    return Err(problem.with_field("idempotency_key"));
                }
                let mut take = QuotaRequest::take(app, principal, name, body, key, timeout_s)?;
                take.ensure_id(|| self.seed.id(position));
                Operation::UseQuota(take)
            }
            Kind::Charge => {
                let (name, body, key) = (name()?, optional(body)?, key(item)?);
                Operation::UseQuota(QuotaRequest::charge(app, principal, name, body, key))
            }
            Kind::RateTake => {
                let name = name()?;
                Operation::TakeRate(takes::rate_take(parse(body.as_bytes())?, name.into())?)
            }
            Kind::Confirm => {
                Operation::Confirm(job()?, parse::<StartedRequest>(body.as_bytes())?.attempt)
            }
            Kind::Heartbeat => {
                Operation::Heartbeat(job()?, optional::<HeartbeatRequest>(body)?.attempt)
            }
            Kind::Complete => Operation::Complete(job()?, parse(body.as_bytes())?),
            Kind::Cancel => {
                let job = job()?;
                Operation::Cancel(job, optional(body)?)
            }
            Kind::Withdraw => Operation::Withdraw(Withdrawal::new(job()?, optional(body)?)),
            Kind::Rerun => {
                let (job, EmptyBody {}) = (job()?, optional(body)?);
                Operation::Rerun(job)
            }
        })
    }
}

fn not_allowed(path: &str) -> ProblemDetails {
    let detail = format!(
        "path \"{}\" not found in a batch, which takes launches, takes, charges, confirmations, \
         heartbeats, completions, cancellations, withdrawals and reruns",
        excerpt(path)
    );
    ProblemDetails::new(ErrorCode::NotFound, detail).with_field("path")
}

fn timeout_s(kind: Kind, query: &str) -> Result<u64, ProblemDetails> {
    if query.is_empty() {
        return Ok(0);
    }
    let is_allowed = |name: &str| kind == Kind::Take && name == "timeout_s";
    let uri = Uri::try_from(format!("/?{query}")).ok();
    let mut pairs = form_urlencoded::parse(query.as_bytes());
    let Some(uri) = uri.filter(|_| pairs.all(|(name, _)| is_allowed(&name))) else {
        let detail = format!(
            "invalid query: got \"{}\", but a batch allows only timeout_s on a quota's take",
            excerpt(query)
        );
        return Err(ProblemDetails::new(ErrorCode::InvalidRequest, detail).with_field("path"));
    };
    Ok(extract::query::<TakeQuery>(&uri)?.timeout_s.unwrap_or(0))
}

/// A header loses its surrounding whitespace, and the same key must yield the same id.
fn key<'a>(item: &'a ItemRequest<'_>) -> Result<Option<&'a str>, ProblemDetails> {
    let key = item.idempotency_key.as_deref();
    key.map(|key| extract::check_idempotency_key(key.trim_matches([' ', '\t'])))
        .transpose()
}

fn optional<T: DeserializeOwned + Default>(body: &str) -> Result<T, ProblemDetails> {
    match body {
        "" => Ok(T::default()),
        body => parse(body.as_bytes()),
    }
}
