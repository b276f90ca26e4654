//! Wakes and evaluates plain heads, and offers opened gates to both kinds of head (S20).
//!
//! A plain head waits for the one gate that last blocked it. It waits alone at a gate of its own pool,
//! and in a waiter class at a bucket or server. When a gate may have opened, its first waiter
//! becomes a candidate. [`Pool::schedule`] evaluates candidates across pools in S19 order. Each one
//! leaves its queue or waits for the gate that blocks it now.
//!
//! During a pass, gates only close, and only when a job starts. So when the first head of a class
//! is blocked, the whole class is parked. If a later start changes that result, the heads ordered
//! before the started job move to the gate that blocked them, and the rest are evaluated again.
//! Classes still parked at the end move as a whole. Every head thus ends at the gate that
//! individual evaluation would have given it.
//!
//! Candidates and rechecks of parked classes use up the entry's budget. Segment moves do not, so
//! that no head is left at the wrong gate.
//!
//! Two cases cost more. A reset or override of a bucket visits each head that waits there alone
//! (S32, S33). A class parked at the server gate is rechecked after each start that leaves its
//! server too full for the class, for as long as another server fits.

use crate::engine::context::ApplyContext;
use crate::engine::gates::Blocked;
use crate::model::job::{JobNumber, KindNumber, ScopeNumber, ServerNumber};
use crate::model::queue_order::{job_of, order_of};
use crate::model::scope::{Gate, Head, Waits};
use crate::state::Pool;
use crate::state::applicant::Applicant;
use crate::state::index::WakeSource;
use crate::state::index::interner::InternedSpec;
use crate::state::index::resource::Resource;
use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use alloc::vec::Vec;

/// A class that waited at `open`, and whose first head then stopped at `blocked`.
#[derive(Clone, Copy, Debug)]
struct ParkedClass {
    class: KindNumber,
    open: Gate,
    blocked: Gate,
    /// Whether a hold blocks it too. Any start may then change the result (S64).
    is_held: bool,
    /// The order from which a hold keeps `open` closed.
    open_until: Option<u64>,
}

/// The progress of one call to [`Pool::schedule`].
#[derive(Debug, Default)]
pub(super) struct Pass {
    parked: Vec<ParkedClass>,
    /// Servers whose best candidate may be in a parked class. Format 1 lists only those that found
    /// no other candidate.
    servers: BTreeSet<ServerNumber>,
    /// The order after that of the last plain head evaluated.
    pub(super) reached: u64,
}

/// The effect of a start on the shared gates.
struct Change {
    exhausted_bucket: bool,
    /// The remaining capacity of the chosen server.
    room: u32,
}

impl Pool {
    /// Moves a pool's head to another gate. A shared gate must have just blocked the head, so that
    /// the earlier gates are known to be open.
    pub(crate) fn set_gate(&mut self, pool: ScopeNumber, gate: Gate) {
        let Some(head) = self.scopes.get(&pool).and_then(|scope| scope.head) else {
            return;
        };
        if self.gate_of(head) == gate {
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
        self.scopes.change(&pool, |scope| scope.head = Some(head));
        if class.is_none() {
            self.register(pool, head, true);
        }
    }

    /// Registers a lone head at its gate, or removes any head from its gate and class.
    pub(crate) fn register(&mut self, pool: ScopeNumber, head: Head, waits: bool) {
        let Some(job) = self.jobs.get(&head.job) else {
            return;
        };
        let order = order_of(head.job, job);
        let interned = self.interned(job);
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

    /// Adds or removes an entry in a gate's waiter index.
    pub(crate) fn set_waiter(
        &mut self,
        waits: bool,
        gate: Gate,
        (order, pool): (u64, ScopeNumber),
        interned: &InternedSpec,
    ) {
        match gate {
            Gate::Slot | Gate::TenantSlot => {}
            Gate::Due if waits => {
                self.index.candidates.insert((order, pool, WakeSource::Due));
            }
            Gate::Due => {
                self.index
                    .candidates
                    .remove(&(order, pool, WakeSource::Due));
            }
            Gate::Rate(scope) => {
                if waits {
                    self.index.rate_waiters.insert((scope, order, pool));
                } else {
                    self.index.rate_waiters.remove(&(scope, order, pool));
                }
                self.refresh_deadlines(scope);
            }
            Gate::Server => {
                let waiter = (interned.rules.weight, order, pool);
                self.index
                    .fleet
                    .register(waits, &interned.terms.targets, waiter);
            }
        }
    }

    /// Wakes the pool's head if it waits for a slot and one is free.
    pub(crate) fn offer_slot(&mut self, pool: ScopeNumber) {
        let managed = &mut self.index.managed;
        let holder = managed.lines.holder(&Resource::Slots(pool));
        managed.to_recheck.extend(holder.map(|it| it.job));
        let Some(scope) = self.scopes.get(&pool) else {
            return;
        };
        let Some(head) = scope
            .head
            .filter(|head| head.waits == Waits::Alone(Gate::Slot))
        else {
            return;
        };
        let Some(job) = self.jobs.get(&head.job) else {
            return;
        };
        let amount = scope.amount_in_force(self.interned(job).rules.amount);
        if amount.is_none_or(|amount| scope.running < amount) {
            self.set_gate(pool, Gate::Due);
        }
    }

    /// Wakes all heads that wait for a rate after a reset, even if it still blocks (S32).
    pub(crate) fn wake_rate_waiters(&mut self, scope: ScopeNumber) {
        let gate = Gate::Rate(scope);
        for class in self.index.classes.waiting_for(gate) {
            self.move_class(class, gate, Gate::Due, None);
            self.register_class(class, gate);
            self.register_class(class, Gate::Due);
        }
        let all = (scope, 0, ScopeNumber(0))..=(scope, u64::MAX, ScopeNumber(u64::MAX));
        let alone = self.index.rate_waiters.range(all);
        let alone: Vec<ScopeNumber> = alone.map(|(_, _, pool)| *pool).collect();
        for pool in alone {
            self.set_gate(pool, Gate::Due);
        }
        let managed: Vec<JobNumber> = self.index.managed.rate_waiters(scope).collect();
        for job in managed {
            self.wake_managed(job, gate);
        }
    }

    /// Wakes the heads that wait for a scope's rate or slots after an override change (S33).
    pub(crate) fn wake_all_waiters(&mut self, scope: ScopeNumber) {
        self.wake_rate_waiters(scope);
        let head = self.scopes.get(&scope).and_then(|scope| scope.head);
        if head.is_some_and(|head| head.waits == Waits::Alone(Gate::Slot)) {
            self.set_gate(scope, Gate::Due);
        }
        for resource in [Resource::Slots(scope), Resource::Takes(scope)] {
            if let Some(holder) = self.index.managed.lines.holder(&resource) {
                self.make_due(holder.job);
            }
        }
    }

    /// Makes the first head that fits on the server a candidate. Returns whether there was one.
    pub(crate) fn offer_server(&mut self, number: ServerNumber) -> bool {
        let Some(server) = self.servers.get(&number) else {
            return false;
        };
        let may_reserve = self.features().schedules_fairly();
        self.index.managed.offer_server(server, may_reserve);
        let Some((order, pool)) = self.index.fleet.best_fit(number, server) else {
            return false;
        };
        self.index
            .candidates
            .insert((order, pool, WakeSource::Server(number)));
        true
    }

    pub(super) fn end_pass(&mut self, pass: Pass) {
        for parked in pass.parked {
            self.unpark(parked, None);
        }
    }

    pub(super) fn consider_candidate(
        &mut self,
        (order, pool, source): (u64, ScopeNumber, WakeSource),
        pass: &mut Pass,
        context: &mut ApplyContext,
    ) {
        if self.is_first_at(source, order, pool)
            && let Some(head) = self.applicant(job_of(order))
        {
            self.visit(context);
            pass.reached = order + 1;
            let starts = context.starts;
            if let Some(blocked) = self.evaluate_head(&head, context) {
                pass.parked.extend(self.block_head(&head, blocked));
            } else if context.starts > starts
                && !pass.parked.is_empty()
                && self.recheck_parked(&mut pass.parked, order, context)
            {
                self.offer_servers_again(pass);
            }
        }
        match source {
            WakeSource::Due => {}
            WakeSource::Rate(scope) => self.refresh_deadlines(scope),
            WakeSource::Server(server) => {
                if self.offer_server_in_pass(server) {
                    pass.servers.insert(server);
                }
            }
        }
    }

    /// Offers a server, and returns whether the pass must remember it.
    fn offer_server_in_pass(&mut self, server: ServerNumber) -> bool {
        !self.offer_server(server) || self.features().reoffers_servers_to_unparked_classes()
    }

    fn offer_servers_again(&mut self, pass: &mut Pass) {
        pass.servers
            .retain(|server| self.offer_server_in_pass(*server));
    }

    pub(super) fn unpark_all(&mut self, pass: &mut Pass, before: u64) {
        if pass.parked.is_empty() {
            return;
        }
        for parked in pass.parked.drain(..) {
            self.unpark(parked, Some(before));
        }
        self.offer_servers_again(pass);
    }

    /// Whether a candidate is still valid and first at its gate.
    fn is_first_at(&self, source: WakeSource, order: u64, pool: ScopeNumber) -> bool {
        let first = match source {
            WakeSource::Due => {
                let head = self.scopes.get(&pool).and_then(|scope| scope.head);
                let head = head.filter(|head| head.job == job_of(order));
                return head.is_some_and(|head| self.gate_of(head) == Gate::Due);
            }
            WakeSource::Rate(scope) if !self.admits_waiter(scope, (order, pool)) => None,
            WakeSource::Rate(scope) => self.first_rate_waiter(scope),
            WakeSource::Server(number) => self
                .servers
                .get(&number)
                .and_then(|server| self.index.fleet.best_fit(number, server)),
        };
        first == Some((order, pool))
    }

    /// Moves a lone head to the blocking gate, or parks the head's class.
    fn block_head(&mut self, it: &Applicant, blocked: Blocked) -> Option<ParkedClass> {
        let pool = it.pool;
        let head = self.scopes.get(&pool)?.head?;
        let Waits::InKind(class) = head.waits else {
            self.count_throttled(blocked.gate, 1);
            self.set_gate(pool, blocked.gate);
            return None;
        };
        let open = self.gate_of(head);
        self.unregister_class(class, open);
        Some(ParkedClass {
            class,
            open,
            blocked: blocked.gate,
            is_held: self.blocking_hold(it, self.now()).is_some(),
            open_until: self.open_until(open),
        })
    }

    fn open_until(&self, gate: Gate) -> Option<u64> {
        match gate {
            Gate::Rate(scope) => self.hold_bound(scope),
            _ => None,
        }
    }

    /// Unparks the classes affected by the start of the job at `order`. Returns whether any of them
    /// waits for a server.
    fn recheck_parked(
        &mut self,
        parked_classes: &mut Vec<ParkedClass>,
        order: u64,
        context: &mut ApplyContext,
    ) -> bool {
        let Some(change) = self.change_by(job_of(order)) else {
            return false;
        };
        let mut want_servers = false;
        let mut kept = Vec::with_capacity(parked_classes.len());
        for parked in parked_classes.drain(..) {
            if self.is_still_blocked(parked, &change, context) {
                kept.push(parked);
            } else {
                self.unpark(parked, Some(order));
                want_servers |= parked.open == Gate::Server;
            }
        }
        *parked_classes = kept;
        want_servers
    }

    fn change_by(&self, number: JobNumber) -> Option<Change> {
        let job = self.jobs.get(&number)?;
        let attempt = job.current()?;
        let buckets = attempt
            .taken
            .as_slice()
            .iter()
            .filter(|ticket| Some(ticket.scope) != job.pool);
        let blocked = |scope| !self.is_rate_open(scope, 1, self.now());
        let room = |number| Some(self.index.fleet.room(number, self.servers.get(&number)?));
        Some(Change {
            exhausted_bucket: buckets.into_iter().any(|ticket| blocked(ticket.scope)),
            room: attempt.server.and_then(room).unwrap_or(u32::MAX),
        })
    }

    /// Whether a parked class gets the same result after a start. Only an exhausted bucket or a
    /// server that no longer fits its weight can change it.
    fn is_still_blocked(
        &mut self,
        parked: ParkedClass,
        change: &Change,
        context: &mut ApplyContext,
    ) -> bool {
        // The start may have used up what a hold left spare (S92).
        let is_held = parked.is_held || self.open_until(parked.open) != parked.open_until;
        let class = self.index.classes.get(parked.class);
        let Some(class) = class.filter(|_| !is_held) else {
            return false;
        };
        let interned = Arc::clone(&class.key.interned);
        let fits = parked.open != Gate::Server || interned.rules.weight <= change.room;
        if fits && !change.exhausted_bucket {
            return true;
        }
        self.visit(context);
        let found = self.check_shared_gates(&interned, None, 0, self.now());
        found.err().map(|blocked| blocked.gate) == Some(parked.blocked)
            && self.is_open_to(parked.open, &interned)
    }

    /// Whether a shared gate admits the job now.
    fn is_open_to(&self, gate: Gate, interned: &InternedSpec) -> bool {
        match gate {
            Gate::Due | Gate::Slot | Gate::TenantSlot => true,
            Gate::Rate(scope) => self.is_rate_open(scope, 1, self.now()),
            Gate::Server => self.server_for(interned).is_some(),
        }
    }

    /// Moves the heads ordered before `before` to the blocking gate. The rest become candidates
    /// again if their gate is still open.
    fn unpark(&mut self, parked: ParkedClass, before: Option<u64>) {
        let ParkedClass {
            class,
            open,
            blocked,
            ..
        } = parked;
        let before = before.into_iter().chain(parked.open_until).min();
        let moved = self.move_class(class, open, blocked, before);
        self.count_throttled(blocked, moved);
        self.register_class(class, blocked);
        self.register_class(class, open);
        if let Gate::Rate(scope) = open {
            self.refresh_deadlines(scope);
            self.drop_unused_scope(scope);
        }
    }
}
