//! Decides what a blocked managed head waits for and keeps, and wakes it (S64, S91, S93).
//!
//! Only the first head that a gate blocks waits for it, and *holds* it. Later heads that need the
//! gate stay due, and are not evaluated unless they pass the hold (see `backfill`).
//!
//! A head normally holds that one gate, so it keeps nothing idle. It holds more only once it has gone
//! round in a circle, which is what starvation looks like.

use crate::model::job::{JobNumber, ScopeNumber};
use crate::model::limits::Mode;
use crate::model::queue::{GateId, HeadGates, Rank};
use crate::model::scope::Gate;
use crate::model::time::Instant;
use crate::model::window::Opening;
use crate::state::Pool;
use crate::state::applicant::Applicant;
use crate::state::index::managed::{ManagedHead, Status};
use crate::state::index::resource::Resource;
use alloc::vec::Vec;
use core::cmp::Reverse;

/// Maximum number of cleared gates that a head remembers. Only edits can give it that many.
const CLEARED_MAX: usize = 64;

impl Pool {
    /// Makes a due head wait, given the first gate that blocks it, unless it is held back.
    pub(crate) fn block_managed(&mut self, it: &Applicant, first: Gate) {
        let job = it.number();
        let Some(rank) = self.index.managed.get(job).map(|head| head.rank) else {
            return;
        };
        if self.is_held_back(rank) {
            return;
        }
        let gate = self.gate_to_await(it, first);
        let status = self.status_at(it, gate);
        let Status::Holds(_, awaited) = &status else {
            return self.set_status(job, status, Vec::new());
        };
        self.take_over_hold(awaited);
        let mut needs_server = gate == Gate::Server && self.reserves_while_waiting(it);
        let mut kept = Vec::new();
        for resource in self.resources_to_keep(it, rank, gate) {
            if !matches!(resource, Resource::Servers(..)) {
                self.take_over_hold(&resource);
            }
            match &resource {
                Resource::Slots(_) => kept.push((Gate::Slot, resource)),
                Resource::Window(scope) => kept.push((Gate::Rate(*scope), resource)),
                Resource::Bucket(name) => kept.push((Gate::Rate(self.scope_of(name)), resource)),
                Resource::Servers(..) => needs_server = true,
                Resource::Takes(_) | Resource::TenantSlots(..) => {}
            }
        }
        if !kept.is_empty() {
            let gates = kept.iter().map(|(gate, _)| *gate).collect();
            self.change_head_gates(job, |stored| stored.kept = gates);
        }
        self.set_status(job, status, kept);
        if needs_server {
            self.reserve_server(it, rank);
        }
    }

    /// Makes the later head that holds a resource due.
    fn take_over_hold(&mut self, resource: &Resource) {
        if let Some(later) = self.index.managed.lines.holder(resource) {
            self.make_due(later.job);
        }
    }

    /// The closed rate that opens last, if the first blocked gate is a rate (S91).
    fn gate_to_await(&mut self, it: &Applicant, first: Gate) -> Gate {
        if !matches!(first, Gate::Rate(_)) || !self.features().schedules_fairly() {
            return first;
        }
        let now = self.now();
        let is_skipped = |gate| self.mode_at(it, gate) == Some(Mode::Skip);
        let of_tenant = self.tenant_needs_of(it).map(|need| {
            let opening = match need.scope {
                Some(scope) => self.opening_for(it, scope, now),
                None if need.exceeds_unused_rate() => Opening::Never,
                None => Opening::Open,
            };
            (opening, is_skipped(Gate::Rate(it.pool)), need.window)
        });
        if let Some(window) = last_to_open(of_tenant).map(|it| it.into_owned()) {
            return Gate::Rate(self.scope_of(&window));
        }
        let others = self.shared_rates_of(it).map(|scope| {
            let gate = Gate::Rate(scope);
            (self.opening_for(it, scope, now), is_skipped(gate), gate)
        });
        last_to_open(others).unwrap_or(first)
    }

    pub(crate) fn status_at(&self, it: &Applicant, gate: Gate) -> Status {
        if let Gate::Rate(number) = gate
            && self.is_oversized_at(it, number)
        {
            return Status::Oversized(number);
        }
        let resource = self.resource_at(it, gate);
        resource.map_or(Status::Due, |resource| Status::Holds(gate, resource))
    }

    /// A count of 0 blocks every job, so the first one may as well hold the gate.
    fn is_oversized_at(&self, it: &Applicant, number: ScopeNumber) -> bool {
        if self.is_quota_window(it, number) {
            return self.exceeds_quota_at(it, number);
        }
        let count = self.override_count_at(number);
        count.is_some_and(|count| count > 0 && self.cost_at(it, number) > Some(count))
    }

    fn override_count_at(&self, number: ScopeNumber) -> Option<u64> {
        self.rate_override(number, self.scopes.get(&number)?).count
    }

    /// What a head keeps while it waits for `gate` (S93).
    fn resources_to_keep(&self, it: &Applicant, rank: Rank, gate: Gate) -> Vec<Resource> {
        let Some((HeadGates { cleared, .. }, awaited)) =
            self.head_gates.get(&rank.job).zip(self.gate_id(gate))
        else {
            return Vec::new();
        };
        let is_blocked_again = cleared.contains(&awaited) && cleared.last() != Some(&awaited);
        if !is_blocked_again || self.is_stopped(it, gate) {
            return Vec::new();
        }
        let may_keep = |id: GateId| {
            let is_in_order = match gate {
                Gate::Rate(_) => id != awaited,
                _ => gate == Gate::Slot && id == GateId::Server,
            };
            is_in_order && cleared.contains(&id)
        };
        let is_free = |resource: &Resource| {
            let holder = self.index.managed.lines.holder(resource);
            matches!(resource, Resource::Servers(..)) || holder.is_none_or(|it| it > rank)
        };
        let resources = self.resources_of(it).into_iter().map(|(it, _)| it);
        let resources = resources.filter(|it| self.resource_id(it).is_some_and(may_keep));
        resources.filter(is_free).collect()
    }

    /// Whether a backoff or an override of 0 closes the gate, which may last for days.
    fn is_stopped(&self, it: &Applicant, gate: Gate) -> bool {
        match gate {
            Gate::Rate(scope) => self.backs_off(gate) || self.override_count_at(scope) == Some(0),
            _ => self.slots_in_pool(it, it.priority()) == Some(0),
        }
    }

    fn gate_id(&self, gate: Gate) -> Option<GateId> {
        match gate {
            Gate::Slot => Some(GateId::Slot),
            Gate::Server => Some(GateId::Server),
            Gate::Rate(scope) => Some(GateId::Rate(self.scopes.get(&scope)?.name.clone())),
            Gate::Due | Gate::TenantSlot => None,
        }
    }

    fn resource_id(&self, resource: &Resource) -> Option<GateId> {
        match resource {
            Resource::Slots(_) => Some(GateId::Slot),
            Resource::Servers(..) => Some(GateId::Server),
            Resource::Window(scope) => self.gate_id(Gate::Rate(*scope)),
            Resource::Bucket(name) => Some(GateId::Rate((**name).into())),
            Resource::Takes(_) | Resource::TenantSlots(..) => None,
        }
    }

    /// Changes a head's row, which exists only while it is not empty.
    pub(super) fn change_head_gates(
        &mut self,
        job: JobNumber,
        change: impl FnOnce(&mut HeadGates),
    ) {
        let mut stored = self.head_gates.remove(&job).unwrap_or_default();
        change(&mut stored);
        if stored != HeadGates::default() {
            self.head_gates.insert(job, stored);
        }
    }

    fn set_status(&mut self, job: JobNumber, status: Status, kept: Vec<(Gate, Resource)>) {
        let Some(key) = self.index.managed.get(job).map(|it| &it.job.queue) else {
            return;
        };
        let gate = status.gate();
        self.queues.change(key, |queue| queue.gate = gate);
        if let Some((before, kept)) = self.index.managed.set_status(job, status, kept) {
            self.after_holding(before.gate(), &kept);
        }
        if let Gate::Rate(scope) = gate {
            self.refresh_rate(scope);
        }
    }

    /// The end of a hold may let other heads through, and may leave a bucket unused.
    pub(super) fn after_holding(&mut self, awaited: Gate, kept: &[(Gate, Resource)]) {
        for gate in kept.iter().map(|(gate, _)| *gate).chain([awaited]) {
            if let Gate::Rate(scope) = gate {
                self.refresh_rate(scope);
                self.drop_unused_scope(scope);
            }
        }
    }

    /// Ends a head's reservation, and removes the gates that it keeps from its row.
    pub(super) fn drop_kept_rows(&mut self, job: JobNumber) {
        if self.keeps_gates(job) {
            self.release_server(job);
            self.change_head_gates(job, |stored| stored.kept.clear());
        }
    }

    /// Whether a head keeps a gate or has reserved a server.
    pub(crate) fn keeps_gates(&self, job: JobNumber) -> bool {
        let stored = self.head_gates.get(&job);
        stored.is_some_and(|it| !it.kept.is_empty() || it.reservation.is_some())
    }

    /// Ends all holds of a head.
    pub(super) fn make_due(&mut self, job: JobNumber) {
        self.drop_kept_rows(job);
        self.set_status(job, Status::Due, Vec::new());
    }

    /// Makes a head due because of this gate, which is contended if the head waited for it (S70).
    pub(super) fn wake_managed(&mut self, job: JobNumber, gate: Gate) {
        if let Some(Status::Holds(awaited, resource)) =
            self.index.managed.get(job).map(|it| &it.status)
            && *awaited == gate
        {
            let resource = resource.clone();
            self.index.managed.contended.insert(resource);
        }
        self.make_due(job);
    }

    /// Wakes the holders whose wait has ended, and updates what the others leave spare. Returns
    /// whether it woke any.
    pub(super) fn recheck_holders(&mut self) -> bool {
        let mut has_woken = false;
        while let Some(job) = self.index.managed.to_recheck.pop_first() {
            let Some(head) = self.index.managed.get(job) else {
                continue;
            };
            let gate = head.status.gate();
            if self.has_opened_for(head) {
                self.clear_gate(job, gate);
                self.wake_managed(job, gate);
            } else if self.must_release(head) {
                // Otherwise a closed rate would end each reservation before the server has drained.
                if gate == Gate::Server && self.must_reserve_again(head) {
                    self.clear_gate(job, gate);
                }
                self.make_due(job);
            } else {
                self.index.managed.lines.stale.insert(job);
                continue;
            }
            has_woken = true;
        }
        self.update_stale_spares();
        has_woken
    }

    /// Whether the head waits for a gate that is open for it.
    pub(crate) fn has_opened_for(&self, head: &ManagedHead) -> bool {
        match head.status {
            Status::Holds(Gate::Slot, _) => self.has_slot(&head.job),
            Status::Holds(Gate::TenantSlot, _) => self.has_tenant_slot(&head.job),
            Status::Holds(Gate::Rate(scope), _) => self.is_open_for(&head.job, scope, self.now()),
            Status::Holds(Gate::Server, _) => self.has_server(&head.job),
            Status::Holds(Gate::Due, _) | Status::Due | Status::Oversized(_) => false,
        }
    }

    fn clear_gate(&mut self, job: JobNumber, gate: Gate) {
        if self.features().schedules_fairly()
            && let Some(id) = self.gate_id(gate)
        {
            self.change_head_gates(job, |HeadGates { cleared, .. }| {
                cleared.retain(|other| *other != id);
                cleared.push(id);
                cleared.drain(..cleared.len().saturating_sub(CLEARED_MAX));
            });
        }
    }

    /// Whether a holder is due although its gate is still closed (S84, S93, S94).
    fn must_release(&self, head: &ManagedHead) -> bool {
        let Status::Holds(gate, _) = head.status else {
            return false;
        };
        self.keeps_gates(head.rank.job) && self.backs_off(gate)
            || self.is_at_own_limit(head)
            || self.must_reserve_again(head)
    }

    /// Whether a head waits for a shared gate while one of its tenant's is closed (S84).
    fn is_at_own_limit(&self, ManagedHead { job, status, .. }: &ManagedHead) -> bool {
        if job.quota.is_none() || job.queue.tenant.is_none() || status.gate() == Gate::TenantSlot {
            return false;
        }
        if matches!(status.gate(), Gate::Rate(scope) if self.tenant_at(scope).is_some()) {
            return false;
        }
        // Otherwise the tenant's takes could send the head back to this rate for ever.
        let stored = self.head_gates.get(&job.number());
        let is_cleared = |window: &str| {
            stored.is_some_and(|it| it.cleared.contains(&GateId::Rate(window.into())))
        };
        let mut closed = self.closed_tenant_rates(job, self.now());
        !self.has_tenant_slot(job) || closed.any(|need| !is_cleared(&need.window))
    }
}

/// The first of the closed rates that open last. Those that would abort the job count only if they
/// are the first closed one.
pub(crate) fn last_to_open<T>(rates: impl Iterator<Item = (Opening, bool, T)>) -> Option<T> {
    let closed = rates
        .filter(|(opening, ..)| *opening != Opening::Open)
        .enumerate();
    let awaitable = closed.filter(|(position, (_, skips, _))| *position == 0 || !skips);
    let last = awaitable.min_by_key(|(_, (opening, ..))| {
        let time = opening.time(Instant::EPOCH);
        Reverse((time.is_none(), time))
    });
    last.map(|(_, (.., rate))| rate)
}
