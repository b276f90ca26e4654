//! Forecasts when a job's gates open, assuming that only time passes.
//!
//! Time replenishes rates, which can only open a gate. It also expires overrides, which can open or
//! close one. A gate therefore has at most two [`OpenIntervals`]: one before its override expires
//! and one after. The second is computed by removing the override from a copy of the window.
//!
//! [`Forecast::predict`] follows a job from gate to gate as the scheduler would (S20). Each step
//! advances to a later interval, so there are few steps.
//!
//! An expiring override on a sliding window costs a scan of the starts that still count, at most
//! the rate. Other jobs are not simulated and can change the result in either direction;
//! [`super::contention`] detects those already waiting.

use crate::engine::gates::Blocked;
use crate::model::command::Executor;
use crate::model::job::ScopeNumber;
use crate::model::limits::{Mode, Style};
use crate::model::outcome::Reason;
use crate::model::rate::RateOverride;
use crate::model::scope::{Gate, Scope};
use crate::model::time::{Calendar, Instant, Stamp};
use crate::model::window::Opening;
use crate::model::window::history::History;
use crate::model::window::meter::{Charge, Meter};
use crate::state::Pool;
use crate::state::applicant::Applicant;
use alloc::vec::Vec;

/// The times at which a gate is open.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct OpenIntervals {
    /// When the gate opens under the current settings, if ever.
    first: Option<Instant>,
    /// When the override expires, and when the gate opens after that.
    then: Option<(Instant, Option<Instant>)>,
}

impl OpenIntervals {
    /// A gate that stays open once it opens.
    fn always(first: Option<Instant>) -> OpenIntervals {
        OpenIntervals { first, then: None }
    }

    /// Keeps the gate closed until `from`, or for good if that is `None`.
    fn not_before(self, from: Option<Instant>) -> OpenIntervals {
        let later = |at: Option<Instant>| Some(at?.max(from?));
        OpenIntervals {
            first: later(self.first),
            then: self.then.map(|(ends, after)| (ends, later(after))),
        }
    }

    /// The first open time at or after `from`.
    pub(crate) fn next(&self, from: Instant) -> Option<Instant> {
        let first = self.first.map(|at| at.max(from));
        let Some((ends, after)) = self.then else {
            return first;
        };
        let first = first.filter(|at| *at < ends);
        first.or_else(|| after.map(|at| at.max(from)))
    }

    /// When a waiter is next evaluated: the gate opens, or its override expires and wakes all
    /// waiters (S33).
    pub(crate) fn next_wakeup(&self, from: Instant) -> Option<Instant> {
        let wakes = self.then.map(|(ends, _)| ends);
        let wakes = wakes.filter(|ends| *ends > from);
        self.next(from).into_iter().chain(wakes).min()
    }

    /// The times at which the gate may open or close.
    fn changes(&self) -> impl Iterator<Item = Instant> + use<> {
        let then = self.then.map(|(ends, after)| [Some(ends), after]);
        self.first
            .into_iter()
            .chain(then.into_iter().flatten().flatten())
    }

    pub(crate) fn is_open(&self, at: Instant) -> bool {
        self.next(at) == Some(at)
    }
}

/// The open intervals of a job's gates, in evaluation order (S12).
#[derive(Clone, Debug)]
pub(crate) struct Forecast {
    gates: Vec<(Blocked, OpenIntervals)>,
    /// The gate that an earlier head holds, and when that head is next woken (S64).
    hold: Option<(Blocked, Option<Instant>)>,
    /// The earliest time at which that head may let go before it is woken.
    hold_may_end: Option<Instant>,
    /// The event was deleted, so the next evaluation aborts the job (S10).
    event_is_missing: bool,
}

/// What happens to a job if only time passes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Prediction {
    Starts(Instant),
    Aborted(Instant, Reason),
    /// The job waits indefinitely.
    Waits,
}

impl Forecast {
    pub(crate) fn first_blocked(&self, at: Instant) -> Option<Blocked> {
        let blocked = self.gates.iter().find(|(_, opens)| !opens.is_open(at));
        let hold = self
            .hold
            .filter(|(_, ends)| ends.is_none_or(|ends| at < ends));
        blocked
            .map(|(gate, _)| *gate)
            .or(hold.map(|(gate, _)| gate))
    }

    pub(crate) fn event_is_missing(&self) -> bool {
        self.event_is_missing
    }

    /// A gate that the job does not use is always open.
    pub(crate) fn opens(&self, gate: Gate) -> OpenIntervals {
        let found = self.gates.iter().find(|(blocked, _)| blocked.gate == gate);
        let always = OpenIntervals::always(Some(Instant::EPOCH));
        let opens = found.map_or(always, |(_, opens)| *opens);
        match self.hold {
            Some((held, ends)) if held.gate == gate => opens.not_before(ends),
            _ => opens,
        }
    }

    /// Predicts the result for a head that waits at `gate`. [`Gate::Due`] means that it is
    /// evaluated at `from`.
    pub(crate) fn predict(&self, from: Instant, mut gate: Gate, put_back: bool) -> Prediction {
        let mut at = from;
        loop {
            match self.opens(gate).next_wakeup(at) {
                Some(considered_at) => at = considered_at,
                None => return Prediction::Waits,
            }
            if self.event_is_missing {
                return Prediction::Aborted(at, Reason::EventMissing);
            }
            match self.first_blocked(at) {
                None => return Prediction::Starts(at),
                Some(blocked) if blocked.mode == Some(Mode::Skip) && !put_back => {
                    return Prediction::Aborted(at, Reason::RateLimited);
                }
                Some(blocked) => gate = blocked.gate,
            }
        }
    }

    /// The first time at or after `from` when all gates are open.
    pub(crate) fn all_open(&self, from: Instant) -> Option<Instant> {
        match self.predict(from, Gate::Due, true) {
            Prediction::Starts(at) => Some(at),
            Prediction::Aborted(..) | Prediction::Waits => None,
        }
    }

    /// The first time at which a new job would start or queue, given an empty queue (S16). A
    /// closing gate can cause this too, if the job may wait there and it precedes the gate that
    /// would abort the job.
    pub(crate) fn admits_from(&self, from: Instant, has_queue: bool) -> Option<Instant> {
        if self.event_is_missing {
            return None;
        }
        let changes = self.gates.iter().flat_map(|(_, opens)| opens.changes());
        let mut changes: Vec<Instant> = changes.filter(|at| *at > from).collect();
        changes.push(from);
        changes.sort_unstable();
        changes.into_iter().find(|at| {
            self.first_blocked(*at)
                .is_none_or(|blocked| match blocked.mode {
                    Some(Mode::Skip) => false,
                    Some(Mode::Wait) => true,
                    None => has_queue,
                })
        })
    }
}

impl Pool {
    /// Forecasts a job's gates from `at`, assuming that `starts` jobs in its pool start first.
    pub(crate) fn forecast(
        &self,
        it: &Applicant,
        starts: u32,
        at: Instant,
        calendar: Calendar<'_>,
    ) -> Forecast {
        self.forecast_after(it, it, starts, at, calendar)
    }

    /// [`Pool::forecast`] once `evaluated` has given its settings to the windows of takes (S89).
    pub(crate) fn forecast_after(
        &self,
        evaluated: &Applicant,
        it: &Applicant,
        starts: u32,
        at: Instant,
        calendar: Calendar<'_>,
    ) -> Forecast {
        let buckets = it.interned.rules.buckets.iter();
        // An unused bucket has no window, so it is open.
        let buckets = buckets.filter_map(|bucket| self.index.scope_names.get(&*bucket.name));
        let of_quota = it
            .quota
            .iter()
            .flat_map(|stored| stored.scopes(it.pool).skip(1));
        let rates = [it.pool]
            .into_iter()
            .chain(of_quota)
            .chain(buckets.copied());
        // The pool's rate stands in for a tenant's that has no scope and is too small.
        let of_tenant = self.tenant_needs_of(it).filter_map(|need| {
            let stand_in = need.exceeds_unused_rate().then_some(it.pool);
            need.scope.or(stand_in).map(Gate::Rate)
        });
        let server = (it.interned.terms.executor == Executor::Server).then_some(Gate::Server);
        let gates = [Gate::TenantSlot]
            .into_iter()
            .chain(of_tenant)
            .chain([Gate::Slot]);
        let gates = gates.chain(rates.map(Gate::Rate)).chain(server);
        let opens = |job, gate, starts| self.gate_opens(evaluated, job, gate, starts, at, calendar);
        let holder = self.first_holder(it);
        let hold = holder.map(|holder| {
            let gate = holder.status.gate();
            let ends = opens(&holder.job, gate, 0).next_wakeup(at);
            (self.blocked_at(it, gate), ends)
        });
        Forecast {
            gates: Vec::from_iter(
                gates.map(|gate| (self.blocked_at(it, gate), opens(it, gate, starts))),
            ),
            hold,
            hold_may_end: holder.and_then(|holder| self.may_let_go(&holder.job, at)),
            event_is_missing: self.event_is_missing(&it.interned),
        }
    }

    /// When a holder may give up a gate that is still closed: at its queue timeout (S88), or at any
    /// time if its tenant's other work can close one of that tenant's gates (S84).
    fn may_let_go(&self, holder: &Applicant, at: Instant) -> Option<Instant> {
        let limits = holder.quota.as_ref().map(|it| &it.quota.per_tenant);
        let is_limited = limits.is_some_and(|it| it.max.is_some() || !it.rates.is_empty());
        let has_other_work = holder.queue.tenant.as_ref().is_some_and(|tenant| {
            self.waiting_of(holder.pool, tenant) > 1 || !self.index.delayed.is_empty()
        });
        match is_limited && has_other_work {
            true => Some(at),
            false => self.queue_deadline(holder.number()),
        }
    }

    /// The forecast without the windows that only takes use, if it has any. What those allow depends
    /// on when the job is next evaluated (S89), so only the rest bounds its start.
    pub(crate) fn without_windows_of_takes(
        &self,
        forecast: &Forecast,
        at: Instant,
    ) -> Option<Forecast> {
        let mut loosened: Option<Forecast> = None;
        for (position, (blocked, _)) in forecast.gates.iter().enumerate() {
            if let Gate::Rate(number) = blocked.gate
                && let Some(scope) = self.scopes.get(&number)
                && scope.name.starts_with("rate:")
                && self.window_of_takes(&scope.name).is_some()
            {
                let gates = &mut loosened.get_or_insert_with(|| forecast.clone()).gates;
                gates[position].1 = self.backoff_opens(number, at);
            }
        }
        loosened
    }

    fn gate_opens(
        &self,
        evaluated: &Applicant,
        it: &Applicant,
        gate: Gate,
        starts: u32,
        at: Instant,
        calendar: Calendar<'_>,
    ) -> OpenIntervals {
        match gate {
            Gate::Due => OpenIntervals::always(Some(at)),
            Gate::Slot => self.slot_opens(it, starts, at),
            Gate::TenantSlot => OpenIntervals::always(self.has_tenant_slot(it).then_some(at)),
            Gate::Rate(number) if self.is_quota_window(it, number) => {
                self.quota_rate_opens(it, number, at, calendar)
            }
            Gate::Server => OpenIntervals::always(self.server_for(&it.interned).map(|_| at)),
            Gate::Rate(number) => match self.cost_at(it, number) {
                Some(cost) => {
                    let claimed = self.claimed_rate_opens(evaluated, number, cost, at, calendar);
                    claimed.unwrap_or_else(|| self.rate_opens(number, cost, at, calendar))
                }
                None => self.backoff_opens(number, at),
            },
        }
    }

    /// When a pool's rate gate is open for a job without a rate there.
    fn backoff_opens(&self, number: ScopeNumber, at: Instant) -> OpenIntervals {
        let first = Some(self.backoff_of(number, at).unwrap_or(at));
        let scope = self.scopes.get(&number);
        let ends = scope.and_then(|scope| self.override_ends(scope, at));
        let then = ends.map(|ends| (ends, first.max(Some(ends))));
        OpenIntervals { first, then }
    }

    /// When a gate of a job's quota is open. Its reserve and capacity change with the override.
    fn quota_rate_opens(
        &self,
        it: &Applicant,
        number: ScopeNumber,
        at: Instant,
        calendar: Calendar<'_>,
    ) -> OpenIntervals {
        let first = self.opening_for(it, number, at).time(at);
        let later = match self.need_at(it, number) {
            None => self.backoff_opens(number, at),
            Some(need) => match need.units(RateOverride::default()) {
                Some(units) => self.rate_opens(number, units, at, calendar),
                None => self.backoff_opens(number, at).not_before(None),
            },
        };
        let mut of_tenant = self.tenant_needs_of(it).filter(|_| number == it.pool);
        match of_tenant.any(|need| need.exceeds_unused_rate()) {
            true => OpenIntervals::always(None),
            false => OpenIntervals { first, ..later },
        }
    }

    /// When a bucket that only takes use is open, once it has the job's settings (S89). An override
    /// that expires is ignored.
    fn claimed_rate_opens(
        &self,
        it: &Applicant,
        number: ScopeNumber,
        cost: u64,
        at: Instant,
        calendar: Calendar<'_>,
    ) -> Option<OpenIntervals> {
        let name = &*self.scopes.get(&number)?.name;
        let (_, settings) = it.interned.buckets().find(|(bucket, _)| *bucket == name)?;
        let (_, old) = self.window_of_takes(name)?;
        let sizes = self.named_rate_override(name);
        if old.is_expired(sizes, at, &self.history) || sizes.count.is_some_and(|it| it < cost) {
            return None;
        }
        let stamp = Stamp {
            at,
            boundaries: calendar(at),
        };
        let opening = match old.continued(settings, (sizes, sizes), &stamp, &self.history) {
            Some(window) => window.opening(cost, sizes, at, &self.history),
            None => {
                let used = Charge {
                    job: None,
                    settings,
                    cost: old.used(sizes, at, &self.history),
                };
                let (mut window, mut history) =
                    (Meter::open(0, &used, sizes, &stamp), History::default());
                window.charge(&used, sizes, (&stamp, self.features()), &mut history);
                window.opening(cost, sizes, at, &history)
            }
        };
        Some(OpenIntervals::always(
            opening.not_before(self.backoff_of(number, at)).time(at),
        ))
    }

    /// Turns a forecast into a lower bound. A job that starts during an override can change the
    /// window's settings (S26), so the gate may open as soon as the override expires.
    pub(crate) fn optimistic(&self, forecast: &Forecast) -> Forecast {
        let mut loosened = forecast.clone();
        if let Some((_, ends)) = &mut loosened.hold {
            *ends = (*ends).into_iter().chain(forecast.hold_may_end).min();
        }
        for (blocked, opens) in &mut loosened.gates {
            let Gate::Rate(number) = blocked.gate else {
                continue;
            };
            let window = self.scopes.get(&number).and_then(|it| it.window.as_ref());
            let is_fixed = window.is_some_and(|it| it.settings.style == Style::Fixed);
            if let (Some(first), Some((ends, Some(after)))) = (opens.first, &mut opens.then)
                && first < *ends
                && !is_fixed
            {
                *after = self.backoff_of(number, *ends).unwrap_or(*ends);
            }
        }
        loosened
    }

    /// When the job's pool has a slot for it.
    fn slot_opens(&self, it: &Applicant, starts: u32, at: Instant) -> OpenIntervals {
        let Some(scope) = self.scopes.get(&it.pool) else {
            return OpenIntervals::always(Some(at));
        };
        let running = u64::from(scope.running.saturating_add(starts));
        let has_room = |overridden| it.slots(overridden).is_none_or(|slots| running < slots);
        let ends = scope.sizes.as_ref().and_then(|sizes| sizes.expires_at);
        let ends = ends.map(|ends| ends.max(at));
        OpenIntervals {
            first: has_room(scope.sizes.as_ref().and_then(|it| it.amount)).then_some(at),
            then: ends.map(|ends| (ends, has_room(None).then_some(ends))),
        }
    }

    /// When a rate allows a start of this cost.
    pub(crate) fn rate_opens(
        &self,
        number: ScopeNumber,
        cost: u64,
        at: Instant,
        calendar: Calendar<'_>,
    ) -> OpenIntervals {
        let Some(scope) = self.scopes.get(&number) else {
            return OpenIntervals::always(Some(at));
        };
        let first = self.rate_opening(number, cost, at).time(at);
        let then = self.override_ends(scope, at).map(|ends| {
            let window = self.window_without_override(number, ends, calendar);
            let opening = window.map_or(Opening::Open, |window| {
                window.opening(cost, RateOverride::default(), ends, &self.history)
            });
            (
                ends,
                opening.not_before(self.backoff_of(number, ends)).time(ends),
            )
        });
        OpenIntervals { first, then }
    }

    /// When the scope's override expires, no earlier than `at`.
    pub(super) fn override_ends(&self, scope: &Scope, at: Instant) -> Option<Instant> {
        let sizes = scope.sizes.as_ref()?;
        Some(sizes.expires_at?.max(at))
    }

    /// The window just after its override expires, or `None` if it has expired too (S33, S36).
    pub(super) fn window_without_override(
        &self,
        number: ScopeNumber,
        ends: Instant,
        calendar: Calendar<'_>,
    ) -> Option<Meter> {
        let stamp = Stamp {
            at: ends,
            boundaries: calendar(ends),
        };
        let scope = self.scopes.get(&number)?;
        let (before, after) = (self.rate_override(number, scope), RateOverride::default());
        let mut window = self.live_window(number, scope, ends)?;
        let stamp = self.stamp_for(&scope.name, after, stamp);
        window.reconfigure(window.settings, before, after, &stamp, &self.history);
        (!window.is_expired(after, ends, &self.history)).then_some(window)
    }
}
