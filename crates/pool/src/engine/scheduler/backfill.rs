//! Lets a later job pass a held gate if that cannot delay the holder (S92).
//!
//! The *slack* of a hold is the largest size that leaves the holder enough. Its *spare* is what can
//! pass now: the slack, or less if the gate has less left. The index caches each spare to find the
//! heads that fit. Time lowers a slack and refills a window, so a head is checked again before it is
//! evaluated, and a timer fires when the next size comes to fit. No decision depends on the cache.

use crate::model::job::{JobNumber, ScopeNumber};
use crate::model::queue::Rank;
use crate::model::scope::Gate;
use crate::model::time::{Instant, Stamp};
use crate::model::window::Opening;
use crate::model::window::meter::{Charge, Meter};
use crate::state::Pool;
use crate::state::applicant::Applicant;
use crate::state::index::managed::ManagedHead;
use crate::state::index::resource::{Hold, Resource, Size, Spare};
use alloc::vec::Vec;

/// Stands for all negative priorities, which leave the same reserve (S85).
const LOW: i8 = -1;

impl Pool {
    /// The first-ranked hold of an earlier head that the job does not pass. A held server gate needs
    /// no check, since it has no capacity for this job either.
    pub(crate) fn blocking_hold(
        &self,
        it: &Applicant,
        at: Instant,
    ) -> Option<(&ManagedHead, Gate)> {
        let managed = &self.index.managed;
        if !managed.lines.has_holders() {
            return None;
        }
        let mut rank = None;
        let needs = self.resources_of(it).into_iter();
        let blocking = needs.filter_map(|(resource, size)| {
            let hold = managed.lines.hold(&resource)?;
            let holder = managed.get(hold.holder.job)?;
            // A job that goes to the front of its queue ends the holds of that queue's head.
            let is_displaced = holder.job.queue == it.queue && it.order < holder.job.order;
            let blocks = hold.gate != Gate::Server
                && !is_displaced
                && holder.rank < *rank.get_or_insert_with(|| self.rank_of(it))
                && !self.passes_hold(hold, size, at);
            blocks.then_some((holder, hold.gate))
        });
        blocking.min_by_key(|(holder, _)| holder.rank)
    }

    fn passes_hold(&self, hold: &Hold, size: Size, at: Instant) -> bool {
        let holder = self.index.managed.get(hold.holder.job);
        holder.is_none_or(|holder| Some(size) <= self.slack(holder, hold.gate, at))
    }

    /// The head that holds a rate, unless a later job of this cost passes it.
    pub(crate) fn blocking_holder(
        &self,
        scope: ScopeNumber,
        cost: u64,
        at: Instant,
    ) -> Option<&ManagedHead> {
        let holder = self.index.managed.rate_holder(scope)?;
        (Some(Size::Units(cost)) > self.slack(holder, Gate::Rate(scope), at)).then_some(holder)
    }

    /// The largest size that does not delay the holder at a gate that it holds.
    fn slack(&self, holder: &ManagedHead, gate: Gate, at: Instant) -> Option<Size> {
        if !self.features().schedules_fairly() {
            return None;
        }
        let it = &holder.job;
        match (gate, holder.status.gate()) {
            (Gate::Rate(scope), Gate::Rate(awaited)) => {
                let starts_at = self.opening_for(it, awaited, at).time(at);
                let units = starts_at.map_or(Some(0), |to| self.rate_slack(it, scope, at, to));
                Some(units.map_or(Size::ANY, Size::Units))
            }
            (Gate::Slot, _) => {
                let (slots, running) = (self.slots_in_pool(it, it.priority()), self.running_in(it));
                let has_two = slots.is_none_or(|slots| u64::from(running) + 1 < slots);
                has_two.then_some(Size::ANY)
            }
            _ => None,
        }
    }

    /// The units that can be charged at `at` and still leave the job what it needs at `starts_at`.
    /// `None` means any number.
    fn rate_slack(
        &self,
        it: &Applicant,
        number: ScopeNumber,
        at: Instant,
        starts_at: Instant,
    ) -> Option<u64> {
        let (scope, needed) = (self.scopes.get(&number)?, self.cost_at(it, number)?);
        let sizes = self.rate_override(number, scope);
        let window = self.live_window(number, scope, at).or_else(|| {
            let of_quota = self.need_at(it, number).map(|need| need.rate.settings());
            let first = Charge {
                job: None,
                settings: of_quota.or_else(|| it.interned.rate_at(&scope.name))?,
                cost: 0,
            };
            let boundaries = self.header.stamp.boundaries;
            let stamp = self.stamp_for(&scope.name, sizes, Stamp { at, boundaries });
            Some(Meter::open(0, &first, sizes, &stamp))
        })?;
        window.slack(needed, sizes, (at, starts_at), &self.history)
    }

    /// The largest size for which a gate of the holder is open now, at some priority.
    fn room(&self, it: &Applicant, gate: Gate, priority: i8) -> Option<Size> {
        let now = self.now();
        let Gate::Rate(number) = gate else {
            let running = self.running_in(it);
            let scope = self.scopes.get(&it.pool)?;
            // Without a quota or an override, each job has a limit of its own.
            if it.quota.is_none() && scope.amount_in_force(0).is_none() {
                return Some(Size::of_amount(running + 1));
            }
            let slots = self.slots_in_pool(it, priority);
            return slots
                .is_none_or(|it| u64::from(running) < it)
                .then_some(Size::ANY);
        };
        if self.backs_off(gate) {
            return None;
        }
        if !self.is_rate_open(number, 0, now) {
            return Some(Size::Nothing);
        }
        let scope = self.scopes.get(&number)?;
        let sizes = self.rate_override(number, scope);
        let window = self.live_window(number, scope, now);
        let used = window.map_or(0, |it| it.used(sizes, now, &self.history));
        let capacity = match (self.need_at(it, number), window) {
            (Some(need), _) => need.rate.settings().under(sizes).capacity(),
            (None, Some(window)) if used > 0 => window.settings.under(sizes).capacity(),
            // An unused window admits any cost that its override allows (S62).
            (None, _) => sizes.count.unwrap_or(u64::MAX),
        };
        let left = capacity.checked_sub(used + self.reserve_at(it, number, priority));
        Some(left.map_or(Size::Nothing, Size::Units))
    }

    /// The reserve that work of this priority leaves in one of the job's windows (S85).
    fn reserve_at(&self, it: &Applicant, scope: ScopeNumber, priority: i8) -> u64 {
        self.need_at(it, scope).map_or(0, |need| {
            let sizes = self.named_rate_override(&need.window);
            need.at_priority(priority).reserve(sizes)
        })
    }

    /// The first due head that no earlier head holds back.
    pub(super) fn next_managed(&mut self) -> Option<Rank> {
        loop {
            let head = self.index.managed.lines.next()?;
            if !self.is_held_back(head) {
                return Some(head);
            }
        }
    }

    /// Whether a due head is held back, by spares that are up to date.
    pub(super) fn is_held_back(&mut self, head: Rank) -> bool {
        let holds = self.index.managed.lines.holds_ahead(head);
        let mut holders: Vec<JobNumber> = holds.map(|(.., hold)| hold.holder.job).collect();
        if holders.is_empty() {
            return false;
        }
        holders.dedup();
        for holder in holders {
            self.update_spares(holder);
        }
        self.index.managed.lines.held_back_by(head).is_some()
    }

    pub(crate) fn update_stale_spares(&mut self) {
        while let Some(holder) = self.index.managed.lines.stale.pop_first() {
            self.update_spares(holder);
            // The slack of a kept rate grows when the awaited gate opens later than it would have.
            let kept = self.index.managed.get(holder).map(|it| it.kept.clone());
            for (gate, _) in kept.into_iter().flatten() {
                if let Gate::Rate(scope) = gate {
                    self.refresh_deadlines(scope);
                }
            }
        }
    }

    /// Computes the spares of a head's holds, and when one may next let another head through.
    fn update_spares(&mut self, job: JobNumber) {
        let head = self.index.managed.get(job);
        let Some(head) = head.filter(|_| self.features().schedules_fairly()) else {
            return;
        };
        let (mut spares, mut times) = (Vec::new(), Vec::new());
        for (gate, resource) in head.holds() {
            let slack = self.slack(head, gate, self.now());
            let spare =
                |priority| slack.and_then(|_| slack.min(self.room(&head.job, gate, priority)));
            let (normal, low) = (spare(0), spare(LOW));
            if let Gate::Rate(scope) = gate {
                for (priority, spare) in [(0, normal), (LOW, low)] {
                    let next = self
                        .index
                        .managed
                        .lines
                        .next_size(resource, priority < 0, spare);
                    let next = next.filter(|size| Some(*size) <= slack);
                    times.extend(next.and_then(|it| self.fits_at(&head.job, scope, it, priority)));
                }
                // The next window may have other settings, and so more slack.
                let known = self
                    .index
                    .scopes
                    .get(&scope)
                    .filter(|_| gate != head.status.gate());
                times.extend(known.and_then(|it| it.expiry).filter(|at| *at > self.now()));
            }
            spares.push((resource.clone(), Spare { normal, low }));
        }
        let managed = &mut self.index.managed;
        managed.set_next_fit(job, times.into_iter().min());
        for (resource, spare) in spares {
            managed.lines.set_spare(&resource, spare);
        }
    }

    /// When one of the job's windows opens for another head of this size and priority.
    fn fits_at(
        &self,
        it: &Applicant,
        scope: ScopeNumber,
        size: Size,
        priority: i8,
    ) -> Option<Instant> {
        let Size::Units(cost) = size else {
            return self.backoff_of(scope, self.now());
        };
        match self.rate_opening(
            scope,
            cost + self.reserve_at(it, scope, priority),
            self.now(),
        ) {
            Opening::At(at) => Some(at),
            Opening::Open | Opening::Never => None,
        }
    }

    /// What a job needs of the gates that a head can hold, in gate order.
    pub(crate) fn resources_of(&self, it: &Applicant) -> Vec<(Resource, Size)> {
        let cost = |window: &str| Size::Units(it.cost_of(window));
        let of_tenant = self.tenant_needs_of(it);
        let mut needs = Vec::from_iter(of_tenant.map(|need| {
            (
                Resource::Bucket((*need.window).into()),
                Size::Units(need.cost),
            )
        }));
        let amount = it.quota.as_ref().map_or(it.interned.rules.amount, |_| 0);
        needs.push((it.slot_resource(), Size::of_amount(amount)));
        if self.features().schedules_fairly() {
            let without_rates = needs.len();
            needs.extend(
                it.quota_needs().filter_map(|need| {
                    Some((Resource::Window(need.scope?), Size::Units(need.cost)))
                }),
            );
            if needs.len() == without_rates {
                let size = self.cost_at(it, it.pool).map_or(Size::Nothing, Size::Units);
                needs.push((Resource::Window(it.pool), size));
            }
        }
        needs.extend(it.interned.shared.iter().map(|resource| match resource {
            Resource::Bucket(name) => (resource.clone(), cost(name)),
            _ => (resource.clone(), Size::Nothing),
        }));
        needs
    }

    /// The resource behind one of the job's gates.
    pub(super) fn resource_at(&self, it: &Applicant, gate: Gate) -> Option<Resource> {
        let scope = match gate {
            Gate::Due => return None,
            Gate::TenantSlot => {
                return Some(Resource::TenantSlots(it.pool, it.queue.tenant.clone()?));
            }
            Gate::Slot => return Some(it.slot_resource()),
            Gate::Server => return it.interned.shared.last().cloned(),
            Gate::Rate(scope) => scope,
        };
        if scope == it.pool && !self.features().schedules_fairly() {
            return Some(Resource::Slots(scope));
        }
        if scope == it.pool || it.quota_needs().any(|need| need.scope == Some(scope)) {
            return Some(Resource::Window(scope));
        }
        Some(Resource::Bucket((*self.scopes.get(&scope)?.name).into()))
    }
}
