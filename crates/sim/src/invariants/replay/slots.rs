//! Nothing starts in a paused quota, and no start exceeds the `max` in effect of a quota, an ancestor
//! or a tenant. A slot has one borrower at a time (S80, S84, S124, S131, S141, S142).

use std::collections::BTreeSet;
use std::iter::successors;

use fermata_pool::ClusterState;
use fermata_pool::command::Command;
use fermata_pool::named_quota::pool_of;

use super::readings::{Scope, Step, lender_of};
use crate::commands::family::{self, QUOTAS};

pub(super) fn check(step: &Step, state: &ClusterState) -> Result<(), String> {
    for (scope, before, after) in step.scopes() {
        // The limit below relies on the state's own count.
        let (slots, innermost) = (after.slots, innermost_permits(state, scope));
        if slots < innermost {
            return Err(format!(
                "{scope:?} counts {slots} slots for {innermost} permits that cannot share one"
            ));
        }
        // After two changes, a start may have had a limit that neither reading shows.
        let (Some(old), Some(new), 0..=1) = (before.max, after.max, step.limit_changes()) else {
            continue;
        };
        let max = old.max(new);
        let mut starts = step.starts.iter().filter(|start| start.is_in(scope));
        if max == 0
            && let Some(start) = starts.next()
        {
            return Err(format!("{} started while {scope:?} was paused", start.job));
        }
        let took_slot = starts.any(|start| !start.is_take && start.lender.is_none());
        if (took_slot || slots > before.slots) && slots > max {
            return Err(format!("{scope:?} uses {slots} slots of {max}"));
        }
    }
    check_override(step, state)
}

/// Counts the running permits that enclose no other. Each needs a slot to itself.
fn innermost_permits(state: &ClusterState, (name, tenant): Scope) -> u64 {
    let mut permits = BTreeSet::new();
    for quota in QUOTAS.iter().filter(|it| family::is_under(it, name)) {
        for view in state.running_jobs(&pool_of(quota)) {
            let id = &view.job.id;
            let own = family::parse_id(id).and_then(|(_, tenant, _)| tenant);
            if (tenant.is_none() || tenant == own) && !id.ends_with(family::UNCHECKED_BORROWER) {
                permits.insert(id.clone());
            }
        }
    }
    for permit in permits.clone() {
        for enclosing in successors(lender_of(state, &permit), |it| lender_of(state, it)) {
            permits.remove(&enclosing);
        }
    }
    permits.len() as u64
}

/// Setting or clearing the override of `max` takes effect at once, and that of a rate leaves it alone.
fn check_override(step: &Step, state: &ClusterState) -> Result<(), String> {
    for command in step.commands.iter().filter(|_| step.limit_changes() == 1) {
        let (name, new_max) = match command {
            Command::OverrideQuota(request) => {
                (&request.quota, request.max.map(|max| Some(max.into())))
            }
            Command::ClearQuotaOverride(request) => {
                let defined = state.quota(&request.quota).and_then(|it| it.definition.max);
                (&request.quota, request.max.then_some(defined))
            }
            _ => continue,
        };
        let mut scopes = step.scopes();
        if let Some((_, before, after)) =
            scopes.find(|(scope, ..)| *scope.0 == **name && scope.1.is_none())
            && after.max != new_max.unwrap_or(before.max)
        {
            return Err(format!("max is {:?} after {command:?}", after.max));
        }
    }
    Ok(())
}
