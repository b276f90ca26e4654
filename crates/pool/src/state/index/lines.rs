//! Finds the first due head that no earlier head holds back, without visiting the others (S64).
//!
//! Due heads are kept in *groups*. All heads of a group need the resources in its *signature*. A
//! group stands in the *line* of one of those resources, or in the ready line. A line whose first
//! group ranks after the resource's holder is skipped as a whole.
//!
//! When a group's first head is held back by a resource in the signature, the whole group moves to
//! that line. So 100,000 tenants that alternate between a pool's slots and a bucket move in one
//! step. Otherwise the head alone moves to the group that has this resource too. A signature has
//! the resources that many heads need. It has a tenant's own bucket or pool only while that is held.
//!
//! The grouping affects only the cost of [`Lines::next`], never its result. Snapshots omit it.

use crate::collections::sorted::{SortedMap, SortedSet};
use crate::model::job::{JobNumber, ScopeNumber};
use crate::model::queue::Rank;
use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;

/// A resource is in a new head's signature if more heads than this need it.
const FEW_HEADS: u32 = 16;

/// A gate that at most one head holds at a time.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Resource {
    /// A pool's slot and, unless it has a quota, its window.
    Pool(ScopeNumber),
    /// A bucket by name, since it may have no scope yet.
    Bucket(Arc<str>),
    /// The servers of these targets that have this much free capacity.
    Servers(Arc<[Box<str>]>, u32),
    /// The rates of the quota of a pool, or those of one of its tenants (S80).
    QuotaRates(ScopeNumber, Option<Arc<str>>),
    /// A tenant's slots in the quota of a pool.
    TenantSlots(ScopeNumber, Arc<str>),
}

/// Sorted resources.
type Signature = Arc<[Resource]>;

/// The resource of a line, or `None` for the ready line.
type LineKey = Option<Resource>;

#[derive(Debug)]
struct Head {
    needs: Vec<Resource>,
    /// `None` unless the head is due.
    group: Option<Signature>,
}

#[derive(Debug, Default)]
struct Group {
    heads: SortedSet<Rank>,
    line: LineKey,
}

#[derive(Debug, Default)]
struct Line {
    /// The first head of each group.
    groups: SortedSet<Rank>,
    /// The line's entry in [`Lines::unblocked`].
    listed: Option<Rank>,
}

#[derive(Debug, Default)]
pub(crate) struct Lines {
    heads: SortedMap<JobNumber, Head>,
    /// The number of heads that need each resource.
    demand: SortedMap<Resource, u32>,
    holders: SortedMap<Resource, Rank>,
    groups: SortedMap<Signature, Group>,
    lines: SortedMap<LineKey, Line>,
    /// The first head of each line that the line's own holder does not hold back.
    unblocked: SortedSet<Rank>,
}

impl Lines {
    /// Adds a head that is neither due nor a holder yet.
    pub(crate) fn add(&mut self, job: JobNumber, needs: Vec<Resource>) {
        for resource in &needs {
            *self.demand.entry(resource.clone()).or_default() += 1;
        }
        self.heads.insert(job, Head { needs, group: None });
    }

    /// Removes a head that is no longer due or a holder.
    pub(crate) fn remove(&mut self, job: JobNumber) {
        for resource in self.heads.remove(&job).into_iter().flat_map(|it| it.needs) {
            match self.demand.get_mut(&resource) {
                Some(heads) if *heads > 1 => *heads -= 1,
                _ => {
                    self.demand.remove(&resource);
                }
            }
        }
    }

    pub(crate) fn has_holders(&self) -> bool {
        !self.holders.is_empty()
    }

    pub(crate) fn holder(&self, resource: &Resource) -> Option<Rank> {
        self.holders.get(resource).copied()
    }

    pub(crate) fn set_holder(&mut self, resource: Resource, holder: Option<Rank>) {
        match holder {
            Some(holder) => self.holders.insert(resource.clone(), holder),
            None => self.holders.remove(&resource),
        };
        self.change_line(&Some(resource), None, None);
    }

    /// The first resource that the head needs and an earlier head holds, with that holder.
    pub(crate) fn held_back_by(&self, head: Rank) -> Option<(&Resource, Rank)> {
        let mut needs = self.heads.get(&head.job)?.needs.iter();
        needs.find_map(|it| Some((it, self.holder(it).filter(|holder| *holder < head)?)))
    }

    pub(crate) fn insert_due(&mut self, head: Rank) {
        let Some(Head { needs, .. }) = self.heads.get(&head.job) else {
            return;
        };
        let common = needs.iter().filter(|it| self.is_common(it));
        self.join_group(head, common.cloned().collect());
    }

    fn is_common(&self, resource: &Resource) -> bool {
        self.demand.get(resource).is_some_and(|it| *it > FEW_HEADS)
    }

    pub(crate) fn remove_due(&mut self, head: Rank) {
        if let Some(signature) = self.heads.get_mut(&head.job).and_then(|it| it.group.take()) {
            self.change_group(&signature, |group| group.heads.remove(&head));
        }
    }

    /// Whether [`Lines::next`] may find a head.
    pub(crate) fn may_have_next(&self) -> bool {
        !self.unblocked.is_empty()
    }

    /// The first due head that is not held back.
    pub(crate) fn next(&mut self) -> Option<Rank> {
        loop {
            let head = *self.unblocked.first()?;
            let signature = self.heads.get(&head.job)?.group.clone()?;
            let is_held = |it: &&Resource| self.holder(it).is_some_and(|holder| holder < head);
            if signature
                .iter()
                .any(|it| !is_held(&it) && !self.is_common(it))
            {
                self.remove_due(head);
                self.insert_due(head);
            } else if let Some(resource) = signature.iter().find(is_held).cloned() {
                self.change_group(&signature, |group| group.line = Some(resource));
            } else if let Some((resource, _)) = self.held_back_by(head) {
                let larger = signature.iter().chain([resource]).cloned().collect();
                self.remove_due(head);
                self.join_group(head, larger);
            } else {
                return Some(head);
            }
        }
    }

    fn join_group(&mut self, head: Rank, mut resources: Vec<Resource>) {
        resources.sort_unstable();
        let known = self.groups.get_key_value(&*resources);
        let signature = known.map_or_else(|| resources.into(), |(it, _)| Arc::clone(it));
        self.change_group(&signature, |group| group.heads.insert(head));
        if let Some(head) = self.heads.get_mut(&head.job) {
            head.group = Some(signature);
        }
    }

    /// Changes a group, which exists while it has heads, and updates its place in the lines.
    fn change_group<R>(&mut self, signature: &Signature, change: impl FnOnce(&mut Group) -> R) {
        let group = self.groups.entry(Arc::clone(signature)).or_default();
        let (line_before, first_before) = (group.line.clone(), group.heads.first().copied());
        change(group);
        let (line, first) = (group.line.clone(), group.heads.first().copied());
        if first.is_none() {
            self.groups.remove(signature);
        }
        if line != line_before {
            self.change_line(&line_before, first_before, None);
            self.change_line(&line, None, first);
        } else if first != first_before {
            self.change_line(&line, first_before, first);
        }
    }

    /// Replaces a group in a line, and lists the line if it is unblocked.
    fn change_line(&mut self, key: &LineKey, leaves: Option<Rank>, joins: Option<Rank>) {
        let holder = key.as_ref().and_then(|resource| self.holder(resource));
        let line = match joins {
            Some(_) => Some(self.lines.entry(key.clone()).or_default()),
            None => self.lines.get_mut(key),
        };
        let Some(line) = line else { return };
        if let Some(rank) = leaves {
            line.groups.remove(&rank);
        }
        line.groups.extend(joins);
        let first = line.groups.first().copied();
        let listed = first.filter(|first| holder.is_none_or(|holder| *first < holder));
        if let Some(before) = core::mem::replace(&mut line.listed, listed) {
            self.unblocked.remove(&before);
        }
        self.unblocked.extend(listed);
        if first.is_none() {
            self.lines.remove(key);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::collections::BTreeMap;

    fn rank(job: u64) -> Rank {
        Rank::new(job, None)
    }

    #[test]
    fn heads_regroup_after_their_resources_are_released() {
        let resource = |number| Resource::Pool(ScopeNumber(number));
        let mut lines = Lines::default();
        for job in 1..=100 {
            lines.add(JobNumber(job), [0, job].map(resource).into());
        }
        for job in 1..=100 {
            lines.insert_due(rank(job));
            lines.set_holder(resource(job), Some(rank(0)));
        }
        assert_eq!((lines.next(), lines.groups.values().count()), (None, 100));
        lines.set_holder(resource(0), Some(rank(0)));
        (1..=100).for_each(|job| lines.set_holder(resource(job), None));
        assert_eq!((lines.next(), lines.groups.values().count()), (None, 1));
    }

    /// Compares with a scan, among enough heads that some resources are common.
    #[test]
    fn finds_the_first_due_head_that_is_not_held_back() {
        let mut seed = 1_u64;
        let mut draw = |below: u64| {
            seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            (seed >> 33) % below
        };
        let resource = |number| Resource::Pool(ScopeNumber(number));
        let mut lines = Lines::default();
        let mut due: BTreeMap<u64, [u64; 3]> = BTreeMap::new();
        let mut holders: BTreeMap<u64, u64> = BTreeMap::new();
        for _ in 0..20_000 {
            let job = 2 * draw(100);
            if due.remove(&job).is_some() {
                lines.remove_due(rank(job));
                lines.remove(JobNumber(job));
            } else {
                let needs = [draw(2), 2 + draw(3), 5 + draw(20)];
                lines.add(JobNumber(job), needs.map(resource).into());
                lines.insert_due(rank(job));
                due.insert(job, needs);
            }
            let (held, holder) = (draw(5) * draw(6), (draw(3) > 0).then(|| 2 * draw(20) + 1));
            lines.set_holder(resource(held), holder.map(rank));
            holders.insert(held, holder.unwrap_or(u64::MAX));
            let is_free = |job: &u64, need: &u64| holders.get(need).is_none_or(|it| it > job);
            let first = due
                .iter()
                .find(|(job, needs)| needs.iter().all(|it| is_free(job, it)));
            assert_eq!(lines.next(), first.map(|(job, _)| rank(*job)));
        }
    }
}
