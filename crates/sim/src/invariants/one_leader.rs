//! Each term has at most one leader (S39).

use super::Observations;

pub(super) fn observe(observed: &mut Observations, node: u64, term: u64) {
    let first = *observed.leaders.entry(term).or_insert(node);
    if first != node {
        observed.violate(format!(
            "nodes {first} and {node} both led under claim {term}"
        ));
    }
}
