//! Nodes that apply the same log have the same state and outcomes (S37), even with different clocks
//! and time zones (F17), and after installing a snapshot (F22).

use super::Observations;
use fermata_pool::outcome::Applied;
use std::sync::Arc;

pub(super) fn digest(observed: &mut Observations, node: u64, index: u64, digest: u64) {
    let (theirs, first) = *observed.digests.entry(index).or_insert((digest, node));
    if theirs != digest {
        observed.violate(format!(
            "digests differ at entry {index}: {digest:016x} on node {node}, {theirs:016x} on \
             node {first}"
        ));
    }
}

pub(super) fn entry(observed: &mut Observations, node: u64, entry: &Arc<Applied>) {
    let known = observed
        .entries
        .entry(entry.index)
        .or_insert_with(|| (node, Arc::clone(entry)));
    if known.1 != *entry {
        let (first, index) = (known.0, entry.index);
        observed.violate(format!(
            "entry {index} had different results on nodes {first} and {node}"
        ));
    }
}
