//! Backfilling: lets a later job pass a held gate if that cannot delay the holder (S92).
//!
//! The *slack* of a hold is the largest request that leaves the holder enough. Its *spare* capacity
//! is what can pass now: the slack, or less if the gate has less left. The index caches the spare
//! capacity to find the heads that fit. Time lowers the slack and refills windows, so a head is
//! checked again before it is evaluated, and a timer fires when the next larger request will fit.
//! No decision depends on the cache.

use crate::model::job::ScopeNumber;
use crate::model::scope::Gate;
use crate::model::time::{Instant, Stamp};
use crate::model::window::Opening;
use crate::model::window::meter::{Charge, Meter};
use crate::parts::gates::{Applicant, Gates};
use crate::parts::waiters::WaitersView;
use crate::parts::waiters::managed::index::ManagedHead;
use crate::parts::waiters::managed::spare::{Hold, Size};

impl<'a> WaitersView<'a> {
    /// The first-ranked hold of an earlier head that the job does not pass. A held server gate needs
    /// no check, since it has no capacity for this job either.
    pub(crate) fn blocking_hold(
        self,
        job: &Applicant,
        at: Instant,
    ) -> Option<(&'a ManagedHead, Gate)> {
        let managed = &self.waiters.managed;
        if !managed.lines.has_holders() {
            return None;
        }
        let mut rank = None;
        let needs = self.resources_of(job).into_iter();
        let blocking = needs.filter_map(|(resource, size)| {
            let hold = managed.lines.hold(&resource)?;
            let holder = managed.get(hold.holder.job)?;
            // A job that goes to the front of its queue ends the holds of that queue's head.
            let is_displaced = holder.job.queue == job.queue
                && (job.order < holder.job.order || self.is_passed_over(holder.job.order));
            let blocks = hold.gate != Gate::Server
                && !is_displaced
                && holder.rank < *rank.get_or_insert_with(|| self.rank_of(job))
                && !self.passes_hold(hold, size, at);
            blocks.then_some((holder, job.gate_for(hold.gate, &resource)))
        });
        blocking.min_by_key(|(holder, _)| holder.rank)
    }

    fn passes_hold(self, hold: &Hold, size: Size, at: Instant) -> bool {
        let holder = self.waiters.managed.get(hold.holder.job);
        holder.is_none_or(|holder| Some(size) <= self.slack(holder, hold.gate, at))
    }

    /// The head that holds a rate, unless a later job of this cost passes it.
    pub(crate) fn blocking_holder(
        self,
        scope: ScopeNumber,
        cost: u64,
        at: Instant,
    ) -> Option<&'a ManagedHead> {
        let holder = self.waiters.managed.rate_holder(scope)?;
        (Some(Size::Units(cost)) > self.slack(holder, Gate::Rate(scope), at)).then_some(holder)
    }

    /// The largest request that can pass a held gate without delaying the holder.
    pub(super) fn slack(self, holder: &ManagedHead, gate: Gate, at: Instant) -> Option<Size> {
        if !self.gates.header.features().schedules_fairly() {
            return None;
        }
        let job = &holder.job;
        match (gate, holder.status.gate()) {
            (Gate::Rate(scope), Gate::Rate(awaited)) => {
                let starts_at = self.gates.opening_for(job, awaited, at).time(at);
                let units = starts_at.map_or(Some(0), |to| {
                    let paced = self.gates.paced_need(job, scope, at).and_then(|need| {
                        Some(self.gates.pace_credit(&need, to)?.saturating_sub(need.cost))
                    });
                    self.rate_slack(job, scope, at, to)
                        .into_iter()
                        .chain(paced)
                        .min()
                });
                Some(units.map_or(Size::ANY, Size::Units))
            }
            (Gate::Slot | Gate::ParentSlot(_), _) => {
                let pool = gate.slots_of(job.pool)?;
                let (slots, running) = (
                    self.gates.slots_in(job, pool, job.priority()),
                    self.gates.running_in(pool),
                );
                let has_two = slots.is_none_or(|slots| u64::from(running) + 1 < slots);
                Some(if has_two { Size::ANY } else { Size::Nothing })
            }
            (Gate::Event, _) => {
                let has_two = self.gates.event_has_slots(job, 2);
                Some(if has_two { Size::ANY } else { Size::Nothing })
            }
            (Gate::TenantSlot | Gate::ParentTenantSlot(_), Gate::Rate(_)) => {
                let (tenant, pool) = (job.queue.tenant.as_ref(), gate.tenant_slots_of(job.pool)?);
                let running = self.gates.slots_of(pool, tenant);
                let has_two = job.tenant_max_at(gate).is_none_or(|max| running + 1 < max);
                has_two.then_some(Size::ANY)
            }
            _ => None,
        }
    }

    /// The units that can be charged at `at` and still leave the job what it needs at `starts_at`.
    /// `None` means any number.
    fn rate_slack(
        self,
        job: &Applicant,
        number: ScopeNumber,
        at: Instant,
        starts_at: Instant,
    ) -> Option<u64> {
        let Gates {
            windows,
            definitions,
            header,
            ..
        } = self.gates;
        let (scope, needed) = (windows.scope(number)?, self.gates.cost_at(job, number)?);
        let r#override = windows.rate_override(number, scope);
        let window = windows.live_window(number, scope, at).or_else(|| {
            let of_quota = self.gates.need_at(job, number).map(|it| it.rate.settings());
            let first = Charge {
                job: None,
                settings: of_quota.or_else(|| job.interned.rate_at(&scope.name))?,
                cost: 0,
            };
            let stamp = Stamp { at, ..header.stamp };
            let stamp = definitions.stamp_for(&scope.name, r#override, stamp);
            Some(Meter::open(0, &first, r#override, &stamp))
        })?;
        window.slack(needed, r#override, (at, starts_at), windows.history())
    }

    /// The largest request of this priority that one of the holder's gates has capacity for now.
    pub(super) fn room(self, job: &Applicant, gate: Gate, priority: i8) -> Option<Size> {
        let now = self.now();
        if gate == Gate::Event {
            return self.gates.is_event_open(job, now).then_some(Size::ANY);
        }
        if let Some(pool) = gate.tenant_slots_of(job.pool) {
            return self.gates.has_tenant_slot(job, pool).then_some(Size::ANY);
        }
        let Gate::Rate(number) = gate else {
            let pool = gate.slots_of(job.pool)?;
            let running = self.gates.running_in(pool);
            let scope = self.gates.windows.scope(pool)?;
            // Without a quota or an override, each job has a limit of its own.
            if job.quota.is_none() && scope.amount_in_force(0).is_none() {
                return Some(Size::of_amount(running + 1));
            }
            let slots = self.gates.slots_in(job, pool, priority);
            return slots
                .is_none_or(|it| u64::from(running) < it)
                .then_some(Size::ANY);
        };
        if self.gates.is_suspended(gate) || self.gates.slowed_until(number, priority, now).is_some()
        {
            return None;
        }
        if !self.gates.windows.is_rate_open(number, 0, now) {
            return Some(Size::Nothing);
        }
        let r#override = self.gates.windows.rate_override_at(number);
        let window = self.gates.windows.read(number, now);
        let used = window.as_ref().map_or(0, |it| it.used(now));
        let capacity = match (self.gates.need_at(job, number), window) {
            (Some(need), _) => need.rate.settings().under(r#override).capacity(),
            (None, Some(it)) if used > 0 => it.meter.settings.under(r#override).capacity(),
            // An unused window admits any cost, even above its capacity, up to an override's count
            // (S62).
            (None, _) => r#override.count.unwrap_or(u64::MAX),
        };
        let left = capacity.checked_sub(used + self.gates.reserve_at(job, number, priority));
        let credit = self
            .gates
            .paced_need(job, number, now)
            .and_then(|need| self.gates.pace_credit(&need.at_priority(priority), now));
        Some(left.map_or(Size::Nothing, |left| {
            Size::Units(credit.unwrap_or(left).min(left))
        }))
    }

    /// When one of the job's windows opens for another head of this size and priority.
    pub(super) fn fits_at(
        self,
        job: &Applicant,
        scope: ScopeNumber,
        size: Size,
        priority: i8,
    ) -> Option<Instant> {
        let now = self.now();
        let slowed = self.gates.slowed_until(scope, priority, now);
        let Size::Units(cost) = size else {
            let until = self.gates.windows.suspended_until(scope, now).max(slowed);
            return until.filter(|until| *until != Instant::FOREVER);
        };
        let paced = self.gates.paced_need(job, scope, now).and_then(|mut need| {
            need.cost = cost;
            self.gates.paced_until(&need.at_priority(priority), now)
        });
        let opening = self.gates.windows.rate_opening(
            scope,
            cost + self.gates.reserve_at(job, scope, priority),
            now,
        );
        match opening.not_before(paced.max(slowed)) {
            Opening::At(at) => Some(at),
            Opening::Open | Opening::Never => None,
        }
    }
}
