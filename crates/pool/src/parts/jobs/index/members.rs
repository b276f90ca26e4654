//! Indexes each pool's jobs by spec, to detect mismatched limits (S35).
//!
//! The distinct concurrency, rate and queue settings of a pool are sorted, so checking the first
//! and last value finds any mismatch.

use crate::collections::digest::hash_of;
use crate::collections::ranked::Ranked;
use crate::collections::sorted::{SortedMap, SortedSet};
use crate::collections::violations::Required;
use crate::model::interned_spec::InternedSpec;
use crate::model::job::{Difference, JobNumber, ScopeNumber, SpecNumber};
use crate::model::limits::{Align, Style};
use crate::model::mismatch;
use crate::model::rate::Rate;
use crate::model::resource::CountClass;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::iter::successors;
use core::ops::Bound::{Excluded, Included};

/// The settings that all jobs in a pool should share.
fn pool_settings(spec: &InternedSpec) -> (u32, Option<Rate>, Option<u32>) {
    (spec.rules.amount, spec.pool_rate, spec.rules.queue)
}

/// Unfinished jobs by pool and spec.
#[derive(Debug, Default)]
pub(crate) struct Members {
    jobs: SortedMap<(ScopeNumber, SpecNumber), Ranked>,
    amounts: SortedSet<(ScopeNumber, u32, SpecNumber)>,
    rates: SortedSet<(ScopeNumber, Option<Rate>, SpecNumber)>,
    queues: SortedSet<(ScopeNumber, u32, SpecNumber)>,
    /// By the hashes of a key and of the settings on which its jobs should agree (S197).
    keys: SortedSet<(u64, u64, ScopeNumber, SpecNumber)>,
    /// Sorted by the hash of a key, and then by the count that the spec has at that key.
    counts: SortedSet<(u64, CountClass, ScopeNumber, SpecNumber)>,
}

fn key_settings((name, rate): (&str, Rate)) -> (u64, u64) {
    let Rate {
        count,
        window_s,
        style,
        align,
        burst,
    } = rate.without_own_count();
    (
        hash_of(name),
        hash_of(&(count, window_s, style, align, burst)),
    )
}

const SPEC_MIN: SpecNumber = SpecNumber(0);

const SPEC_MAX: SpecNumber = SpecNumber(u64::MAX);

impl Members {
    pub(crate) fn any(&self, pool: ScopeNumber, spec: SpecNumber) -> Option<JobNumber> {
        let jobs = self.jobs.get(&(pool, spec))?;
        jobs.first().map(JobNumber)
    }

    /// Any unfinished job of the pool.
    pub(crate) fn any_in(&self, pool: ScopeNumber) -> Option<JobNumber> {
        self.any(pool, self.newest_spec(pool)?)
    }

    /// The number of jobs of each pool and spec, starting at `from`.
    pub(crate) fn groups(
        &self,
        from: (ScopeNumber, SpecNumber),
    ) -> impl Iterator<Item = ((ScopeNumber, SpecNumber), usize)> {
        self.jobs
            .range(from..)
            .map(|(key, jobs)| (*key, jobs.len()))
    }

    /// The most recently interned spec used in the pool.
    pub(crate) fn newest_spec(&self, pool: ScopeNumber) -> Option<SpecNumber> {
        let all = (pool, SPEC_MIN)..=(pool, SPEC_MAX);
        let newest = self.jobs.range(all).next_back();
        newest.map(|((_, spec), _)| *spec)
    }

    /// `None` for an empty pool, and `Some(None)` if its jobs have several specs.
    fn only_spec(&self, pool: ScopeNumber) -> Option<Option<SpecNumber>> {
        let all = (pool, SPEC_MIN)..=(pool, SPEC_MAX);
        let mut spec = self.jobs.range(all).map(|((_, spec), _)| *spec);
        let first = spec.next()?;
        Some(spec.next().is_none().then_some(first))
    }

    pub(crate) fn join(
        &mut self,
        pool: ScopeNumber,
        spec_number: SpecNumber,
        spec: &InternedSpec,
        job: JobNumber,
    ) {
        let jobs = self.jobs.entry((pool, spec_number)).or_default();
        jobs.insert(job.0);
        if jobs.len() == 1 {
            let (amount, rate, queue) = pool_settings(spec);
            self.amounts.insert((pool, amount, spec_number));
            self.rates.insert((pool, rate, spec_number));
            self.queues
                .extend(queue.map(|queue| (pool, queue, spec_number)));
            self.index_keys(pool, spec_number, spec, true);
        }
    }

    pub(crate) fn leave(
        &mut self,
        pool: ScopeNumber,
        spec_number: SpecNumber,
        spec: &InternedSpec,
        job: JobNumber,
    ) {
        let Some(jobs) = self.jobs.get_mut(&(pool, spec_number)).required() else {
            return;
        };
        jobs.remove(job.0);
        if jobs.is_empty() {
            self.jobs.remove(&(pool, spec_number));
            let (amount, rate, queue) = pool_settings(spec);
            self.amounts.remove(&(pool, amount, spec_number));
            self.rates.remove(&(pool, rate, spec_number));
            if let Some(queue) = queue {
                self.queues.remove(&(pool, queue, spec_number));
            }
            self.index_keys(pool, spec_number, spec, false);
        }
    }

    fn index_keys(
        &mut self,
        pool: ScopeNumber,
        number: SpecNumber,
        spec: &InternedSpec,
        is_listed: bool,
    ) {
        for (name, rate) in spec.buckets() {
            let (key, settings) = key_settings((name, rate));
            self.keys.toggle((key, settings, pool, number), is_listed);
            let class = CountClass::of(rate.as_own());
            if class != CountClass::COMMON {
                self.counts.toggle((key, class, pool, number), is_listed);
            }
        }
    }

    /// One job for each count that jobs have at this key, in ascending order.
    pub(crate) fn counts_at_key(
        &self,
        name: &str,
    ) -> impl Iterator<Item = (CountClass, JobNumber)> {
        let key = hash_of(name);
        let end = move |class| (key, class, ScopeNumber(u64::MAX), SPEC_MAX);
        let first_after = move |class| {
            let later = (Excluded(end(class)), Included(end(CountClass::LAST)));
            self.counts.range(later).next()
        };
        let firsts = successors(first_after(CountClass::COMMON), move |it| first_after(it.1));
        firsts.filter_map(|(_, class, pool, spec)| Some((*class, self.any(*pool, *spec)?)))
    }

    /// A job that has this key with other settings than its count.
    pub(crate) fn differing_at_key(&self, bucket: (&str, Rate)) -> Option<JobNumber> {
        let (key, ours) = key_settings(bucket);
        let all =
            (key, 0, ScopeNumber(0), SPEC_MIN)..=(key, u64::MAX, ScopeNumber(u64::MAX), SPEC_MAX);
        let mut ends = self.keys.range(all);
        let mut ends = [ends.next(), ends.next_back()].into_iter().flatten();
        let (.., pool, spec) = ends.find(|(_, theirs, ..)| *theirs != ours)?;
        self.any(*pool, *spec)
    }

    /// Whether any job in the pool has a different rate.
    pub(crate) fn rates_differ(&self, pool: ScopeNumber, rate: Rate) -> bool {
        self.differing_rate(pool, Some(rate)).is_some()
    }

    /// Whether any job in the pool has a different amount or rate.
    pub(crate) fn limits_differ(&self, pool: ScopeNumber, spec: &InternedSpec) -> bool {
        let (amount, rate, _) = pool_settings(spec);
        differing(&self.amounts, pool, amount).is_some()
            || self.differing_rate(pool, rate).is_some()
    }

    fn differing_rate(
        &self,
        pool: ScopeNumber,
        ours: Option<Rate>,
    ) -> Option<(Option<Rate>, SpecNumber)> {
        let all = (pool, None, SPEC_MIN)..=(pool, Some(RATE_MAX), SPEC_MAX);
        let mut ends = self.rates.range(all);
        let found = [ends.next(), ends.next_back()];
        let found = found
            .into_iter()
            .flatten()
            .find(|(_, theirs, _)| *theirs != ours);
        found.map(|(_, theirs, spec)| (*theirs, *spec))
    }

    /// Compares a new job's amount, rate and queue with the pool's. Returns each mismatch with a
    /// job that shows it (S35).
    pub(crate) fn differences(
        &self,
        pool: ScopeNumber,
        spec_number: SpecNumber,
        spec: &InternedSpec,
    ) -> Vec<(JobNumber, Difference)> {
        let mut found = Vec::new();
        if self
            .only_spec(pool)
            .is_none_or(|only| only == Some(spec_number))
        {
            return found;
        }
        let (amount, rate, queue) = pool_settings(spec);
        let mut warn = |what: &str, ours: String, theirs: String, spec_number: SpecNumber| {
            if let Some(job) = self.any(pool, spec_number) {
                let difference = Difference {
                    what: what.into(),
                    ours,
                    theirs,
                    job: "".into(),
                };
                found.push((job, difference));
            }
        };
        if let Some((theirs, spec_number)) = differing(&self.amounts, pool, amount) {
            warn(
                mismatch::AMOUNT,
                amount.to_string(),
                theirs.to_string(),
                spec_number,
            );
        }
        if let Some((theirs, spec_number)) = self.differing_rate(pool, rate) {
            warn(
                mismatch::RATE,
                mismatch::rate(rate),
                mismatch::rate(theirs),
                spec_number,
            );
        }
        if let Some(ours) = queue
            && let Some((theirs, spec_number)) = differing(&self.queues, pool, ours)
        {
            warn(
                mismatch::QUEUE_AMOUNT,
                ours.to_string(),
                theirs.to_string(),
                spec_number,
            );
        }
        found
    }
}

/// The upper bound for range scans.
const RATE_MAX: Rate = Rate {
    count: u64::MAX,
    window_s: u32::MAX,
    style: Style::TokenBucket,
    align: Align::Utc,
    burst: u64::MAX,
};

/// The pool's lowest or highest value, if it differs from `ours`.
fn differing(
    values: &SortedSet<(ScopeNumber, u32, SpecNumber)>,
    pool: ScopeNumber,
    ours: u32,
) -> Option<(u32, SpecNumber)> {
    let mut ends = values.range((pool, 0, SPEC_MIN)..=(pool, u32::MAX, SPEC_MAX));
    let found = [ends.next(), ends.next_back()];
    found
        .into_iter()
        .flatten()
        .find(|(_, it, _)| *it != ours)
        .map(|(_, it, spec)| (*it, *spec))
}
