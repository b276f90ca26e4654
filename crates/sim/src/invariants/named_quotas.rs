//! Named quotas hold their limits under edits and failovers, and grant nothing twice (S78 to S87).
//!
//! Grants come from the applied entries, so that the checker also sees those that no client did.

use super::Observations;
use fermata_audit::LogPlace;
use fermata_audit::quota::named::{self, Grant, History};
use fermata_pool::outcome::JobStatus;

pub(super) fn check(observed: &mut Observations) {
    for (name, mut history) in std::mem::take(&mut observed.named_quotas) {
        history.grants = grants(observed, &history);
        let report = named::check(&history);
        observed.coverage.add(&report.counts);
        for violation in report.violations {
            observed.violate(format!("{name}: {violation}"));
        }
    }
}

fn grants(observed: &Observations, history: &History) -> Vec<Grant> {
    let mut grants: Vec<Grant> = Vec::new();
    for (&index, (_, applied)) in &observed.entries {
        for (ordinal, moved) in (0..).zip(&applied.moves) {
            let Some(request) = history.requests.get(&*moved.job) else {
                continue;
            };
            match (&moved.status, request.is_take) {
                (JobStatus::Starting { .. }, false) | (JobStatus::Complete { .. }, true) => {
                    let place = LogPlace { index, ordinal };
                    grants.push(Grant::new(&moved.job, applied.at.us(), place));
                }
                (status, false) if status.is_final() => {
                    if let Some(grant) = grants.iter_mut().rfind(|it| *it.id == *moved.job) {
                        grant.end_index.get_or_insert(index);
                    }
                }
                _ => {}
            }
        }
    }
    grants
}
