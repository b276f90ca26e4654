//! The nodes of one join list never found a second cluster.

use super::Observations;
use fermata_replica::Status;

pub(super) fn observe(observed: &mut Observations, status: &Status) {
    let mut known = observed.statuses.values();
    if let Some(other) = known.find(|other| other.cluster != status.cluster) {
        let message = format!(
            "node {} is in cluster {}, but node {} in {}",
            status.node, status.cluster, other.node, other.cluster
        );
        observed.violate(message);
    }
}
