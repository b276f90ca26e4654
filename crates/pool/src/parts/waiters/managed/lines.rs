//! Finds the first due head that no earlier head holds back, without visiting the others (S64,
//! S92).
//!
//! Due heads are kept in *groups*. All heads of a group need the resources in its *signature*. When
//! a hold stops a whole group, the group waits in the wait queue (`Line`) of that resource, which
//! is skipped in one step. So 100,000 tenants that alternate between a pool's slots and a bucket
//! move at once. When holds stop only some of its heads, a search by size finds the first that
//! passes.
//!
//! A head that is held back by a resource outside the signature moves alone, to the group that has
//! this resource too. A signature has the resources that many heads need. It has a tenant's own
//! bucket or pool only while that is held.
//!
//! Heads that follow their flow's position (S171) have that flow in their signature. Such a group is
//! sorted by job, and takes the new position in one step when it is next looked at.
//!
//! The grouping affects only the cost of [`Lines::next`], never its result. Snapshots omit it.

use crate::collections::digest::hash_of;
use crate::collections::min_tree::MinTree;
use crate::collections::sorted::{SortedMap, SortedSet};
use crate::collections::violations::Required;
use crate::model::job::JobNumber;
use crate::model::queue::{FlowKey, Rank, Tagged};
use crate::model::resource::{CountClass, Resource};
use crate::parts::waiters::managed::spare::{Hold, Size, Spare};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops::Bound;

/// A resource is in a new head's signature if more heads than this need it.
const FEW_HEADS: u32 = 16;

/// Sorted resources.
type Signature = Arc<[Resource]>;

#[derive(Debug)]
struct Head {
    needs: Vec<(Resource, Size)>,
    /// `None` unless the head is due.
    group: Option<Signature>,
    /// The flow whose position it follows.
    flow: Option<FlowKey>,
}

/// The heads that need a resource.
#[derive(Debug, Default)]
struct Demand {
    heads: u32,
    /// The number of heads, by whether their priority is negative and by the amount that they need.
    sizes: SortedMap<(bool, Size), u32>,
}

#[derive(Debug, Default)]
struct Group {
    /// Each head, with the amount that it needs of each resource in the signature.
    heads: MinTree<Rank, Size>,
    state: GroupState,
    /// The position of all its heads, if they follow a flow. It may be earlier than the flow's.
    position: Option<Tagged>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum GroupState {
    /// Its first head may pass.
    #[default]
    Ready,
    /// The group is in the wait queue of the resource at this position of its signature.
    InLine(usize),
    /// This is the first head that passes, until the group or one of its holds changes.
    Searched(Option<Rank>),
}

#[derive(Debug, Default)]
struct Line {
    /// The first head of each group.
    groups: SortedSet<Rank>,
    /// The same heads, by the least size in their group.
    by_size: SortedSet<(Size, Rank)>,
    /// The first heads of the searched groups that need the resource.
    searched: SortedSet<Rank>,
    /// Those of `groups` whose heads are nested work.
    nested: SortedSet<Rank>,
    /// The line's entry in [`Lines::unblocked`].
    listed: Option<Rank>,
}

#[derive(Debug, Default)]
pub(crate) struct Lines {
    heads: SortedMap<JobNumber, Head>,
    demand: SortedMap<Resource, Demand>,
    holds: SortedMap<Resource, Hold>,
    groups: SortedMap<Signature, Group>,
    lines: SortedMap<Resource, Line>,
    /// The position of each flow that has followers, and their number.
    positions: SortedMap<FlowKey, (Tagged, u32)>,
    /// The heads to look at: one for each ready or searched group, and the first of each wait queue
    /// if it ranks before the resource's holder.
    unblocked: SortedSet<Rank>,
    /// Holders whose spare capacity must be computed again. Empty between commands.
    pub(crate) stale: SortedSet<JobNumber>,
}

impl Lines {
    /// Adds a head that is neither due nor a holder yet.
    pub(crate) fn add(&mut self, head: Rank, needs: Vec<(Resource, Size)>) {
        for (resource, size) in &needs {
            let demand = self.demand.entry(resource.clone()).or_default();
            demand.heads += 1;
            let heads = demand.sizes.entry((head.is_low(), *size)).or_default();
            *heads += 1;
            if *heads == 1 {
                self.mark_stale(resource);
            }
        }
        let (group, flow) = (None, None);
        self.heads.insert(head.job, Head { needs, group, flow });
    }

    /// Makes a head that was just added follow a flow, which has this position.
    pub(super) fn follow(&mut self, job: JobNumber, flow: FlowKey, position: Tagged) {
        self.positions
            .entry(flow.clone())
            .or_insert((position, 0))
            .1 += 1;
        if let Some(head) = self.heads.get_mut(&job).required() {
            head.needs
                .push((Resource::Flow(flow.clone()), Size::Nothing));
            head.flow = Some(flow);
        }
    }

    /// Moves a flow's followers to a position that is no earlier than their present one.
    pub(super) fn move_flow(&mut self, flow: &FlowKey, position: Tagged) {
        if let Some((old, _)) = self.positions.get_mut(flow) {
            *old = position;
        }
    }

    /// The position that a head follows, if any.
    pub(super) fn position_of(&self, job: JobNumber) -> Option<Tagged> {
        let head = (!self.positions.is_empty()).then(|| self.heads.get(&job))??;
        Some(self.positions.get(head.flow.as_ref()?)?.0)
    }

    /// The rank by which a head competes, given its own.
    pub(crate) fn rank(&self, own: Rank) -> Rank {
        moved_to(self.position_of(own.job), own)
    }

    /// Removes a head that is no longer due or a holder.
    pub(crate) fn remove(&mut self, head: Rank) {
        let Some(Head { needs, flow, .. }) = self.heads.remove(&head.job) else {
            return;
        };
        if let Some(flow) = flow {
            match self.positions.get_mut(&flow) {
                Some((_, followers @ 2..)) => *followers -= 1,
                _ => drop(self.positions.remove(&flow)),
            }
        }
        for (resource, size) in needs {
            let Some(demand) = self.demand.get_mut(&resource).filter(|it| it.heads > 1) else {
                self.demand.remove(&resource);
                continue;
            };
            demand.heads -= 1;
            match demand.sizes.get_mut(&(head.is_low(), size)) {
                Some(heads) if *heads > 1 => *heads -= 1,
                _ => {
                    demand.sizes.remove(&(head.is_low(), size));
                    self.mark_stale(&resource);
                }
            }
        }
    }

    fn mark_stale(&mut self, resource: &Resource) {
        let holder = self.holder(resource);
        self.stale.extend(holder.map(|it| it.job));
    }

    /// The least size above `above` that heads of negative priority, or the others, need.
    pub(super) fn next_size(
        &self,
        resource: &Resource,
        is_low: bool,
        above: Option<Size>,
    ) -> Option<Size> {
        let from = above.map_or(Bound::Included((is_low, Size::Nothing)), |size| {
            Bound::Excluded((is_low, size))
        });
        let sizes = &self.demand.get(resource)?.sizes;
        let ((low, size), _) = sizes.range((from, Bound::Unbounded)).next()?;
        (*low == is_low).then_some(*size)
    }

    pub(super) fn is_needed(&self, resource: &Resource) -> bool {
        let Resource::Bucket(name, _) = resource else {
            return self.demand.get(resource).is_some();
        };
        let [first, last] =
            [CountClass::COMMON, CountClass::LAST].map(|it| Resource::Bucket(Arc::clone(name), it));
        self.demand.range(first..=last).next().is_some()
    }

    pub(super) fn has_holders(&self) -> bool {
        !self.holds.is_empty()
    }

    pub(crate) fn hold(&self, resource: &Resource) -> Option<&Hold> {
        self.holds.get(resource)
    }

    pub(crate) fn holder(&self, resource: &Resource) -> Option<Rank> {
        self.hold(resource).map(|hold| hold.holder)
    }

    /// Starts, replaces or ends a hold. The groups that may now pass are looked at again.
    pub(super) fn set_hold(&mut self, resource: &Resource, hold: Option<Hold>) {
        match hold {
            Some(hold) => self.holds.insert(resource.clone(), hold),
            None => self.holds.remove(resource),
        };
        let Some(line) = self.lines.get(resource) else {
            return;
        };
        let spare = hold.and_then(|hold| hold.spare.normal);
        let by_size = line.by_size.iter();
        let fitting = by_size.map_while(|(size, first)| (Some(*size) <= spare).then_some(first));
        let nested = (line.nested.iter()).take_while(|_| hold.is_some_and(|hold| hold.yields));
        for first in Vec::from_iter(fitting.chain(nested).chain(line.searched.iter()).copied()) {
            if let Some(signature) = self.heads.get(&first.job).and_then(|it| it.group.clone()) {
                self.change_group(&signature, |group| group.state = GroupState::Ready);
            }
        }
        self.change_line(resource, |_| {});
    }

    pub(super) fn set_spare(&mut self, resource: &Resource, spare: Spare) {
        if let Some(hold) = self.hold(resource).filter(|hold| hold.spare != spare) {
            self.set_hold(resource, Some(Hold { spare, ..*hold }));
        }
    }

    /// The holds of earlier heads on what this head needs, with its size at each.
    pub(super) fn holds_ahead(&self, head: Rank) -> impl Iterator<Item = (&Resource, Size, &Hold)> {
        let needs = self.heads.get(&head.job).map_or(&[][..], |it| &it.needs);
        let is_nested = || needs.iter().any(|(it, _)| *it == Resource::NestedWork);
        let applies = move |hold: &&Hold| hold.holder < head && !(hold.yields && is_nested());
        (needs.iter())
            .filter_map(move |(it, size)| Some((it, *size, self.hold(it).filter(applies)?)))
    }

    /// The first hold that the head does not pass.
    pub(super) fn held_back_by(&self, head: Rank) -> Option<(&Resource, &Hold)> {
        let mut holds = self.holds_ahead(head);
        holds.find_map(|(it, size, hold)| (!hold.admits(head, size)).then_some((it, hold)))
    }

    pub(super) fn insert_due(&mut self, head: Rank) {
        let Some(Head { needs, .. }) = self.heads.get(&head.job).required() else {
            return;
        };
        let common = needs.iter().filter(|(it, _)| self.is_common(it));
        self.join_group(head, common.map(|(it, _)| it.clone()).collect());
    }

    fn is_common(&self, resource: &Resource) -> bool {
        let demand = self.demand.get(resource);
        matches!(resource, Resource::Flow(_) | Resource::NestedWork)
            || demand.is_some_and(|it| it.heads > FEW_HEADS)
    }

    pub(super) fn remove_due(&mut self, head: Rank) {
        if let Some(signature) = self.heads.get_mut(&head.job).and_then(|it| it.group.take()) {
            self.change_group(&signature, |group| {
                group.heads.remove(&group.key(head));
                if matches!(group.state, GroupState::Searched(_)) {
                    group.state = GroupState::Ready;
                }
            });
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
            if let Some(position) = self.position_of(head.job)
                && position != head.position()
            {
                self.change_group(&signature, |group| {
                    (group.position, group.state) = (Some(position), GroupState::Ready);
                });
                continue;
            }
            let holds = self.holds_ahead(head);
            let holds = holds.filter(|(_, size, hold)| !hold.admits(head, *size));
            let blocking: Vec<&Resource> = holds.map(|(it, ..)| it).collect();
            let is_needless = |it: &Resource| !blocking.contains(&it) && !self.is_common(it);
            if signature.iter().any(is_needless) {
                self.remove_due(head);
                self.insert_due(head);
            } else if blocking.iter().any(|it| signature.contains(it)) {
                let state = self.state_behind_holds(&signature, head)?;
                self.change_group(&signature, |group| group.state = state);
            } else if let Some(resource) = blocking.first() {
                let larger = signature.iter().chain([*resource]).cloned().collect();
                self.remove_due(head);
                self.join_group(head, larger);
            } else {
                return Some(head);
            }
        }
    }

    /// Where a group waits whose first head is held back.
    fn state_behind_holds(&self, signature: &Signature, first: Rank) -> Option<GroupState> {
        let Group {
            heads, position, ..
        } = self.groups.get(signature)?;
        let applies = |hold: &&Hold| !(hold.yields && signature.contains(&Resource::NestedWork));
        let holds = Vec::from_iter(signature.iter().map(|it| self.hold(it).filter(applies)));
        let fits = |head, at: usize, size| {
            holds[at].is_none_or(|hold| hold.admits(moved_to(*position, head), size))
        };
        let stops_all = |at: &usize| heads.least(*at).is_some_and(|it| !fits(first, *at, it));
        Some(match (0..holds.len()).find(stops_all) {
            Some(at) => GroupState::InLine(at),
            None => {
                GroupState::Searched(heads.first_fitting(&fits).map(|it| moved_to(*position, it)))
            }
        })
    }

    fn join_group(&mut self, head: Rank, mut resources: Vec<Resource>) {
        resources.sort_unstable();
        let known = self.groups.get_key_value(&*resources);
        let signature = known.map_or_else(|| resources.into(), |(it, _)| Arc::clone(it));
        let position = self.position_of(head.job);
        let Some(Head { needs, group, .. }) = self.heads.get_mut(&head.job).required() else {
            return;
        };
        *group = Some(Arc::clone(&signature));
        let size_at = |resource| needs.iter().find(|(it, _)| it == resource);
        let sizes: Vec<Size> = signature
            .iter()
            .filter_map(size_at)
            .map(|it| it.1)
            .collect();
        self.change_group(&signature, |group| {
            group.position = position;
            let key = group.key(head);
            group
                .heads
                .insert(key, hash_of(&head.job), sizes.into_iter());
            group.state = GroupState::Ready;
        });
    }

    /// Changes a group, which exists while it has heads, and updates where it is listed.
    fn change_group(&mut self, signature: &Signature, change: impl FnOnce(&mut Group)) {
        let group = self.groups.entry(Arc::clone(signature)).or_default();
        let before = group.listing();
        change(group);
        let after = group.listing();
        if after.is_none() {
            self.groups.remove(signature);
        }
        if before != after {
            before.inspect(|it| self.list(signature, *it, false));
            after.inspect(|it| self.list(signature, *it, true));
        }
    }

    fn list(&mut self, signature: &Signature, (state, first, least): Listing, is_listed: bool) {
        match state {
            GroupState::Ready => self.unblocked.toggle(first, is_listed),
            GroupState::InLine(at) => self.change_line(&signature[at], |line| {
                line.groups.toggle(first, is_listed);
                line.by_size.toggle((least, first), is_listed);
                if signature.contains(&Resource::NestedWork) {
                    line.nested.toggle(first, is_listed);
                }
            }),
            GroupState::Searched(found) => {
                found.inspect(|it| self.unblocked.toggle(*it, is_listed));
                for resource in &**signature {
                    self.change_line(resource, |it| it.searched.toggle(first, is_listed));
                }
            }
        }
    }

    /// Changes a wait queue, and lists it as unblocked if its first head ranks before the holder.
    fn change_line(&mut self, resource: &Resource, change: impl FnOnce(&mut Line)) {
        let holder = self.holder(resource);
        let line = self.lines.entry(resource.clone()).or_default();
        change(line);
        let first = line.groups.first().copied();
        let listed = first.filter(|first| holder.is_none_or(|holder| *first < holder));
        if let Some(before) = core::mem::replace(&mut line.listed, listed) {
            self.unblocked.remove(&before);
        }
        self.unblocked.extend(listed);
        if first.is_none() && line.searched.is_empty() {
            self.lines.remove(resource);
        }
    }
}

/// A group's state, its first head, and its smallest request for the resource that it waits for.
type Listing = (GroupState, Rank, Size);

fn moved_to(position: Option<Tagged>, head: Rank) -> Rank {
    position.map_or(head, |position| head.moved_to(position))
}

impl Group {
    /// Where a head is in `heads`, which for a follower must not depend on the position.
    fn key(&self, head: Rank) -> Rank {
        moved_to(self.position.map(|_| Tagged::default()), head)
    }

    fn listing(&self) -> Option<Listing> {
        let least = match self.state {
            GroupState::InLine(at) => self.heads.least(at)?,
            GroupState::Ready | GroupState::Searched(_) => Size::Nothing,
        };
        Some((
            self.state,
            moved_to(self.position, self.heads.first()?),
            least,
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::job::ScopeNumber;
    use crate::model::queue_order::order;
    use crate::model::scope::Gate;
    use alloc::collections::BTreeMap;

    /// Jobs from 150 on have a negative priority.
    fn rank(job: u64) -> Rank {
        Rank::new(order(-i8::from(job >= 150), JobNumber(job)), None)
    }

    fn resource(number: u64) -> Resource {
        Resource::Window(ScopeNumber(number))
    }

    fn hold(holder: u64, spare: Spare) -> Option<Hold> {
        let (holder, gate) = (rank(holder), Gate::Slot);
        Some(Hold {
            holder,
            gate,
            spare,
            yields: false,
        })
    }

    #[test]
    fn heads_regroup_after_their_resources_are_released() {
        let mut lines = Lines::default();
        for job in 1..=100 {
            let needs = [0, job].map(|it| (resource(it), Size::Units(1)));
            lines.add(rank(job), needs.into());
        }
        for job in 1..=100 {
            lines.insert_due(rank(job));
            lines.set_hold(&resource(job), hold(0, Spare::default()));
        }
        assert_eq!((lines.next(), lines.groups.values().count()), (None, 100));
        lines.set_hold(&resource(0), hold(0, Spare::default()));
        (1..=100).for_each(|job| lines.set_hold(&resource(job), None));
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
        let mut lines = Lines::default();
        let mut due: BTreeMap<u64, [(u64, u64); 3]> = BTreeMap::new();
        let mut holds: BTreeMap<u64, (u64, u64, u64)> = BTreeMap::new();
        for _ in 0..20_000 {
            let job = 2 * draw(100);
            if due.remove(&job).is_some() {
                lines.remove_due(rank(job));
                lines.remove(rank(job));
            } else {
                let needs = [draw(2), 2 + draw(3), 5 + draw(20)].map(|it| (it, 1 + draw(40)));
                let sized = needs.map(|(it, size)| (resource(it), Size::Units(size)));
                lines.add(rank(job), sized.into());
                lines.insert_due(rank(job));
                due.insert(job, needs);
            }
            let (held, holder, spare) = (draw(5) * draw(6), 2 * draw(5) + 1, draw(4) * draw(5));
            if draw(8) == 0 {
                holds.remove(&held);
                lines.set_hold(&resource(held), None);
            } else {
                holds.insert(held, (holder, spare, spare / 2));
                let [normal, low] = [spare, spare / 2].map(|it| Some(Size::Units(it)));
                lines.set_hold(&resource(held), hold(holder, Spare { normal, low }));
            }
            let passes = |job: u64, (need, size): &(u64, u64)| {
                holds.get(need).is_none_or(|(holder, normal, low)| {
                    job < *holder || size <= if job < 150 { normal } else { low }
                })
            };
            let first = due
                .iter()
                .find(|(job, needs)| needs.iter().all(|it| passes(**job, it)));
            assert_eq!(lines.next(), first.map(|(job, _)| rank(*job)));
        }
    }
}
