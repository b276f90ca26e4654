//! Decides what a blocked managed head waits for and keeps, and wakes it (S64, S91, S93).
//!
//! Only the first head that a gate blocks waits for it, and *holds* it. Later heads that need the
//! gate stay due, and are not evaluated unless they pass the hold (see `backfill`).
//!
//! A head normally holds that one gate, so it leaves nothing idle. It *clears* the gate when that
//! opens for it. Being sent back to a gate that it cleared earlier is what starvation looks like, so
//! the head then also holds, or *keeps*, others that it has cleared (see `keeping`).

use alloc::vec::Vec;
use core::cmp::Reverse;

use crate::collections::violations::Required;
use crate::model::job::JobNumber;
use crate::model::limits::Mode;
use crate::model::queue::{GateId, HeadGates, Rank, Reservation};
use crate::model::resource::Resource;
use crate::model::scope::Gate;
use crate::model::time::Instant;
use crate::model::window::Opening;
use crate::parts::gates::Applicant;
use crate::parts::waiters::managed::hard_blockers::Holding;
use crate::parts::waiters::managed::index::{ManagedHead, Status};
use crate::parts::waiters::managed::keeping::Stage;
use crate::parts::waiters::{Scheduler, WaitersView};

/// Maximum number of cleared gates that a head remembers. Only edits can give it that many.
const CLEARED_MAX: usize = 64;

impl Scheduler<'_> {
    /// Makes a head wait, given the first gate that blocks it. A head that is behind an earlier
    /// head's hold stays due instead.
    pub(in crate::parts::waiters) fn block_managed(&mut self, applicant: &Applicant, first: Gate) {
        let job = applicant.number();
        let head = self.waiters.managed.get(job).required();
        let Some(rank) = head.map(|head| head.rank) else {
            return;
        };
        if self.is_held_back(rank) {
            return;
        }
        let (gate, to_keep) = self.choose_holds(applicant, rank, first);
        let status = self.view().status_at(applicant, gate);
        let Status::Holds(_, awaited) = &status else {
            return self.set_status(job, status, Vec::new());
        };
        self.take_over_hold(awaited);
        let mut needs_worker =
            gate == Gate::Worker && self.view().reserves_while_waiting(applicant);
        let mut kept = Vec::new();
        for resource in to_keep {
            if !resource.is_workers() {
                self.take_over_hold(&resource);
            }
            match &resource {
                Resource::Slots(pool) => kept.push((applicant.slot_gate(*pool), resource)),
                Resource::Window(scope) => kept.push((Gate::Rate(*scope), resource)),
                Resource::Bucket(name, _) => kept.push((
                    Gate::Rate(self.windows.ensure_scope(name, self.header)),
                    resource,
                )),
                Resource::Workers(..) | Resource::WorkerGate(..) => needs_worker = true,
                Resource::TenantSlots(pool, _) => {
                    kept.push((applicant.tenant_slot_gate(*pool), resource));
                }
                Resource::Event(_) => kept.push((Gate::Event, resource)),
                Resource::Takes(_) | Resource::Flow(_) | Resource::NestedWork => {}
            }
        }
        if !kept.is_empty() {
            let gates = kept.iter().map(|(gate, _)| *gate).collect();
            self.change_head_gates(job, |stored| stored.kept = gates);
        }
        self.set_status(job, status, kept);
        if needs_worker {
            self.reserve_worker(applicant, rank);
        }
        self.watch_holder(job);
    }

    /// The gate that a head waits for, and the resources that it keeps meanwhile.
    fn choose_holds(&mut self, job: &Applicant, rank: Rank, first: Gate) -> (Gate, Vec<Resource>) {
        let mut awaited = self.gate_to_await(job, first);
        // Each hard blocker leaves the head fewer holds, so this takes at most three rounds.
        loop {
            let view = self.view();
            let kept = view.resources_to_keep(job, rank, awaited);
            let blocker = self.header.features().orders_holds().then(|| {
                let reserves = awaited == Gate::Worker
                    && view.reserves_while_waiting(job)
                    && view.worker_to_reserve(job, rank).is_some();
                let stages = kept.iter().map(|resource| view.stage_of(job, resource));
                let kept = stages.chain(reserves.then_some(Stage::Worker)).collect();
                view.hard_blocker(&Holding { job, awaited, kept })
            });
            awaited = match blocker.flatten() {
                None => return (awaited, kept),
                Some(gate @ Gate::Rate(_)) => self.tenant_rate_to_await(job).unwrap_or(gate),
                Some(gate) => gate,
            };
        }
    }

    /// Preempts the later head that holds a resource, which is then evaluated again.
    fn take_over_hold(&mut self, resource: &Resource) {
        if let Some(later) = self.waiters.managed.lines.holder(resource) {
            self.make_due(later.job);
        }
    }

    /// The closed rate that opens last, if the first blocked gate is a rate (S91).
    fn gate_to_await(&mut self, job: &Applicant, first: Gate) -> Gate {
        if self.view().has_no_usable_worker(job) {
            return Gate::Worker;
        }
        if !matches!(first, Gate::Rate(_)) || !self.header.features().schedules_fairly() {
            return first;
        }
        if let Some(gate) = self.tenant_rate_to_await(job) {
            return gate;
        }
        // A child that its own rate blocks must not hold its parent's.
        let of_level = |scope: &_| job.depth_of(Gate::Rate(*scope)) == job.depth_of(first);
        let others = self
            .gates()
            .shared_rates_of(job)
            .filter(of_level)
            .map(|scope| {
                let gate = Gate::Rate(scope);
                (
                    self.gates().opening_for(job, scope, self.header.now()),
                    self.gates().mode_at(job, gate) == Some(Mode::Skip),
                    gate,
                )
            });
        last_to_open(others).unwrap_or(first)
    }

    /// The backoff of the job's tenant, or else its closed rate that opens last.
    fn tenant_rate_to_await(&mut self, job: &Applicant) -> Option<Gate> {
        let now = self.header.now();
        if let Some(scope) = self.gates().tenant_backoff(job, now) {
            return Some(Gate::Rate(scope));
        }
        let is_skipped = || self.gates().mode_at(job, Gate::Rate(job.pool)) == Some(Mode::Skip);
        let rates = self.gates().tenant_needs_of(job).map(|need| {
            let opening = match need.scope {
                Some(scope) => self.gates().opening_for(job, scope, now),
                None if need.exceeds_unused_rate() => Opening::Never,
                None => Opening::Open,
            };
            (opening, is_skipped(), need.id())
        });
        let window = last_to_open(rates)?.into_owned();
        Some(Gate::Rate(self.windows.ensure_scope(&window, self.header)))
    }

    fn reserve_worker(&mut self, job: &Applicant, rank: Rank) {
        let Some((worker, chosen)) = self.view().worker_to_reserve(job, rank) else {
            return;
        };
        let reservation = Reservation {
            worker,
            used: chosen.load(),
            max_jobs: chosen.definition.max_jobs,
        };
        if let Some(later) = self.waiters.managed.reserver(worker) {
            self.make_due(later.job);
        }
        self.change_head_gates(rank.job, |it| it.reservation = Some(reservation));
        self.index_reservation(rank, worker);
    }

    fn set_status(&mut self, job: JobNumber, status: Status, kept: Vec<(Gate, Resource)>) {
        let Some(head) = self.waiters.managed.get(job).required() else {
            return;
        };
        let (gate, queues) = (status.gate(), &mut self.waiters.tables.queues);
        queues.change(&head.job.queue, |queue| queue.gate = gate);
        if let Some((before, kept)) = self.waiters.managed.set_status(job, status, kept) {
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
        if self.waiters.keeps_gates(job) {
            self.release_worker(job);
            self.change_head_gates(job, |stored| stored.kept.clear());
        }
    }

    /// Ends all holds of a head.
    pub(in crate::parts::waiters) fn make_due(&mut self, job: JobNumber) {
        self.drop_kept_rows(job);
        self.set_status(job, Status::Due, Vec::new());
    }

    /// Makes a head due. If it waited for this gate, notes that in `Contended` (S70).
    pub(in crate::parts::waiters) fn wake_managed(&mut self, job: JobNumber, gate: Gate) {
        if let Some(Status::Holds(awaited, resource)) =
            self.waiters.managed.get(job).map(|it| &it.status)
            && *awaited == gate
        {
            let resource = resource.clone();
            self.waiters.managed.contended.insert(resource);
        }
        self.make_due(job);
    }

    /// Wakes the holders whose wait has ended, and updates the capacity that the others leave for
    /// backfilling. Returns whether it woke any.
    pub(in crate::parts::waiters) fn recheck_holders(&mut self) -> bool {
        let mut has_woken = false;
        while let Some(job) = self.waiters.managed.to_recheck.pop_first() {
            self.update_job(job);
            let Some(head) = self.waiters.managed.get(job) else {
                continue;
            };
            let gate = head.status.gate();
            if self.view().has_opened_for(head) {
                self.clear_gate(job, gate);
                self.wake_managed(job, gate);
                self.share_opened_gate(job, gate);
            } else if let Some(blocker) = self.view().hard_blocker_of(head) {
                // A busy limit of its own would otherwise end these holds again and again.
                if !self.view().is_outage(&head.job, blocker) {
                    self.clear_gate(job, gate);
                }
                self.make_due(job);
            } else if self.view().must_release(head) {
                // Otherwise a closed rate would end each reservation before the worker has drained.
                if gate == Gate::Worker && self.view().must_reserve_again(head) {
                    self.clear_gate(job, gate);
                }
                self.make_due(job);
            } else {
                self.waiters.managed.lines.stale.insert(job);
                continue;
            }
            has_woken = true;
        }
        self.update_stale_spares();
        has_woken
    }

    pub(super) fn clear_gate(&mut self, job: JobNumber, gate: Gate) {
        if self.header.features().schedules_fairly()
            && let Some(id) = self.view().gate_id(gate)
        {
            self.change_head_gates(job, |HeadGates { cleared, .. }| {
                cleared.retain(|other| *other != id);
                cleared.push(id);
                cleared.drain(..cleared.len().saturating_sub(CLEARED_MAX));
            });
        }
    }
}

impl WaitersView<'_> {
    /// Whether the head waits for a gate that is open for it.
    pub(in crate::parts::waiters) fn has_opened_for(self, head: &ManagedHead) -> bool {
        match head.status {
            Status::Holds(Gate::Slot, _) => self.gates.has_slot(&head.job, head.job.pool),
            Status::Holds(Gate::ParentSlot(pool), _) => self.gates.has_slot(&head.job, pool),
            Status::Holds(Gate::TenantSlot, _) => {
                self.gates.has_tenant_slot(&head.job, head.job.pool)
            }
            Status::Holds(Gate::ParentTenantSlot(pool), _) => {
                self.gates.has_tenant_slot(&head.job, pool)
            }
            Status::Holds(Gate::Event, _) => self.gates.is_event_open(&head.job, self.now()),
            Status::Holds(Gate::Rate(scope), _) => {
                self.gates.is_open_for(&head.job, scope, self.now())
                    && !self.is_behind_other_count(head, scope)
            }
            // Heads that await an offer are woken one at a time, by `worker_offers`.
            Status::Holds(Gate::Worker, _) => !head.awaits_offer() && self.has_worker(&head.job),
            Status::Holds(Gate::Due, _) | Status::Due | Status::Aside(_) => false,
        }
    }

    /// Whether a holder must let go although its gate is still closed: it keeps other gates idle
    /// during a backoff, its tenant is at a limit, it must pick a worker again, or it would hold up earlier jobs
    /// (S84, S93, S94, S170).
    fn must_release(self, head: &ManagedHead) -> bool {
        let Status::Holds(gate, _) = head.status else {
            return false;
        };
        let is_paused = || self.gates.is_suspended(gate) || self.gates.is_used_up_at_vendor(gate);
        self.waiters.keeps_gates(head.rank.job) && is_paused()
            || self.is_at_own_limit(head)
            || !self.gates.features().orders_holds() && self.is_stopped_below(&head.job, gate)
            || self.must_reserve_again(head)
            || gate == Gate::Worker && self.position_of_older_lanes(head).is_some()
    }

    /// Whether a job waits for an ancestor's rate while a nearer quota is paused.
    fn is_stopped_below(self, job: &Applicant, awaited: Gate) -> bool {
        let awaits_ancestor = job
            .levels()
            .skip(1)
            .any(|level| level.scopes().any(|scope| awaited == Gate::Rate(scope)));
        let now = self.now();
        let is_stopped = |pool| {
            job.rates_in(pool)
                // A count of 0 leaves a pool without a rate open, and the job would return at once.
                .filter(|scope| !self.gates.is_open_for(job, *scope, now))
                .map(Gate::Rate)
                .chain([job.slot_gate(pool)])
                .any(|gate| self.gates.is_stopped(job, gate))
        };
        awaits_ancestor && job.pools().take(job.depth_of(awaited)).any(is_stopped)
    }

    /// Whether a head waits for a gate of all tenants while one of its tenant's is closed (S84).
    fn is_at_own_limit(self, head: &ManagedHead) -> bool {
        let (job, gate) = (&head.job, head.status.gate());
        if job.quota.is_none() || job.queue.tenant.is_none() {
            return false;
        }
        let awaits_own_gate = match gate {
            // The event's gate comes first, so the head would return to it at once.
            Gate::TenantSlot | Gate::ParentTenantSlot(_) | Gate::Event => true,
            Gate::Rate(scope) => self.gates.tenant_at(scope).is_some(),
            _ => false,
        };
        // Letting go would help no other job, and a tenant may have thousands of such heads.
        let stops_nobody = head.obstructs_nobody() && !self.waiters.keeps_gates(job.number());
        let would_return_at_once = || {
            let orders_holds = self.gates.features().orders_holds();
            gate == Gate::Worker
                && (self.has_no_usable_worker(job) || orders_holds && self.lacks_usable_worker(job))
        };
        if awaits_own_gate || stops_nobody || would_return_at_once() {
            return false;
        }
        // Otherwise the tenant's takes or other lanes could send the head back to its limit for ever.
        let stored = self.waiters.tables.head_gates.get(&job.number());
        let cleared = stored.map_or(&[][..], |it| &it.cleared);
        let is_tenant_slot =
            |id: &_| matches!(id, GateId::TenantSlot | GateId::ParentTenantSlot(_));
        let mut closed = self.gates.closed_tenant_rates(job, self.now());
        let is_at_limit = (job.pools()).any(|pool| !self.gates.has_tenant_slot(job, pool))
            || closed.any(|need| !cleared.contains(&GateId::Rate((*need.id()).into())));
        self.gates.tenant_backoff(job, self.now()).is_some()
            || (is_at_limit && !cleared.iter().any(is_tenant_slot))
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
