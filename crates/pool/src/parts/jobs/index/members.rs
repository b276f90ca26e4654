//! Indexes each pool's jobs by spec, to detect mismatched limits (S35).
//!
//! The distinct concurrency, rate and queue settings of a pool are sorted, so checking the first
//! and last value finds any mismatch.

use crate::collections::ranked::Ranked;
use crate::collections::sorted::{SortedMap, SortedSet};
use crate::collections::violations::Required;
use crate::model::interned_spec::InternedSpec;
use crate::model::job::{Difference, JobNumber, ScopeNumber, TermsNumber};
use crate::model::limits::{Align, Style};
use crate::model::mismatch;
use crate::model::rate::Rate;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

/// The settings that all jobs in a pool should share.
fn pool_settings(spec: &InternedSpec) -> (u32, Option<Rate>, Option<u32>) {
    (spec.rules.amount, spec.pool_rate, spec.rules.queue)
}

/// Unfinished jobs by pool and spec.
#[derive(Debug, Default)]
pub(crate) struct Members {
    jobs: SortedMap<(ScopeNumber, TermsNumber), Ranked>,
    amounts: SortedSet<(ScopeNumber, u32, TermsNumber)>,
    rates: SortedSet<(ScopeNumber, Option<Rate>, TermsNumber)>,
    queues: SortedSet<(ScopeNumber, u32, TermsNumber)>,
}

const TERMS_MIN: TermsNumber = TermsNumber(0);

const TERMS_MAX: TermsNumber = TermsNumber(u64::MAX);

impl Members {
    pub(crate) fn any(&self, pool: ScopeNumber, terms: TermsNumber) -> Option<JobNumber> {
        let jobs = self.jobs.get(&(pool, terms))?;
        jobs.first().map(JobNumber)
    }

    /// Any unfinished job of the pool.
    pub(crate) fn any_in(&self, pool: ScopeNumber) -> Option<JobNumber> {
        self.any(pool, self.newest_spec(pool)?)
    }

    /// The number of jobs of each pool and spec, starting at `from`.
    pub(crate) fn groups(
        &self,
        from: (ScopeNumber, TermsNumber),
    ) -> impl Iterator<Item = ((ScopeNumber, TermsNumber), usize)> {
        self.jobs
            .range(from..)
            .map(|(key, jobs)| (*key, jobs.len()))
    }

    /// The most recently interned spec used in the pool.
    pub(crate) fn newest_spec(&self, pool: ScopeNumber) -> Option<TermsNumber> {
        let all = (pool, TERMS_MIN)..=(pool, TERMS_MAX);
        let newest = self.jobs.range(all).next_back();
        newest.map(|((_, terms), _)| *terms)
    }

    /// `None` for an empty pool, and `Some(None)` if its jobs have several specs.
    fn only_spec(&self, pool: ScopeNumber) -> Option<Option<TermsNumber>> {
        let all = (pool, TERMS_MIN)..=(pool, TERMS_MAX);
        let mut terms = self.jobs.range(all).map(|((_, terms), _)| *terms);
        let first = terms.next()?;
        Some(Some(first).filter(|_| terms.next().is_none()))
    }

    pub(crate) fn join(
        &mut self,
        pool: ScopeNumber,
        terms: TermsNumber,
        spec: &InternedSpec,
        job: JobNumber,
    ) {
        let jobs = self.jobs.entry((pool, terms)).or_default();
        jobs.insert(job.0);
        if jobs.len() == 1 {
            let (amount, rate, queue) = pool_settings(spec);
            self.amounts.insert((pool, amount, terms));
            self.rates.insert((pool, rate, terms));
            self.queues.extend(queue.map(|queue| (pool, queue, terms)));
        }
    }

    pub(crate) fn leave(
        &mut self,
        pool: ScopeNumber,
        terms: TermsNumber,
        spec: &InternedSpec,
        job: JobNumber,
    ) {
        let Some(jobs) = self.jobs.get_mut(&(pool, terms)).required() else {
            return;
        };
        jobs.remove(job.0);
        if jobs.is_empty() {
            self.jobs.remove(&(pool, terms));
            let (amount, rate, queue) = pool_settings(spec);
            self.amounts.remove(&(pool, amount, terms));
            self.rates.remove(&(pool, rate, terms));
            if let Some(queue) = queue {
                self.queues.remove(&(pool, queue, terms));
            }
        }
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
    ) -> Option<(Option<Rate>, TermsNumber)> {
        let all = (pool, None, TERMS_MIN)..=(pool, Some(RATE_MAX), TERMS_MAX);
        let mut ends = self.rates.range(all);
        let found = [ends.next(), ends.next_back()];
        let found = found
            .into_iter()
            .flatten()
            .find(|(_, theirs, _)| *theirs != ours);
        found.map(|(_, theirs, terms)| (*theirs, *terms))
    }

    /// Compares a new job's amount, rate and queue with the pool's. Returns each mismatch with a
    /// job that shows it (S35).
    pub(crate) fn differences(
        &self,
        pool: ScopeNumber,
        terms: TermsNumber,
        spec: &InternedSpec,
    ) -> Vec<(JobNumber, Difference)> {
        let mut found = Vec::new();
        if self.only_spec(pool).is_none_or(|only| only == Some(terms)) {
            return found;
        }
        let (amount, rate, queue) = pool_settings(spec);
        let mut warn = |what: &str, ours: String, theirs: String, terms: TermsNumber| {
            if let Some(job) = self.any(pool, terms) {
                let difference = Difference {
                    what: what.into(),
                    ours,
                    theirs,
                    job: "".into(),
                };
                found.push((job, difference));
            }
        };
        if let Some((theirs, terms)) = differing(&self.amounts, pool, amount) {
            warn(
                mismatch::AMOUNT,
                amount.to_string(),
                theirs.to_string(),
                terms,
            );
        }
        if let Some((theirs, terms)) = self.differing_rate(pool, rate) {
            warn(
                mismatch::RATE,
                mismatch::rate(rate),
                mismatch::rate(theirs),
                terms,
            );
        }
        if let Some(ours) = queue
            && let Some((theirs, terms)) = differing(&self.queues, pool, ours)
        {
            warn(
                mismatch::QUEUE_AMOUNT,
                ours.to_string(),
                theirs.to_string(),
                terms,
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
    values: &SortedSet<(ScopeNumber, u32, TermsNumber)>,
    pool: ScopeNumber,
    ours: u32,
) -> Option<(u32, TermsNumber)> {
    let mut ends = values.range((pool, 0, TERMS_MIN)..=(pool, u32::MAX, TERMS_MAX));
    let found = [ends.next(), ends.next_back()];
    found
        .into_iter()
        .flatten()
        .find(|(_, it, _)| *it != ours)
        .map(|(_, it, terms)| (*it, *terms))
}
