//! Warnings about costs that are accepted but count nowhere, most often because of a misspelt unit.

use fermata_pool::ClusterState;
use fermata_pool::named_quota::QuotaUse;

pub(crate) fn of_cost_max(state: &ClusterState, job: &str) -> Vec<String> {
    let warning = |unit| {
        format!(
            "cost_max reserves nothing for {unit:?}, which no quota of the job counts; check its spelling"
        )
    };
    state
        .ignored_costs_max(job)
        .into_iter()
        .map(warning)
        .collect()
}

/// Only a charge with a usage ID can have these. Any other is rejected for an unknown unit.
pub(crate) fn of_charge(state: &ClusterState, request: &QuotaUse) -> Vec<String> {
    let quota = &request.quota;
    let costs = request.costs.iter().filter(|cost| !cost.names_window());
    costs
        .map(|cost| &*cost.window)
        .filter(|unit| !state.records_unit(quota, unit))
        .map(|unit| {
            format!("quota {quota:?} does not count the cost in {unit:?}; check its spelling")
        })
        .collect()
}
