//! No job is added while another with its `dedup_key` waits (S101). A rerun or a requeued job may
//! wait beside another.

use super::Observations;
use crate::quotas::reruns::{original_of, tenant_of};
use fermata_pool::outcome::JobStatus;
use std::collections::BTreeMap;

pub(super) fn check(observed: &mut Observations) {
    let mut statuses: BTreeMap<&str, &JobStatus> = BTreeMap::new();
    let mut violations = Vec::new();
    for (index, moved) in observed.moves() {
        let Some(key) = tenant_of(&moved.job) else {
            continue;
        };
        let waits_with_key = |job: &str, status: &JobStatus| {
            *status == JobStatus::Queued && tenant_of(job) == Some(key)
        };
        if !statuses.contains_key(&*moved.job)
            && original_of(&moved.job).is_none()
            && let Some((waiting, _)) = statuses.iter().find(|(job, it)| waits_with_key(job, it))
        {
            let job = &moved.job;
            violations.push(format!("entry {index} added {job} while {waiting} waited"));
        }
        statuses.insert(&moved.job, &moved.status);
    }
    for violation in violations {
        observed.violate(violation);
    }
}
