//! The usage history equals a tally of the applied entries, so that failovers, refunds, repeats and
//! snapshots neither lose nor add anything (S102).

use super::Observations;
use crate::coverage::Counter;
use crate::quotas::reruns;
use fermata_pool::ClusterState;
use fermata_pool::named_quota::pool_of;
use fermata_pool::outcome::{JobStatus, Reason};
use fermata_pool::query::HistoryOptions;
use fermata_pool::query::Resolution;
use fermata_pool::series::Counts;
use fermata_pool::time::Instant;
use std::collections::{BTreeMap, BTreeSet};

/// The fewest entries between two samples.
const SAMPLE_ENTRIES: u64 = 50;
const UNIT: &str = "tokens";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Tally {
    starts: u64,
    tokens: u64,
    failures: u64,
}

/// By tenant. Work without one has the empty name.
type Tallies = BTreeMap<String, Tally>;

/// A quota's history, as a node had it after an entry.
#[derive(Debug)]
pub(super) struct Sample {
    index: u64,
    quota: String,
    resolution: Resolution,
    recorded_since: Instant,
    tallies: Tallies,
}

/// What a client asked for.
struct Demand<'a> {
    tenant: &'a str,
    estimate: u64,
    actual: u64,
    is_take: bool,
}

pub(super) fn observe(observed: &mut Observations, index: u64, state: &ClusterState) {
    let last = observed.usage_samples.last();
    if last.is_some_and(|last| index < last.index + SAMPLE_ENTRIES) {
        return;
    }
    let now = state.stamp().at;
    let quotas = observed.named_quotas.keys().map(String::as_str);
    for quota in quotas.chain([reruns::QUOTA]) {
        for resolution in [Resolution::Minute, Resolution::Hour] {
            let range = (Instant::EPOCH..now.plus_us(1), resolution);
            let history = state.usage_history(
                &pool_of(quota),
                range,
                Some(&|_| true),
                &HistoryOptions::default(),
                now,
            );
            let Some(history) = history else {
                continue;
            };
            let tally = |counts: &Counts| Tally {
                starts: counts.starts,
                tokens: counts.units_of(UNIT),
                failures: counts.failures,
            };
            let tenants = history.tenants.iter();
            let tenants = tenants.map(|(tenant, counts)| (tenant.to_string(), tally(counts)));
            let all = tenants.chain([(String::new(), tally(&history.other))]);
            observed.usage_samples.push(Sample {
                index,
                quota: quota.to_owned(),
                resolution,
                recorded_since: history.recorded_since,
                tallies: all.filter(|(_, it)| *it != Tally::default()).collect(),
            });
        }
    }
}

pub(super) fn check(observed: &mut Observations) {
    let samples = std::mem::take(&mut observed.usage_samples);
    for sample in &samples {
        let (expected, first_at) = tally(observed, sample);
        // A clock step can make the oldest periods expire.
        if first_at.is_some_and(|at| at < sample.recorded_since) {
            continue;
        }
        observed.coverage.count(Counter::Tallies);
        if expected != sample.tallies {
            observed.violate(format!(
                "usage of {} by {:?} at entry {}: got {:?}, expected {expected:?}",
                sample.quota, sample.resolution, sample.index, sample.tallies
            ));
            return;
        }
    }
}

fn demand<'a>(observed: &'a Observations, quota: &str, job: &'a str) -> Option<Demand<'a>> {
    if quota == reruns::QUOTA {
        return Some(Demand {
            tenant: reruns::tenant_of(job)?,
            estimate: reruns::ESTIMATE,
            actual: reruns::ACTUAL,
            is_take: false,
        });
    }
    let request = observed.named_quotas.get(quota)?.requests.get(job)?;
    let tokens = request.costs.get(UNIT).copied().unwrap_or(0);
    Some(Demand {
        tenant: request.tenant.as_deref().unwrap_or_default(),
        estimate: tokens,
        actual: tokens,
        is_take: request.is_take,
    })
}

/// What the sample should hold, and the time of the first entry that adds to it.
fn tally(observed: &Observations, sample: &Sample) -> (Tallies, Option<Instant>) {
    let (mut tallies, mut first) = (Tallies::new(), None);
    let (mut admitted, mut confirmed) = (BTreeSet::new(), BTreeSet::new());
    let (mut starting, mut offered) = (BTreeMap::new(), BTreeSet::new());
    for (index, moved) in observed
        .moves()
        .take_while(|(index, _)| *index <= sample.index)
    {
        let Some(demand) = demand(observed, &sample.quota, &moved.job) else {
            continue;
        };
        first.get_or_insert(index);
        let tally = tallies.entry(demand.tenant.to_owned()).or_default();
        let is_admitted = !admitted.insert(&moved.job);
        let starts = match (&moved.status, demand.is_take) {
            (JobStatus::Complete { .. }, true) => true,
            (JobStatus::Active { attempt, .. }, false) => confirmed.insert((&moved.job, *attempt)),
            (JobStatus::Complete { code }, false) => {
                tally.tokens -= demand.estimate - demand.actual;
                tally.failures += u64::from(*code != 0);
                false
            }
            (JobStatus::Aborted { reason }, false) => {
                let is_denied_permit =
                    sample.quota != reruns::QUOTA && !offered.contains(&moved.job);
                let has_failed = is_admitted && *reason != Reason::Cancelled && !is_denied_permit;
                tally.failures += u64::from(has_failed);
                false
            }
            _ => false,
        };
        if matches!(
            moved.status,
            JobStatus::Starting { .. } | JobStatus::Active { .. }
        ) {
            offered.insert(&moved.job);
        }
        if starts {
            tally.starts += 1;
            tally.tokens += demand.estimate;
        }
        match moved.status {
            JobStatus::Starting { .. } => starting.insert(&moved.job, demand),
            _ => starting.remove(&moved.job),
        };
    }
    // The ledger has a start before it is confirmed (S148).
    for demand in starting.values() {
        let tally = tallies.entry(demand.tenant.to_owned()).or_default();
        tally.starts += 1;
        tally.tokens += demand.estimate;
    }
    tallies.retain(|_, tally| *tally != Tally::default());
    (tallies, first.map(|index| observed.entries[&index].1.at))
}
