//! Maintains waiter classes, which let the scheduler move many heads at once (S20).
//!
//! Shared gates depend only on a job's buckets, their order and counts, whether `skip` applies, its targets
//! and its weight. Heads that agree on these form a class. If 100,000 heads wait for a bucket and a
//! scarce worker, the scheduler evaluates only the first of each class.
//!
//! A class keeps its heads by priority and submission order (S19), in segments of consecutive heads that
//! wait for the same gate. Segments are stored rows, because the heads' own rows do not record the
//! gate. At each gate, the first head represents the class (`register_class`). A reset or override
//! makes all its heads at that gate due in the same entry (`wake_rate_waiters`).
//!
//! Invariant: a head in a class has its own gates open, and its event exists. A start, overrun,
//! backoff or override in its pool (`recheck_plain_head`) or an event deletion (`detach_event_heads`)
//! can break this. The head then waits alone at the same gate until its next evaluation.
//!
//! With two or more buckets, a class can have one segment per head, and each moves separately. With
//! one bucket plus workers there are only two gates, so moves merge segments. Deleting an event
//! visits each of its heads in a class once.

use alloc::sync::Arc;

use crate::collections::ranked::Ranked;
use crate::collections::sorted::SortedSet;
use crate::collections::violations::Required;
use crate::model::interned_spec::InternedSpec;
use crate::model::job::{ClassNumber, Job, JobNumber, ScopeNumber};
use crate::model::resource::CountClass;
use crate::model::scope::{Gate, Head};
use crate::parts::waiters::Scheduler;
use crate::parts::waiters::plain::WakeSource;
use crate::parts::waiters::plain::class_index::{ClassKey, WaiterClass};

impl Scheduler<'_> {
    fn class_key(&self, job: &Job) -> ClassKey {
        ClassKey {
            interned: self.jobs.interned(job),
            is_requeued: job.requeued,
            has_own_counts: self.header.features().counts_keys_per_job(),
        }
    }

    /// Adds a head to its class, at the shared gate that just blocked it.
    pub(super) fn join_class(
        &mut self,
        pool: ScopeNumber,
        number: JobNumber,
        gate: Gate,
    ) -> Option<ClassNumber> {
        let job = self.jobs.get(number)?;
        let order = self.jobs.queue_order(number, job);
        let key = self.class_key(job);
        let class = match self.waiters.classes.numbers.get(&key) {
            Some(class) => *class,
            None => {
                self.header.last.kind += 1;
                ClassNumber(self.header.last.kind)
            }
        };
        self.index_class_member(class, key, pool, order);
        self.waiters.insert_into_segment(class, order, gate);
        self.register_class(class, gate);
        Some(class)
    }

    /// Removes a head from its class and returns its gate. The caller drops unused scopes.
    pub(super) fn leave_class(
        &mut self,
        number: ClassNumber,
        pool: ScopeNumber,
        order: u64,
        interned: &InternedSpec,
    ) -> Option<Gate> {
        let (_, gate) = self.waiters.segment_of(number, order)?;
        let classes = &mut self.waiters.classes;
        if let Some(event) = &interned.spec.event
            && let Some(pools) = classes.pools_by_event.get_mut(event)
        {
            pools.remove(&pool);
            if pools.is_empty() {
                classes.pools_by_event.remove(event);
            }
        }
        if let Some(class) = classes.classes.get_mut(&number) {
            class.heads.remove(order);
        }
        self.waiters.remove_from_segment(number, order);
        self.register_class(number, gate);
        let classes = &mut self.waiters.classes;
        if classes
            .get(number)
            .is_some_and(|class| class.heads.is_empty())
            && let Some(class) = classes.classes.remove(&number)
        {
            classes.numbers.remove(&class.key);
        }
        Some(gate)
    }

    /// Registers the class's first head at a gate as its representative.
    pub(in crate::parts::waiters) fn register_class(&mut self, class: ClassNumber, gate: Gate) {
        let first = self.waiters.classes.first_at(class, gate);
        self.set_representative(class, gate, first);
    }

    pub(super) fn unregister_class(&mut self, class: ClassNumber, gate: Gate) {
        self.set_representative(class, gate, None);
    }

    fn set_representative(&mut self, number: ClassNumber, gate: Gate, first: Option<u64>) {
        let job = |order: u64| self.jobs.get(self.jobs.job_at(order));
        let first = first.and_then(|order| Some((order, job(order)?.pool?)));
        let before = self
            .waiters
            .classes
            .representatives
            .get(&(number, gate))
            .copied();
        if first == before {
            return;
        }
        let Some(class) = self.waiters.classes.get(number).required() else {
            return;
        };
        let interned = Arc::clone(&class.key.interned);
        if let Some(waiter) = before {
            self.waiters.classes.representatives.remove(&(number, gate));
            self.set_waiter(false, gate, waiter, &interned);
        }
        if let Some(waiter) = first {
            self.waiters
                .classes
                .representatives
                .insert((number, gate), waiter);
            self.set_waiter(true, gate, waiter, &interned);
        }
    }

    /// Adds or removes an entry in a gate's waiter index.
    pub(super) fn set_waiter(
        &mut self,
        waits: bool,
        gate: Gate,
        (order, pool): (u64, ScopeNumber),
        interned: &InternedSpec,
    ) {
        match gate {
            Gate::Slot
            | Gate::TenantSlot
            | Gate::ParentSlot(_)
            | Gate::ParentTenantSlot(_)
            | Gate::Event => {}
            Gate::Due if waits => {
                self.waiters
                    .candidates
                    .insert((order, pool, WakeSource::Due));
            }
            Gate::Due => {
                self.waiters
                    .candidates
                    .remove(&(order, pool, WakeSource::Due));
            }
            Gate::Rate(scope) => {
                self.waiters
                    .rate_waiters
                    .toggle((scope, order, pool), waits);
                // On every format, so that a rise leaves this index valid.
                let key = self.windows.scope(scope).filter(|_| scope != pool);
                if let Some(rate) = key.and_then(|key| interned.bucket_rate(&key.name)) {
                    let waiter = (scope, CountClass::of(rate.as_own()), order, pool);
                    self.waiters.key_waiters.toggle(waiter, waits);
                    if self.header.features().counts_keys_per_job() {
                        self.waiters.managed.mark_rate_holders_stale(scope);
                    }
                }
                self.refresh_opening(scope);
            }
            Gate::Worker => {
                let waiter = (interned.rules.weight, order, pool);
                self.waiters
                    .worker_waiters
                    .update(waits, &interned.spec.targets, waiter);
            }
        }
    }

    fn index_class_member(
        &mut self,
        number: ClassNumber,
        key: ClassKey,
        pool: ScopeNumber,
        order: u64,
    ) {
        let classes = &mut self.waiters.classes;
        if let Some(event) = &key.interned.spec.event {
            match classes.pools_by_event.get_mut(event) {
                Some(pools) => {
                    pools.insert(pool);
                }
                None => {
                    let pools = SortedSet::from_iter([pool]);
                    classes.pools_by_event.insert(event.clone(), pools);
                }
            }
        }
        let class = classes.classes.entry(number).or_insert_with(|| {
            classes.numbers.insert(key.clone(), number);
            WaiterClass {
                key,
                heads: Ranked::default(),
            }
        });
        class.heads.insert(order);
    }

    /// Reindexes a head whose segment was restored from a snapshot.
    pub(in crate::parts::waiters) fn restore_class_member(
        &mut self,
        class: ClassNumber,
        pool: ScopeNumber,
        head: Head,
    ) {
        let Some(job) = self.jobs.get(head.job).required() else {
            return;
        };
        let order = self.jobs.queue_order(head.job, job);
        let key = self.class_key(job);
        self.index_class_member(class, key, pool, order);
    }

    /// Rebuilds the segment index and registers the representatives.
    pub(in crate::parts::waiters) fn restore_segments(&mut self) {
        let rows = self.waiters.tables.segments.iter();
        self.waiters.classes.segment_starts = rows
            .map(|((class, begin), gate)| (*gate, *class, *begin))
            .collect();
        let segment_starts = self.waiters.classes.segment_starts.iter();
        let mut waiting: SortedSet<_> = segment_starts
            .map(|(gate, class, _)| (*gate, *class))
            .collect();
        while let Some((gate, class)) = waiting.pop_first() {
            self.register_class(class, gate);
        }
    }
}
