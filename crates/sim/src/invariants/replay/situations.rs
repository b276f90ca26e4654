//! Counts the situations that the commands are sent to bring about, since an accepted command may
//! have had no effect.

use std::collections::BTreeMap;
use std::fmt;

use fermata_pool::ClusterState;
use fermata_pool::attribute::find_attribute;
use fermata_pool::command::Command;
use fermata_pool::outcome::{JobStatus, Reason};
use fermata_pool::query::JobView;

use super::readings::{Start, Step, lender_of};
use crate::commands::family::{self, PARENT, TENANTS};
use crate::commands::{children, events, lanes};

type Test = fn(&Step, &ClusterState) -> bool;

/// Each situation's name, and whether an entry has it.
const SITUATIONS: [(&str, Test); 16] = [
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
    // A parent's worker reports a failure only after it has spawned.
    ("children-discarded", |step, pool| {
        step.commands.iter().any(|command| {
            matches!(command, Command::Completed { job, code: 1, .. }
                if is_of_event(pool, job, children::PARENT))
        })
    }),
    ("children-cancelled", |step, pool| {
        let reason = Reason::Cancelled;
        let mut jobs = moved_to(step, pool, JobStatus::Aborted { reason });
        jobs.any(|view| pool.parent_of(view.number).is_some())
    }),
    ("children-rerun", |step, pool| {
        let mut jobs = moved_to(step, pool, JobStatus::Complete { code: 0 });
        jobs.any(|view| find_attribute!(pool.job_attributes(view.number), FanOut).is_some())
    }),
    ("step-after-failure", |step, pool| {
        let ends = |event, code| {
            let mut jobs = moved_to(step, pool, JobStatus::Complete { code });
            jobs.any(|view| view.spec.event.as_deref() == Some(event))
        };
        ends(children::SUMMARY, 0) && ends(children::FAN_IN, 1)
    }),
];

fn is_of_event(pool: &ClusterState, job: &str, event: &str) -> bool {
    let job = pool.job(job);
    job.is_some_and(|view| view.spec.event.as_deref() == Some(event))
}

fn moved_to<'a>(
    step: &Step,
    pool: &'a ClusterState,
    status: JobStatus,
) -> impl Iterator<Item = JobView<'a>> {
    let moves = step.applied.moves.iter();
    let moves = moves.filter(move |moved| moved.status == status);
    moves.filter_map(|moved| pool.job(&moved.job))
}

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
