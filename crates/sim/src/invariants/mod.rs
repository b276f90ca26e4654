//! The invariants, one per file, and the observations that they check.
//!
//! Nodes report each applied entry, their digest and their leadership. Clients and workers record
//! what they see, and [`history`] checks those records.

mod deduplication;
mod formats;
mod fresh_reads;
mod history;
mod honest_health;
mod liveness;
mod named_quotas;
mod no_starvation;
mod no_waste;
mod one_cluster;
mod one_leader;
mod quotas;
mod rate_limits;
mod replay;
mod rerun_once;
mod same_state;
mod timestamps;
mod usage_history;

pub(crate) use replay::Replay;

use crate::clock;
use crate::coverage::Coverage;
use crate::disk::Contents;
use crate::protocol::{Request, Response};
use crate::quotas::fair::Timeline;
use fermata_audit::{History, Record, quota};
use fermata_pool::ClusterState;
use fermata_pool::outcome::{Applied, JobStatus, Move};
use fermata_replica::{Leadership, Status};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The most violations that one run reports.
const VIOLATIONS_MAX: usize = 20;

/// Collects the observations of a run. Clones share their state.
#[derive(Clone, Debug, Default)]
pub(crate) struct Observer(Arc<Mutex<Observations>>);

#[derive(Debug, Default)]
pub(crate) struct Observations {
    /// The digest after each entry, and the node that reported it first.
    digests: BTreeMap<u64, (u64, u64)>,
    /// The node that applied each entry first, and the result.
    entries: BTreeMap<u64, (u64, Arc<Applied>)>,
    /// Each entry's timestamp, and the true time at which it was first applied.
    timestamps: BTreeMap<u64, (i64, i64)>,
    /// The leader of each term.
    leaders: BTreeMap<u64, u64>,
    /// Submitted jobs, and whether each submission was acknowledged.
    submitted: BTreeMap<String, bool>,
    /// Jobs that a client saw finished.
    ended: BTreeSet<String>,
    progress: fresh_reads::ProgressLog,
    /// The newest format that any node has applied.
    format: u32,
    statuses: BTreeMap<u64, Status>,
    elected_term: u64,
    isolated: honest_health::Isolated,
    /// Health checks, and those that found the node ready.
    health_checks: u64,
    ready_checks: u64,
    history: History,
    quotas: quota::History,
    named_quotas: BTreeMap<String, quota::named::History>,
    timelines: BTreeMap<&'static str, Timeline>,
    /// The last entry that the timelines have seen.
    timelines_index: u64,
    usage_samples: Vec<usage_history::Sample>,
    /// Only the `commands` and `schedules` scenarios have one.
    replay: Option<Replay>,
    coverage: Coverage,
    stopped: Vec<u64>,
    violations: Vec<String>,
}

impl Observer {
    fn lock(&self) -> MutexGuard<'_, Observations> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records a node's digest and timestamp after an entry.
    pub(crate) fn state(&self, node: u64, index: u64, digest: u64, stamp_us: i64) {
        let mut observed = self.lock();
        same_state::digest(&mut observed, node, index, digest);
        timestamps::observe(&mut observed, index, stamp_us, clock::true_us());
    }

    /// Records a node's format, and the newest one that its binary supports.
    pub(crate) fn format(&self, node: u64, format: u32, format_max: u32) {
        formats::observe(&mut self.lock(), node, format, format_max);
    }

    /// The newest format that any node has applied.
    pub(crate) fn cluster_format(&self) -> u32 {
        self.lock().format
    }

    /// The newest timestamp that any node has applied. It is no earlier than that of any acknowledged
    /// command, and no later than that of any command sent from now on (S36).
    pub(crate) fn committed_us(&self) -> i64 {
        let observed = self.lock();
        observed
            .timestamps
            .last_key_value()
            .map_or(0, |(_, (at_us, _))| *at_us)
    }

    /// Reads or extends the history of costs, backoffs and tenants.
    pub(crate) fn quotas<R>(&self, access: impl FnOnce(&mut quota::History) -> R) -> R {
        access(&mut self.lock().quotas)
    }

    /// Reads or extends the history of a named quota.
    pub(crate) fn named_quota<R>(
        &self,
        name: &str,
        access: impl FnOnce(&mut quota::named::History) -> R,
    ) -> R {
        access(self.lock().named_quotas.entry(name.to_owned()).or_default())
    }

    /// Reads or extends the timelines of the quotas whose scheduling is checked, by name.
    pub(crate) fn timelines<R>(
        &self,
        access: impl FnOnce(&mut BTreeMap<&'static str, Timeline>) -> R,
    ) -> R {
        access(&mut self.lock().timelines)
    }

    /// Adds a node's state after an entry to the timelines and usage samples, unless they are
    /// further already.
    pub(crate) fn queues(&self, index: u64, state: &ClusterState) {
        let mut observed = self.lock();
        if index > observed.timelines_index {
            observed.timelines_index = index;
            for timeline in observed.timelines.values_mut() {
                timeline.record(index, state);
            }
            usage_history::observe(&mut observed, index, state);
        }
    }

    pub(crate) fn start_replay(&self, needs_every_command: bool) {
        self.lock().replay = Some(Replay::new(needs_every_command));
    }

    /// Replays a node's log up to the entry that it has applied.
    pub(crate) fn log(&self, log: &Contents, index: u64, digest: u64) {
        let mut observed = self.lock();
        if let Some(replay) = &mut observed.replay {
            for violation in replay.follow(log, index, digest) {
                observed.violate(violation);
            }
        }
    }

    pub(crate) fn replay<R: Default>(&self, read: impl FnOnce(&Replay) -> R) -> R {
        self.lock().replay.as_ref().map_or_default(read)
    }

    /// What those histories exercised. Set by [`Observer::check`].
    pub(crate) fn coverage(&self) -> Coverage {
        self.lock().coverage
    }

    /// Records the result of an entry on a node.
    pub(crate) fn entry(&self, node: u64, entry: &Arc<Applied>) {
        let mut observed = self.lock();
        same_state::entry(&mut observed, node, entry);
        for timeline in observed.timelines.values_mut() {
            timeline.record_immediate_takes(entry);
        }
    }

    /// Records a node's view of its leadership.
    pub(crate) fn leads(&self, node: u64, leadership: &Leadership) {
        if let Leadership::Leader { term } = leadership {
            one_leader::observe(&mut self.lock(), node, term.0);
        }
    }

    pub(crate) fn status(&self, status: Status) {
        let mut observed = self.lock();
        one_cluster::observe(&mut observed, &status);
        observed.statuses.insert(status.node, status);
    }

    /// Each node's status when it last applied an entry. A new leader always commits one.
    pub(crate) fn statuses(&self) -> Vec<Status> {
        self.lock().statuses.values().cloned().collect()
    }

    pub(crate) fn elected(&self, term: u64) {
        let mut observed = self.lock();
        observed.elected_term = observed.elected_term.max(term);
    }

    /// The latest term whose leader a node has known. Only the availability scenarios record it.
    pub(crate) fn elected_term(&self) -> u64 {
        self.lock().elected_term
    }

    /// The leader of the latest observed term.
    pub(crate) fn leader(&self) -> Option<u64> {
        let observed = self.lock();
        observed.leaders.last_key_value().map(|(_, node)| *node)
    }

    /// Records that a node halted. Only a disk failure may cause that.
    pub(crate) fn stopped(&self, node: u64, why: &str) {
        let mut observed = self.lock();
        observed.stopped.push(node);
        if !why.contains("simulated disk fails") {
            observed.violate(format!("node {node} stopped: {why}"));
        }
    }

    /// The nodes that have halted since the last call.
    pub(crate) fn take_stopped(&self) -> Vec<u64> {
        std::mem::take(&mut self.lock().stopped)
    }

    /// Records a submission, and whether it was acknowledged.
    pub(crate) fn submitted(&self, job: &str, is_acknowledged: bool) {
        let mut observed = self.lock();
        let acknowledged = observed.submitted.entry(job.to_owned()).or_default();
        *acknowledged |= is_acknowledged;
    }

    /// Adds a client's or worker's record to the history.
    pub(crate) fn record(&self, mut record: Record) {
        let mut observed = self.lock();
        if let Record::Lost(lost) = &mut record {
            lost.at_us = observed.true_us_of(lost.at_us);
        }
        if let Record::Ended(ended) = &record {
            observed.ended.insert(ended.job.clone());
        }
        if let Err(contradiction) = observed.history.add(record) {
            observed.violate(format!("inconsistent history: {contradiction}"));
        }
    }

    /// Checks the response to a request that was sent at `sent_us`.
    pub(crate) fn response(&self, sent_us: i64, request: &Request, response: &Response) {
        fresh_reads::observe(&mut self.lock(), sent_us, request, response);
    }

    /// The jobs whose progress changed most recently.
    pub(crate) fn recent_jobs(&self) -> Vec<String> {
        self.lock().progress.recent()
    }

    /// Records a violation.
    pub(crate) fn violate(&self, what: String) {
        self.lock().violate(what);
    }

    /// Runs the end-of-run checks and returns all violations.
    pub(crate) fn check(&self, format_supported_by_all: u32) -> Vec<String> {
        let mut observed = self.lock();
        formats::check(&mut observed, format_supported_by_all);
        rate_limits::check(&mut observed);
        liveness::check(&mut observed);
        honest_health::check(&mut observed);
        history::check(&mut observed);
        quotas::check(&mut observed);
        rerun_once::check(&mut observed);
        deduplication::check(&mut observed);
        // The next check consumes the requests that this one reads.
        usage_history::check(&mut observed);
        named_quotas::check(&mut observed);
        for timeline in std::mem::take(&mut observed.timelines).values() {
            no_starvation::check(&mut observed, timeline);
            no_waste::check(&mut observed, timeline);
        }
        let of_replay = observed.replay.iter().flat_map(Replay::check);
        observed
            .violations
            .iter()
            .cloned()
            .chain(of_replay)
            .collect()
    }

    /// Commands with an outcome, over all entries.
    pub(crate) fn operations(&self) -> u64 {
        let observed = self.lock();
        let outcomes = observed
            .entries
            .values()
            .map(|(_, applied)| &applied.outcomes);
        outcomes
            .map(|it| it.as_ref().map_or(0, Vec::len) as u64)
            .sum()
    }
}

impl Observations {
    fn violate(&mut self, what: String) {
        if self.violations.len() < VIOLATIONS_MAX {
            self.violations.push(what);
        }
    }

    /// Every change of a job's status in log order, with the index of its entry.
    fn moves(&self) -> impl Iterator<Item = (u64, &Move)> {
        let entries = self.entries.values().map(|(_, applied)| applied);
        entries.flat_map(|applied| applied.moves.iter().map(|moved| (applied.index, moved)))
    }

    /// The true time at which an entry with this timestamp was first applied.
    fn true_us_of(&self, stamp_us: i64) -> i64 {
        let first = self
            .timestamps
            .values()
            .find(|(stamp, _)| *stamp >= stamp_us);
        first.map_or(stamp_us, |(_, true_us)| *true_us)
    }

    /// The sorted start times of a pool's confirmed attempts. Job ids begin with their pool's name.
    fn confirmed_starts(&self, pool: &str) -> Vec<i64> {
        let mut starts = BTreeMap::new();
        let mut confirmed = Vec::new();
        for (_, applied) in self.entries.values() {
            for moved in applied
                .moves
                .iter()
                .filter(|moved| moved.job.starts_with(pool))
            {
                match moved.status {
                    JobStatus::Starting { attempt, .. } => {
                        starts.insert((&moved.job, attempt), applied.at.us());
                    }
                    JobStatus::Active { attempt, .. } => {
                        confirmed.extend(starts.remove(&(&moved.job, attempt)));
                    }
                    _ => {}
                }
            }
        }
        confirmed.sort_unstable();
        confirmed
    }
}
