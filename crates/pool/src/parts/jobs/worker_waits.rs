//! The delayed jobs that wait for a worker on which they have not failed (S204), that runs no suspect (S231), or
//! whose code can run them (S252).
//!
//! Jobs that need the same workers form a group, so that only the first of each group has to be checked
//! after a command, however many wait.

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::collections::sorted::{SortedMap, SortedSet};
use crate::model::job::{JobNumber, State};
use crate::model::task::ProgramId;
use crate::model::time::Instant;
use crate::parts::jobs::Jobs;

/// Bounds the work after each command. Part of the format.
const GROUPS_MAX: usize = 256;

const WAIT_S_MIN: u64 = 600;
/// A broken worker turns a whole backlog into waiters at once, and the others need time to work it off.
const WAIT_S_PER_JOB_AHEAD: u64 = 10;
const WAIT_S_MAX: u64 = 86_400;

/// Everything that decides which workers a job waits for.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Group {
    event: Option<Arc<str>>,
    targets: Arc<[Box<str>]>,
    weight: u32,
    failed_on: Vec<Arc<str>>,
    has_retries_left: bool,
    waits_as_suspect: bool,
    avoided_programs: BTreeSet<ProgramId>,
}

pub(super) type WorkerWaiters = SortedMap<Group, SortedSet<JobNumber>>;

impl Jobs {
    /// When the job's wait ends, if it has ever begun. A job that was woken in vain keeps that time.
    pub(crate) fn worker_wait(&self, number: JobNumber) -> Option<Instant> {
        let is_used = self.tables.worker_waits.len() > 0;
        is_used.then(|| self.tables.worker_waits.get(&number).copied())?
    }

    pub(crate) fn awaits_other_worker(&self, number: JobNumber) -> bool {
        let state = self.worker_wait(number).and_then(|_| self.get(number));
        state.is_some_and(|job| matches!(job.state, State::Delayed { .. }))
    }

    /// The oldest job of each group.
    pub(crate) fn first_worker_waiters(&self) -> impl Iterator<Item = JobNumber> {
        let groups = self.worker_waiters.values();
        groups.filter_map(|jobs| jobs.first().copied())
    }

    pub(crate) fn has_room_for_worker_waiter(&self, number: JobNumber) -> bool {
        let has_group = |group| self.worker_waiters.get(&group).is_some();
        self.worker_waiters.len() < GROUPS_MAX || self.group_of(number).is_some_and(has_group)
    }

    /// The length of a wait that begins now, which grows with the jobs ahead of it.
    pub(super) fn new_worker_wait_s(&self, number: JobNumber) -> u64 {
        let ahead = self
            .group_of(number)
            .and_then(|it| self.worker_waiters.get(&it));
        let ahead = ahead.map_or(0, SortedSet::len) as u64;
        (WAIT_S_MIN + ahead * WAIT_S_PER_JOB_AHEAD).min(WAIT_S_MAX)
    }

    pub(super) fn add_worker_waiter(&mut self, number: JobNumber, until: Instant) {
        self.tables.worker_waits.insert(number, until);
        if let Some(group) = self.group_of(number) {
            self.worker_waiters.entry(group).or_default().insert(number);
        }
    }

    pub(super) fn remove_worker_waiter(&mut self, number: JobNumber) {
        if let Some(group) = self.worker_wait(number).and_then(|_| self.group_of(number))
            && let Some(jobs) = self.worker_waiters.get_mut(&group)
            && jobs.remove(&number)
            && jobs.is_empty()
        {
            self.worker_waiters.remove(&group);
        }
    }

    pub(super) fn shorten_worker_wait(&mut self, number: JobNumber, until: Instant) {
        if self.worker_wait(number).is_some() {
            self.remove_worker_waiter(number);
            self.end_suspect_wait(number);
            self.add_worker_waiter(number, until);
        }
    }

    /// Drops the row of a job whose wait no longer applies.
    pub(super) fn forget_worker_wait(&mut self, number: JobNumber) {
        if self.worker_wait(number).is_some() {
            self.remove_worker_waiter(number);
            self.tables.worker_waits.remove(&number);
        }
    }

    fn group_of(&self, number: JobNumber) -> Option<Group> {
        let interned = self.interned(self.get(number)?);
        let mut failed_on = self.past_attempts_of(number)?.failed_on.clone();
        failed_on.sort_unstable();
        Some(Group {
            event: interned.event.clone(),
            targets: Arc::clone(&interned.targets),
            weight: interned.rules.weight,
            failed_on,
            has_retries_left: self.has_retries_left(number),
            waits_as_suspect: self.waits_as_suspect(number),
            avoided_programs: self.avoided_programs(number),
        })
    }

    pub(super) fn derive_worker_waiters(&self) -> WorkerWaiters {
        let mut waiters = WorkerWaiters::default();
        for (number, _) in self.tables.worker_waits.iter() {
            if self.awaits_other_worker(*number)
                && let Some(group) = self.group_of(*number)
            {
                waiters.entry(group).or_default().insert(*number);
            }
        }
        waiters
    }

    pub(super) fn check_worker_waiters(&self) -> Result<(), String> {
        let derived = self.derive_worker_waiters();
        let kept = self.worker_waiters.values().flat_map(SortedSet::iter);
        if kept.eq(derived.values().flat_map(SortedSet::iter)) {
            Ok(())
        } else {
            Err("the jobs that wait for another worker do not match their index".into())
        }
    }
}
