//! Moves one plain head between gates, and in and out of its class. The head is stored in its pool's row.

use crate::collections::sorted::SortedSet;
use crate::collections::violations::{self, Required};
use crate::model::job::ScopeNumber;
use crate::model::scope::{Gate, Head, Waits};
use crate::parts::waiters::Scheduler;
use alloc::vec::Vec;

impl Scheduler<'_> {
    /// Moves a pool's head to another gate. A shared gate must have just blocked the head, so that
    /// the earlier gates are known to be open.
    pub(crate) fn set_gate(&mut self, pool: ScopeNumber, gate: Gate) {
        let Some(head) = self.windows.head(pool).required() else {
            return;
        };
        if self.view().gate_of(head) == gate {
            return;
        }
        self.register(pool, head, false);
        let class = if gate.is_shared_by(pool) {
            self.join_class(pool, head.job, gate)
        } else {
            None
        };
        let waits = class.map_or(Waits::Alone(gate), Waits::InKind);
        let head = Head { waits, ..head };
        self.windows.set_head(pool, Some(head));
        if class.is_none() {
            self.register(pool, head, true);
        }
    }

    /// Registers a lone head at its gate, or removes any head from its gate and class.
    pub(in crate::parts::waiters) fn register(
        &mut self,
        pool: ScopeNumber,
        head: Head,
        waits: bool,
    ) {
        let Some(job) = self.jobs.get(head.job).required() else {
            return;
        };
        let order = self.jobs.queue_order(head.job, job);
        let interned = self.jobs.interned(job);
        let gate = match head.waits {
            Waits::Alone(gate) => {
                self.set_waiter(waits, gate, (order, pool), &interned);
                Some(gate)
            }
            Waits::InKind(class) => self.leave_class(class, pool, order, &interned),
        };
        if let Some(Gate::Rate(scope)) = gate.filter(|_| !waits) {
            self.drop_unused_scope(scope);
        }
    }

    /// Detaches the pool's head from its class if one of its own gates now blocks it.
    pub(crate) fn recheck_plain_head(&mut self, pool: ScopeNumber) {
        let head = self.windows.head(pool);
        let Some(head) = head.filter(|head| matches!(head.waits, Waits::InKind(_))) else {
            return;
        };
        let head = self.gates().applicant(head.job);
        if head.is_some_and(|head| {
            self.gates()
                .check_own_gates(&head, self.header.now())
                .is_err()
        }) {
            self.detach_head(pool);
        }
    }

    /// Detaches the heads of a deleted event from their classes.
    pub(crate) fn detach_event_heads(&mut self, event: &str) {
        let pools = self.waiters.classes.pools_by_event.get(event);
        for pool in Vec::from_iter(pools.into_iter().flat_map(SortedSet::iter).copied()) {
            self.detach_head(pool);
        }
    }

    /// Removes a head from its class and leaves it waiting at the same gate.
    pub(in crate::parts::waiters) fn detach_head(&mut self, pool: ScopeNumber) {
        let head = self.windows.head(pool);
        let Some(head) = head.required() else { return };
        let Waits::InKind(class) = head.waits else {
            return violations::report();
        };
        let Some(job) = self.jobs.get(head.job).required() else {
            return;
        };
        let order = self.jobs.queue_order(head.job, job);
        let interned = self.jobs.interned(job);
        let gate = self.leave_class(class, pool, order, &interned);
        let waits = Waits::Alone(gate.unwrap_or(Gate::Due));
        let head = Head { waits, ..head };
        self.windows.set_head(pool, Some(head));
        self.register(pool, head, true);
    }
}
