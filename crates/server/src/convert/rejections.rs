//! Converts the pool's abort reasons and rejections to error codes and problems.

use fermata_api::jobs::{AbortReason, Job, MetaLine};
use fermata_api::limits::Limit;
use fermata_api::problem::{ErrorCode, ProblemDetails};
use fermata_pool::id::ScopeId;
use fermata_pool::job::{self, Note, State};
use fermata_pool::job_spec::Rules;
use fermata_pool::limits::Mode;
use fermata_pool::outcome::{Reason, Refusal};
use fermata_pool::query;

use super::from_api::invalid;

/// Nothing predicts when a job ends.
const OWNER_FULL_RETRY_MS: u64 = 1_000;

pub(crate) fn reason(why: Reason) -> AbortReason {
    match why {
        Reason::RateLimited => AbortReason::RateLimited,
        Reason::ConcurrencyLimited => AbortReason::ConcurrencyLimited,
        Reason::QueueFull => AbortReason::QueueFull,
        Reason::NoWorker => AbortReason::NoServer,
        Reason::WorkerLost => AbortReason::ServerLost,
        Reason::StartTimeout => AbortReason::StartTimeout,
        Reason::LeaseExpired => AbortReason::LeaseExpired,
        Reason::Cancelled => AbortReason::Cancelled,
        Reason::EventMissing => AbortReason::EventMissing,
        Reason::TimeLimit => AbortReason::TimeLimit,
    }
}

/// Returns the stable error code of a rejection.
pub(crate) fn code(refusal: &Refusal) -> ErrorCode {
    match refusal {
        Refusal::Invalid(_) => ErrorCode::InvalidRequest,
        Refusal::UnknownJob => ErrorCode::UnknownJob,
        Refusal::StaleAttempt => ErrorCode::StaleAttempt,
        Refusal::NotActive => ErrorCode::NotActive,
        Refusal::Final => ErrorCode::Final,
        Refusal::IdConflict | Refusal::UsageOfOtherTenant => ErrorCode::IdConflict,
        Refusal::EventMissing { .. } => ErrorCode::EventMissing,
        Refusal::EventDisabled { .. } => ErrorCode::EventDisabled,
        Refusal::UnknownParent { .. } => ErrorCode::UnknownParent,
        Refusal::UnknownNode { .. } => ErrorCode::UnknownNode,
        Refusal::ClusterFull => ErrorCode::ClusterFull,
        Refusal::OwnerFull { .. } => ErrorCode::QueueFull,
        Refusal::TooMany { .. } | Refusal::TenantsFull { .. } => ErrorCode::TooMany,
        Refusal::UnknownWorker { .. } => ErrorCode::UnknownServer,
        Refusal::Superseded => ErrorCode::Superseded,
        Refusal::UnknownCategory { .. } => ErrorCode::UnknownCategory,
        Refusal::RevisionConflict { .. } => ErrorCode::RevisionConflict,
        Refusal::InUse { .. } => ErrorCode::InUse,
        Refusal::RateLimited => ErrorCode::RateLimited,
        Refusal::NotAdmitted { reason: why } => {
            let code = reason(*why).refuses_launch();
            code.unwrap_or(ErrorCode::ConcurrencyLimited)
        }
        // A quota is a pool, and clients match on this code.
        Refusal::UnknownQuota { .. } => ErrorCode::UnknownPool,
    }
}

/// Builds the problem, with a message and the offending field.
pub(crate) fn refusal(refusal: Refusal) -> ProblemDetails {
    let code = code(&refusal);
    let (field, detail) = match refusal {
        Refusal::Invalid(fault) if fault.field == "retry_of" => {
            let detail = format!(
                "{} cannot be rerun; only {} can",
                fault.given, fault.allowed
            );
            (Some("id"), detail)
        }
        Refusal::Invalid(mut fault) => {
            if fault.field == "params" {
                fault.allowed.push_str(" (the setting params_bytes_max)");
            }
            return invalid(fault);
        }
        Refusal::IdConflict => {
            let detail = "the id was already used for a different request; use a new id";
            (Some("id"), detail.to_owned())
        }
        Refusal::UsageOfOtherTenant => {
            let detail = "the usage ID belongs to another tenant's work; add if_known to charge that tenant, or use a new ID";
            (Some("usage_id"), detail.to_owned())
        }
        Refusal::EventMissing { event } => (Some("event"), format!("event \"{event}\" not found")),
        Refusal::EventDisabled { event } => (
            Some("event"),
            format!("event \"{event}\" is disabled; enable it to submit jobs"),
        ),
        Refusal::UnknownParent { job } => (
            Some("workflow.job"),
            format!("parent job \"{job}\" not found or already ended"),
        ),
        Refusal::UnknownNode { node } => (
            Some("workflow.node"),
            format!("node \"{node}\" not found in the parent job's workflow snapshot"),
        ),
        Refusal::UnknownCategory { category } => (
            Some("category"),
            format!("category \"{category}\" not found"),
        ),
        Refusal::UnknownQuota { quota } => (Some("quota"), format!("quota \"{quota}\" not found")),
        Refusal::UnknownWorker { worker } => (None, format!("worker \"{worker}\" not found")),
        Refusal::RevisionConflict { revision: 0 } => (
            None,
            "the definition does not exist or was never edited".to_owned(),
        ),
        Refusal::RevisionConflict { revision } => {
            (None, format!("the definition is at revision {revision}"))
        }
        Refusal::ClusterFull => {
            let detail = "unfinished jobs have reached unfinished_max (/v1/settings) or \
                          budget_bytes (/v1/settings/memory); retry later or raise the limit";
            (None, detail.to_owned())
        }
        Refusal::OwnerFull { owner, most } => {
            let detail = format!(
                "the unfinished jobs of owner \"{owner}\" have reached {most}, the API key's \
                 unfinished_max; retry when some have ended, or cancel some"
            );
            let mut problem = ProblemDetails::new(code, detail);
            problem.retry_after_ms = Some(OWNER_FULL_RETRY_MS);
            return problem;
        }
        Refusal::NotAdmitted { .. } => {
            let cause = code.title().to_lowercase();
            (
                None,
                format!("{cause}, so no rerun was created; retry the job later"),
            )
        }
        Refusal::InUse { by } => (None, format!("still in use by {by}")),
        Refusal::TenantsFull { quota } => {
            let detail = format!(
                "the tenants of quota \"{quota}\" have filled their share of the memory budget; \
                 raise budget_bytes with PUT /v1/settings/memory, or wait until their usage \
                 expires (a sliding rate stores every take, and the other styles do not)"
            );
            (Some("tenant"), detail)
        }
        Refusal::TooMany { most } => (None, format!("at most {most} are allowed")),
        Refusal::UnknownJob
        | Refusal::StaleAttempt
        | Refusal::NotActive
        | Refusal::Final
        | Refusal::RateLimited
        | Refusal::Superseded => (None, code.title().to_owned()),
    };
    let problem = ProblemDetails::new(code, detail);
    match field {
        Some(field) => problem.with_field(field),
        None => problem,
    }
}

pub(crate) fn unknown_job(id: &str) -> ProblemDetails {
    let detail = format!("job \"{id}\" not found; its retention period may have ended");
    ProblemDetails::new(ErrorCode::UnknownJob, detail)
}

/// Adds a line with a skipped job's rates to its meta log. Before format 6, the state does not record
/// which rate was exhausted, so the line lists each that can skip the job.
pub(super) fn explain_skip(view: &query::JobView<'_>, shown: &mut Job) {
    if !matches!(&view.job.state, State::Ended(end) if end.result == Err(Reason::RateLimited)) {
        return;
    }
    let explains = |line: &job::MetaLine| {
        matches!(line.note, Note::QueueTimeout { .. } | Note::LimitReached(_))
    };
    if view.job.meta.iter().any(explains) {
        return;
    }
    let rules = Rules::of(&view.spec.limits);
    let own_skips = rules
        .mode
        .map_or(rules.queue.is_none(), |it| it == Mode::Skip);
    // A quota replaces the job's own rate (S80).
    let quota = shown.quota.as_ref().map(|name| format!("quota \"{name}\""));
    let own = shown
        .pool
        .as_deref()
        .zip(rules.rate)
        .filter(|_| own_skips && quota.is_none());
    let buckets = rules.buckets.iter().filter(|it| it.mode == Mode::Skip);
    let rates: Vec<_> = own
        .into_iter()
        .chain(buckets.map(|it| (&*it.name, it.settings)))
        .map(|(name, it)| {
            let count = declared_count(shown, name).unwrap_or(it.rate.into());
            format!("{name} ({count} per {} s)", it.window_s)
        })
        .chain(quota)
        .collect();
    let text = if rates.is_empty() {
        "skipped: a rate blocks the jobs ahead, and this job cannot queue".to_owned()
    } else {
        format!(
            "skipped by a rate; the job is limited by {}",
            rates.join(" and ")
        )
    };
    if let Some(ended) = shown.meta.pop() {
        let at = ended.at;
        shown.meta.extend([MetaLine { at, text }, ended]);
    }
}

/// The quota, event or pool in which an aborted permit would have waited for ever (S143).
pub(crate) fn deadlock<'a>(view: &query::JobView<'a>) -> Option<&'a str> {
    view.job.meta.iter().find_map(|line| match &line.note {
        Note::Deadlock(quota) => Some(&**quota),
        _ => None,
    })
}

/// The count of one of the job's windows in 64 bits, which its resolved rules do not have.
fn declared_count(job: &Job, window: &str) -> Option<u64> {
    let key = match ScopeId::parse(window) {
        Some(ScopeId::Rate(key)) => Some(key),
        _ => None,
    };
    job.limits.iter().find_map(|it| match (&it.limit, key) {
        (Limit::Job(job), None) if job.enabled => Some(job.rate),
        (Limit::Rate(rate), Some(key)) if rate.enabled && rate.key == key => Some(rate.count),
        _ => None,
    })
}
