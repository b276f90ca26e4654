//! Names pools and windows in messages. Those of a quota get words, and all others keep their IDs.

use fermata_ids::amount::MONEY;
use fermata_pool::ClusterState;
use fermata_pool::id::QuotaWindow;
use fermata_pool::named_quota::QuotaRate;

/// The quota or tenant that a pool or window belongs to.
pub(crate) fn owner(state: &ClusterState, id: &str) -> String {
    match (QuotaWindow::parse(id), state.quota_of_pool(id)) {
        (
            Some(QuotaWindow {
                quota,
                tenant: Some(tenant),
                ..
            }),
            _,
        ) => format!("tenant \"{tenant}\" of quota \"{quota}\""),
        (Some(window), _) => format!("quota \"{}\"", window.quota),
        (None, Some(quota)) => format!("quota \"{}\"", quota.name),
        (None, None) => id.to_owned(),
    }
}

/// The rate that a window counts, with its owner. `None` outside quotas.
pub(crate) fn quota_rate(state: &ClusterState, id: &str) -> Option<String> {
    let owner = owner(state, id);
    match state.quota_rate_of(id) {
        Some(rate) => Some(format!("{} of {owner}", rate.name())),
        None => (owner != id).then_some(owner),
    }
}

/// The same in a sentence. Outside quotas, it is the ID.
pub(crate) fn limit(state: &ClusterState, id: &str) -> String {
    let name = state
        .quota_rate_of(id)
        .map(|defined| rate(defined) + " of ");
    name.unwrap_or_default() + &owner(state, id)
}

pub(crate) fn rate(rate: &QuotaRate) -> String {
    let name = rate.name();
    of_money(&name).unwrap_or_else(|| format!("the rate {name}"))
}

/// Words for the rate `UNIT/LENGTH` if it counts money, whose unit people need not know.
pub(super) fn of_money(name: &str) -> Option<String> {
    Some(match name.split_once('/')? {
        (MONEY, "day") => "the daily budget".to_owned(),
        (MONEY, period @ ("week" | "month")) => format!("the {period}ly budget"),
        (MONEY, length) => format!("the spending limit per {length}"),
        _ => return None,
    })
}
