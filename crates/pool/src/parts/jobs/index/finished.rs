//! Finished jobs by end time and by tier, which decides how long they are kept (S47, S98).

use crate::collections::sorted::SortedMap;
use crate::collections::sorted::SortedSet;
use crate::model::job::JobNumber;
use crate::model::retention::{RetentionClass, RetentionGroup, Tier};
use crate::model::time::Instant;
use core::cmp::Reverse;

/// A job's end time and number.
pub(crate) type Ending = (Instant, JobNumber);

#[derive(Debug, Default)]
pub(crate) struct Finished([[SortedSet<Ending>; 2]; Tier::ALL.len()]);

impl Finished {
    pub(crate) fn len(&self) -> usize {
        self.count(&Tier::ALL)
    }

    pub(crate) fn class(&self, class: RetentionClass) -> &SortedSet<Ending> {
        &self.0[class.tier as usize][usize::from(class.has_chosen_id)]
    }

    fn class_mut(&mut self, class: RetentionClass) -> &mut SortedSet<Ending> {
        &mut self.0[class.tier as usize][usize::from(class.has_chosen_id)]
    }

    fn sets<'a>(&'a self, tiers: &'a [Tier]) -> impl Iterator<Item = &'a SortedSet<Ending>> {
        tiers.iter().flat_map(|tier| &self.0[*tier as usize])
    }

    pub(crate) fn count(&self, tiers: &[Tier]) -> usize {
        self.sets(tiers).map(SortedSet::len).sum()
    }

    /// The job of these tiers that ended first.
    pub(crate) fn oldest(&self, tiers: &[Tier]) -> Option<Ending> {
        let used = self.sets(tiers).filter(|set| !set.is_empty());
        used.filter_map(SortedSet::first).min().copied()
    }

    pub(crate) fn insert(&mut self, class: RetentionClass, job: Ending) {
        self.class_mut(class).insert(job);
    }

    pub(crate) fn remove(&mut self, class: RetentionClass, job: Ending) {
        self.class_mut(class).remove(&job);
    }
}

/// How many jobs a group has, and its oldest. Otherwise a tie could evict a job the moment it ends.
type Rank = (usize, Reverse<Ending>);

/// The same jobs by group (S122).
#[derive(Debug, Default)]
pub(crate) struct FinishedGroups {
    groups: SortedMap<RetentionGroup, Finished>,
    ranked: SortedMap<Rank, RetentionGroup>,
}

impl FinishedGroups {
    pub(crate) fn get(&self, group: &RetentionGroup) -> Option<&Finished> {
        self.groups.get(group)
    }

    pub(crate) fn most_numerous(&self) -> Option<&RetentionGroup> {
        self.ranked.values().next_back()
    }

    pub(crate) fn insert(&mut self, group: &RetentionGroup, class: RetentionClass, job: Ending) {
        self.change(group, |finished| finished.insert(class, job));
    }

    pub(crate) fn remove(&mut self, group: &RetentionGroup, class: RetentionClass, job: Ending) {
        self.change(group, |finished| finished.remove(class, job));
    }

    fn change(&mut self, group: &RetentionGroup, change: impl FnOnce(&mut Finished)) {
        let rank = |jobs: &Finished| Some((jobs.len(), Reverse(jobs.oldest(&Tier::ALL)?)));
        let finished = self.groups.entry(group.clone()).or_default();
        if let Some(before) = rank(finished) {
            self.ranked.remove(&before);
        }
        change(finished);
        if let Some(after) = rank(finished) {
            self.ranked.insert(after, group.clone());
        } else {
            self.groups.remove(group);
        }
    }
}
