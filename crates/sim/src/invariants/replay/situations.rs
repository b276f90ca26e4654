//! Counts the situations that the commands are sent to bring about, since an accepted command may
//! have had no effect.

use std::collections::BTreeMap;
use std::fmt;

use fermata_pool::ClusterState;
use fermata_pool::outcome::{JobStatus, Reason};

use super::readings::{Start, Step, lender_of};
use crate::commands::family::{self, PARENT, TENANTS};
use crate::commands::{events, lanes};

type Test = fn(&Step, &ClusterState) -> bool;

/// Each situation's name, and whether an entry has it.
const SITUATIONS: [(&str, Test); 12] = [
    ("full", |step, _| {
        let mut readings = step.after.values();
        readings.any(|it| it.queued > 0 && it.slots > 0 && it.max == Some(it.slots))
    }),
    ("paused", |step, _| {
        let mut readings = step.after.values();
        readings.any(|it| it.queued > 0 && it.max == Some(0))
    }),
    ("override-expired", |step, _| step.ends_override),
    ("borrowed", |step, _| {
        let mut starts = step.starts.iter();
        starts.any(|start| lender_quota(start) == Some(start.quota))
    }),
    ("borrowed-from-sibling", |step, _| {
        let mut starts = step.starts.iter();
        starts.any(|start| lender_quota(start).is_some_and(|quota| quota != start.quota))
    }),
    ("outlived-lender", |step, pool| {
        let mut moves = step.applied.moves.iter();
        moves.any(|moved| {
            matches!(moved.status, JobStatus::Complete { .. })
                && lender_of(pool, &moved.job)
                    .and_then(|lender| pool.job_status(&lender))
                    .is_some_and(|lender| lender.is_final())
        })
    }),
    ("deadlock", |step, pool| {
        let reason = Reason::ConcurrencyLimited;
        step.applied.moves.iter().any(|moved| {
            moved.status == JobStatus::Aborted { reason } && lender_of(pool, &moved.job).is_some()
        })
    }),
    ("take-abandoned", |step, _| {
        let reason = Reason::LeaseExpired;
        step.applied.moves.iter().any(|moved| {
            moved.status == JobStatus::Aborted { reason }
                && family::parse_id(&moved.job).is_some_and(|(.., is_take)| is_take)
        })
    }),
    ("paced-by-vendor", |step, pool| {
        let parent = step.after.get(&(PARENT, None)).into_iter();
        let mut rates = parent.flat_map(|it| it.requests.values());
        rates.any(|rate| pool.vendor_limit(&rate.window, step.applied.at).is_some())
            || pool.slowed_until(family::CHAT, step.applied.at).is_some()
    }),
    ("tenant-backoff", |step, pool| {
        let scopes = TENANTS.map(|tenant| family::tenant_scope(family::CHAT, tenant));
        let mut scopes = scopes.iter();
        scopes.any(|scope| pool.backoff_until(scope, step.applied.at).is_some())
    }),
    ("event-paused", |step, pool| {
        let mut moves = step.applied.moves.iter();
        pool.pause(events::PAUSED, step.applied.at).is_some()
            && moves
                .any(|moved| moved.job.starts_with("events") && moved.status == JobStatus::Queued)
    }),
    ("passed-stuck-lanes", |step, pool| {
        let mut moves = step.applied.moves.iter();
        let is_queued = |job: &&str| pool.job_status(job) == Some(JobStatus::Queued);
        moves.any(|moved| {
            lanes::is_passer(pool, &moved.job) && matches!(moved.status, JobStatus::Starting { .. })
        }) && lanes::STUCK.iter().all(is_queued)
    }),
];

fn lender_quota(start: &Start) -> Option<&'static str> {
    Some(family::parse_id(start.lender.as_ref()?)?.0)
}

/// The number of entries with each situation.
#[derive(Debug, Default)]
pub(super) struct Situations(BTreeMap<&'static str, u64>);

impl Situations {
    pub(super) fn add(&mut self, step: &Step, state: &ClusterState) {
        for (name, _) in SITUATIONS.iter().filter(|(_, test)| test(step, state)) {
            *self.0.entry(name).or_default() += 1;
        }
    }

    pub(super) fn missing(&self) -> impl Iterator<Item = String> {
        let names = SITUATIONS.iter().map(|(name, _)| name);
        let missing = names.filter(|name| !self.0.contains_key(*name));
        missing.map(|name| format!("the situation \"{name}\" never occurred"))
    }
}

impl fmt::Display for Situations {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut counts = self.0.iter();
        counts.try_for_each(|(name, count)| write!(formatter, " {name} {count}"))
    }
}
