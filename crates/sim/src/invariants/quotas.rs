//! Costs, settlements, backoffs and tenants follow their rules (S62 to S72).
//!
//! Starts come from the applied entries, so that the checker also sees those that no worker received.

use super::Observations;
use crate::quotas::{expected_quotas, is_metered, reruns};
use fermata_audit::LogPlace;
use fermata_audit::quota::{self, Job, JobEnd, Start};
use fermata_pool::outcome::JobStatus;
use std::collections::BTreeMap;

pub(super) fn check(observed: &mut Observations) {
    observed.quotas.quotas = expected_quotas();
    observed.quotas.starts = starts(observed);
    let own_starts = observed.quotas.starts.len();
    add_other_turns(observed);
    let mut report = quota::check(&observed.quotas);
    // The added starts must not help to reach the minimum of starts.
    report.counts.starts -= (observed.quotas.starts.len() - own_starts) as u64;
    observed.coverage.add(&report.counts);
    for violation in report.violations {
        observed.violate(violation.to_string());
    }
}

fn starts(observed: &Observations) -> Vec<Start> {
    let mut starts = BTreeMap::new();
    for (&index, (_, applied)) in &observed.entries {
        // An entry lists its status changes in start order, so their positions can serve as
        // ordinals.
        let moves = (0..).zip(&applied.moves);
        for (ordinal, moved) in moves.filter(|(_, moved)| is_metered(&moved.job)) {
            match moved.status {
                JobStatus::Starting { attempt, .. } => {
                    starts.entry((&moved.job, attempt)).or_insert(Start {
                        job: moved.job.to_string(),
                        attempt,
                        at_us: applied.at.us(),
                        place: LogPlace { index, ordinal },
                        is_confirmed: false,
                    });
                }
                JobStatus::Active { attempt, .. } => {
                    let start = starts.entry((&moved.job, attempt));
                    start.and_modify(|start| start.is_confirmed = true);
                }
                _ => {}
            }
        }
    }
    starts.into_values().collect()
}

/// The rerun workload has tenants of the same names, and its starts on a scarce worker use their turns
/// (S70). Each becomes a job without costs in a pool of its own, which no other invariant concerns.
fn add_other_turns(observed: &mut Observations) {
    for (&index, (_, applied)) in &observed.entries {
        for (ordinal, moved) in (0..).zip(&applied.moves) {
            let (Some(tenant), JobStatus::Starting { .. }) =
                (reruns::tenant_of(&moved.job), &moved.status)
            else {
                continue;
            };
            let (id, at_us) = (format!("{}@{index}.{ordinal}", moved.job), applied.at.us());
            let job = Job {
                pool: id.clone(),
                tenant: Some(tenant.to_owned()),
                end: Some(JobEnd { attempts: 1, at_us }),
                ..Job::default()
            };
            observed.quotas.jobs.insert(id.clone(), job);
            observed.quotas.starts.push(Start {
                job: id,
                attempt: 1,
                at_us,
                place: LogPlace { index, ordinal },
                is_confirmed: true,
            });
        }
    }
}
