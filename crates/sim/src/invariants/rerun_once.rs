//! No failed job is rerun twice, however often and wherever clients ask (S100).

use super::Observations;
use crate::coverage::Counter;
use crate::quotas::reruns::original_of;
use std::collections::{BTreeMap, BTreeSet};

pub(super) fn check(observed: &mut Observations) {
    let mut reruns: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for (_, moved) in observed.moves() {
        if let Some(original) = original_of(&moved.job) {
            let of_original = reruns.entry(original.to_owned()).or_default();
            of_original.insert(moved.job.to_string());
        }
    }
    for (original, reruns) in reruns {
        observed.coverage.count(Counter::Reruns);
        if reruns.len() > 1 {
            observed.violate(format!("job {original} was rerun as {reruns:?}"));
        }
    }
}
