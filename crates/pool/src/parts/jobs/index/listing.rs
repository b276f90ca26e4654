//! The indexes behind job filters and the counts of recent failures (S99).
//!
//! A job is in one list of all jobs, and in one for each of its event, pool, tenant and owner. The
//! lists are split by result, and take 12 bytes per job. A search reads those of its rarest
//! label. It skips the parts whose summary rules out its time range, its reason or, by a Bloom
//! filter, its other labels. Labels are hashed, and the caller checks each candidate.

use alloc::boxed::Box;
use alloc::collections::btree_map::Entry;
use alloc::vec::Vec;
use core::ops::Bound;

use crate::collections::digest::hash_of;
use crate::collections::ranked::Ranked;
use crate::collections::sorted::SortedMap;
use crate::collections::violations;
use crate::model::id::ScopeId;
use crate::model::job::JobNumber;
use crate::model::outcome::Reason;
use crate::model::retention::JobResult;
use crate::model::time::{Instant, SECOND_US};
use crate::parts::jobs::index::postings::{Bits, Postings, Summary};

/// The label that every job has.
const ANY: u64 = 0;

/// The bit of a job that completed. Lower bits are abort reasons.
pub(crate) const COMPLETE: u64 = 1 << 62;

/// The bit of a job that was aborted.
pub(crate) const ABORTED: u64 = 1 << 63;

pub(crate) fn reason_bit(reason: Reason) -> u64 {
    1 << reason as u32
}

/// The jobs of a label have one list per class.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Class {
    /// `None` while the job is unfinished.
    pub(crate) result: Option<JobResult>,
    pub(crate) is_retried: bool,
}

/// The names that a job has, or that a search asks for.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Labels {
    /// Of the event, pool, tenant and owner.
    hashes: [Option<u64>; 4],
    /// The label of the pool's lists. An event's own pool shares the event's.
    pool_list: Option<u64>,
}

impl Labels {
    /// Takes the event, pool, tenant and owner.
    pub(crate) fn new(names: [Option<&str>; 4]) -> Labels {
        let hashes: [Option<u64>; 4] =
            core::array::from_fn(|at| Some(hash_of(names[at]?).wrapping_add(at as u64)));
        let pool_list = match names[1].and_then(|pool| ScopeId::parse(pool)?.event()) {
            Some(event) if Some(event) == names[0] => None,
            Some(event) => Some(hash_of(event)),
            None => hashes[1],
        };
        Labels { hashes, pool_list }
    }

    /// The bits of a summary: those of the job's end, and three for each name.
    pub(crate) fn bits(&self, end: u64) -> Bits {
        let bloom = |hash: u64| (1..=3).fold(0, |bits, it| bits | (1 << ((hash >> (it * 8)) % 64)));
        let [event, pool, tenant, owner] = self.hashes.map(|hash| hash.map_or(0_u64, bloom));
        let (state, reason) = (end / COMPLETE, end % COMPLETE);
        [state, reason, event, pool, tenant, owner]
    }

    fn lists(&self) -> impl Iterator<Item = u64> {
        let [event, _, tenant, owner] = self.hashes;
        let labels = [tenant, owner, self.pool_list, event, Some(ANY)];
        labels.into_iter().flatten()
    }
}

#[derive(Debug, Default)]
pub(crate) struct Listing {
    lists: SortedMap<u64, Vec<(Class, Postings)>>,
}

impl Listing {
    pub(crate) fn insert(
        &mut self,
        job: JobNumber,
        labels: &Labels,
        class: Class,
        summary: &Summary,
    ) {
        for label in labels.lists() {
            let lists = self.lists.entry(label).or_default();
            match lists.iter_mut().find(|(it, _)| *it == class) {
                Some((_, list)) => list.insert(job.0, summary),
                None => {
                    lists.reserve_exact(1);
                    lists.push((class, Postings::new(job.0, summary)));
                }
            }
        }
    }

    pub(crate) fn remove(&mut self, job: JobNumber, labels: &Labels, class: Class) {
        for label in labels.lists() {
            let Entry::Occupied(mut lists) = self.lists.entry(label) else {
                violations::report();
                continue;
            };
            if let Some((_, list)) = lists.get_mut().iter_mut().find(|(it, _)| *it == class) {
                list.remove(job.0);
            }
            if lists.get().iter().all(|(_, list)| list.len() == 0) {
                lists.remove();
            }
        }
    }

    /// The shortest lists that hold all jobs with these labels in the wanted classes.
    pub(crate) fn narrowest(
        &self,
        labels: &Labels,
        is_wanted: impl Fn(Class) -> bool,
    ) -> Vec<&Postings> {
        let lists_of = |label: u64| {
            let lists = self.lists.get(&label).into_iter().flatten();
            let wanted = lists.filter(|(class, list)| list.len() > 0 && is_wanted(*class));
            Vec::from_iter(wanted.map(|(_, list)| list))
        };
        let choices = labels.lists().map(lists_of);
        let shortest = choices.min_by_key(|lists| lists.iter().map(|it| it.len()).sum::<usize>());
        shortest.unwrap_or_default()
    }

    /// The size of each list that is not empty, for comparison with a rebuilt index.
    pub(crate) fn sizes(&self) -> Vec<(u64, Option<u8>, bool, usize)> {
        let mut sizes = Vec::new();
        for (label, lists) in self.lists.iter() {
            for (class, list) in lists.iter().filter(|(_, list)| list.len() > 0) {
                let result = class.result.map(|it| it as u8);
                sizes.push((*label, result, class.is_retried, list.len()));
            }
        }
        sizes.sort_unstable();
        sizes
    }
}

/// Failed jobs that were neither rerun nor dismissed, by end time.
#[derive(Debug, Default)]
pub(crate) struct OpenFailures {
    pub(crate) all: Ranked,
    pub(crate) pools: SortedMap<Box<str>, Ranked>,
}

/// The second of a job's end, then the low bits of its number. Any second fits in 38 bits.
fn failure_key(at: Instant, job: JobNumber) -> u64 {
    (((at.us() / SECOND_US) as u64) << 26) | (job.0 % (1 << 26))
}

/// How many of the failures ended in the second of `since` or later.
pub(crate) fn failures_since(failures: &Ranked, since: Instant) -> u64 {
    (failures.len() - failures.rank(failure_key(since, JobNumber(0)))) as u64
}

impl OpenFailures {
    pub(crate) fn insert(
        &mut self,
        pool: Option<&str>,
        at: Instant,
        job: JobNumber,
        is_in_total: bool,
    ) {
        let key = failure_key(at, job);
        if is_in_total {
            self.all.insert(key);
        }
        if let Some(pool) = pool {
            self.pools.entry(pool.into()).or_default().insert(key);
        }
    }

    pub(crate) fn remove(&mut self, pool: Option<&str>, at: Instant, job: JobNumber) {
        let key = failure_key(at, job);
        self.all.remove(key);
        if let Some(pool) = pool
            && let Some(failures) = self.pools.get_mut(pool)
            && failures.remove(key)
            && failures.is_empty()
        {
            self.pools.remove(pool);
        }
    }

    pub(crate) fn pools_after(
        &self,
        after: &str,
    ) -> impl Iterator<Item = (&str, &Ranked)> + use<'_> {
        let later = self
            .pools
            .range::<str, _>((Bound::Excluded(after), Bound::Unbounded));
        later.map(|(pool, failures)| (&**pool, failures))
    }
}
