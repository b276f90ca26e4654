//! Computes the before and after values of a change (S53).

use alloc::boxed::Box;
use alloc::format;
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;

use super::change::Defined;
use crate::engine::audit::change::{
    Assigned, Change, CountedOverride, EventVersion, KeyVersion, WorkerVersion,
};
use crate::model::access::Restrictions;
use crate::model::attribute::{Attribute, find_attribute};
use crate::model::audit::{AuditValues, Field, FieldChange, VALUES_BYTES_MAX, Value};
use crate::model::command::MemberChange;
use crate::model::definitions::{Category, Node, Settings};
use crate::model::ledger::QuotaCredit;
use crate::model::limits::{Limit, LimitKind};
use crate::model::named_quota::{Quota, QuotaOptions, QuotaRate};
use crate::model::pause::Pause;
use crate::model::triggers::EventTriggers;
use crate::model::workflow::targets_of_node;

/// Nominal size of a limit or workflow node without its strings. `size_of` would differ between
/// platforms, and replicas must omit the same fields.
const ITEM_BYTES: usize = 100;

type Fields = Vec<(Field, Value)>;

pub(super) fn values(change: &Change<'_>) -> AuditValues {
    let (before, after) = sides(change);
    let keep_unchanged = matches!(
        change,
        Change::Override(..) | Change::Pause(..) | Change::Promotion(..)
    );
    let mut budget = VALUES_BYTES_MAX;
    let mut fields = Vec::new();
    let all = before.as_ref().or(after.as_ref()).into_iter().flatten();
    for (position, &(field, _)) in all.enumerate() {
        let (old, new) = (
            value_at(before.as_ref(), position),
            value_at(after.as_ref(), position),
        );
        if old == new && (!keep_unchanged || *old == Value::Unset) {
            continue;
        }
        let (before, after) = match budget.checked_sub(size(old) + size(new)) {
            Some(left) => {
                budget = left;
                (redact(old.clone()), redact(new.clone()))
            }
            None => (Value::Omitted, Value::Omitted),
        };
        fields.push(FieldChange {
            field,
            before,
            after,
        });
    }
    AuditValues {
        has_before: before.is_some(),
        has_after: after.is_some(),
        fields,
    }
}

fn value_at(side: Option<&Fields>, position: usize) -> &Value {
    let entry = side.and_then(|fields| fields.get(position));
    entry.map_or(&Value::Unset, |(_, value)| value)
}

/// Both sides list the same fields in the same order.
fn sides(change: &Change<'_>) -> (Option<Fields>, Option<Fields>) {
    let one = |field: Field, value: Value| Some(vec![(field, value)]);
    match *change {
        Change::Event(old, new) => (old.map(event), new.map(event)),
        Change::Category(old, new) => (old.map(category), new.map(category)),
        Change::Quota(old, ref new) => (old.map(quota), new.as_deref().map(quota)),
        Change::Plan(ref old, ref new) => (Some(assignment(old)), Some(assignment(new))),
        Change::Credit(ref request) if request.clears => (Some(credit(request)), None),
        Change::Credit(ref request) => (None, Some(credit(request))),
        Change::BackOff(old, new) => (
            old.and_then(|until| one(Field::ExpiresAt, Value::Instant(until))),
            one(Field::ExpiresAt, Value::Instant(new)),
        ),
        Change::Pause(old, new) => (old.map(pause), new.map(pause)),
        Change::Promotion(old, new) => [old, new]
            .map(|priority| one(Field::Priority, Value::Signed(priority.into())))
            .into(),
        Change::Replacement(job) => (
            one(Field::ReplacedBy, Value::Unset),
            one(Field::ReplacedBy, text(job)),
        ),
        Change::Worker(ref old, ref new) => (old.as_ref().map(worker), new.as_ref().map(worker)),
        Change::Settings(old, new) => (Some(settings(old)), Some(settings(new))),
        Change::Override(old, new, defined) => [old, new]
            .map(|side| Some(override_fields(side?, defined)))
            .into(),
        Change::ClearBackoff(until) => (
            until.and_then(|until| one(Field::ExpiresAt, Value::Instant(until))),
            None,
        ),
        Change::Time(old, new) => (
            one(Field::Time, Value::Instant(old)),
            one(Field::Time, Value::Instant(new)),
        ),
        Change::Setting(field, old, new) => (one(field, number(old)), one(field, number(new))),
        Change::Key(old, new) => (old.map(api_key), new.map(api_key)),
        Change::Flag(field, old, new) => {
            (one(field, Value::Bool(old)), one(field, Value::Bool(new)))
        }
        Change::Drain(worker) => (
            one(Field::Enabled, Value::Bool(worker.enabled)),
            one(Field::Enabled, Value::Bool(false)),
        ),
        Change::Members(MemberChange::Added { peer, .. }) => {
            (None, one(Field::PeerAddress, text(peer)))
        }
        Change::Members(MemberChange::HandedOver { from, to }) => (
            one(Field::Leader, number(*from)),
            one(Field::Leader, optional(*to, number)),
        ),
        Change::Discard(ref discards) => (Some(discards.fields()), None),
        Change::Members(MemberChange::Removed { .. }) | Change::Reset => (None, None),
    }
}

/// `ID: TEXT` for each node whose position has a text, or `None` if none has.
fn node_lines(nodes: &[Node], text_of: impl Fn(usize) -> Option<String>) -> Option<Vec<Box<str>>> {
    let texts = nodes.iter().enumerate();
    let texts = texts.filter_map(|(at, node)| Some((node, text_of(at)?)));
    let texts = texts.filter(|(_, text)| !text.is_empty());
    let lines = Vec::from_iter(texts.map(|(node, text)| format!("{}: {text}", node.id).into()));
    (!lines.is_empty()).then_some(lines)
}

fn event((event, attributes): EventVersion<'_>) -> Fields {
    // The default is unset, so that records of other events do not list the field.
    let inherits_rates = attributes
        .contains(&Attribute::NoInheritedRates)
        .then_some(false);
    let quota = event.limits.iter().find_map(Limit::quota_name);
    let limits = event.limits.iter().filter(|it| it.quota_name().is_none());
    let timeout_s = find_attribute!(attributes, QueueTimeout).copied();
    let triggers = EventTriggers::of(attributes);
    let schedule = (!triggers.schedule.is_empty()).then(|| triggers.schedule.to_vec());
    let graph = find_attribute!(attributes, Graph);
    let node_pools = attributes.contains(&Attribute::NodePools).then_some(true);
    let after = node_lines(&event.nodes, |at| {
        let predecessors = graph?.nodes.get(at)?.predecessors();
        let ids = predecessors.filter_map(|at| event.nodes.get(at));
        Some(Vec::from_iter(ids.map(|it| &*it.id)).join(", "))
    });
    let params = node_lines(&event.nodes, |at| {
        Some(String::from_utf8_lossy(graph?.nodes.get(at)?.params.as_deref()?).into())
    });
    let targets = node_lines(&event.nodes, |at| {
        Some(targets_of_node(attributes, at).join(", "))
    });
    let always = find_attribute!(attributes, Always).map(|positions| {
        let nodes = positions
            .iter()
            .filter_map(|at| event.nodes.get(usize::from(*at)));
        nodes.map(|node| node.id.clone()).collect()
    });
    vec![
        (Field::Title, text(&event.title)),
        (Field::Kind, Value::Kind(event.kind)),
        (Field::Enabled, Value::Bool(event.enabled)),
        (Field::Category, optional(event.category.as_deref(), text)),
        (Field::Limits, Value::Limits(limits.cloned().collect())),
        (Field::Targets, Value::Texts(event.targets.clone())),
        (Field::Algo, Value::Algo(event.algo)),
        (Field::Priority, Value::Signed(event.priority.into())),
        (Field::Params, optional(event.params.clone(), Value::Json)),
        (Field::Nodes, Value::Nodes(event.nodes.clone())),
        (Field::ResolveLimits, Value::ResolveLimits(event.resolve)),
        (
            Field::OnStart,
            optional(event.on_start.clone(), Value::StartAction),
        ),
        (Field::InheritRates, optional(inherits_rates, Value::Bool)),
        (Field::Quota, optional(quota, text)),
        (Field::QueueTimeout, optional(timeout_s, number)),
        (
            Field::Max,
            optional(find_attribute!(attributes, Max).copied(), number),
        ),
        (Field::Schedule, optional(schedule, Value::Texts)),
        (Field::TimeZone, optional(triggers.time_zone, text)),
        (Field::Notify, optional(triggers.notify, text)),
        (Field::Owner, optional(triggers.owner, text)),
        (Field::Tenant, optional(triggers.tenant, text)),
        (Field::Run, optional(graph.map(|_| "cluster"), text)),
        (Field::NodesAfter, optional(after, Value::Texts)),
        (Field::NodesParams, optional(params, Value::Texts)),
        (Field::NodePools, optional(node_pools, Value::Bool)),
        (Field::NodesTargets, optional(targets, Value::Texts)),
        (Field::NodesAlways, optional(always, Value::Texts)),
    ]
}

fn quota(quota: &Quota) -> Fields {
    let Quota {
        name: _,
        max,
        queue,
        rates: shared,
        per_tenant,
        reserve_percent,
        options,
        units,
        former_units: _,
        inheritance: _,
    } = quota;
    let rates = |rates: &[QuotaRate]| match rates {
        [] => Value::Unset,
        rates => Value::Rates(rates.into()),
    };
    let QuotaOptions {
        parents,
        plans,
        follow_vendor,
    } = options.clone();
    let units = Some(units.clone()).filter(|units| !units.is_empty());
    let reserve_percent = Some(*reserve_percent).filter(|it| *it > 0);
    vec![
        (Field::Max, optional(*max, number)),
        (Field::Queue, number(*queue)),
        (Field::Rates, rates(shared)),
        (Field::TenantMax, optional(per_tenant.max, number)),
        (Field::TenantQueue, optional(per_tenant.queue, number)),
        (Field::TenantRates, rates(&per_tenant.rates)),
        (Field::ReservePercent, optional(reserve_percent, number)),
        (
            Field::Parents,
            optional((!parents.is_empty()).then_some(parents), Value::Texts),
        ),
        (
            Field::Plans,
            optional((!plans.is_empty()).then_some(plans), Value::Plans),
        ),
        (
            Field::FollowVendor,
            optional(follow_vendor.then_some(true), Value::Bool),
        ),
        (Field::Units, optional(units, Value::Texts)),
    ]
}

fn assignment((plan, day): &Assigned) -> Fields {
    vec![
        (Field::Plan, optional(plan.as_deref(), text)),
        (Field::StartsOn, optional(*day, number)),
    ]
}

fn credit(request: &QuotaCredit) -> Fields {
    let amounts = request.rates.iter();
    let amounts = amounts.map(|rate| (rate.name().into(), rate.count));
    vec![
        (Field::Credits, Value::Amounts(amounts.collect())),
        (Field::Note, text(&request.note)),
    ]
}

fn category(category: &Category) -> Fields {
    vec![
        (Field::Title, text(&category.title)),
        (Field::Limits, Value::Limits(category.limits.clone())),
    ]
}

fn pause(pause: &Pause) -> Fields {
    vec![
        (Field::ExpiresAt, optional(pause.until, Value::Instant)),
        (Field::Note, text(&pause.note)),
    ]
}

fn worker((worker, events): &WorkerVersion<'_>) -> Fields {
    let events = (!events.is_empty()).then(|| events.to_vec());
    vec![
        (Field::Groups, Value::Texts(worker.groups.clone())),
        (Field::MaxJobs, optional(worker.max_jobs, number)),
        (Field::Enabled, Value::Bool(worker.enabled)),
        (Field::Events, optional(events, Value::Texts)),
    ]
}

fn settings(settings: &Settings) -> Fields {
    vec![
        (Field::StartTimeout, number(settings.start_timeout_s)),
        (Field::MaxStartAttempts, number(settings.max_start_attempts)),
        (Field::WorkerTimeout, number(settings.server_timeout_s)),
        (Field::JobTimeout, number(settings.job_timeout_s)),
        (Field::Lease, number(settings.lease_s)),
        (Field::Retention, number(settings.retention_s)),
        (Field::FinishedMax, number(settings.finished_max)),
        (Field::UnfinishedMax, number(settings.unfinished_max)),
        (Field::MaxClockStep, number(settings.max_clock_step_s)),
        (Field::ParamsBytesMax, number(settings.params_bytes_max)),
        (
            Field::UniversalEventLimits,
            Value::Limits(settings.universal_event_limits.clone()),
        ),
        (
            Field::UniversalWorkflowLimits,
            Value::Limits(settings.universal_workflow_limits.clone()),
        ),
    ]
}

fn api_key((key, restrictions, reads_bound): KeyVersion<'_>) -> Fields {
    let it = restrictions.map_or(&Restrictions::NONE, |it| it);
    let read = it
        .reads_own
        .then_some("own")
        .or(reads_bound.then_some("bound"));
    let tenants = it
        .tenants
        .as_ref()
        .map(|all| all.iter().map(|it| (**it).into()).collect());
    vec![
        (
            Field::Role,
            if key.is_billing() {
                text("billing")
            } else {
                Value::Role(key.role)
            },
        ),
        (Field::Owner, text(&key.owner)),
        (Field::Limits, Value::Bool(key.may_set_limits())),
        (Field::Worker, optional(key.worker.as_deref(), text)),
        (Field::ExpiresAt, optional(key.expires_at, Value::Instant)),
        (Field::Events, Value::Texts(key.events.clone())),
        (Field::CapacityKeys, Value::Texts(key.capacity_keys.clone())),
        (Field::Read, optional(read, text)),
        (Field::Targets, optional(it.targets.clone(), Value::Texts)),
        (Field::Groups, optional(it.groups.clone(), Value::Texts)),
        (Field::Tenants, optional(tenants, Value::Texts)),
        (
            Field::PriorityMax,
            optional(it.priority_max.map(i64::from), Value::Signed),
        ),
        (Field::UnfinishedMax, optional(it.unfinished_max, number)),
        (Field::BackoffMax, optional(it.backoff_max_s, number)),
    ]
}

fn override_fields((r#override, count): CountedOverride<'_>, (max, rate): Defined<'_>) -> Fields {
    vec![
        (Field::Count, optional(count, number)),
        (Field::Window, optional(r#override.window_s, number)),
        (Field::Amount, optional(r#override.amount, number)),
        (
            Field::ExpiresAt,
            optional(r#override.expires_at, Value::Instant),
        ),
        (Field::Note, text(&r#override.note)),
        (Field::Max, optional(r#override.amount.and(max), number)),
        (
            Field::Rates,
            optional(count.and(rate), |rate| Value::Rates(vec![rate.clone()])),
        ),
    ]
}

fn optional<T>(value: Option<T>, convert: fn(T) -> Value) -> Value {
    value.map_or(Value::Unset, convert)
}

fn number(number: impl Into<u64>) -> Value {
    Value::Unsigned(number.into())
}

fn text(text: &str) -> Value {
    match text {
        "" => Value::Unset,
        text => Value::Text(text.into()),
    }
}

fn redact(mut value: Value) -> Value {
    if let Value::StartAction(action) = &mut value {
        for header in &mut action.headers {
            header.value = "".into();
        }
    }
    value
}

/// What a value takes from the budget. Fixed-size values are free, so they are never omitted.
fn size(value: &Value) -> usize {
    match value {
        Value::Text(text) => text.len(),
        Value::Texts(texts) => texts.iter().map(|text| text.len()).sum(),
        Value::Json(json) => json.len(),
        Value::Limits(limits) => limits.iter().map(limit_size).sum(),
        Value::Amounts(amounts) => amounts.len() * ITEM_BYTES,
        Value::Rates(rates) => rates.len() * ITEM_BYTES,
        Value::Plans(plans) => plans
            .iter()
            .map(|plan| (1 + plan.limits.rates.len()) * ITEM_BYTES)
            .sum(),
        Value::Nodes(nodes) => nodes.iter().map(node_size).sum(),
        Value::StartAction(action) => {
            let names = action.headers.iter().map(|header| header.name.len());
            action.url.len() + names.sum::<usize>()
        }
        Value::Unset
        | Value::Omitted
        | Value::Bool(_)
        | Value::Unsigned(_)
        | Value::Signed(_)
        | Value::Instant(_)
        | Value::Kind(_)
        | Value::Role(_)
        | Value::Algo(_)
        | Value::ResolveLimits(_) => 0,
    }
}

fn limit_size(limit: &Limit) -> usize {
    let key = match &limit.kind {
        LimitKind::Job(job) => job.cap_key.as_deref().unwrap_or_default(),
        LimitKind::Rate(rate) => &rate.key,
        LimitKind::Quota(quota) => &quota.name,
        LimitKind::Queue(_) | LimitKind::Time(_) | LimitKind::Retry(_) => "",
    };
    ITEM_BYTES + key.len()
}

fn node_size(node: &Node) -> usize {
    let limits: usize = node.limits.iter().map(limit_size).sum();
    let event = node.event.as_deref().unwrap_or_default();
    ITEM_BYTES + node.id.len() + node.title.len() + event.len() + limits
}
