//! Chooses which queue head to evaluate next (S20).
//!
//! Each head waits for the one gate that last blocked it. It waits alone at a gate of its own pool,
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
//! Managed heads wait elsewhere (see `managed`), and are merged into the pass by rank. Evaluating
//! one can open or close any gate, so it first unparks all classes.
//!
//! Invariant: if a pass ends with budget left, no waiting head could start.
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
use crate::model::limits::Mode;
use crate::model::outcome::{RateOutcome, Reason};
use crate::model::queue_order::{job_of, order_of};
use crate::model::scope::{Gate, Head, Waits};
use crate::state::Pool;
use crate::state::applicant::Applicant;
use crate::state::index::WakeSource;
use crate::state::index::interner::InternedSpec;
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
struct Pass {
    parked: Vec<ParkedClass>,
    /// Servers whose best candidate may be in a parked class. Format 1 lists only those that found
    /// no other candidate.
    servers: BTreeSet<ServerNumber>,
    /// The order after that of the last unmanaged head evaluated.
    reached: u64,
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
                self.refresh_rate(scope);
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
        let holder = managed.pool_holder(pool).map(|holder| holder.rank.job);
        managed.to_recheck.extend(holder);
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
            self.wake_managed(job);
        }
    }

    /// Wakes the heads that wait for a scope's rate or slots after an override change (S33).
    pub(crate) fn wake_all_waiters(&mut self, scope: ScopeNumber) {
        self.wake_rate_waiters(scope);
        let head = self.scopes.get(&scope).and_then(|scope| scope.head);
        if head.is_some_and(|head| head.waits == Waits::Alone(Gate::Slot)) {
            self.set_gate(scope, Gate::Due);
        }
        if let Some(holder) = self.index.managed.pool_holder(scope) {
            self.wake_managed(holder.rank.job);
        }
        self.wake_quota_waiters(scope);
    }

    /// Makes the first head that fits on the server a candidate. Returns whether there was one.
    pub(crate) fn offer_server(&mut self, number: ServerNumber) -> bool {
        let Some(server) = self.servers.get(&number) else {
            return false;
        };
        self.index.managed.offer_server(server);
        let Some((order, pool)) = self.index.fleet.best_fit(server) else {
            return false;
        };
        self.index
            .candidates
            .insert((order, pool, WakeSource::Server(number)));
        true
    }

    /// Evaluates candidates until none remain or the entry's budget is spent (S20).
    pub(crate) fn schedule(&mut self, context: &mut ApplyContext) {
        let mut pass = Pass::default();
        loop {
            if self.recheck_holders() {
                let reached = pass.reached;
                self.unpark_all(&mut pass, reached);
            }
            if context.budget == 0 {
                break;
            }
            let unmanaged = |pool: &Pool| pool.index.candidates.first().map(|it| it.0);
            if let Some(rank) = self.index.managed.lines.next()
                && unmanaged(self).is_none_or(|order| rank.order_bound() <= order)
            {
                self.unpark_all(&mut pass, rank.order_bound());
                self.visit(context);
                self.consider_managed(rank.job, context);
            } else if let Some(candidate) = self.index.candidates.pop_first() {
                self.consider_candidate(candidate, &mut pass, context);
            } else {
                break;
            }
        }
        for parked in pass.parked {
            self.unpark(parked, None);
        }
    }

    fn consider_candidate(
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
            WakeSource::Rate(scope) => self.refresh_rate(scope),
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

    fn unpark_all(&mut self, pass: &mut Pass, before: u64) {
        if pass.parked.is_empty() {
            return;
        }
        for parked in pass.parked.drain(..) {
            self.unpark(parked, Some(before));
        }
        self.offer_servers_again(pass);
    }

    /// Whether an entry ran out of budget before it had evaluated all heads.
    pub(crate) fn has_leftover_heads(&self) -> bool {
        !self.index.candidates.is_empty() || self.index.managed.lines.may_have_next()
    }

    fn visit(&mut self, context: &mut ApplyContext) {
        context.budget = context.budget.saturating_sub(1);
        self.index.visited += 1;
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
            WakeSource::Server(server) => self
                .servers
                .get(&server)
                .and_then(|server| self.index.fleet.best_fit(server)),
        };
        first == Some((order, pool))
    }

    /// Starts or aborts a head, or returns the gate that it must wait for.
    pub(super) fn evaluate_head(
        &mut self,
        it: &Applicant,
        context: &mut ApplyContext,
    ) -> Option<Blocked> {
        let number = it.number();
        if self.event_is_missing(&it.interned) {
            self.end(number, Err(Reason::EventMissing), "".into(), context);
            return None;
        }
        self.claim_take_windows(it);
        match self.check_gates(it, context.place(), self.now()) {
            Ok(server) => {
                self.dequeue(number, it.pool);
                self.start(it, server, context);
                None
            }
            Err(blocked) if blocked.mode == Some(Mode::Skip) && !it.put_back => {
                self.header.stats.skipped += 1;
                self.record_blocked(blocked, &it.interned, RateOutcome::Skipped, context);
                self.end(number, Err(Reason::RateLimited), "".into(), context);
                None
            }
            Err(blocked) => {
                self.record_blocked(blocked, &it.interned, RateOutcome::Throttled, context);
                Some(blocked)
            }
        }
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
            is_held: self.first_holder(it).is_some(),
            open_until: match open {
                Gate::Rate(scope) => self.hold_bound(scope),
                _ => None,
            },
        })
    }

    pub(super) fn count_throttled(&mut self, gate: Gate, heads: u64) {
        if matches!(gate, Gate::Rate(_)) {
            self.header.stats.throttled += heads;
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
        let server = attempt.server.and_then(|server| self.servers.get(&server));
        Some(Change {
            exhausted_bucket: buckets.into_iter().any(|ticket| blocked(ticket.scope)),
            room: server.map_or(u32::MAX, |server| server.room()),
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
        let class = self.index.classes.get(parked.class);
        let Some(class) = class.filter(|_| !parked.is_held) else {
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
            self.refresh_rate(scope);
            self.drop_unused_scope(scope);
        }
    }
}
