//! Says which earlier job holds back a job whose own limits would let it start.

use fermata_api::condition::{ConditionState, Reason, Severity};
use fermata_api::why::{Explanation, GateDetail, GateStatus};
use fermata_ids::amount::with_unit;
use fermata_pool::ClusterState;
use fermata_pool::condition::{self, Cause, Holdup};
use fermata_pool::outlook::Stall;
use fermata_pool::scope::Gate;

use super::names;

/// The code of a reason that is another job's hold.
pub(super) const CODE: &str = "reserved";

/// The message for a reader who may not see the holder.
pub(super) const HIDDEN: &str = "an earlier job that this key may not read needs the same limit";

pub(super) fn add(state: &ClusterState, holdup: &Holdup, shown: &mut Explanation) {
    let Holdup { holder, scope, .. } = holdup;
    let held = match holdup.gate {
        Gate::Worker => format!("room on worker \"{scope}\""),
        Gate::Rate(_) => format!("units of {}", names::limit(state, scope)),
        _ => format!("a slot of {}", names::owner(state, scope)),
    };
    let mut cause = Reason::default();
    (cause.state, cause.severity) = (ConditionState::Waiting, Severity::Info);
    (cause.code, cause.job) = (CODE.to_owned(), Some(holder.to_string()));
    cause.message = format!("the earlier job \"{holder}\" has reserved {held}");
    if let Some(reason) = &holdup.awaits {
        cause.message += &format!(", and waits for {}", awaited(state, reason));
    }
    shown.cause = Some(cause);
    let mut gates = shown.gates.iter_mut();
    if let Some(gate) = gates.find(|gate| is_held(state, holdup, gate)) {
        (gate.open, gate.reserved_by) = (false, Some(holder.to_string()));
    }
}

fn is_held(state: &ClusterState, holdup: &Holdup, shown: &GateStatus) -> bool {
    let is_slot = |tenants: bool| shown.event.is_none() && shown.tenant.is_some() == tenants;
    // Only the slots of an ancestor have a name.
    let is_ancestors =
        || shown.name == Some(format!("slot of {}", names::owner(state, &holdup.scope)));
    match (&shown.what, holdup.gate) {
        (GateDetail::Rate { id, .. }, Gate::Rate(_)) => *id == holdup.scope,
        (GateDetail::Server { .. }, Gate::Worker) => true,
        (GateDetail::Slot { .. }, Gate::Event) => shown.event.is_some(),
        (GateDetail::Slot { .. }, Gate::Slot) => is_slot(false),
        (GateDetail::Slot { .. }, Gate::TenantSlot) => is_slot(true),
        (GateDetail::Slot { .. }, Gate::ParentSlot(_) | Gate::ParentTenantSlot(_)) => {
            is_ancestors()
        }
        _ => false,
    }
}

fn awaited(state: &ClusterState, reason: &condition::Reason) -> String {
    let (owner, limit) = (
        names::owner(state, &reason.scope),
        names::limit(state, &reason.scope),
    );
    match &reason.cause {
        Cause::Stalled(Stall::Rate {
            cost: cost @ 2..,
            unit,
            ..
        }) => {
            let units = with_unit(unit.as_deref().unwrap_or("units"), *cost);
            format!("{units} of {limit}")
        }
        Cause::Stalled(Stall::Rate { .. }) => limit,
        Cause::Stalled(Stall::BusyWorkers | Stall::NoWorker | Stall::TooHeavy { .. }) => {
            "a worker with enough room".to_owned()
        }
        Cause::Stalled(
            Stall::Slot | Stall::TenantSlot | Stall::ParentSlot { .. } | Stall::EventMax { .. },
        ) => format!("a slot of {owner}"),
        _ => format!("{owner} to allow starts"),
    }
}
