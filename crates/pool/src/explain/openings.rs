//! Computes when each gate of a job is open, for its [`Forecast`].
//!
//! The interval after an override expires comes from a copy of the window without the override. On a
//! sliding window, that costs a scan of the starts that still count, at most the rate.

use alloc::vec::Vec;

use crate::explain::contention::Contention;
use crate::explain::forecast::{Forecast, OpenIntervals};
use crate::model::command::Executor;
use crate::model::id::ScopeId;
use crate::model::job::ScopeNumber;
use crate::model::limits::Style;
use crate::model::pause::Pause;
use crate::model::queue_order::is_promoted;
use crate::model::rate::{Rate, RateOverride};
use crate::model::scope::Gate;
use crate::model::time::{Calendar, Instant, Stamp};
use crate::model::window::Opening;
use crate::model::window::history::History;
use crate::model::window::meter::{Charge, Meter};
use crate::parts::gates::{Applicant, Gates};
use crate::parts::waiters::{Waiters, WaitersView};
use crate::parts::windows::OverriddenLimit;

/// Computes when the gates of one job are open.
#[derive(Clone, Copy)]
pub(super) struct Forecaster<'a> {
    pub(super) gates: Gates<'a>,
    waiters: &'a Waiters,
}

impl<'a> Forecaster<'a> {
    pub(super) fn new(view: WaitersView<'a>) -> Self {
        Self {
            gates: view.gates,
            waiters: view.waiters,
        }
    }

    fn waiters_view(self) -> WaitersView<'a> {
        WaitersView {
            waiters: self.waiters,
            gates: self.gates,
        }
    }

    fn contention(self) -> Contention<'a> {
        Contention::new(self.waiters_view())
    }

    /// Forecasts a job's gates from `at`, assuming that `starts` jobs in its pool start first.
    pub(super) fn forecast(
        self,
        job: &Applicant,
        starts: u32,
        at: Instant,
        calendar: Calendar<'_>,
    ) -> Forecast {
        self.forecast_after(job, job, starts, at, calendar)
    }

    /// [`Self::forecast`], assuming that the buckets which only takes have used get the settings of
    /// the job `evaluated` (S89).
    pub(super) fn forecast_after(
        self,
        evaluated: &Applicant,
        applicant: &Applicant,
        starts: u32,
        at: Instant,
        calendar: Calendar<'_>,
    ) -> Forecast {
        // Each pool's slot precedes its rates.
        let shared = self.gates.shared_rates_of(applicant).flat_map(|scope| {
            let slot = applicant
                .pools()
                .find(|pool| *pool == scope)
                .map(|pool| applicant.slot_gate(pool));
            slot.into_iter().chain([Gate::Rate(scope)])
        });

        // A tenant's unused rate has no gate. If the cost exceeds that rate, use the pool's gate
        // instead.
        let of_tenant = self.gates.tenant_needs_of(applicant).filter_map(|need| {
            let stand_in = need.exceeds_unused_rate().then_some(applicant.pool);
            need.scope.or(stand_in).map(Gate::Rate)
        });
        let worker = (applicant.interned.spec.executor == Executor::Worker).then_some(Gate::Worker);
        let event = self
            .gates
            .gated_event(&applicant.interned)
            .map(|_| Gate::Event);
        let gates = event
            .into_iter()
            .chain(
                applicant
                    .pools()
                    .map(|pool| applicant.tenant_slot_gate(pool)),
            )
            .chain(self.gates.tenant_backoffs(applicant, at).map(Gate::Rate))
            .chain(of_tenant);
        let gates = gates.chain(shared).chain(worker);
        let opens = |job: &Applicant, gate, starts| {
            self.gate_opens(evaluated, job, gate, starts, at, calendar)
        };
        let holder = self.waiters_view().blocking_hold(applicant, at);
        let hold = holder.map(|(holder, held)| {
            let ends = opens(&holder.job, holder.status.gate(), 0).next_wakeup(at);
            (self.gates.blocked_at(applicant, held), ends)
        });
        let delayed = || {
            let key = self.waiters_view().key_of_delayed_waiter(applicant, at)?;
            let first = self.waiters_view().delayed_waiter(applicant, key, at)?;
            let ends = opens(&self.gates.applicant(first)?, Gate::Rate(key), 0).next_wakeup(at);
            Some((self.gates.blocked_at(applicant, Gate::Rate(key)), ends))
        };
        let hold = hold.or_else(delayed);
        let gates = Vec::from_iter(gates.map(|gate| {
            (
                self.gates.blocked_at(applicant, gate),
                opens(applicant, gate, starts),
            )
        }));
        let features = self.gates.features();
        let backoffs = gates.iter().filter_map(|(it, _)| match it.gate {
            Gate::Rate(scope) if features.queued_jobs_outlast_backoffs() => {
                Some((it.gate, self.gates.windows.suspended_until(scope, at)?))
            }
            Gate::Rate(_) => None,
            gate => {
                let pool = gate.slots_of(applicant.pool).unwrap_or(applicant.pool);
                let is_paused = it.mode.is_some() && self.gates.is_stopped(applicant, gate);
                let ends = || self.gates.windows.override_end(pool, OverriddenLimit::Max);
                is_paused.then(|| (gate, ends().unwrap_or(Instant::FOREVER)))
            }
        });
        let is_managed = applicant.quota.is_some()
            || applicant.queue.tenant.is_some()
            || !applicant.options().costs.is_empty()
            || event.is_some()
            || self.gates.fleet.has_dedicated(&applicant.interned)
            || is_promoted(applicant.order)
            || self.gates.is_nested_work(applicant)
            || (features.has_lanes() && applicant.interned.is_heavy());
        Forecast {
            backoffs: backoffs.collect(),
            gates,
            hold,
            hold_may_end: holder.and_then(|(holder, held)| {
                if self.contention().may_lose_hold(holder, held) {
                    Some(at)
                } else {
                    self.contention().earliest_release(&holder.job, at)
                }
            }),
            awaits_last: is_managed && features.schedules_fairly(),
            meets_reservation: self.contention().may_meet_reservation(applicant),
            event_is_missing: self.gates.definitions.event_is_missing(&applicant.interned),
        }
    }

    /// The forecast without the windows that only takes use, if it has any. What those allow depends
    /// on when the job is next evaluated (S89), so only the rest bounds its start.
    pub(super) fn without_windows_of_takes(
        self,
        forecast: &Forecast,
        at: Instant,
    ) -> Option<Forecast> {
        let mut loosened: Option<Forecast> = None;
        for (position, (blocked, _)) in forecast.gates.iter().enumerate() {
            if let Gate::Rate(number) = blocked.gate
                && let Some(scope) = self.gates.windows.scope(number)
                && matches!(ScopeId::parse(&scope.name), Some(ScopeId::Rate(_)))
                && self
                    .gates
                    .windows
                    .window_of_takes(&scope.name, self.gates.header)
                    .is_some()
            {
                let gates = &mut loosened.get_or_insert_with(|| forecast.clone()).gates;
                gates[position].1 = self.backoff_opens(number, at);
            }
        }
        loosened
    }

    fn gate_opens(
        self,
        evaluated: &Applicant,
        job: &Applicant,
        gate: Gate,
        starts: u32,
        at: Instant,
        calendar: Calendar<'_>,
    ) -> OpenIntervals {
        match gate {
            Gate::Due => OpenIntervals::always(Some(at)),
            Gate::Event => {
                let resumes_at = self.gates.event_pause(job, at).map(Pause::end);
                let opens = Opening::Open.not_before(resumes_at).time(at);
                OpenIntervals::always(opens.filter(|_| self.gates.event_has_slots(job, starts + 1)))
            }
            Gate::Slot => self.slot_opens(job, job.pool, starts, at),
            Gate::ParentSlot(pool) => self.slot_opens(job, pool, starts, at),
            Gate::ParentTenantSlot(pool) => {
                OpenIntervals::always(self.gates.has_tenant_slot(job, pool).then_some(at))
            }
            Gate::TenantSlot => {
                OpenIntervals::always(self.gates.has_tenant_slot(job, job.pool).then_some(at))
            }
            Gate::Rate(number) if self.gates.is_quota_window(job, number) => {
                self.quota_rate_opens(job, number, at, calendar)
            }
            Gate::Worker => {
                OpenIntervals::always(self.waiters_view().has_worker(job).then_some(at))
            }
            Gate::Rate(number) => match self.gates.cost_at(job, number) {
                Some(cost) => {
                    let claimed = self.claimed_rate_opens(evaluated, number, cost, at, calendar);
                    claimed.unwrap_or_else(|| {
                        self.rate_opens(
                            number,
                            cost,
                            self.gates.own_rate(&job.interned, number),
                            at,
                            calendar,
                        )
                    })
                }
                None => self.backoff_opens(number, at),
            },
        }
    }

    /// When a pool's rate gate is open for a job without a rate there.
    fn backoff_opens(self, number: ScopeNumber, at: Instant) -> OpenIntervals {
        let first = Opening::Open
            .not_before(self.gates.windows.suspended_until(number, at))
            .time(at);
        let ends = self.override_ends(number, at);
        let then = ends.map(|ends| (ends, first.map(|first| first.max(ends))));
        OpenIntervals { first, then }
    }

    /// When a gate of a job's quota is open. Its reserve and capacity change with the override.
    fn quota_rate_opens(
        self,
        job: &Applicant,
        number: ScopeNumber,
        at: Instant,
        calendar: Calendar<'_>,
    ) -> OpenIntervals {
        let first = self.gates.opening_for(job, number, at).time(at);
        let later = match self.gates.need_at(job, number).filter(|need| !need.is_free) {
            None => self.backoff_opens(number, at),
            Some(need) => match need.units(RateOverride::default()) {
                Some(units) => self.rate_opens(number, units, None, at, calendar),
                None => self.backoff_opens(number, at).not_before(None),
            },
        };
        let mut of_tenant = self
            .gates
            .tenant_needs_of(job)
            .filter(|_| number == job.pool);
        if of_tenant.any(|need| need.exceeds_unused_rate()) {
            OpenIntervals::always(None)
        } else {
            OpenIntervals { first, ..later }
        }
    }

    /// When a bucket that only takes use is open, once it has the job's settings (S89). An override
    /// that expires is ignored.
    fn claimed_rate_opens(
        self,
        job: &Applicant,
        number: ScopeNumber,
        cost: u64,
        at: Instant,
        calendar: Calendar<'_>,
    ) -> Option<OpenIntervals> {
        let name = &*self.gates.windows.scope(number)?.name;
        let (_, settings) = job.interned.buckets().find(|(bucket, _)| *bucket == name)?;
        let (_, old) = self
            .gates
            .windows
            .window_of_takes(name, self.gates.header)?;
        let r#override = self.gates.windows.named_rate_override(name);
        if old.is_expired(r#override, at, self.gates.windows.history())
            || r#override.count.is_some_and(|it| it < cost)
        {
            return None;
        }
        let stamp = Stamp {
            at,
            boundaries: calendar(at),
        };
        let opening = match old.continued(
            settings,
            (r#override, r#override),
            &stamp,
            self.gates.windows.history(),
        ) {
            Some(window) => window.opening(cost, r#override, at, self.gates.windows.history()),
            None => {
                let used = Charge {
                    job: None,
                    settings,
                    cost: old.used(r#override, at, self.gates.windows.history()),
                };
                let (mut window, mut history) = (
                    Meter::open(0, &used, r#override, &stamp),
                    History::default(),
                );
                window.charge(
                    &used,
                    r#override,
                    (&stamp, self.gates.features()),
                    &mut history,
                );
                window.opening(cost, r#override, at, &history)
            }
        };
        Some(OpenIntervals::always(
            opening
                .not_before(self.gates.windows.suspended_until(number, at))
                .time(at),
        ))
    }

    /// Turns a forecast into a lower bound. A job that starts during an override can change the
    /// window's settings (S26), so the gate may open as soon as the override expires.
    pub(super) fn optimistic(self, forecast: &Forecast) -> Forecast {
        let mut loosened = forecast.clone();
        if let Some((_, ends)) = &mut loosened.hold {
            *ends = (*ends).into_iter().chain(forecast.hold_may_end).min();
        }
        for (blocked, opens) in &mut loosened.gates {
            if blocked.gate == Gate::Worker && forecast.meets_reservation {
                *opens = OpenIntervals::always(Some(Instant::EPOCH));
            }
            let Gate::Rate(number) = blocked.gate else {
                continue;
            };
            let window = self
                .gates
                .windows
                .scope(number)
                .and_then(|it| it.window.as_ref());
            let is_fixed = window.is_some_and(|it| it.settings.style == Style::Fixed);
            if let (Some(first), Some((ends, Some(after)))) = (opens.first, &mut opens.then)
                && first < *ends
                && !is_fixed
            {
                *after = self
                    .gates
                    .windows
                    .suspended_until(number, *ends)
                    .unwrap_or(*ends);
            }
        }
        loosened
    }

    /// When the job's pool has a slot for it.
    fn slot_opens(
        self,
        job: &Applicant,
        pool: ScopeNumber,
        starts: u32,
        at: Instant,
    ) -> OpenIntervals {
        let Some(scope) = self.gates.windows.scope(pool) else {
            return OpenIntervals::always(Some(at));
        };
        let running = u64::from(self.gates.running_in(pool).saturating_add(starts));
        let has_room = |overridden| {
            job.slots(pool, overridden, job.priority())
                .is_none_or(|slots| running < slots)
        };
        let ends = self.gates.windows.override_end(pool, OverriddenLimit::Max);
        let ends = ends.map(|ends| ends.max(at));
        OpenIntervals {
            first: has_room(scope.sizes.as_ref().and_then(|it| it.amount)).then_some(at),
            then: ends.map(|ends| (ends, has_room(None).then_some(ends))),
        }
    }

    /// When a rate allows a start of this cost.
    pub(super) fn rate_opens(
        self,
        number: ScopeNumber,
        cost: u64,
        own: Option<Rate>,
        at: Instant,
        calendar: Calendar<'_>,
    ) -> OpenIntervals {
        if self.gates.windows.scope(number).is_none() {
            return OpenIntervals::always(Some(at));
        }
        let first = self
            .gates
            .windows
            .rate_opening(number, cost, own, at)
            .time(at);
        let then = self.override_ends(number, at).map(|ends| {
            let window = self.window_without_override(number, ends, calendar);
            let opening = window.map_or(Opening::Open, |window| {
                window.with_job_count(own).opening(
                    cost,
                    RateOverride::default(),
                    ends,
                    self.gates.windows.history(),
                )
            });
            (
                ends,
                opening
                    .not_before(self.gates.windows.suspended_until(number, ends))
                    .time(ends),
            )
        });
        OpenIntervals { first, then }
    }

    /// When the override of the scope's rate expires, no earlier than `at`.
    pub(super) fn override_ends(self, number: ScopeNumber, at: Instant) -> Option<Instant> {
        let ends = self
            .gates
            .windows
            .override_end(number, OverriddenLimit::Rate)?;
        Some(ends.max(at))
    }

    /// The window just after its override expires, or `None` if it has expired too (S33, S36).
    pub(super) fn window_without_override(
        self,
        number: ScopeNumber,
        ends: Instant,
        calendar: Calendar<'_>,
    ) -> Option<Meter> {
        let stamp = Stamp {
            at: ends,
            boundaries: calendar(ends),
        };
        let scope = self.gates.windows.scope(number)?;
        let (before, after) = (
            self.gates.windows.rate_override(number, scope),
            RateOverride::default(),
        );
        let mut window = self.gates.windows.live_window(number, scope, ends)?;
        let stamp = self.gates.definitions.stamp_for(&scope.name, after, stamp);
        window.reconfigure(
            window.settings,
            before,
            after,
            &stamp,
            self.gates.windows.history(),
        );
        (!window.is_expired(after, ends, self.gates.windows.history())).then_some(window)
    }
}
