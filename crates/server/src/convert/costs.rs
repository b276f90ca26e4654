//! Converts the costs of a job, take or report, which the API keys by window or unit.

use std::collections::BTreeMap;

use fermata_pool::quota::Cost;

pub(super) fn costs(given: BTreeMap<String, u64>) -> Vec<Cost> {
    if given.is_empty() {
        return Vec::new();
    }
    let costs = given.into_iter().map(|(window, amount)| Cost {
        window: window.into(),
        amount,
    });
    costs.collect()
}

pub(crate) fn costs_by_window(costs: &[Cost]) -> BTreeMap<String, u64> {
    costs
        .iter()
        .map(|it| (it.window.to_string(), it.amount))
        .collect()
}
