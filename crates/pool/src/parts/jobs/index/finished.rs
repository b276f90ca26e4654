//! Finished jobs by end time and by tier, which decides how long they are kept (S47, S98).

use crate::collections::sorted::SortedSet;
use crate::model::job::JobNumber;
use crate::model::retention::{RetentionClass, Tier};
use crate::model::time::Instant;
use alloc::vec::Vec;

/// A job's end time and number.
pub(crate) type Ending = (Instant, JobNumber);

/// Has only the classes in use, in order, because each of very many tenants may have one of these.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Finished(Vec<(RetentionClass, SortedSet<Ending>)>);

impl Finished {
    pub(crate) fn len(&self) -> usize {
        self.0.iter().map(|(_, jobs)| jobs.len()).sum()
    }

    /// The job of each class that ended first.
    pub(crate) fn oldest_by_class(&self) -> impl Iterator<Item = (RetentionClass, Ending)> {
        (self.0.iter()).filter_map(|(class, jobs)| Some((*class, *jobs.first()?)))
    }

    fn sets<'a>(&'a self, tiers: &'a [Tier]) -> impl Iterator<Item = &'a SortedSet<Ending>> {
        let wanted = self.0.iter().filter(|it| tiers.contains(&it.0.tier));
        wanted.map(|(_, jobs)| jobs)
    }

    pub(crate) fn count(&self, tiers: &[Tier]) -> usize {
        self.sets(tiers).map(SortedSet::len).sum()
    }

    /// The job of these tiers that ended first.
    pub(crate) fn oldest(&self, tiers: &[Tier]) -> Option<Ending> {
        self.sets(tiers).filter_map(SortedSet::first).min().copied()
    }

    pub(super) fn toggle(&mut self, class: RetentionClass, job: Ending, is_in: bool) {
        let found = self.0.binary_search_by_key(&class, |(class, _)| *class);
        let at = found.unwrap_or_else(|at| {
            self.0.reserve_exact(1);
            self.0.insert(at, (class, SortedSet::default()));
            at
        });
        self.0[at].1.toggle(job, is_in);
        if self.0[at].1.is_empty() {
            self.0.remove(at);
        }
    }
}
