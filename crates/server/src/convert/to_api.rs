//! Converts pool state and outcomes to API responses.

use fermata_api::bounds::DESCRIPTION_BYTES_MAX;
use fermata_api::events::{self, Algorithm, EventDefinition, EventType};
use fermata_api::jobs::{self, Job, JobState, LogPlace, Priority};
use fermata_api::params::Params;
use fermata_api::servers::{self, JobOffer, StopReason};
use fermata_api::time::Timestamp;
use fermata_api::{limits as api_limits, settings};
use fermata_pool::ClusterState;
use fermata_pool::attribute::Attribute;
use fermata_pool::command::{
    Algo, Category, Event, EventKind, Executor, Node, OnFailure, ResolveLimits, Settings,
    StartAction,
};
use fermata_pool::job::{Attempt, End, State};
use fermata_pool::job_spec::{Source, SourcedLimit};
use fermata_pool::limits::{Align, Limit, LimitKind, Mode, Style};
use fermata_pool::outcome::{JobStatus, Reason};
use fermata_pool::query::{JobError, JobView, Stored};
use fermata_pool::time::Instant;
use fermata_pool::worker::Worker;

use super::costs::costs_by_window;
use super::rejections::reason;
use super::visibility::Visibility;
use super::{children, meta_log, steps};

/// Rounds up to milliseconds (S30).
pub(crate) fn time(at: Instant) -> Timestamp {
    Timestamp::from_unix_us_rounded_up(at.us())
}

/// Milliseconds from `at` until `end`, rounded up; 0 if it has passed.
pub(crate) fn millis_until(end: Instant, at: Instant) -> u64 {
    u64::try_from(end.since_us(at)).unwrap_or(0).div_ceil(1_000)
}

/// How much of a job is shown.
#[derive(Clone, Copy)]
pub(crate) enum Detail<'a> {
    /// The meta log names other jobs, so it depends on the reader.
    Full(&'a Visibility),
    /// Omits parameters, the value and the meta log; used in lists.
    Brief,
}

pub(crate) fn job(cluster_state: &ClusterState, view: &JobView<'_>, detail: Detail<'_>) -> Job {
    let job = view.job;
    let mut shown = Job::default();
    shown.id = String::from(&*job.id);
    shown.event = view.spec.event.as_deref().map(Into::into);
    shown.state = state(&job.state);
    shown.pool = cluster_state.pool_name(view);
    shown.priority = priority(job.priority);
    shown.executor = executor(view.spec.executor);
    shown.workflow = job.parent.as_deref().map(|parent| jobs::WorkflowNode {
        job: parent.job.to_string(),
        node: parent.node.to_string(),
    });
    shown.run = steps::runner(view);
    shown.rerun_error = steps::rerun_error(cluster_state, view);
    shown.attempt = job.attempt;
    shown.server = view.worker.map(Into::into);
    shown.launched_at = time(job.launched_at);
    shown.launch_number = view.number.0;
    shown.lease_s = job.lease.as_deref().map(|lease| u64::from(lease.lease_s));
    shown.limits = view.spec.limits.iter().filter_map(sourced).collect();
    shown.owner = cluster_state.job_owner(view.number).map(Into::into);
    shown.throttles = cluster_state.throttles(view.number);
    let options = cluster_state.job_options(view.number);
    if !options.is_default() {
        shown.cost = costs_by_window(&options.costs);
        shown.tenant = options.tenant.as_deref().map(Into::into);
        shown.inherit_rates = options.drops_inherited_rates.then_some(false);
    }
    show_quota(cluster_state, view, &mut shown);
    show_links(cluster_state, view, &mut shown);
    shown.parent = children::parent_id(cluster_state, view.number);
    shown.child_counts = children::counts(cluster_state, view.number);
    if let Detail::Full(visibility) = detail {
        shown.params = view.params.and_then(params);
        (shown.value, shown.value_error) = children::value(cluster_state.job_value(view.number));
        shown.child_failures = children::failures(cluster_state, view.number, visibility);
        shown.steps = steps::of_run(cluster_state, view, visibility);
        let lines = job.meta.iter();
        shown.meta = lines
            .map(|it| meta_log::line(cluster_state, view, it, visibility))
            .collect();
        super::rejections::explain_skip(view, &mut shown);
        // Computing a queue position walks a tree, so lists omit it.
        shown.position = cluster_state.position_of(view).map(|in_lane| {
            let others = cluster_state.ahead_in_other_events(view.number);
            in_lane + others.map_or(0, |(count, _)| count)
        });
    }
    match &job.state {
        State::Delayed { due } => shown.due_at = Some(time(*due)),
        State::Queued => {}
        State::Starting(attempt) | State::Active(attempt) => show_attempt(&mut shown, attempt),
        State::Ended(end) => {
            shown.ended_at = Some(time(end.at));
            shown.code = job.exit_code();
            shown.result = super::selector::result_of(job);
            shown.reason = end.result.err().map(reason);
            shown.deadlock = super::rejections::deadlock(view).map(Into::into);
            (shown.error, shown.error_group) = JobError::of(job)
                .map(|error| (error.line, super::selector::group_id(error.group)))
                .unzip();
            if let Some(error) = &mut shown.error
                && let Some(cause) = meta_log::pause_or_event_max(cluster_state, view)
                    .or_else(|| super::steps::cause_of_time_limit(cluster_state, view))
            {
                *error = format!("{error}: {cause}");
            }
            show_own_work(&mut shown, end);
        }
        State::AwaitsChildren(end) => {
            shown.cancel = end.result.is_err();
            show_own_work(&mut shown, end);
        }
    }
    // A page of 1,000 failures must stay within what clients and forwarding accept.
    if let (Detail::Brief, Some(text)) = (detail, &mut shown.description) {
        *text = super::normalize::last_bytes(text, DESCRIPTION_BYTES_MAX).to_owned();
    }
    shown
}

fn show_own_work(shown: &mut Job, end: &End) {
    shown.description = text(&end.description);
    if let Some(last) = &end.last {
        shown.server = last.worker.as_deref().map(Into::into);
        shown.started_at = Some(time(last.at));
        shown.start_index = Some(log_place(last.index, last.ordinal));
        shown.active_at = last.confirmed_at.map(time);
    }
}

fn show_quota(state: &ClusterState, view: &JobView<'_>, shown: &mut Job) {
    let governing = || {
        Some(
            state
                .quota_of_pool(shown.pool.as_deref()?)?
                .name
                .to_string(),
        )
    };
    let unresolved = view.job.unresolved.iter().flat_map(|it| &it.request);
    let limits = view.spec.limits.iter().map(|it| &it.limit);
    shown.quota = quota(limits.chain(unresolved)).or_else(governing);
    shown.take = state.is_take(view);
    let attributes = state.job_attributes(view.number);
    shown.confirm = attributes.contains(&Attribute::Confirm);
    shown.queue_timeout_s = queue_timeout_s(attributes);
}

fn show_links(state: &ClusterState, view: &JobView<'_>, shown: &mut Job) {
    for attribute in state.job_attributes(view.number) {
        match attribute {
            Attribute::DedupKey(key) => shown.dedup_key = Some(String::from(&**key)),
            Attribute::CostsMax(costs) => shown.cost_max = costs_by_window(costs),
            Attribute::ScheduledAt(due) => shown.scheduled_at = Some(time(*due)),
            Attribute::Dismissed => shown.dismissed = true,
            // A step or child borrows from its run without having asked.
            Attribute::Borrows(lender) if state.enclosing_jobs(view.number).next().is_none() => {
                shown.borrows = Some(String::from(&**lender));
            }
            Attribute::RetryOf(link) => shown.retry_of = Some(state.linked_id(link).into()),
            Attribute::ReplacedBy(link) => shown.replaced_by = Some(state.linked_id(link).into()),
            Attribute::RetriedAs(link) => shown.retried_as = Some(state.linked_id(link).into()),
            _ => {}
        }
    }
}

pub(super) fn queue_timeout_s(attributes: &[Attribute]) -> Option<u64> {
    attributes.iter().find_map(|attribute| match attribute {
        Attribute::QueueTimeout(seconds) => Some(*seconds),
        _ => None,
    })
}

fn show_attempt(shown: &mut Job, attempt: &Attempt) {
    shown.started_at = Some(time(attempt.at));
    shown.start_index = Some(log_place(attempt.index, attempt.ordinal));
    shown.active_at = attempt.confirmed_at.map(time);
    shown.cancel = attempt.stop.is_some();
}

/// Builds the offer of a `starting` attempt.
pub(crate) fn offer(state: &ClusterState, view: &JobView<'_>, attempt: &Attempt) -> JobOffer {
    let mut offer = JobOffer::default();
    offer.job = view.job.id.to_string();
    offer.attempt = view.job.attempt;
    offer.start_at = time(attempt.at);
    offer.start_at_us = attempt.at.us();
    offer.start_index = log_place(attempt.index, attempt.ordinal);
    offer.event = view.spec.event.as_deref().map(Into::into);
    // A started job has resolved limits, and therefore a pool.
    offer.pool = state.pool_name(view).unwrap_or_default();
    offer.priority = priority(view.job.priority);
    offer.params = view.params.and_then(params);
    let options = state.job_options(view.number);
    offer.cost = costs_by_window(&options.costs);
    offer.tenant = options.tenant.as_deref().map(Into::into);
    let due = fermata_pool::find_attribute!(state.job_attributes(view.number), ScheduledAt);
    offer.scheduled_at = due.copied().map(time);
    offer.time_zone = due.and_then(|_| super::triggers::zone_of_job(state, view));
    if let Some(step) = state.step_id(view.number) {
        offer.first_run = state.first_run(step.run).map(Into::into);
        let node = state
            .workflow_run(step.run)
            .map(|(graph, _)| &graph.nodes[step.position()]);
        offer.has_earlier_steps = node.is_some_and(|node| !node.after.is_empty());
    }
    offer.has_newer_code = state.has_newer_code(view.number);
    offer
}

/// Why an active attempt must stop.
pub(crate) fn stop(why: Reason) -> StopReason {
    match why {
        Reason::TimeLimit => StopReason::TimeLimit,
        Reason::RateLimited
        | Reason::ConcurrencyLimited
        | Reason::QueueFull
        | Reason::NoWorker
        | Reason::WorkerLost
        | Reason::StartTimeout
        | Reason::LeaseExpired
        | Reason::Cancelled
        | Reason::EventMissing => StopReason::Cancelled,
    }
}

pub(crate) fn state(state: &State) -> JobState {
    match state {
        State::Delayed { .. } => JobState::Delayed,
        State::Queued => JobState::Queued,
        State::Starting(_) => JobState::Starting,
        State::Active(_) | State::AwaitsChildren(_) => JobState::Active,
        State::Ended(end) => match end.result {
            Ok(_) => JobState::Complete,
            Err(_) => JobState::Aborted,
        },
    }
}

pub(crate) fn job_status(status: &JobStatus) -> JobState {
    match status {
        JobStatus::Delayed => JobState::Delayed,
        JobStatus::Queued => JobState::Queued,
        JobStatus::Starting { .. } => JobState::Starting,
        JobStatus::Active { .. } => JobState::Active,
        JobStatus::Complete { .. } => JobState::Complete,
        JobStatus::Aborted { .. } => JobState::Aborted,
    }
}

pub(crate) fn event(state: &ClusterState, stored: &Stored<'_, Event>) -> EventDefinition {
    let mut shown = event_fields(stored);
    // The field appears only while it is in use.
    shown.inherit_rates = (!state.inherits_rates(&stored.definition.id)).then_some(false);
    shown.queue_timeout_s = queue_timeout_s(state.event_attributes(&stored.definition.id));
    shown.max = state.event_max(&stored.definition.id).map(u64::from);
    super::triggers::show(state.event_triggers(&stored.definition.id), &mut shown);
    super::workflows::show(state.event_attributes(&stored.definition.id), &mut shown);
    shown
}

/// Converts the fields that are stored in the event's own row.
pub(super) fn event_fields(stored: &Stored<'_, Event>) -> EventDefinition {
    let event = stored.definition;
    let mut shown = EventDefinition::default();
    shown.id = Some(event.id.to_string());
    shown.title = text(&event.title);
    shown.r#type = event_type(event.kind);
    shown.enabled = event.enabled;
    shown.category = event.category.as_deref().map(Into::into);
    shown.limits = event.limits.iter().filter_map(limit).collect();
    shown.quota = quota(&event.limits);
    shown.targets = event.targets.iter().map(ToString::to_string).collect();
    shown.algo = algorithm(event.algo);
    shown.priority = priority(event.priority);
    shown.params = event.params.as_deref().and_then(params);
    shown.nodes = event.nodes.iter().map(node).collect();
    shown.resolve_limits = resolve_limits(event.resolve);
    shown.on_start = event.on_start.as_deref().map(start_action);
    shown.revision = Some(stored.revision);
    shown
}

pub(super) fn event_type(kind: EventKind) -> EventType {
    match kind {
        EventKind::Event => EventType::Event,
        EventKind::Workflow => EventType::Workflow,
    }
}

pub(super) fn algorithm(algo: Algo) -> Algorithm {
    match algo {
        Algo::FewestJobs => Algorithm::FewestJobs,
        Algo::RoundRobin => Algorithm::RoundRobin,
        Algo::PreferFirst => Algorithm::PreferFirst,
        Algo::PreferLast => Algorithm::PreferLast,
        Algo::Random => Algorithm::Random,
    }
}

pub(super) fn resolve_limits(resolve: ResolveLimits) -> events::ResolveLimits {
    match resolve {
        ResolveLimits::Submission => events::ResolveLimits::Launch,
        ResolveLimits::FirstStart => events::ResolveLimits::FirstStart,
    }
}

pub(super) fn start_action(action: &StartAction) -> events::StartAction {
    let headers = action.headers.iter();
    events::StartAction {
        url: action.url.to_string(),
        headers: headers
            .map(|header| (header.name.to_string(), header.value.to_string()))
            .collect(),
        timeout_s: action.timeout_s.into(),
        on_failure: match action.on_failure {
            OnFailure::Abort => events::OnFailure::Abort,
            OnFailure::Continue => events::OnFailure::Continue,
        },
    }
}

pub(super) fn node(node: &Node) -> events::NodeDefinition {
    let mut shown = events::NodeDefinition::new(&*node.id);
    shown.title = text(&node.title);
    shown.event = node.event.as_deref().map(Into::into);
    shown.limits = node.limits.iter().filter_map(limit).collect();
    shown.quota = quota(&node.limits);
    shown
}

pub(crate) fn category(stored: &Stored<'_, Category>) -> events::Category {
    let category = stored.definition;
    events::Category {
        id: Some(category.id.to_string()),
        title: text(&category.title),
        limits: category.limits.iter().filter_map(limit).collect(),
        revision: Some(stored.revision),
    }
}

pub(crate) fn settings(stored: &Stored<'_, Settings>) -> settings::Settings {
    let settings = stored.definition;
    settings::Settings {
        universal_limits: settings::UniversalLimits {
            default: settings
                .universal_event_limits
                .iter()
                .filter_map(limit)
                .collect(),
            workflow: settings
                .universal_workflow_limits
                .iter()
                .filter_map(limit)
                .collect(),
        },
        start_timeout_s: settings.start_timeout_s.into(),
        max_start_attempts: settings.max_start_attempts,
        server_timeout_s: settings.server_timeout_s.into(),
        job_timeout_s: settings.job_timeout_s.into(),
        lease_s: settings.lease_s.into(),
        retention_s: settings.retention_s.into(),
        finished_max: settings.finished_max.into(),
        unfinished_max: settings.unfinished_max.into(),
        max_clock_step_s: settings.max_clock_step_s.into(),
        params_bytes_max: settings.params_bytes_max.into(),
        revision: Some(stored.revision),
    }
}

/// Leaves `seen_at` unset, because it is not replicated.
pub(crate) fn worker(state: &ClusterState, worker: &Worker) -> servers::Server {
    let id = &worker.definition.id;
    let starting = state
        .held_by(id)
        .filter(|view| matches!(view.job.state, State::Starting(_)))
        .count() as u64;
    let names = |names: &[Box<str>]| names.iter().map(ToString::to_string).collect();
    let mut shown = servers::Server::default();
    shown.id = id.to_string();
    shown.groups = names(&worker.definition.groups);
    shown.events = names(state.worker_events(id));
    shown.admin_events = names(state.worker_event_filters(id).map_or(&[], |it| &it.admin));
    shown.max_jobs = worker.definition.max_jobs.map(Into::into);
    shown.enabled = worker.definition.enabled;
    shown.revision = worker.revision;
    shown.online = worker.online;
    shown.draining = worker.draining;
    shown.incarnation = worker.incarnation.as_deref().and_then(|it| it.parse().ok());
    shown.starting = starting;
    shown.active = u64::from(worker.jobs).saturating_sub(starting);
    shown.weight = worker.used.into();
    shown
}

fn sourced(sourced: &SourcedLimit) -> Option<api_limits::SourcedLimit> {
    Some(api_limits::SourcedLimit {
        source: match sourced.source {
            Source::Submission => api_limits::LimitSource::Launch,
            Source::Event => api_limits::LimitSource::Event,
            Source::Node => api_limits::LimitSource::Node,
            Source::Category => api_limits::LimitSource::Category,
            Source::Universal => api_limits::LimitSource::Universal,
        },
        limit: limit(&sourced.limit)?,
    })
}

/// Returns `None` for a quota, which the API shows beside the limits.
pub(super) fn limit(limit: &Limit) -> Option<api_limits::Limit> {
    let enabled = limit.enabled;
    Some(match &limit.kind {
        LimitKind::Job(job) => api_limits::Limit::Job(api_limits::JobLimit {
            enabled,
            amount: job.amount,
            rate: job.rate,
            window: job.window,
            cap_key: job.cap_key.as_deref().map(Into::into),
            style: job.style.map(style),
            align: job.align.map(align),
            burst: job.burst,
            mode: job.mode.map(mode),
            weight: job.weight,
        }),
        LimitKind::Queue(queue) => api_limits::Limit::Queue(api_limits::QueueLimit {
            enabled,
            amount: queue.amount,
        }),
        LimitKind::Rate(rate) => api_limits::Limit::Rate(api_limits::RateLimit {
            enabled,
            key: rate.key.to_string(),
            count: rate.count,
            per_seconds: rate.per_seconds,
            style: rate.style.map(style),
            burst: rate.burst,
            mode: rate.mode.map(mode),
        }),
        LimitKind::Time(time) => api_limits::Limit::Time(api_limits::TimeLimit {
            enabled,
            duration: time.duration,
        }),
        LimitKind::Retry(retry) => api_limits::Limit::Retry(api_limits::RetryLimit {
            enabled,
            amount: retry.amount,
            duration: retry.duration,
            backoff: retry.backoff,
        }),
        LimitKind::Quota(_) => return None,
    })
}

fn quota<'a>(limits: impl IntoIterator<Item = &'a Limit>) -> Option<String> {
    limits
        .into_iter()
        .find_map(Limit::quota_name)
        .map(Into::into)
}

pub(crate) fn style(style: Style) -> api_limits::Style {
    match style {
        Style::Fixed => api_limits::Style::Fixed,
        Style::Sliding => api_limits::Style::Sliding,
        Style::TokenBucket => api_limits::Style::TokenBucket,
    }
}

pub(crate) fn align(align: Align) -> api_limits::Align {
    match align {
        Align::Local => api_limits::Align::Local,
        Align::Utc => api_limits::Align::Utc,
    }
}

pub(crate) fn mode(mode: Mode) -> api_limits::Mode {
    match mode {
        Mode::Wait => api_limits::Mode::Wait,
        Mode::Skip => api_limits::Mode::Skip,
    }
}

fn executor(executor: Executor) -> jobs::Executor {
    match executor {
        // The API has only these two, and a client must not try to hold a run.
        Executor::Worker | Executor::Cluster => jobs::Executor::Server,
        Executor::Caller => jobs::Executor::Caller,
    }
}

pub(super) fn priority(priority: i8) -> Priority {
    // The pool enforces the same range, so clamping is only a fallback.
    Priority::new(priority.into()).unwrap_or(if priority < 0 {
        Priority::MIN
    } else {
        Priority::MAX
    })
}

fn log_place(index: u64, ordinal: u32) -> LogPlace {
    LogPlace { index, ordinal }
}

pub(crate) fn params(json: &[u8]) -> Option<Params> {
    Params::from_json(std::str::from_utf8(json).ok()?).ok()
}

/// Maps an empty string to `None`.
pub(crate) fn text(text: &str) -> Option<String> {
    (!text.is_empty()).then(|| text.to_owned())
}
