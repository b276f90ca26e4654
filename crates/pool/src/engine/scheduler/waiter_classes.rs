//! Maintains waiter classes, which let the scheduler move many heads at once (S20).
//!
//! Shared gates depend only on a job's buckets and their order, whether `skip` applies, its targets
//! and its weight. Heads that agree on these form a class. If 100,000 heads wait for a bucket and a
//! scarce server, the scheduler evaluates only the first of each class.
//!
//! A class keeps its heads in S19 order, divided into segments of consecutive heads that wait for
//! the same gate. Segments are stored rows, because the heads' own rows do not record the gate. At
//! each gate, the first head represents the class ([`Pool::register_class`]). A reset or override
//! makes all its heads at that gate due in the same entry ([`Pool::wake_rate_waiters`]).
//!
//! Invariant: a head in a class has its own gates open, and its event exists. A charge, backoff
//! or override in its pool ([`Pool::recheck_own_gates`]) or an event deletion ([`Pool::detach_event_heads`])
//! can break this. The head then waits alone at the same gate until its next evaluation.
//!
//! With two or more buckets, a class can have one segment per head, and each moves separately. With
//! one bucket plus servers there are only two gates, so moves merge segments. Deleting an event
//! visits each of its heads in a class once.

use crate::collections::ranked::Ranked;
use crate::collections::sorted::SortedSet;
use crate::model::job::{JobNumber, KindNumber, ScopeNumber};
use crate::model::queue_order::{job_of, order_of};
use crate::model::scope::{Gate, Head, Waits};
use crate::state::Pool;
use crate::state::index::interner::InternedSpec;
use crate::state::index::waiter_classes::{ClassKey, WaiterClass};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops::Bound;

impl Pool {
    /// The first segment that starts after `order`.
    fn segment_after(&self, class: KindNumber, order: u64) -> Option<(u64, Gate)> {
        let from = Bound::Excluded((class, order));
        let rest = (from, Bound::Included((class, u64::MAX)));
        let next = self.segments.range(rest).next();
        next.map(|((_, begin), gate)| (*begin, *gate))
    }

    fn set_segment(&mut self, class: KindNumber, begin: u64, gate: Gate) {
        self.drop_segment(class, begin);
        self.segments.insert((class, begin), gate);
        self.index
            .classes
            .segment_starts
            .insert((gate, class, begin));
    }

    fn drop_segment(&mut self, class: KindNumber, begin: u64) {
        if let Some(gate) = self.segments.remove(&(class, begin)) {
            self.index
                .classes
                .segment_starts
                .remove(&(gate, class, begin));
        }
    }

    /// Adds a head to its class, at the shared gate that just blocked it.
    pub(crate) fn join_class(
        &mut self,
        pool: ScopeNumber,
        number: JobNumber,
        gate: Gate,
    ) -> Option<KindNumber> {
        let job = self.jobs.get(&number)?;
        let order = order_of(number, job);
        let key = ClassKey {
            interned: self.interned(job),
            put_back: job.put_back,
        };
        let class = match self.index.classes.numbers.get(&key) {
            Some(class) => *class,
            None => {
                self.header.last.kind += 1;
                KindNumber(self.header.last.kind)
            }
        };
        self.index_class_member(class, key, pool, order);
        self.insert_into_segment(class, order, gate);
        self.register_class(class, gate);
        Some(class)
    }

    fn index_class_member(
        &mut self,
        number: KindNumber,
        key: ClassKey,
        pool: ScopeNumber,
        order: u64,
    ) {
        let classes = &mut self.index.classes;
        if let Some(event) = &key.interned.terms.event {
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
    pub(crate) fn restore_class_member(
        &mut self,
        class: KindNumber,
        pool: ScopeNumber,
        head: Head,
    ) {
        let Some(job) = self.jobs.get(&head.job) else {
            return;
        };
        let order = order_of(head.job, job);
        let key = ClassKey {
            interned: self.interned(job),
            put_back: job.put_back,
        };
        self.index_class_member(class, key, pool, order);
    }

    /// Rebuilds the segment index and registers the representatives.
    pub(crate) fn restore_segments(&mut self) {
        let rows = self.segments.iter();
        self.index.classes.segment_starts = rows
            .map(|((class, begin), gate)| (*gate, *class, *begin))
            .collect();
        let segment_starts = self.index.classes.segment_starts.iter();
        let mut waiting: SortedSet<_> = segment_starts
            .map(|(gate, class, _)| (*gate, *class))
            .collect();
        while let Some((gate, class)) = waiting.pop_first() {
            self.register_class(class, gate);
        }
    }

    /// Extends, splits or creates a segment for a new head.
    fn insert_into_segment(&mut self, class: KindNumber, order: u64, gate: Gate) {
        let after = self.segment_after(class, order);
        match self.segment_of(class, order) {
            Some((_, around)) if around == gate => return,
            Some((_, around)) => {
                let rest = self.index.classes.first_from(class, order + 1);
                if let Some(rest) = rest.filter(|it| after.is_none_or(|(begin, _)| *it < begin)) {
                    self.set_segment(class, rest, around);
                    self.set_segment(class, order, gate);
                    return;
                }
            }
            None => {}
        }
        if let Some((begin, _)) = after.filter(|after| after.1 == gate) {
            self.drop_segment(class, begin);
        }
        self.set_segment(class, order, gate);
    }

    /// Removes a head from its class and returns its gate. The caller drops unused scopes.
    pub(crate) fn leave_class(
        &mut self,
        number: KindNumber,
        pool: ScopeNumber,
        order: u64,
        interned: &InternedSpec,
    ) -> Option<Gate> {
        let (_, gate) = self.segment_of(number, order)?;
        let classes = &mut self.index.classes;
        if let Some(event) = &interned.terms.event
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
        self.remove_from_segment(number, order);
        self.register_class(number, gate);
        let classes = &mut self.index.classes;
        if classes
            .get(number)
            .is_some_and(|class| class.heads.is_empty())
            && let Some(class) = classes.classes.remove(&number)
        {
            classes.numbers.remove(&class.key);
        }
        Some(gate)
    }

    /// Advances a segment whose first head left. If it becomes empty, merges neighbours that have
    /// the same gate.
    fn remove_from_segment(&mut self, class: KindNumber, order: u64) {
        let Some(gate) = self.segments.get(&(class, order)).copied() else {
            return;
        };
        self.drop_segment(class, order);
        let after = self.segment_after(class, order);
        let rest = self.index.classes.first_from(class, order);
        if let Some(rest) = rest.filter(|it| after.is_none_or(|(begin, _)| *it < begin)) {
            self.set_segment(class, rest, gate);
        } else if let (Some((_, before)), Some((begin, after))) =
            (self.segment_of(class, order), after)
            && before == after
        {
            self.drop_segment(class, begin);
        }
    }

    /// Moves a class's heads between gates, optionally only those ordered before `before`. Returns
    /// how many moved.
    pub(crate) fn move_class(
        &mut self,
        class: KindNumber,
        from: Gate,
        to: Gate,
        before: Option<u64>,
    ) -> u64 {
        let all = (from, class, 0)..(from, class, before.unwrap_or(u64::MAX));
        let segment_starts = self.index.classes.segment_starts.range(all);
        let segment_starts: Vec<u64> = segment_starts.map(|(_, _, begin)| *begin).collect();
        let mut moved = 0;
        for begin in segment_starts {
            self.index.visited += 1;
            let after = self.segment_after(class, begin);
            let rest = before.and_then(|before| self.index.classes.first_from(class, before));
            let rest = rest.filter(|it| after.is_none_or(|(end, _)| *it < end));
            let end = rest.or(after.map(|(end, _)| end));
            moved += self.index.classes.count(class, begin, end);
            match (rest, after) {
                (Some(rest), _) => self.set_segment(class, rest, from),
                (None, Some((end, gate))) if gate == to => self.drop_segment(class, end),
                _ => {}
            }
            self.drop_segment(class, begin);
            if self.segment_of(class, begin).is_none_or(|it| it.1 != to) {
                self.set_segment(class, begin, to);
            }
        }
        moved
    }

    /// Registers the class's first head at a gate as its representative.
    pub(crate) fn register_class(&mut self, class: KindNumber, gate: Gate) {
        let first = self.index.classes.first_at(class, gate);
        self.set_representative(class, gate, first);
    }

    pub(crate) fn unregister_class(&mut self, class: KindNumber, gate: Gate) {
        self.set_representative(class, gate, None);
    }

    fn set_representative(&mut self, number: KindNumber, gate: Gate, first: Option<u64>) {
        let job = |order: u64| self.jobs.get(&job_of(order));
        let first = first.and_then(|order| Some((order, job(order)?.pool?)));
        let before = self
            .index
            .classes
            .representatives
            .get(&(number, gate))
            .copied();
        if first == before {
            return;
        }
        let Some(class) = self.index.classes.get(number) else {
            return;
        };
        let interned = Arc::clone(&class.key.interned);
        if let Some(waiter) = before {
            self.index.classes.representatives.remove(&(number, gate));
            self.set_waiter(false, gate, waiter, &interned);
        }
        if let Some(waiter) = first {
            self.index
                .classes
                .representatives
                .insert((number, gate), waiter);
            self.set_waiter(true, gate, waiter, &interned);
        }
    }

    /// Detaches the pool's head from its class if one of its own gates now blocks it. For a
    /// tenant's window, rechecks that tenant's heads instead.
    pub(crate) fn recheck_own_gates(&mut self, pool: ScopeNumber) {
        if let Some((pool, tenant)) = self.tenant_at(pool) {
            return self.recheck_tenant(pool, &tenant);
        }
        let head = self.scopes.get(&pool).and_then(|scope| scope.head);
        let Some(head) = head.filter(|head| matches!(head.waits, Waits::InKind(_))) else {
            return;
        };
        let head = self.applicant(head.job);
        if head.is_some_and(|head| self.check_own_gates(&head, self.now()).is_err()) {
            self.detach_head(pool);
        }
    }

    /// Detaches the heads of a deleted event from their classes.
    pub(crate) fn detach_event_heads(&mut self, event: &str) {
        while let Some(pool) = self
            .index
            .classes
            .pools_by_event
            .get(event)
            .and_then(|pools| pools.first().copied())
        {
            self.detach_head(pool);
        }
    }

    /// Removes a head from its class and leaves it waiting at the same gate.
    fn detach_head(&mut self, pool: ScopeNumber) {
        let head = self.scopes.get(&pool).and_then(|scope| scope.head);
        let Some(head) = head else { return };
        let Waits::InKind(class) = head.waits else {
            return;
        };
        let Some(job) = self.jobs.get(&head.job) else {
            return;
        };
        let order = order_of(head.job, job);
        let interned = self.interned(job);
        let gate = self.leave_class(class, pool, order, &interned);
        let waits = Waits::Alone(gate.unwrap_or(Gate::Due));
        let head = Head { waits, ..head };
        self.scopes.change(&pool, |scope| scope.head = Some(head));
        self.register(pool, head, true);
    }
}
