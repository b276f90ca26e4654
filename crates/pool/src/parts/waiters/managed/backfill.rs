//! Backfilling: lets a later job pass a held gate if that cannot delay the holder (S92).
//!
//! The *slack* of a hold is the largest request that leaves the holder enough. Its *spare* capacity
//! is what can pass now: the slack, or less if the gate has less left. The index caches the spare
//! capacity to find the heads that fit. Time changes the slack and refills windows, so a head is
//! checked again before it is evaluated, and a timer fires when the next larger request will fit.
//! No decision depends on the cache.

use crate::model::job::ScopeNumber;
use crate::model::resource::Resource;
use crate::model::scope::Gate;
use crate::model::time::{Instant, Stamp};
use crate::model::window::Opening;
use crate::model::window::meter::{Charge, Meter};
use crate::parts::gates::{Applicant, Gates};
use crate::parts::waiters::WaitersView;
use crate::parts::waiters::managed::index::ManagedHead;
use crate::parts::waiters::managed::keeping::is_long;
use crate::parts::waiters::managed::spare::Size;

impl<'a> WaitersView<'a> {
    /// The first-ranked hold of an earlier head that the job does not pass. A held worker gate needs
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
        let holds = needs.flat_map(|(resource, size)| {
            self.holds_on(&resource)
                .map(move |(holder, gate)| (holder, job.gate_for(gate, &resource), gate, size))
        });
        let blocking = holds.filter_map(|(holder, own_gate, gate, size)| {
            // A job that goes to the front of its queue ends the holds of that queue's head.
            let is_displaced = holder.job.queue == job.queue
                && (job.order < holder.job.order || self.is_passed_over(holder.job.order));
            let blocks = gate != Gate::Worker
                && !is_displaced
                && !(holder.yields_at(gate) && self.gates.is_nested_work(job))
                && holder.rank < *rank.get_or_insert_with(|| self.rank_of(job))
                && Some(size) > self.slack_for(&job.interned, holder, gate, at);
            blocks.then_some((holder, own_gate))
        });
        blocking.min_by_key(|(holder, _)| holder.rank)
    }

    /// The holders of a resource, with the gate as each sees it. At a key, every count class has one.
    fn holds_on(
        self,
        resource: &Resource,
    ) -> impl Iterator<Item = (&'a ManagedHead, Gate)> + use<'a> {
        let managed = &self.waiters.managed;
        let (key, hold) = match resource {
            Resource::Bucket(name, _) => (self.gates.windows.number(name), None),
            _ => (None, managed.lines.hold(resource)),
        };
        let of_key = key.into_iter().flat_map(|key| {
            managed
                .rate_holders(key)
                .map(move |it| (it, Gate::Rate(key)))
        });
        of_key.chain(hold.and_then(|hold| Some((managed.get(hold.holder.job)?, hold.gate))))
    }

    /// The first holder of a rate that a later job of this cost does not pass.
    pub(crate) fn blocking_holder(
        self,
        scope: ScopeNumber,
        cost: u64,
        is_nested_work: bool,
        at: Instant,
    ) -> Option<&'a ManagedHead> {
        let gate = Gate::Rate(scope);
        self.first_holder_without_slack(scope, cost, at, |holder| {
            is_nested_work && holder.yields_at(gate)
        })
    }

    /// `blocking_holder` for a take from a bucket. It ignores a kept key unless it only has to wait for the next
    /// short window, because a stream of takes could otherwise starve the holder.
    pub(crate) fn holder_blocking_take(
        self,
        scope: ScopeNumber,
        cost: u64,
        at: Instant,
    ) -> Option<&'a ManagedHead> {
        let gate = Gate::Rate(scope);
        self.first_holder_without_slack(scope, cost, at, |holder| {
            self.gates.features().orders_holds()
                && holder.yields_at(gate)
                && self.short_window_fits_both(&holder.job, scope, cost, at) != Some(true)
        })
    }

    /// The first holder of a rate that cannot spare `cost`, apart from those that the caller ignores.
    fn first_holder_without_slack(
        self,
        scope: ScopeNumber,
        cost: u64,
        at: Instant,
        is_ignored: impl Fn(&ManagedHead) -> bool,
    ) -> Option<&'a ManagedHead> {
        self.waiters.managed.first_rate_holder(scope, |holder| {
            !is_ignored(holder)
                && Some(Size::Units(cost)) > self.slack(holder, Gate::Rate(scope), at)
        })
    }

    /// Whether the rate is short, and has the capacity for this cost beside the job's.
    fn short_window_fits_both(
        self,
        job: &Applicant,
        scope: ScopeNumber,
        cost: u64,
        at: Instant,
    ) -> Option<bool> {
        let (windows, own) = (
            self.gates.windows,
            self.gates.own_rate(&job.interned, scope),
        );
        let rate = match windows.read(scope, at) {
            Some(open) => open.meter.with_job_count(own).settings,
            None => job.interned.bucket_rate(&windows.scope(scope)?.name)?,
        };
        let rate = rate.under(windows.rate_override_at(scope));
        let needed = self.gates.cost_at(job, scope)?.saturating_add(cost);
        Some(!is_long(rate) && needed <= rate.capacity())
    }

    /// When a rate will have this many units beyond those of its holder, if that keeps it while it waits for
    /// running jobs. `None` unless that is a later time.
    pub(in crate::parts::waiters) fn surplus_at(
        self,
        holder: &ManagedHead,
        scope: ScopeNumber,
        units: u64,
    ) -> Option<Instant> {
        let job = (!holder.awaits_rate()).then_some(&holder.job)?;
        let needed = self.gates.cost_at(job, scope)?.saturating_add(units);
        let paced = self.gates.paced_need(job, scope, self.now());
        let paced = paced.and_then(|mut need| {
            need.cost = need.cost.saturating_add(units);
            self.gates.paced_until(&need, self.now())
        });
        self.later_opening(job, scope, needed, paced)
    }

    /// When the job's window has this many units, but not before `earliest`. `None` unless that is a later time.
    fn later_opening(
        self,
        job: &Applicant,
        scope: ScopeNumber,
        units: u64,
        earliest: Option<Instant>,
    ) -> Option<Instant> {
        let own = self.gates.own_rate(&job.interned, scope);
        let opening = (self.gates.windows).rate_opening(scope, units, own, self.now());
        match opening.not_before(earliest) {
            Opening::At(at) => Some(at),
            Opening::Open | Opening::Never => None,
        }
    }

    /// The largest request that can pass a held gate without delaying the holder.
    pub(in crate::parts::waiters) fn slack(
        self,
        holder: &ManagedHead,
        gate: Gate,
        at: Instant,
    ) -> Option<Size> {
        if !self.gates.header.features().schedules_fairly() {
            return None;
        }
        let job = &holder.job;
        match (gate, holder.status.gate()) {
            (Gate::Rate(scope), awaited) => {
                let starts_at = match awaited {
                    Gate::Rate(awaited) => self.gates.opening_for(job, awaited, at).time(at),
                    // A running job may end at any time, but others may have used the kept rate meanwhile.
                    _ => (self.gates.opening_for(job, scope, at).time(at)).or(Some(at)),
                };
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
            (Gate::TenantSlot | Gate::ParentTenantSlot(_), awaited) if awaited != gate => {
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
        let window = window.with_job_count(self.gates.own_rate(&job.interned, number));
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
        let own = self.gates.own_rate(&job.interned, number);
        if !self.gates.windows.is_rate_open(number, 0, own, now) {
            return Some(Size::Nothing);
        }
        let r#override = self.gates.windows.rate_override_at(number);
        let window = self
            .gates
            .windows
            .read(number, now)
            .map(|it| it.with_job_count(own));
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
        let units = cost + self.gates.reserve_at(job, scope, priority);
        self.later_opening(job, scope, units, paced.max(slowed))
    }
}
