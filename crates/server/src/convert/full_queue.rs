//! Explains why there is no slot, or no room in a queue, for a submission or take (S16, S80, S84, S215).

use fermata_api::condition::{ConditionState, Reason, Severity};
use fermata_pool::ClusterState;
use fermata_pool::condition::{LimitView, Measure};
use fermata_pool::id::ScopeId;

use super::names;
use super::visibility::Visibility;

pub(super) const CODE: &str = "queue_full";

pub(crate) struct Cause {
    pub(crate) detail: String,
    /// The problem's `field`. It tells clients that the queue may have room for other tenants.
    pub(crate) field: Option<String>,
}

/// Names the limit that was reached, and who has filled the queue if the reader may see them.
pub(crate) fn cause(
    state: &ClusterState,
    name: &str,
    tenant: Option<&str>,
    visibility: &Visibility,
) -> Cause {
    let (detail, field) = match fullest(state, name, tenant, Measure::Queue) {
        Some(limit) if limit.tenant.is_some() => {
            (at_tenant_limit(&limit, "queue"), Some("tenant".to_owned()))
        }
        Some(limit) => (message(state, &limit.usage.window, visibility), None),
        None => (message(state, name, visibility), None),
    };
    Cause { detail, field }
}

pub(crate) fn no_slot(state: &ClusterState, name: &str, tenant: Option<&str>) -> String {
    match fullest(state, name, tenant, Measure::Max) {
        Some(limit) if limit.tenant.is_some() => at_tenant_limit(&limit, "max"),
        limit => {
            names::owner(state, limit.as_ref().map_or(name, |it| &it.usage.window))
                + " has no free slot"
        }
    }
}

/// A tenant's limit that is reached, or else the shared one with the least room. The work's priority is
/// not known here, so each counts without its reserve.
fn fullest<'a>(
    state: &'a ClusterState,
    name: &str,
    tenant: Option<&'a str>,
    measure: Measure<'_>,
) -> Option<LimitView<'a>> {
    let quota = &state.quota_of_pool(name)?.name;
    let mut limits = state.limits(quota, tenant, state.stamp().at);
    limits.retain(|limit| {
        limit.measure == measure && (limit.tenant.is_none() || limit.usage.remaining == 0)
    });
    limits.retain(|limit| {
        state
            .quota_lineage(quota)
            .any(|it| it.name == limit.quota.name)
    });
    limits.into_iter().min_by_key(|limit| {
        let reserve = limit.quota.reserve(limit.usage.limit, -1);
        (
            limit.tenant.is_none(),
            limit.usage.remaining.saturating_sub(reserve),
        )
    })
}

fn at_tenant_limit(view: &LimitView<'_>, field: &str) -> String {
    let (tenant, limit, quota) = (
        view.tenant.unwrap_or_default(),
        view.usage.limit,
        &view.quota.name,
    );
    format!("tenant \"{tenant}\" is at per_tenant.{field} {limit} of quota \"{quota}\"")
}

/// The reason for a pool whose queue is full, or whose ancestor's is.
pub(super) fn reason(state: &ClusterState, name: &str, visibility: &Visibility) -> Option<Reason> {
    let full = state
        .full_queue(name)
        .filter(|full| visibility.sees_scope(state, full))?;
    let mut shown = Reason::default();
    (shown.code, shown.limit) = (CODE.to_owned(), Some("queue".to_owned()));
    (shown.state, shown.severity) = (ConditionState::AtLimit, Severity::Warning);
    shown.quota = state
        .quota_of_pool(full)
        .map(|quota| quota.name.to_string());
    shown.message = message(state, full, visibility);
    Some(shown)
}

fn message(state: &ClusterState, name: &str, visibility: &Visibility) -> String {
    let share = largest_share(state, name, visibility).map(|text| format!(", and {text}"));
    let owner = names::owner(state, name);
    format!("the queue of {owner} is full{}", share.unwrap_or_default())
}

/// Who has filled a shared queue, and the limit that would prevent it.
fn largest_share(state: &ClusterState, name: &str, visibility: &Visibility) -> Option<String> {
    // Only a capacity key or quota is shared, and each rejected submission comes here.
    if !matches!(ScopeId::parse(name), Some(ScopeId::Capacity(_))) {
        return None;
    }
    let shares = state.queue_shares(name);
    let all = shares.queued;
    let is_half = |(_, own): &(&str, u64)| *own > 0 && 2 * own >= all;
    let event = shares.event.filter(is_half);
    // One event often has the jobs of all tenants, so it comes first only if its pause is the cause.
    let candidates = [
        (Sharer::Event, event.filter(|(id, _)| is_paused(state, id))),
        (Sharer::Tenant, shares.tenant.filter(is_half)),
        (Sharer::Quota, shares.descendant.filter(is_half)),
        (Sharer::Event, event),
        (Sharer::Tenant, shares.tenant),
    ];
    candidates.into_iter().find_map(|(sharer, share)| {
        let (id, own) = share?;
        let (kind, remedy) = sharer.describe(state, name, id, visibility)?;
        Some(format!(
            "{kind} \"{id}\" has {own} of the {all} queued; {remedy}"
        ))
    })
}

fn is_paused(state: &ClusterState, event: &str) -> bool {
    let id = ScopeId::Event(event).name();
    state.pause(&id, state.stamp().at).is_some()
}

/// The kinds of users that can share a queue.
#[derive(Clone, Copy)]
enum Sharer {
    Event,
    Tenant,
    Quota,
}

impl Sharer {
    /// The noun and the remedy for `id` in the pool `name`, unless there is none or the reader may not see it.
    fn describe(
        self,
        state: &ClusterState,
        name: &str,
        id: &str,
        visibility: &Visibility,
    ) -> Option<(&'static str, String)> {
        let quota = state.quota_of_pool(name);
        match self {
            Self::Event => {
                let kind = if is_paused(state, id) {
                    "the paused event"
                } else {
                    "event"
                };
                let remedy = match quota {
                    Some(_) => "give it a child quota with a shorter queue, or a queue timeout",
                    None => "lower its queue limit",
                };
                visibility
                    .sees_event(state, id)
                    .then(|| (kind, format!("to leave room for other events, {remedy}")))
            }
            Self::Tenant => {
                let verb = quota?.per_tenant.queue.map_or("set", |_| "lower");
                let remedy = format!("{verb} per_tenant.queue to leave room for other tenants");
                visibility.sees_tenant(id).then_some(("tenant", remedy))
            }
            Self::Quota => {
                let remedy = "lower its queue to leave room for other quotas";
                (visibility.sees_quota(state, id)).then(|| ("quota", remedy.to_owned()))
            }
        }
    }
}
