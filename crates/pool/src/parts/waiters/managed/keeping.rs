//! Chooses the gates that a blocked head keeps, so that it does not starve between them (S93, S193).
//!
//! A head acquires its gates in the order of `Stage`, and keeps only those before the one that it waits for.
//! The limits of its own tenant and keys come first, and long rates precede slots and workers. Nothing that
//! other work could use is therefore idle while a head waits for a month's budget.

use alloc::vec::Vec;

use crate::model::job::ScopeNumber;
use crate::model::queue::{GateId, HeadGates, Rank};
use crate::model::rate::Rate;
use crate::model::resource::Resource;
use crate::model::scope::Gate;
use crate::parts::gates::Applicant;
use crate::parts::waiters::WaitersView;
use crate::parts::waiters::managed::index::yields_to_nested_work;

/// The longest window for which a head may leave a slot or a worker idle. Part of the format.
const SHORT_WINDOW_S_MAX: u32 = 60;

/// The position of a gate in the order of acquisition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Stage {
    TenantRate,
    TenantSlot,
    LongKey,
    ShortKey,
    /// The rate of a `job` limit, or a long shared rate of a quota.
    PoolRate,
    Worker,
    Event,
    /// All heads acquire the slots of several quotas in the same order.
    Slot(ScopeNumber),
    ShortQuotaRate,
}

impl Stage {
    /// Whether a head may keep a gate of this stage while it waits for one of `awaited`.
    fn precedes(self, awaited: Stage) -> bool {
        match (self, awaited) {
            // The tenant's other work would stop for the whole window.
            (Stage::TenantSlot, Stage::TenantSlot | Stage::LongKey | Stage::PoolRate) => false,
            // Rates of one stage keep each other.
            _ => self <= awaited,
        }
    }
}

pub(super) fn is_long(rate: Rate) -> bool {
    rate.window_s > SHORT_WINDOW_S_MAX
}

impl WaitersView<'_> {
    pub(super) fn stage_of(self, job: &Applicant, resource: &Resource) -> Stage {
        match resource {
            Resource::Bucket(name, _) => {
                let key = job.interned.bucket_rate(name);
                let r#override = || self.gates.windows.named_rate_override(name);
                match key.map(|rate| rate.under(r#override())) {
                    None => Stage::TenantRate,
                    Some(rate) if is_long(rate) => Stage::LongKey,
                    Some(_) => Stage::ShortKey,
                }
            }
            Resource::Window(scope) => {
                let need = self.gates.need_at(job, *scope);
                let is_long = need.is_some_and(|need| is_long(self.gates.rate_in_effect(&need)));
                if is_long || job.quota.is_none() {
                    Stage::PoolRate
                } else {
                    Stage::ShortQuotaRate
                }
            }
            Resource::TenantSlots(..) => Stage::TenantSlot,
            Resource::Workers(..) | Resource::WorkerGate(..) => Stage::Worker,
            Resource::Slots(pool) | Resource::Takes(pool) => Stage::Slot(*pool),
            // Nobody holds or awaits the last two.
            Resource::Event(_) | Resource::Flow(_) | Resource::NestedWork => Stage::Event,
        }
    }

    /// The resources that a head keeps while it waits for `gate`.
    pub(super) fn resources_to_keep(
        self,
        job: &Applicant,
        rank: Rank,
        gate: Gate,
    ) -> Vec<Resource> {
        let stored = self.waiters.tables.head_gates.get(&rank.job);
        let Some((HeadGates { cleared, .. }, awaited_id)) = stored.zip(self.gate_id(gate)) else {
            return Vec::new();
        };
        let has_stages = self.gates.features().orders_holds();
        // A reservation is made again after each change of its worker, which clears that gate.
        let is_blocked_again = cleared.contains(&awaited_id)
            && (cleared.last() != Some(&awaited_id) || has_stages && gate == Gate::Worker);
        let is_stopped = self.gates.is_stopped(job, gate)
            || has_stages && gate == Gate::Worker && self.lacks_usable_worker(job);
        let may_keep_any = (is_blocked_again || has_stages) && !is_stopped;
        let Some(awaited) = self.resource_at(job, gate).filter(|_| may_keep_any) else {
            return Vec::new();
        };
        let awaited_stage = self.stage_of(job, &awaited);
        let may_keep = |resource: &Resource, id: &GateId| {
            if !has_stages {
                return precedes_before_format_7(job, id, gate);
            }
            let stage = self.stage_of(job, resource);
            // Losing one of these once can cost a month.
            let is_kept_at_once = matches!(stage, Stage::TenantRate | Stage::LongKey)
                && !matches!(gate, Gate::Rate(_));
            stage.precedes(awaited_stage) && (is_blocked_again || is_kept_at_once)
        };
        let is_free = |resource: &Resource| {
            let managed = &self.waiters.managed;
            let holder = managed.holder(resource).and_then(|it| managed.get(it.job));
            resource.is_workers()
                || holder.is_none_or(|holder| {
                    let would_yield = self.gates.is_nested_work(&holder.job)
                        && yields_to_nested_work(job, resource, (gate, &awaited));
                    holder.rank > rank && !would_yield
                })
        };
        let resources = self.resources_of(job).into_iter().map(|(it, _)| it);
        let resources = resources.filter(|resource| {
            let id = self.resource_id(job, resource);
            id.is_some_and(|id| {
                id != awaited_id && cleared.contains(&id) && may_keep(resource, &id)
            })
        });
        resources.filter(is_free).collect()
    }
}

/// Formats 3 to 6 acquire gates in the order worker, slots, rates.
fn precedes_before_format_7(job: &Applicant, kept: &GateId, awaited: Gate) -> bool {
    // A tenant with a `max` of 0 is paused, and its head would keep the worker idle for good.
    let awaits_own_slot = job.tenant_max_at(awaited) > Some(0) || awaited == Gate::Event;
    match (awaited.slots_of(job.pool), kept) {
        (None, GateId::Worker) if awaits_own_slot => true,
        (None, _) => matches!(awaited, Gate::Rate(_)),
        (Some(pool), GateId::Slot) => job.pool < pool,
        (Some(pool), GateId::ParentSlot(kept)) => *kept < pool,
        (Some(_), _) => matches!(kept, GateId::Worker | GateId::Event),
    }
}
