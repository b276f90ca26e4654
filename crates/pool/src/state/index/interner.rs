//! Reference-counted job specs, so that jobs with the same spec share one copy.

use crate::collections::sorted::SortedMap;
use crate::model::command::{Executor, Parent};
use crate::model::job::TermsNumber;
use crate::model::job_spec::{Rules, Terms};
use crate::model::limits::LimitKind;
use crate::model::memory::spec_bytes;
use crate::model::rate::Rate;
use crate::state::index::resource::Resource;
use alloc::boxed::Box;
use alloc::format;
use alloc::sync::Arc;
use alloc::vec::Vec;

/// A job spec with the values derived from it.
#[derive(Debug)]
pub(crate) struct InternedSpec {
    pub(crate) terms: Arc<Terms>,
    pub(crate) rules: Rules,
    /// The pool's rate in full, since `rules` saturates.
    pub(crate) pool_rate: Option<Rate>,
    /// The full rate of each bucket in `rules`.
    bucket_rates: Vec<Rate>,
    /// The buckets, then the servers unless the caller executes the job.
    pub(crate) shared: Vec<Resource>,
    /// `cap:KEY` or `event:ID`, or `None` if each job has its own pool. A workflow child without a
    /// key uses its node's pool instead (S9).
    pub(crate) pool_name: Option<Box<str>>,
    /// The size that counts toward the memory budget.
    pub(crate) bytes: u64,
    /// Whether the job names its quota, and so always waits for it (S80).
    pub(crate) names_quota: bool,
    /// Whether this is the spec of a take or charge (S86).
    pub(crate) is_take: bool,
}

impl InternedSpec {
    pub(crate) fn of(terms: Arc<Terms>) -> InternedSpec {
        let rules = Rules::of(&terms.limits);
        let pool_name = match (&rules.cap_key, &terms.event) {
            (Some(key), _) => Some(format!("cap:{key}").into_boxed_str()),
            (None, Some(event)) => Some(format!("event:{event}").into_boxed_str()),
            (None, None) => None,
        };
        let (mut pool_rate, mut bucket_rates) = (None, Vec::new());
        let (mut names_quota, mut is_take) = (false, false);
        for sourced in &terms.limits {
            match &sourced.limit.kind {
                LimitKind::Job(job) => pool_rate = Rate::of_pool(job),
                LimitKind::Rate(rate) => bucket_rates.push(Rate::of_bucket(rate)),
                LimitKind::Quota(quota) => (names_quota, is_take) = (true, quota.is_take),
                LimitKind::Queue(_) | LimitKind::Time(_) | LimitKind::Retry(_) => {}
            }
        }
        let buckets = rules.buckets.iter();
        let buckets = buckets.map(|bucket| Resource::Bucket(Arc::from(&*bucket.name)));
        let servers = (terms.executor == Executor::Server)
            .then(|| Resource::Servers(Arc::from(&*terms.targets), rules.weight));
        InternedSpec {
            bytes: spec_bytes(&terms),
            shared: buckets.chain(servers).collect(),
            terms,
            rules,
            pool_rate,
            bucket_rates,
            pool_name,
            names_quota,
            is_take,
        }
    }

    /// Whether a job with this parent is in a `job:ID` pool (S9).
    pub(crate) fn has_own_pool(&self, parent: Option<&Parent>) -> bool {
        self.pool_name.is_none() && parent.is_none()
    }

    /// The name and rate of each bucket, in the job's order.
    pub(crate) fn buckets(&self) -> impl Iterator<Item = (&str, Rate)> {
        let names = self.rules.buckets.iter().map(|bucket| &*bucket.name);
        names.zip(self.bucket_rates.iter().copied())
    }

    /// The declared rate of a bucket that the job uses, or else of its pool.
    pub(crate) fn rate_at(&self, scope: &str) -> Option<Rate> {
        let bucket = self.buckets().find(|(name, _)| *name == scope);
        bucket.map(|(_, rate)| rate).or(self.pool_rate)
    }
}

#[derive(Debug, Default)]
pub(crate) struct Interner {
    by_terms: SortedMap<Arc<Terms>, TermsNumber>,
    by_number: SortedMap<TermsNumber, (Arc<InternedSpec>, u64)>,
}

impl Interner {
    pub(crate) fn get(&self, number: TermsNumber) -> Option<&Arc<InternedSpec>> {
        self.by_number.get(&number).map(|(interned, _)| interned)
    }

    pub(crate) fn find(&self, terms: &Terms) -> Option<TermsNumber> {
        self.by_terms.get(terms).copied()
    }

    /// A spec with its derived values, which are computed only if it is not interned.
    pub(crate) fn describe(&self, terms: Terms) -> Arc<InternedSpec> {
        let known = self.find(&terms).and_then(|number| self.get(number));
        known.map_or_else(|| Arc::new(InternedSpec::of(Arc::new(terms))), Arc::clone)
    }

    /// Adds a spec with a reference count of zero.
    pub(crate) fn insert(&mut self, number: TermsNumber, terms: Arc<Terms>) {
        let interned = Arc::new(InternedSpec::of(Arc::clone(&terms)));
        self.by_terms.insert(terms, number);
        self.by_number.insert(number, (interned, 0));
    }

    /// Increments the reference count. Returns `None` for an unknown spec.
    pub(crate) fn acquire_spec(&mut self, number: TermsNumber) -> Option<Arc<InternedSpec>> {
        let (interned, uses) = self.by_number.get_mut(&number)?;
        *uses += 1;
        Some(Arc::clone(interned))
    }

    /// Decrements the reference count. Returns whether the spec was removed.
    pub(crate) fn release(&mut self, number: TermsNumber) -> bool {
        let Some((interned, uses)) = self.by_number.get_mut(&number) else {
            return false;
        };
        *uses = uses.saturating_sub(1);
        if *uses > 0 {
            return false;
        }
        let terms = Arc::clone(&interned.terms);
        self.by_number.remove(&number);
        self.by_terms.remove(&terms);
        true
    }

    /// Whether any spec is unreferenced, which means that the state is inconsistent.
    pub(crate) fn has_unused(&self) -> bool {
        self.by_number.values().any(|(_, uses)| *uses == 0)
    }
}
