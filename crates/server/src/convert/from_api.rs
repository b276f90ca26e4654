//! Converts API requests to pool commands.
//!
//! Invalid input is rejected here so that it never reaches the log (S6). Checks that depend on the
//! state, such as a missing event or a configured limit, are left to the pool.

use super::schedules::check_expressions;
use fermata_api::events::{self, Algorithm, EventType};
use fermata_api::headers::IDEMPOTENCY_KEY;
use fermata_api::jobs::{self, JobState};
use fermata_api::problem::{ErrorCode, ProblemDetails};
use fermata_api::servers;
use fermata_api::{limits as api_limits, pools, settings};
use fermata_pool::attribute::{Attribute, find_attribute};
use fermata_pool::command::{
    Algo, Category, Command, Event, EventKind, Executor, Header, Holder, JobRequest, Node,
    OnFailure, Override, PARAMS_BYTES_MAX, Parent, ResolveLimits, Settings, StartAction,
    WorkerDefinition,
};
use fermata_pool::id::{check_id, check_key, check_scope_name};
use fermata_pool::limits::{
    Align, InvalidField, JobLimit, Limit, LimitKind, Mode, QueueLimit, RATE_MAX, RateLimit,
    RetryLimit, SLIDING_RATE_MAX, Style, TimeLimit,
};
use fermata_pool::query::StateKind;
use fermata_pool::time::Instant;
use fermata_pool::triggers::EventTriggers;
use fermata_pool::workflow::check_node_targets;
use http::header::{CONNECTION, CONTENT_LENGTH, CONTENT_TYPE, HOST, TRANSFER_ENCODING};
use http::uri::Scheme;
use http::{HeaderName, HeaderValue, Uri};

/// The hard limit on parameters. The pool enforces the configured one.
const PARAMS_BYTES_ANY: u32 = PARAMS_BYTES_MAX as u32;

/// Headers that a start action may not set.
const RESERVED_HEADERS: [HeaderName; 6] = [
    CONNECTION,
    CONTENT_LENGTH,
    CONTENT_TYPE,
    HOST,
    HeaderName::from_static(IDEMPOTENCY_KEY),
    TRANSFER_ENCODING,
];

pub(crate) fn invalid(mut fault: InvalidField) -> ProblemDetails {
    /// Fits the longest valid key with its quotes and length.
    const GIVEN_BYTES_MAX: usize = 160;
    fault.given = fermata_api::excerpt::sanitize(&fault.given, GIVEN_BYTES_MAX);
    ProblemDetails::new(ErrorCode::InvalidRequest, fault.to_string()).with_field(fault.field)
}

pub(crate) fn id(field: &str, text: &str) -> Result<Box<str>, ProblemDetails> {
    check_id(field, text).map_err(invalid)?;
    Ok(text.into())
}

pub(crate) fn scope(field: &str, text: &str) -> Result<Box<str>, ProblemDetails> {
    check_scope_name(field, text).map_err(invalid)?;
    Ok(text.into())
}

/// Builds a submission with its final id and request fingerprint.
pub(crate) fn job_request(
    request: jobs::Launch,
    id: &str,
    request_hash: u64,
) -> Result<JobRequest, ProblemDetails> {
    // Checked here because the pool must keep accepting commands that are already in the log.
    if request.executor == Some(jobs::Executor::Caller) && !request.targets.is_empty() {
        let allowed = "no targets, because a job that the caller executes uses no server";
        let given = request.targets.join(", ");
        return Err(invalid(InvalidField::new("targets", given, allowed)));
    }
    let job_request = JobRequest {
        id: id.into(),
        event: request.event.map(Into::into),
        priority: request.priority.map(jobs::Priority::get),
        params: request.params.map(|json| json.into_json().into()),
        request_hash: Some(request_hash),
        limits: limits_with_quota(request.limits, request.quota),
        targets: Some(names(request.targets)).filter(|targets| !targets.is_empty()),
        delay_s: request.delay_s,
        parent: request.workflow.map(|parent| Parent {
            job: parent.job.into(),
            node: parent.node.into(),
        }),
        executor: request.executor.map(executor),
        lease_s: request.lease_s,
    };
    job_request.check(PARAMS_BYTES_ANY).map_err(invalid)?;
    Ok(job_request)
}

pub(crate) fn event_attributes(
    body: &events::EventDefinition,
) -> Result<Vec<Attribute>, ProblemDetails> {
    let rates = (body.inherit_rates == Some(false)).then_some(Attribute::NoInheritedRates);
    let timeout = body.queue_timeout_s.map(Attribute::QueueTimeout);
    let max = body.max.map(|max| number("max", max)).transpose()?;
    let graph = super::workflows::graph(body).map_err(invalid)?;
    let node_pools = super::workflows::node_pools(body).map_err(invalid)?;
    let node_targets = super::workflows::node_targets(body);
    Ok([
        rates,
        timeout,
        max.map(Attribute::Max),
        graph,
        node_pools,
        node_targets,
        super::workflows::always(body),
    ]
    .into_iter()
    .flatten()
    .chain(super::triggers::attributes(body))
    .collect())
}

/// Validates an event's graph and triggers, except its time zone, which only the leader can look up.
pub(crate) fn check_event_attributes(
    event: &Event,
    attributes: &[Attribute],
) -> Result<(), ProblemDetails> {
    if let Some(graph) = find_attribute!(attributes, Graph) {
        graph.check(event, PARAMS_BYTES_ANY).map_err(invalid)?;
    }
    let triggers = EventTriggers::of(attributes);
    triggers.check(event).map_err(invalid)?;
    check_node_targets(event, attributes).map_err(invalid)?;
    check_expressions(triggers.schedule).map_err(invalid)
}

pub(crate) fn event(body: events::EventDefinition, id: &str) -> Result<Event, ProblemDetails> {
    same_id(body.id.as_deref(), id)?;
    let event = Event {
        id: id.into(),
        title: body.title.unwrap_or_default().into(),
        kind: match body.r#type {
            EventType::Event => EventKind::Event,
            EventType::Workflow => EventKind::Workflow,
        },
        enabled: body.enabled,
        category: body.category.map(Into::into),
        limits: limits_with_quota(body.limits, body.quota),
        targets: names(body.targets),
        algo: match body.algo {
            Algorithm::FewestJobs => Algo::FewestJobs,
            Algorithm::RoundRobin => Algo::RoundRobin,
            Algorithm::PreferFirst => Algo::PreferFirst,
            Algorithm::PreferLast => Algo::PreferLast,
            Algorithm::Random => Algo::Random,
        },
        priority: body.priority.get(),
        params: body.params.map(|json| params(&json)),
        nodes: body.nodes.into_iter().map(node).collect(),
        resolve: match body.resolve_limits {
            events::ResolveLimits::Launch => ResolveLimits::Submission,
            events::ResolveLimits::FirstStart => ResolveLimits::FirstStart,
        },
        on_start: body.on_start.map(start_action).transpose()?,
    };
    event.check(PARAMS_BYTES_ANY).map_err(invalid)?;
    Ok(event)
}

/// Validates the action when it is defined, so that it can always be sent.
fn start_action(action: events::StartAction) -> Result<Box<StartAction>, ProblemDetails> {
    let allowed = "http[s]://HOST[:PORT]/PATH, without a user or password";
    let host = action.url.parse::<Uri>().ok().and_then(|url| {
        let authority = url.authority()?;
        let is_http = [Scheme::HTTP, Scheme::HTTPS].contains(url.scheme()?);
        let is_plain = is_http && !authority.as_str().contains('@');
        is_plain.then(|| authority.host().to_owned())
    });
    if host.is_none_or(|host| host.is_empty()) {
        let given = match action.url.contains('@') {
            true => "a URL with credentials".to_owned(),
            false => format!("{:?}", action.url),
        };
        return Err(invalid(InvalidField::new("on_start.url", given, allowed)));
    }
    let mut headers = Vec::with_capacity(action.headers.len());
    for (name, value) in action.headers {
        let is_free =
            HeaderName::try_from(&name).is_ok_and(|name| !RESERVED_HEADERS.contains(&name));
        if !is_free || HeaderValue::from_bytes(value.as_bytes()).is_err() {
            let allowed = format!(
                "valid HTTP headers other than the reserved {}",
                RESERVED_HEADERS.map(|name| name.to_string()).join(", ")
            );
            let given = match is_free {
                true => format!("an invalid value for {name:?}"),
                false => format!("{name:?}"),
            };
            return Err(invalid(InvalidField::new(
                "on_start.headers",
                given,
                allowed,
            )));
        }
        if value == super::audit::REDACTED {
            let allowed = "the real value, which only an admin key can read";
            return Err(invalid(InvalidField::new(
                "on_start.headers",
                value,
                allowed,
            )));
        }
        headers.push(Header {
            name: name.into(),
            value: value.into(),
        });
    }
    Ok(Box::new(StartAction {
        url: action.url.into(),
        headers,
        timeout_s: number("on_start.timeout_s", action.timeout_s)?,
        on_failure: match action.on_failure {
            events::OnFailure::Abort => OnFailure::Abort,
            events::OnFailure::Continue => OnFailure::Continue,
        },
    }))
}

fn node(node: events::NodeDefinition) -> Node {
    Node {
        id: node.id.into(),
        title: node.title.unwrap_or_default().into(),
        event: node.event.map(Into::into),
        limits: limits_with_quota(node.limits, node.quota),
    }
}

pub(crate) fn category(body: events::Category, id: &str) -> Result<Category, ProblemDetails> {
    same_id(body.id.as_deref(), id)?;
    let category = Category {
        id: id.into(),
        title: body.title.unwrap_or_default().into(),
        limits: limits(body.limits),
    };
    category.check().map_err(invalid)?;
    Ok(category)
}

pub(crate) fn settings(body: settings::Settings) -> Result<Settings, ProblemDetails> {
    let settings = Settings {
        universal_event_limits: limits(body.universal_limits.default),
        universal_workflow_limits: limits(body.universal_limits.workflow),
        start_timeout_s: number("start_timeout_s", body.start_timeout_s)?,
        max_start_attempts: body.max_start_attempts,
        server_timeout_s: number("server_timeout_s", body.server_timeout_s)?,
        job_timeout_s: number("job_timeout_s", body.job_timeout_s)?,
        lease_s: number("lease_s", body.lease_s)?,
        retention_s: number("retention_s", body.retention_s)?,
        finished_max: number("finished_max", body.finished_max)?,
        unfinished_max: number("unfinished_max", body.unfinished_max)?,
        max_clock_step_s: number("max_clock_step_s", body.max_clock_step_s)?,
        params_bytes_max: number("params_bytes_max", body.params_bytes_max)?,
    };
    settings.check().map_err(invalid)?;
    Ok(settings)
}

pub(crate) fn worker(
    body: servers::ServerDefinition,
    id: &str,
) -> Result<WorkerDefinition, ProblemDetails> {
    let definition = WorkerDefinition {
        id: id.into(),
        groups: names(body.groups),
        max_jobs: body
            .max_jobs
            .map(|given| number("max_jobs", given))
            .transpose()?,
        enabled: body.enabled,
    };
    definition.check().map_err(invalid)?;
    Ok(definition)
}

/// The stored count holds at most `RATE_MAX`. [`put_override`] carries a larger one beside it.
fn stored_override(body: pools::Override, scope: &str) -> Result<Override, ProblemDetails> {
    let count = |field, given: Option<u64>| given.map(|given| number(field, given)).transpose();
    let stored = Override {
        count: count("count", body.count.map(|it| it.min(RATE_MAX)))?,
        window_s: count("window_s", body.window_s)?,
        amount: count("amount", body.amount)?,
        expires_at: body.expires_at.map(|at| Instant::from_ms(at.unix_ms())),
        note: body.note.unwrap_or_default().into(),
    };
    stored.check(scope).map_err(invalid)?;
    Ok(stored)
}

/// The stored count of a sliding window stops at 100,000, so a larger one needs an attribute (S68).
pub(crate) fn put_override(
    body: pools::Override,
    scope: Box<str>,
) -> Result<Command, ProblemDetails> {
    let count = body.count.unwrap_or(0);
    let sizes = stored_override(body, &scope)?;
    let is_large = count > SLIDING_RATE_MAX;
    let count = is_large.then_some(Attribute::Count(count));
    Ok(Command::PutOverride { scope, sizes }.with(Vec::from_iter(count)))
}

/// Identifies a worker process. The pool compares incarnations as text, so they are zero-padded.
pub(crate) fn holder(worker: &str, incarnation: u64) -> Holder {
    Holder {
        worker: worker.into(),
        incarnation: format!("{incarnation:020}").into(),
    }
}

pub(crate) fn state(state: JobState) -> StateKind {
    match state {
        JobState::Delayed => StateKind::Delayed,
        JobState::Queued => StateKind::Queued,
        JobState::Starting => StateKind::Starting,
        JobState::Active => StateKind::Active,
        JobState::Complete => StateKind::Complete,
        JobState::Aborted => StateKind::Aborted,
    }
}

fn limits(given: Vec<api_limits::Limit>) -> Vec<Limit> {
    given.into_iter().map(limit).collect()
}

/// The quota is stored as a limit. It comes last, so that errors have the indexes of the request.
pub(super) fn limits_with_quota(
    given: Vec<api_limits::Limit>,
    quota: Option<String>,
) -> Vec<Limit> {
    let quota = quota.map(|name| Limit::quota(&name));
    given.into_iter().map(limit).chain(quota).collect()
}

pub(super) fn limit(given: api_limits::Limit) -> Limit {
    let (enabled, kind) = match given {
        api_limits::Limit::Job(job) => (
            job.enabled,
            LimitKind::Job(JobLimit {
                amount: job.amount,
                rate: job.rate,
                window: job.window,
                cap_key: job.cap_key.map(Into::into),
                style: job.style.map(style),
                align: job.align.map(|align| match align {
                    api_limits::Align::Local => Align::Local,
                    api_limits::Align::Utc => Align::Utc,
                }),
                burst: job.burst,
                mode: job.mode.map(mode),
                weight: job.weight,
            }),
        ),
        api_limits::Limit::Queue(queue) => (
            queue.enabled,
            LimitKind::Queue(QueueLimit {
                amount: queue.amount,
            }),
        ),
        api_limits::Limit::Rate(rate) => (
            rate.enabled,
            LimitKind::Rate(RateLimit {
                key: rate.key.into(),
                count: rate.count,
                per_seconds: rate.per_seconds,
                style: rate.style.map(style),
                burst: rate.burst,
                mode: rate.mode.map(mode),
            }),
        ),
        api_limits::Limit::Time(time) => (
            time.enabled,
            LimitKind::Time(TimeLimit {
                duration: time.duration,
            }),
        ),
        api_limits::Limit::Retry(retry) => (
            retry.enabled,
            LimitKind::Retry(RetryLimit {
                amount: retry.amount,
                duration: retry.duration,
                backoff: retry.backoff,
            }),
        ),
    };
    Limit { enabled, kind }
}

pub(super) fn style(style: api_limits::Style) -> Style {
    match style {
        api_limits::Style::Fixed => Style::Fixed,
        api_limits::Style::Sliding => Style::Sliding,
        api_limits::Style::TokenBucket => Style::TokenBucket,
    }
}

fn mode(mode: api_limits::Mode) -> Mode {
    match mode {
        api_limits::Mode::Wait => Mode::Wait,
        api_limits::Mode::Skip => Mode::Skip,
    }
}

fn executor(executor: jobs::Executor) -> Executor {
    match executor {
        jobs::Executor::Server => Executor::Worker,
        jobs::Executor::Caller => Executor::Caller,
    }
}

fn names(given: Vec<String>) -> Vec<Box<str>> {
    given.into_iter().map(Into::into).collect()
}

fn params(json: &fermata_api::params::Params) -> Box<[u8]> {
    json.as_json().as_bytes().into()
}

/// Validates a key from a header (S11).
pub(crate) fn key<'a>(field: &str, given: &'a str) -> Result<&'a str, ProblemDetails> {
    check_key(field, given).map_err(invalid)?;
    Ok(given)
}

/// Narrows a number to the stored 32 bits. The state machine checks its actual range.
pub(super) fn number(field: &str, given: u64) -> Result<u32, ProblemDetails> {
    u32::try_from(given).map_err(|_| {
        let allowed = format!("0 to {}", u32::MAX);
        invalid(InvalidField::new(field, given, allowed))
    })
}

fn same_id(given: Option<&str>, id: &str) -> Result<(), ProblemDetails> {
    match given {
        Some(given) if given != id => {
            let allowed = format!("{id:?} as in the path, or no id");
            Err(invalid(InvalidField::new(
                "id",
                format!("{given:?}"),
                allowed,
            )))
        }
        _ => Ok(()),
    }
}
