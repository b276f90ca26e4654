//! Groups the queue heads that buckets and workers treat identically (S20).
//!
//! `classes` maintains this index and explains the algorithm.

use crate::collections::ranked::Ranked;
use crate::collections::sorted::{SortedMap, SortedSet};
use crate::model::command::Executor;
use crate::model::interned_spec::InternedSpec;
use crate::model::job::{ClassNumber, ScopeNumber};
use crate::model::limits::Mode;
use crate::model::resource::CountClass;
use crate::model::scope::Gate;
use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cmp::Ordering;

/// Compares only the parts of a job spec that shared gates depend on.
#[derive(Clone, Debug)]
pub(crate) struct ClassKey {
    pub(crate) interned: Arc<InternedSpec>,
    pub(crate) is_requeued: bool,
    pub(crate) has_own_counts: bool,
}

impl ClassKey {
    /// Each bucket, whether it aborts the job when exhausted, and the job's count there.
    fn buckets(&self) -> impl Iterator<Item = (&str, bool, CountClass)> {
        let skips = |mode| mode == Mode::Skip && !self.is_requeued;
        self.interned.bucket_rules().map(move |(bucket, rate)| {
            let own = rate.as_own().filter(|_| self.has_own_counts);
            (&*bucket.name, skips(bucket.mode), CountClass::of(own))
        })
    }

    /// The weight and targets, or `None` if the caller executes the job.
    fn room(&self) -> Option<(u32, &[Box<str>])> {
        let InternedSpec { spec, rules, .. } = &*self.interned;
        (spec.executor == Executor::Worker).then_some((rules.weight, &*spec.targets))
    }
}

impl Ord for ClassKey {
    fn cmp(&self, other: &Self) -> Ordering {
        let by_room = self.room().cmp(&other.room());
        by_room.then_with(|| self.buckets().cmp(other.buckets()))
    }
}

impl PartialOrd for ClassKey {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for ClassKey {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}

impl Eq for ClassKey {}

#[derive(Debug)]
pub(crate) struct WaiterClass {
    pub(crate) key: ClassKey,
    /// The queue order of each head.
    pub(crate) heads: Ranked,
}

#[derive(Debug, Default)]
pub(crate) struct WaiterClasses {
    pub(crate) numbers: SortedMap<ClassKey, ClassNumber>,
    pub(crate) classes: SortedMap<ClassNumber, WaiterClass>,
    /// The first order of each segment, by gate.
    pub(crate) segment_starts: SortedSet<(Gate, ClassNumber, u64)>,
    /// The order and pool of the head that represents a class at a gate.
    pub(crate) representatives: SortedMap<(ClassNumber, Gate), (u64, ScopeNumber)>,
    /// Pools whose head is in a class, by the head's event.
    pub(crate) pools_by_event: SortedMap<Box<str>, SortedSet<ScopeNumber>>,
}

impl WaiterClasses {
    pub(crate) fn get(&self, class: ClassNumber) -> Option<&WaiterClass> {
        self.classes.get(&class)
    }

    pub(crate) fn has_waiters(&self, gate: Gate) -> bool {
        let all = (gate, ClassNumber(0), 0)..=(gate, ClassNumber(u64::MAX), u64::MAX);
        self.segment_starts.range(all).next().is_some()
    }

    pub(crate) fn waiting_for(&self, gate: Gate) -> Vec<ClassNumber> {
        let all = (gate, ClassNumber(0), 0)..=(gate, ClassNumber(u64::MAX), u64::MAX);
        let classes = self.segment_starts.range(all).map(|(_, class, _)| *class);
        let mut classes: Vec<ClassNumber> = classes.collect();
        classes.dedup();
        classes
    }

    pub(super) fn first_at(&self, class: ClassNumber, gate: Gate) -> Option<u64> {
        let all = (gate, class, 0)..=(gate, class, u64::MAX);
        self.segment_starts
            .range(all)
            .next()
            .map(|(_, _, order)| *order)
    }

    pub(crate) fn first_from(&self, class: ClassNumber, order: u64) -> Option<u64> {
        self.classes.get(&class)?.heads.first_from(order)
    }

    /// Counts the heads in `from..until`.
    pub(crate) fn count(&self, class: ClassNumber, from: u64, until: Option<u64>) -> u64 {
        let count = self.classes.get(&class).map_or(0, |class| {
            let until = until.map_or(class.heads.len(), |until| class.heads.rank(until));
            until.saturating_sub(class.heads.rank(from))
        });
        count as u64
    }
}
