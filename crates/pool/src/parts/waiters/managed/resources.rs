//! Translates between the three names of what a head waits for.
//!
//! A `Gate` is relative to a job, as in "its slot". A `Resource` is the same for all jobs, so holds are
//! indexed by it. A `GateId` stays valid while a bucket has no scope, so a head remembers gates by it.

use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::model::command::Executor;
use crate::model::queue::GateId;
use crate::model::resource::{CountClass, Resource};
use crate::model::scope::Gate;
use crate::parts::gates::{Applicant, Need};
use crate::parts::waiters::WaitersView;
use crate::parts::waiters::managed::index::Status;
use crate::parts::waiters::managed::spare::Size;

fn size_of(need: &Need<'_>) -> Size {
    if need.is_free {
        Size::Nothing
    } else {
        Size::Units(need.cost)
    }
}

impl WaitersView<'_> {
    /// What a job needs of the gates that a head can hold, in gate order.
    pub(in crate::parts::waiters) fn resources_of(self, job: &Applicant) -> Vec<(Resource, Size)> {
        let cost = |window: &str| Size::Units(job.cost_of(window));
        let of_tenant = self.gates.tenant_needs_of(job);
        let mut needs =
            Vec::from_iter(of_tenant.map(|need| (Resource::bucket(&need.id()), size_of(&need))));
        let amount = job.quota.as_ref().map_or(job.interned.rules.amount, |_| 0);
        // A nested permit ignores holds on slots, because the holder may be waiting for the permit
        // that encloses this one.
        let event_size = match job.borrowed {
            Some(_) => Size::Nothing,
            None => Size::of_amount(amount),
        };
        // Under a `job` limit, only the size tells whether a slot is free. No head keeps such slots.
        let slot_size = match job.quota {
            Some(_) => event_size,
            None => Size::of_amount(amount),
        };
        let needs_event = |event: &&Arc<str>| {
            !job.has_borrowed_event_slot() || self.gates.windows.paused_event(event).is_some()
        };
        if let Some(event) = self.gates.gated_event(&job.interned).filter(needs_event) {
            needs.push((Resource::Event(Arc::clone(event)), event_size));
        }
        for pool in job.pools() {
            // Unless related quotas or nested permits share a tenant's slots, only one queue needs
            // them.
            if let Some((tenant, _)) = job.tenant_slots(pool)
                && (self.gates.header.features().lends_single_slots()
                    || self.gates.definitions.has_relatives(pool))
            {
                needs.push((
                    Resource::TenantSlots(pool, Arc::clone(tenant)),
                    Size::Nothing,
                ));
            }
            needs.push((job.slot_resource(pool), slot_size));
            if self.gates.header.features().schedules_fairly() {
                let without_rates = needs.len();
                needs.extend(
                    job.quota_needs()
                        .filter(|need| need.pool == pool)
                        .filter_map(|need| Some((Resource::Window(need.scope?), size_of(&need)))),
                );
                if needs.len() == without_rates {
                    needs.push((
                        Resource::Window(pool),
                        self.gates
                            .cost_at(job, pool)
                            .map_or(Size::Nothing, Size::Units),
                    ));
                }
            }
        }
        needs.extend(job.interned.shared.iter().filter_map(|it| match it {
            Resource::Bucket(name, _) => Some((self.bucket_of(job, Arc::clone(name)), cost(name))),
            _ => None,
        }));
        needs.extend(self.workers_of(job).map(|it| (it, Size::Nothing)));
        needs
    }

    /// The resource behind the job's worker gate, if it needs a worker.
    fn workers_of(self, job: &Applicant) -> Option<Resource> {
        let targets = || Arc::clone(self.gates.fleet.targets_of(&job.interned));
        let workers = || Resource::Workers(targets(), job.interned.rules.weight);
        let needs_worker = job.interned.spec.executor == Executor::Worker;
        needs_worker.then(|| self.worker_gate_of(job).unwrap_or_else(workers))
    }

    /// The resource behind one of the job's gates.
    pub(super) fn resource_at(self, job: &Applicant, gate: Gate) -> Option<Resource> {
        let scope = match gate {
            Gate::Due => return None,
            Gate::Event => return job.interned.event.clone().map(Resource::Event),
            Gate::TenantSlot => {
                return Some(Resource::TenantSlots(job.pool, job.queue.tenant.clone()?));
            }
            Gate::ParentTenantSlot(pool) => {
                return Some(Resource::TenantSlots(pool, job.queue.tenant.clone()?));
            }
            Gate::Slot => return Some(job.slot_resource(job.pool)),
            Gate::ParentSlot(pool) => return Some(job.slot_resource(pool)),
            Gate::Worker => return self.workers_of(job),
            Gate::Rate(scope) => scope,
        };
        if scope == job.pool && !self.gates.header.features().schedules_fairly() {
            return Some(Resource::Slots(scope));
        }
        if job
            .pools()
            .any(|pool| job.rates_in(pool).any(|shared| shared == scope))
        {
            return Some(Resource::Window(scope));
        }
        Some(self.bucket_of(job, (*self.gates.windows.scope(scope)?.name).into()))
    }

    /// A bucket or a tenant's rate, with the job's count.
    fn bucket_of(self, job: &Applicant, name: Arc<str>) -> Resource {
        let own = job
            .interned
            .bucket_rate(&name)
            .and_then(|rate| self.gates.as_own(rate));
        Resource::Bucket(name, CountClass::of(own))
    }

    pub(in crate::parts::waiters) fn status_at(self, job: &Applicant, gate: Gate) -> Status {
        if let Gate::Rate(number) = gate
            && (self.gates.is_oversized_at(job, number)
                || self.gates.windows.is_whole_tenant(number))
        {
            return Status::Aside(number);
        }
        let resource = self.resource_at(job, gate);
        resource.map_or(Status::Due, |resource| Status::Holds(gate, resource))
    }

    pub(super) fn gate_id(self, gate: Gate) -> Option<GateId> {
        let has_lanes = self.gates.header.features().has_lanes();
        match gate {
            Gate::Slot => Some(GateId::Slot),
            Gate::Worker => Some(GateId::Worker),
            Gate::Event => Some(GateId::Event),
            Gate::Rate(scope) => Some(GateId::Rate(self.gates.windows.scope(scope)?.name.clone())),
            Gate::ParentSlot(pool) => Some(GateId::ParentSlot(pool)),
            // Before lanes, no other queue of the pool competed for a tenant's slots.
            Gate::TenantSlot if has_lanes => Some(GateId::TenantSlot),
            Gate::ParentTenantSlot(pool) if has_lanes => Some(GateId::ParentTenantSlot(pool)),
            Gate::Due | Gate::TenantSlot | Gate::ParentTenantSlot(_) => None,
        }
    }

    pub(super) fn resource_id(self, job: &Applicant, resource: &Resource) -> Option<GateId> {
        match resource {
            Resource::Slots(pool) => self.gate_id(job.slot_gate(*pool)),
            Resource::Workers(..) | Resource::WorkerGate(..) => Some(GateId::Worker),
            Resource::Window(scope) => self.gate_id(Gate::Rate(*scope)),
            Resource::Bucket(name, _) => Some(GateId::Rate((**name).into())),
            Resource::TenantSlots(pool, _) => self.gate_id(job.tenant_slot_gate(*pool)),
            Resource::Event(_) => Some(GateId::Event),
            Resource::Takes(_) | Resource::Flow(_) | Resource::NestedWork => None,
        }
    }
}
