//! What each response type does with an unknown enum value.
//!
//! Invariant: no fallback starts a job, reports success, or turns a server error into a refusal.
//!
//! Strict structs behind `deserialize_with` or `flatten` are listed here too, because those
//! attributes hide their field names from [`super::lenient`].

use fermata_api::cluster::{Role, Warning, WarningCode};
use fermata_api::events::{Algorithm, EventType, NodeDefinition, OnFailure, ResolveLimits};
use fermata_api::flow::{Drain, PoolStatus};
use fermata_api::jobs::{AbortReason, Executor, JobResult, JobState};
use fermata_api::limits::{Align, Limit, Mode, SourcedLimit, Style};
use fermata_api::named_quotas::{Period, QuotaRate, TenantLimits};
use fermata_api::pools::{Gate, Override, RateInForce, Window};
use fermata_api::problem::{ErrorCode, RetryWith};
use fermata_api::servers::StopReason;
use fermata_api::settings::UniversalLimits;
use fermata_api::usage::UsageGap;
use fermata_api::why::GateStatus;
use serde_json::Result;
use serde_json::value::RawValue;

use super::object::Object;

/// Selects by the serde name of a type, which is its name in the OpenAPI document.
pub(super) fn apply(object: &mut Object) -> Result<()> {
    match object.name {
        "Problem" => problem(object)?,
        "JobView" => job(object)?,
        "RetryProblem" => object.replace("code", &ErrorCode::UnknownOutcome)?,
        "AttemptAnswer" => object.replace("state", &JobState::Queued)?,
        "AttemptResult" => {
            // Without an error the report would count as accepted. With this one it is repeated.
            object.replace("error", &ErrorCode::UnknownOutcome)?;
            object.optional::<JobState>("state")?;
        }
        // Unlike `stale`, this makes the worker report the end, which frees the slot.
        "StopOrder" => object.replace("reason", &StopReason::Cancelled)?,
        "AnyLimit" => limit(object),
        "Event" => {
            object.optional::<EventType>("type")?;
            object.optional::<Algorithm>("algo")?;
            object.optional::<ResolveLimits>("resolve_limits")?;
            object.list::<Limit>("limits")?;
            object.list::<NodeDefinition>("nodes")?;
        }
        "EventResult" => {
            object.replace("state", &JobState::Aborted)?;
            object.optional::<AbortReason>("reason")?;
        }
        "Node" | "Category" => object.list::<Limit>("limits")?,
        "StartAction" => object.optional::<OnFailure>("on_failure")?,
        "Settings" => object.optional::<UniversalLimits>("universal_limits")?,
        "UniversalLimits" => {
            object.list::<Limit>("default")?;
            object.list::<Limit>("workflow")?;
        }
        "Quota" => {
            object.list::<QuotaRate>("rates")?;
            object.optional::<TenantLimits>("per_tenant")?;
        }
        "TenantLimits" | "Plan" => object.list::<QuotaRate>("rates")?,
        // The rate itself stays, because its usage is found by position.
        "QuotaRate" => {
            object.optional::<Style>("style")?;
            object.optional::<Period>("period")?;
        }
        "WindowView" => {
            object.optional::<Period>("period")?;
            object.optional::<PoolStatus>("status")?;
        }
        "QuotaUsage" => object.optional::<PoolStatus>("status")?,
        // Omitting an unknown reason would make the report look exact. `Expired` is the cautious
        // choice, since it marks even the total as incomplete.
        "UsageHistory" | "Spending" => object.replace_in_set("incomplete", UsageGap::Expired)?,
        "Flow" => object.optional::<Drain>("drain")?,
        "PoolView" => {
            object.optional::<PoolStatus>("status")?;
            object.optional::<Period>("period")?;
            object.optional::<Gate>("waits_for")?;
            object.optional::<Window>("window")?;
        }
        "TenantView" => object.optional::<Gate>("waits_for")?,
        "LimitsInForce" => object.optional::<RateInForce>("rate")?,
        "RateInForce" => object.optional::<Align>("align")?,
        "WhyView" => {
            object.optional::<AbortReason>("reason")?;
            object.filter_list("gates", gate)?;
        }
        "StatsView" => object.keys::<AbortReason>("aborted")?,
        "ClusterView" => object.list::<Warning>("warnings")?,
        "Warning" => {
            // The entry will be omitted, but the operator still needs its text.
            if let Some(code) = object.unknown::<WarningCode>("code") {
                let detail = object.get::<String>("detail").unwrap_or_default();
                object.warn("code", &code, &format!("{detail:?}"));
            }
        }
        "NodeView" => match object.get("voter") {
            Some(true) => object.replace("role", &Role::Follower)?,
            _ => object.replace("role", &Role::Learner)?,
        },
        _ => {}
    }
    Ok(())
}

fn problem(problem: &mut Object) -> Result<()> {
    if let Some(code) = problem.unknown::<ErrorCode>("code") {
        // Never a code that callers answer with a retry or resubmission, such as `revision_conflict`.
        let fallback = match problem.get::<u16>("status") {
            Some(404) => ErrorCode::NotFound,
            Some(429) => ErrorCode::RateLimited,
            Some(400..500) => ErrorCode::InvalidRequest,
            _ => ErrorCode::UnknownOutcome,
        };
        problem.set("code", &fallback)?;
        if let Some(detail) = problem.get::<String>("detail") {
            problem.set("detail", &format!("server code {code:?}: {detail}"))?;
        }
    }
    problem.optional::<RetryWith>("retry_with")
}

fn job(job: &mut Object) -> Result<()> {
    let unknown = [
        ("reason", job.unknown::<AbortReason>("reason")),
        ("state", job.unknown::<JobState>("state")),
    ];
    for (field, value) in unknown {
        let Some(value) = value else { continue };
        let description = match job.get::<String>("description") {
            Some(rest) => format!("server {field} {value:?}: {rest}"),
            None => format!("server {field} {value:?}"),
        };
        job.set("description", &description)?;
    }
    job.optional::<AbortReason>("reason")?;
    job.optional::<JobResult>("result")?;
    match job.get::<String>("ended_at") {
        Some(_) => job.replace("state", &JobState::Aborted)?,
        None => job.replace("state", &JobState::Queued)?,
    }
    match job.get::<u64>("lease_s") {
        Some(_) => job.replace("executor", &Executor::Caller)?,
        None => job.replace("executor", &Executor::Server)?,
    }
    job.list::<SourcedLimit>("limits")
}

/// All limit types share one struct, and a new field may reuse a name from another type.
fn limit(limit: &mut Object) {
    let name = limit.get::<String>("type").unwrap_or_default();
    let known = Limit::fields_of(&name).unwrap_or_default();
    limit
        .fields
        .retain(|key, _| key == "type" || key == "enabled" || known.contains(&key.as_str()));
}

fn gate(json: &RawValue) -> Result<GateStatus> {
    let mut gate = Object::parse("GateView", json)?;
    // Other gates may use the same field names for something else.
    match gate.get::<String>("gate").as_deref() {
        Some("slot") => gate.optional::<Override>("override")?,
        Some("rate") => {
            gate.optional::<Override>("override")?;
            gate.optional::<Mode>("mode")?;
            gate.optional::<Period>("period")?;
            gate.optional::<Window>("window")?;
        }
        _ => {}
    }
    gate.decode()
}
