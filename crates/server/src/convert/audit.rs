//! Renders stored audit records. Nothing here enters the state or its digest.

use std::collections::BTreeMap;
use std::fmt::Display;

use fermata_api::audit::{self, AuditAction, AuditEntry, FieldValues};
use fermata_ids::amount;
use fermata_pool::ClusterState;
use fermata_pool::audit::{Action, AuditRecord, AuditValues, Field, FieldChange, Value};
use serde_json::value::{RawValue, to_raw_value};

use super::to_api::{self, text, time};
use super::{keys, named_quotas, names, pauses, window_labels};

/// Shown in place of start-action header values.
pub(crate) const REDACTED: &str = "<redacted>";

/// Selects the old or the new value.
type Side = fn(&FieldChange) -> &Value;
/// Writes an amount of a rate, and the name of that rate.
type Words = fn(&str, u64) -> (String, String);
const RELEASED: Words = |rate, count| (count.to_string(), rate.to_owned());
const IN_DOLLARS: Words = |rate, count| match names::of_money(rate) {
    Some(name) => (amount::number(amount::MONEY, count), name),
    None => RELEASED(rate, count),
};
const BEFORE: Side = |change| &change.before;
const AFTER: Side = |change| &change.after;

pub(crate) fn record(
    number: u64,
    record: &AuditRecord,
    values: Option<&AuditValues>,
) -> audit::AuditRecord {
    audit::AuditRecord {
        number,
        at: time(record.at),
        index: record.index,
        actor: text(&record.actor),
        action: match record.action {
            Action::PutEvent => AuditAction::PutEvent,
            Action::DeleteEvent => AuditAction::DeleteEvent,
            Action::PutCategory => AuditAction::PutCategory,
            Action::DeleteCategory => AuditAction::DeleteCategory,
            Action::PutSettings => AuditAction::PutSettings,
            Action::PutWorker => AuditAction::PutServer,
            Action::DeleteWorker => AuditAction::DeleteServer,
            Action::DrainWorker => AuditAction::DrainServer,
            Action::PutOverride => AuditAction::PutOverride,
            Action::DeleteOverride => AuditAction::DeleteOverride,
            Action::Reset => AuditAction::ResetWindow,
            Action::ResetAll => AuditAction::ResetWindows,
            Action::ResetStats => AuditAction::ResetStats,
            Action::AddMember => AuditAction::AddMember,
            Action::RemoveMember => AuditAction::RemoveMember,
            Action::Transfer => AuditAction::Transfer,
            // The API documents these under one action, and `operation` tells them apart.
            Action::CreateKey
            | Action::RevokeKey
            | Action::PutQuota
            | Action::DeleteQuota
            | Action::RetryJobs
            | Action::AssignPlan
            | Action::CreditQuota
            | Action::ClearCredits
            | Action::SetTime
            | Action::DismissJobs
            | Action::PromoteJob
            | Action::ReplaceJob
            | Action::CancelJobs => AuditAction::PutSettings,
            Action::BackOff | Action::Pause => AuditAction::PutOverride,
            Action::ClearBackoff | Action::Resume => AuditAction::DeleteOverride,
        },
        target: match record.action {
            Action::CreateKey | Action::RevokeKey => Some(format!("key:{}", record.target)),
            Action::PutQuota | Action::DeleteQuota => Some(format!("quota:{}", record.target)),
            Action::RetryJobs => Some("jobs:retry".to_owned()),
            Action::DismissJobs => Some("jobs:dismiss".to_owned()),
            Action::CancelJobs => Some("jobs:cancel".to_owned()),
            _ => text(&record.target),
        },
        revision: record.revision,
        change: match values {
            Some(values) => summary(record.action, values, RELEASED),
            None => text(&record.change),
        },
    }
}

pub(crate) fn entry(record: audit::AuditRecord, values: Option<&AuditValues>) -> AuditEntry {
    let mut entry = AuditEntry::from(record);
    if let Some(values) = values {
        entry.before = values.has_before.then(|| object(values, BEFORE));
        entry.after = values.has_after.then(|| object(values, AFTER));
        let omitted = values.fields.iter().filter(|it| it.after == Value::Omitted);
        entry.omitted = omitted.map(|it| name(it.field).to_owned()).collect();
    }
    entry
}

/// The name of an action that [`AuditAction`] lacks.
pub(crate) fn operation(action: Action) -> Option<String> {
    match action {
        Action::CreateKey => Some("create_key".to_owned()),
        Action::RevokeKey => Some("revoke_key".to_owned()),
        Action::ClearBackoff => Some("clear_backoff".to_owned()),
        Action::RetryJobs => Some("retry_jobs".to_owned()),
        Action::DismissJobs => Some("dismiss_jobs".to_owned()),
        Action::AssignPlan => Some("assign_plan".to_owned()),
        Action::CreditQuota => Some("credit_quota".to_owned()),
        Action::ClearCredits => Some("clear_credits".to_owned()),
        Action::BackOff => Some("back_off".to_owned()),
        Action::SetTime => Some("set_time".to_owned()),
        Action::CancelJobs => Some("cancel_jobs".to_owned()),
        Action::Pause => Some("pause".to_owned()),
        Action::Resume => Some("resume".to_owned()),
        Action::PromoteJob => Some("promote_job".to_owned()),
        Action::ReplaceJob => Some("replace_job".to_owned()),
        Action::PutQuota => Some("put_quota".to_owned()),
        Action::DeleteQuota => Some("delete_quota".to_owned()),
        _ => None,
    }
}

/// The quota and tenant that a record concerns.
pub(crate) fn subject(
    state: &ClusterState,
    record: &AuditRecord,
) -> (Option<String>, Option<String>) {
    match record.action {
        Action::PutQuota | Action::DeleteQuota => (text(&record.target), None),
        Action::PutOverride
        | Action::DeleteOverride
        | Action::Reset
        | Action::BackOff
        | Action::CreditQuota
        | Action::ClearCredits
        | Action::ClearBackoff
        | Action::Pause
        | Action::Resume
        | Action::AssignPlan => {
            let label = window_labels::WindowLabel::of(state, &record.target);
            (label.quota, label.tenant)
        }
        _ => (None, None),
    }
}

pub(crate) fn description(
    state: &ClusterState,
    action: Action,
    values: &AuditValues,
) -> Option<String> {
    let Some(FieldChange {
        field: Field::Filter,
        after: Value::Json(filter),
        ..
    }) = values.fields.first()
    else {
        return match action {
            Action::PutQuota => Some(edit_summary(action, values, rate_changes)),
            _ => summary(action, values, IN_DOLLARS),
        };
    };
    let mut filter: serde_json::Value = serde_json::from_slice(filter).ok()?;
    let id = filter.as_object_mut()?.remove("pool")?;
    filter["quota"] = (*state.quota_of_pool(id.as_str()?)?.name).into();
    bulk_summary(values, filter)
}

/// A bulk action is recorded before it changes a job, so a count of 0 means that none is known yet.
fn bulk_summary(values: &AuditValues, filter: impl Display) -> Option<String> {
    let jobs = json(&values.fields.last()?.after)?;
    Some(if jobs.get() == "0" {
        format!("jobs matching {filter}")
    } else {
        format!("{jobs} matching {filter}")
    })
}

fn amount_of((rate, count): &(Box<str>, u64), words: Words) -> String {
    let (amount, name) = words(rate, *count);
    format!("{amount} of {name}")
}

/// The `change` field. It reads as in format 1, so that scripts see no difference after an upgrade.
/// A reset has one only from format 4.
fn summary(action: Action, values: &AuditValues, words: Words) -> Option<String> {
    let first = values.fields.first().map(|it| (&it.before, &it.after));
    Some(match (action, first) {
        (
            Action::PutEvent
            | Action::PutCategory
            | Action::PutWorker
            | Action::PutSettings
            | Action::PutQuota,
            _,
        ) => edit_summary(action, values, |_| None),
        (Action::CreateKey, Some((_, Value::Role(role)))) => {
            format!("key created: {}", keys::role(*role))
        }
        (
            Action::RetryJobs | Action::CancelJobs | Action::DismissJobs,
            Some((_, Value::Json(filter))),
        ) => bulk_summary(values, String::from_utf8_lossy(filter))?,
        (Action::Reset | Action::ResetAll, Some(_)) => reset_summary(values, words)?,
        (Action::AssignPlan, Some(_)) => assignment_summary(values)?,
        (Action::CreditQuota, _) => credit_summary("credited", values, AFTER, words),
        (Action::ClearCredits, _) => credit_summary("withdrew", values, BEFORE, words),
        (Action::BackOff, Some((_, Value::Instant(until)))) => format!("backs off until {until}"),
        (Action::SetTime, Some((Value::Instant(old), Value::Instant(new)))) => {
            format!("cluster time from {old} to {new}")
        }
        (Action::CreateKey, Some((_, Value::Text(role)))) => format!("key created: {role}"),
        (Action::DeleteQuota, _) => "quota deleted".to_owned(),
        (Action::RevokeKey, _) => "key revoked".to_owned(),
        (Action::ClearBackoff, Some((Value::Instant(until), _))) => {
            format!("backoff cleared; it was set until {until}")
        }
        (Action::ClearBackoff, _) => "no backoff was set".to_owned(),
        (Action::Pause, _) => format!("paused {}", pause_summary(values, AFTER)),
        (Action::Resume, _) if !values.has_before => "resumed; no pause was set".to_owned(),
        (Action::Resume, _) => format!("resumed; it was paused {}", pause_summary(values, BEFORE)),
        (Action::PromoteJob, Some((_, priority))) => {
            format!("job promoted, with priority {}", json(priority)?)
        }
        (Action::PromoteJob, None) => "job promoted".to_owned(),
        (Action::ReplaceJob, Some((_, Value::Text(job)))) => format!("replaced by job {job}"),
        (Action::PutOverride, _) => override_summary(values, AFTER, words),
        (Action::DeleteOverride, None) => "none was set".to_owned(),
        (Action::DeleteOverride, _) => format!("was: {}", override_summary(values, BEFORE, words)),
        (Action::AddMember, Some((_, Value::Text(peer)))) => {
            format!("reached by its peers at {peer}")
        }
        (Action::Transfer, Some((Value::Unsigned(from), _))) => format!("node {from} led"),
        _ => return None,
    })
}

/// The counts that differ between two lists of rates.
fn rate_changes(change: &FieldChange) -> Option<String> {
    let mut counts = BTreeMap::<String, [Option<u64>; 2]>::new();
    for (side, value) in [&change.before, &change.after].into_iter().enumerate() {
        let Value::Rates(rates) = value else {
            return None;
        };
        for rate in rates {
            counts.entry(rate.name()).or_default()[side] = Some(rate.count);
        }
    }
    counts.retain(|_, [old, new]| old != new);
    let changes = Vec::from_iter(counts.iter().map(|(rate, counts)| {
        let [old, new] =
            counts.map(|count| count.map_or("none".to_owned(), |count| IN_DOLLARS(rate, count).0));
        format!(
            "{} from {old} to {new}",
            names::of_money(rate).as_ref().unwrap_or(rate)
        )
    }));
    (!changes.is_empty()).then(|| format!("{} ({})", name(change.field), changes.join(", ")))
}

fn edit_summary(
    action: Action,
    values: &AuditValues,
    detail: fn(&FieldChange) -> Option<String>,
) -> String {
    let describe = |change: &FieldChange| match (action, &change.before, &change.after) {
        (Action::PutSettings | Action::PutQuota, Value::Unsigned(old), Value::Unsigned(new)) => {
            format!("{} from {old} to {new}", name(change.field))
        }
        (Action::PutWorker, _, Value::Bool(false)) => "disabled".to_owned(),
        _ => detail(change).unwrap_or_else(|| name(change.field).to_owned()),
    };
    if !values.has_before {
        return "new".to_owned();
    }
    if values.fields.is_empty() {
        return "nothing changed".to_owned();
    }
    let changes: Vec<String> = values.fields.iter().map(describe).collect();
    format!("changed: {}", changes.join(", "))
}

fn assignment_summary(values: &AuditValues) -> Option<String> {
    let changes = values.fields.iter().map(|change| {
        let (old, new) = (json(&change.before)?, json(&change.after)?);
        Some(format!("{} from {old} to {new}", name(change.field)))
    });
    Some(changes.collect::<Option<Vec<_>>>()?.join(", "))
}

fn credit_summary(verb: &str, values: &AuditValues, side: Side, words: Words) -> String {
    let mut parts = Vec::new();
    for change in &values.fields {
        match side(change) {
            Value::Amounts(amounts) => {
                parts.extend(amounts.iter().map(|it| amount_of(it, words)));
            }
            Value::Text(note) => parts.push(format!("note {note:?}")),
            _ => {}
        }
    }
    format!("{verb} {}", parts.join(", "))
}

fn reset_summary(values: &AuditValues, words: Words) -> Option<String> {
    let (mut parts, mut whose) = (Vec::new(), String::new());
    for change in &values.fields {
        match &change.before {
            Value::Amounts(amounts) => parts.extend(amounts.iter().map(|it| amount_of(it, words))),
            Value::Rates(rates) => parts.extend(
                rates
                    .iter()
                    .map(|rate| format!("every tenant's {}", rate.name())),
            ),
            Value::Texts(tenants) => whose = format!(" for tenant {:?}", tenants.concat()),
            _ => {}
        }
    }
    (!parts.is_empty()).then(|| format!("discarded {}{whose}", parts.join(", ")))
}

fn pause_summary(values: &AuditValues, side: Side) -> String {
    let (mut end, mut note) = ("without an end".to_owned(), String::new());
    for change in &values.fields {
        match (change.field, side(change)) {
            (Field::ExpiresAt, Value::Instant(at)) => end = format!("until {at}"),
            (Field::Note, Value::Text(text)) => note = pauses::noted(text),
            _ => {}
        }
    }
    end + &note
}

fn override_summary(values: &AuditValues, side: Side, words: Words) -> String {
    let defined = |field| {
        values
            .fields
            .iter()
            .find(|change| change.field == field)
            .map(side)
    };
    let describe = |change: &FieldChange| {
        let name = name(change.field);
        match (
            change.field,
            side(change),
            defined(Field::Max),
            defined(Field::Rates),
        ) {
            (Field::Max, ..) => return None,
            (Field::Amount, Value::Unsigned(value), Some(Value::Unsigned(max)), _) => {
                return Some(format!("max from {max} to {value}"));
            }
            (Field::Count, Value::Unsigned(value), _, Some(Value::Rates(rates))) => {
                let rate = rates.first()?;
                let [(old, name), (new, _)] =
                    [rate.count, *value].map(|it| words(&rate.name(), it));
                return Some(format!("{name} from {old} to {new}"));
            }
            _ => {}
        }
        match side(change) {
            Value::Unsigned(number) => Some(format!("{name} {number}")),
            Value::Instant(at) => Some(format!("{name} {at}")),
            Value::Text(text) => Some(format!("{name} {text:?}")),
            _ => None,
        }
    };
    let parts: Vec<String> = values.fields.iter().filter_map(describe).collect();
    parts.join(", ")
}

fn object(values: &AuditValues, side: Side) -> FieldValues {
    let fields = values.fields.iter();
    fields
        .filter_map(|it| Some((name(it.field).to_owned(), json(side(it))?)))
        .collect()
}

/// A value as the API writes the same field elsewhere.
fn json(value: &Value) -> Option<Box<RawValue>> {
    let json = match value {
        Value::Omitted => return None,
        Value::Unset => to_raw_value(&()),
        Value::Bool(flag) => to_raw_value(flag),
        Value::Unsigned(number) => to_raw_value(number),
        Value::Signed(number) => to_raw_value(number),
        Value::Instant(at) => to_raw_value(&time(*at)),
        Value::Text(text) => to_raw_value(text),
        Value::Texts(texts) => to_raw_value(texts),
        Value::Json(params) => to_raw_value(&to_api::params(params)),
        Value::Kind(kind) => to_raw_value(&to_api::event_type(*kind)),
        Value::Role(role) => to_raw_value(&keys::role(*role)),
        Value::Algo(algo) => to_raw_value(&to_api::algorithm(*algo)),
        Value::ResolveLimits(resolve) => to_raw_value(&to_api::resolve_limits(*resolve)),
        Value::Limits(limits) => {
            to_raw_value(&Vec::from_iter(limits.iter().filter_map(to_api::limit)))
        }
        Value::Nodes(nodes) => to_raw_value(&Vec::from_iter(nodes.iter().map(to_api::node))),
        Value::Rates(rates) => to_raw_value(&Vec::from_iter(rates.iter().map(named_quotas::rate))),
        Value::Plans(plans) => {
            let plans = plans
                .iter()
                .map(|plan| (&plan.name, super::plans::in_effect(plan)));
            to_raw_value(&std::collections::BTreeMap::from_iter(plans))
        }
        Value::Amounts(amounts) => to_raw_value(&BTreeMap::from_iter(amounts.iter().cloned())),
        Value::StartAction(action) => {
            let mut action = to_api::start_action(action);
            for value in action.headers.values_mut() {
                *value = REDACTED.to_owned();
            }
            to_raw_value(&action)
        }
    };
    // These types always serialize.
    json.ok()
}

fn name(field: Field) -> &'static str {
    match field {
        Field::Parents => "parents",
        Field::Plans => "plans",
        Field::FollowVendor => "follow_vendor",
        Field::Plan => "plan",
        Field::StartsOn => "starts_on",
        Field::Units => "units",
        Field::Credits => "credits",
        Field::Time => "time",
        Field::Title => "title",
        Field::FailedRetention => "failed_retention_s",
        Field::Filter => "filter",
        Field::Jobs => "jobs",
        Field::Discarded => "discarded",
        Field::Kind => "type",
        Field::Enabled => "enabled",
        Field::Category => "category",
        Field::Limits => "limits",
        Field::Targets => "targets",
        Field::Algo => "algo",
        Field::Priority => "priority",
        Field::Params => "params",
        Field::Nodes => "nodes",
        Field::ResolveLimits => "resolve_limits",
        Field::OnStart => "on_start",
        Field::Groups => "groups",
        Field::MaxJobs => "max_jobs",
        Field::StartTimeout => "start_timeout_s",
        Field::MaxStartAttempts => "max_start_attempts",
        Field::WorkerTimeout => "server_timeout_s",
        Field::JobTimeout => "job_timeout_s",
        Field::Lease => "lease_s",
        Field::Retention => "retention_s",
        Field::FinishedMax => "finished_max",
        Field::UnfinishedMax => "unfinished_max",
        Field::MaxClockStep => "max_clock_step_s",
        Field::ParamsBytesMax => "params_bytes_max",
        Field::UniversalEventLimits => "universal_limits.default",
        Field::UniversalWorkflowLimits => "universal_limits.workflow",
        Field::Count => "count",
        Field::Window => "window_s",
        Field::Amount => "amount",
        Field::ExpiresAt => "expires_at",
        Field::Note => "note",
        Field::PeerAddress => "peer_address",
        Field::Leader => "leader",
        Field::MemoryBudget => "budget_bytes",
        Field::Role => "role",
        Field::Owner => "owner",
        Field::Events => "events",
        Field::CapacityKeys => "capacity_keys",
        Field::Worker => "server",
        Field::Read => "read",
        Field::Tenants => "tenants",
        Field::PriorityMax => "priority_max",
        Field::BackoffMax => "backoff_max_s",
        Field::KeysRequired => "required",
        Field::InheritRates => "inherit_rates",
        Field::Quota => "quota",
        Field::QueueTimeout => "queue_timeout_s",
        Field::Max => "max",
        Field::ReplacedBy => "replaced_by",
        Field::Schedule => "schedule",
        Field::TimeZone => "time_zone",
        Field::Notify => "notify",
        Field::Run => "run",
        Field::NodesAfter => "nodes.after",
        Field::NodesParams => "nodes.params",
        Field::NodePools => "node_pools",
        Field::NodesAlways => "nodes.always",
        Field::NodesTargets => "nodes.targets",
        Field::Dedicated => "dedicated",
        Field::Tenant => "tenant",
        Field::Queue => "queue",
        Field::Rates => "rates",
        Field::TenantMax => "per_tenant.max",
        Field::TenantQueue => "per_tenant.queue",
        Field::TenantRates => "per_tenant.rates",
        Field::ReservePercent => "reserve_percent",
    }
}
