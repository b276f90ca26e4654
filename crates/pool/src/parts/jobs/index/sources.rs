//! Finished jobs by where they came from, ranked by number and by size (S122).
//!
//! The sources form a tree: all jobs, their group, and for the jobs of workers their event, owner and tenant.
//! A flat ranking would let an event hide its bytes among many tenants. The tree is the same in every format.

use alloc::boxed::Box;
use alloc::sync::Arc;
use core::cmp::Reverse;

use crate::collections::sorted::{SortedMap, SortedSet};
use crate::collections::violations::Required;
use crate::model::eviction::EvictionCause;
use crate::model::retention::{RetentionClass, RetentionGroup, Tier};
use crate::parts::jobs::index::finished::{Ending, Finished};
use crate::parts::jobs::index::sizes::{Footprint, Total};

/// A part of a source is singled out only if it has one in this many of its jobs or bytes. Among thousands of
/// small tenants, the largest would otherwise lose its failures and fresh results while the others have old successes.
const PART_DIVISOR: u64 = 100;

/// An event, owner or tenant. The jobs that have none are one source.
pub(crate) type Name = Option<Arc<str>>;

/// What the index knows of a job.
pub(crate) struct FinishedJob<'a> {
    pub(crate) class: RetentionClass,
    pub(crate) ending: Ending,
    pub(crate) group: &'a RetentionGroup,
    /// Its event, owner and tenant, if its group is divided.
    pub(crate) names: Option<[Name; 3]>,
    pub(crate) footprint: &'a Footprint,
}

impl FinishedJob<'_> {
    /// The path from its group down the tree.
    fn path(&self) -> &[Name] {
        self.names.as_ref().map_or(&[], |names| names)
    }
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Source {
    pub(crate) jobs: Finished,
    /// Without the rows that jobs share.
    pub(crate) bytes: u64,
    parts: Option<Box<Ranking<Name>>>,
}

impl Source {
    fn toggle(&mut self, names: &[Name], job: &FinishedJob<'_>, is_in: bool) {
        self.jobs.toggle(job.class, job.ending, is_in);
        // The copy of a dry run learns the sizes of parameters only after it has indexed its jobs.
        self.bytes = if is_in {
            self.bytes + job.footprint.own_bytes
        } else {
            self.bytes.saturating_sub(job.footprint.own_bytes)
        };
        if let Some((name, rest)) = names.split_first() {
            let parts = self.parts.get_or_insert_default();
            parts.change(name, |part| part.toggle(rest, job, is_in));
        }
    }

    fn reclassify(&mut self, names: &[Name], job: &FinishedJob<'_>, from: RetentionClass) {
        self.jobs.toggle(from, job.ending, false);
        self.jobs.toggle(job.class, job.ending, true);
        if let Some((name, rest)) = names.split_first()
            && let Some(part) =
                (self.parts.as_mut().and_then(|it| it.sources.get_mut(name))).required()
        {
            part.reclassify(rest, job, from);
        }
    }

    fn rank(&self) -> Option<Rank> {
        let oldest = self.jobs.oldest_by_class().map(|(_, job)| job).min()?;
        Some((self.jobs.len(), Reverse(oldest)))
    }

    fn amount(&self, cause: EvictionCause) -> u64 {
        match cause {
            EvictionCause::FinishedMax => self.jobs.len() as u64,
            EvictionCause::MemoryBudget => self.bytes,
        }
    }

    /// Its part that takes the most of this bound, unless even that takes little.
    pub(crate) fn largest_part(&self, cause: EvictionCause) -> Option<&Source> {
        let part = self.parts.as_ref()?.largest(cause)?;
        (part.amount(cause) * PART_DIVISOR >= self.amount(cause)).then_some(part)
    }
}

/// How many jobs a source has, and its oldest. Otherwise a tie could evict a job the moment it ends.
type Rank = (usize, Reverse<Ending>);

#[derive(Debug, Default, PartialEq, Eq)]
struct Ranking<K> {
    sources: SortedMap<K, Source>,
    by_count: SortedMap<Rank, K>,
    by_bytes: SortedSet<(u64, K)>,
}

impl<K: Ord + Clone> Ranking<K> {
    fn largest(&self, cause: EvictionCause) -> Option<&Source> {
        self.sources.get(match cause {
            EvictionCause::FinishedMax => self.by_count.values().next_back()?,
            EvictionCause::MemoryBudget => &self.by_bytes.last()?.1,
        })
    }

    fn change(&mut self, key: &K, change: impl FnOnce(&mut Source)) {
        let source = self.sources.entry(key.clone()).or_default();
        if let Some(before) = source.rank() {
            self.by_count.remove(&before);
            self.by_bytes.remove(&(source.bytes, key.clone()));
        }
        change(source);
        if let Some(after) = source.rank() {
            self.by_count.insert(after, key.clone());
            self.by_bytes.insert((source.bytes, key.clone()));
        } else {
            self.sources.remove(key);
        }
    }
}

/// The finished jobs that can be evicted.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Sources {
    pub(crate) all: Source,
    groups: Ranking<RetentionGroup>,
    /// The size of each tier of [`Tier::DAILY`].
    daily: [Total; Tier::DAILY.len()],
}

impl Sources {
    pub(crate) fn toggle(&mut self, job: &FinishedJob<'_>, is_in: bool) {
        self.all.toggle(&[], job, is_in);
        (self.groups).change(job.group, |group| group.toggle(job.path(), job, is_in));
        self.toggle_daily(job.class.tier, job.footprint, is_in);
    }

    /// Moves a job to another retention class. This skips the rankings, which do not depend on the class.
    pub(crate) fn reclassify(&mut self, job: &FinishedJob<'_>, from: RetentionClass) {
        self.all.reclassify(&[], job, from);
        if let Some(group) = self.groups.sources.get_mut(job.group).required() {
            group.reclassify(job.path(), job, from);
        }
        self.toggle_daily(from.tier, job.footprint, false);
        self.toggle_daily(job.class.tier, job.footprint, true);
    }

    fn toggle_daily(&mut self, tier: Tier, footprint: &Footprint, is_in: bool) {
        if let Some(at) = Tier::DAILY.iter().position(|it| *it == tier) {
            let change = if is_in { Total::add } else { Total::remove };
            change(&mut self.daily[at], footprint.own_bytes, footprint.shared);
        }
    }

    pub(crate) fn largest_group(&self, cause: EvictionCause) -> Option<&Source> {
        self.groups.largest(cause)
    }

    /// The size of these tiers of [`Tier::DAILY`], with the rows that their jobs share.
    pub(crate) fn daily_bytes(&self, tiers: &[Tier]) -> u64 {
        let totals = Tier::DAILY.iter().zip(&self.daily);
        let wanted = totals.filter(|(tier, _)| tiers.contains(tier));
        wanted.map(|(_, total)| total.bytes).sum()
    }
}
