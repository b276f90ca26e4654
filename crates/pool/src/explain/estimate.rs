//! Estimates when a workload will have started (S105).
//!
//! What a rate will supply is known, so that estimate needs no history. How long jobs keep their slots
//! and workers is not, so there the pace of recent starts is extrapolated. Each node keeps its own
//! record of recent arrivals and starts, which is not replicated.

use alloc::vec::Vec;

use crate::explain::backlog::{Backlog, SCANNED_MAX};
use crate::explain::contention::Contention;
use crate::explain::limits::LimitReader;
use crate::explain::openings::Forecaster;
use crate::explain::outlook::Drain;
use crate::explain::stall::Stalls;
use crate::explain::supply::{Supply, Unused};
use crate::explain::workload::{Load, Workload};
use crate::model::job::ScopeNumber;
use crate::model::scope::Gate;
use crate::model::time::{Calendar, Instant, SECOND_US};
use crate::parts::gates::{Applicant, Gates};
use crate::parts::waiters::Waiters;
use crate::parts::windows::OverriddenLimit;
use crate::query::QueryView;

/// From this ratio of arrivals to starts on, a backlog is assumed never to drain.
const BUSY_MAX: f64 = 0.97;

/// How often the jobs that arrive meanwhile are added, before the rest is extrapolated.
const ROUNDS_MAX: usize = 6;

/// The result for a workload.
#[derive(Clone, Copy, Debug)]
pub(super) struct Estimate {
    pub(super) drain: Drain,
    pub(super) starts_per_s: f64,
}

fn plus_seconds(time: Instant, seconds: f64) -> Instant {
    time.plus_us((seconds * SECOND_US as f64) as i64)
}

fn seconds(from: Instant, to: Instant) -> f64 {
    to.since_us(from) as f64 / SECOND_US as f64
}

/// Estimates when a backlog drains and when a job starts.
#[derive(Clone, Copy)]
pub(super) struct Estimator<'a> {
    pub(super) gates: Gates<'a>,
    pub(super) waiters: &'a Waiters,
    pub(super) query: QueryView<'a>,
}

impl<'a> Estimator<'a> {
    pub(super) fn new(query: QueryView<'a>) -> Self {
        Self {
            gates: query.gates,
            waiters: query.waiters,
            query,
        }
    }

    pub(super) fn backlog(self) -> Backlog<'a> {
        Backlog::new(self.query)
    }

    fn contention(self) -> Contention<'a> {
        Contention::new(self.query.waiters_view())
    }

    pub(super) fn forecaster(self) -> Forecaster<'a> {
        Forecaster::new(self.query.waiters_view())
    }

    fn limit_reader(self) -> LimitReader<'a> {
        LimitReader::new(self.query)
    }

    pub(super) fn stalls(self) -> Stalls<'a> {
        Stalls::new(self.query)
    }

    /// `head` is the first job of the queue for which the workload was summed.
    pub(super) fn estimate(
        self,
        head: &Applicant,
        work: &Workload,
        at: Instant,
        calendar: Calendar<'_>,
    ) -> Estimate {
        let traffic = self.waiters.traffic_of(head.pool);
        let Some(from) = self.resumes_at(head, at, calendar) else {
            // A head without a worker or with a paused event starts nothing, but the pool's other lanes may.
            let others_run = head.queue.owner.is_lane()
                && (self.stalls().worker_shortage(head).is_some()
                    || self.gates.event_pause(head, at).is_some());
            let traffic = traffic.filter(|_| others_run);
            return Estimate {
                drain: Drain::Never,
                starts_per_s: traffic.map_or(0.0, |it| it.recent_starts_per_s(0, at)),
            };
        };
        let pace = traffic.and_then(|it| it.starts.pace_per_s(it.backlog_since, at));
        let (by_rates, binding) = self.estimate_by_rates(head, work, at, from, calendar);
        let allowed = binding.filter(|(load, _)| !work.limits_differ && !load.is_tenants());
        let allowed = allowed.map(|(load, units_per_s)| units_per_s * work.jobs / load.units);
        // In the first window of a backlog, there are too few starts to measure its throughput.
        let started = pace.or_else(|| {
            let window_us = binding?.0.window.rate.length_us();
            Some(traffic?.recent_starts_per_s(window_us, at))
        });
        let starts_per_s = started.map(|it| it.min(allowed.unwrap_or(it)));
        let is_paused =
            self.paused_pools(head).next().is_some() || self.gates.pause_for(head).is_some();
        let gate = self.stalls().gate_of_head(head);
        let has_relatives = self.contention().relatives_have_waiters(head.pool);
        let needs_pace = work.loads.is_empty()
            || has_relatives
            || self.contention().is_paced(head, at)
            || (!is_paused
                && matches!(
                    gate,
                    Gate::Slot
                        | Gate::TenantSlot
                        | Gate::ParentSlot(_)
                        | Gate::ParentTenantSlot(_)
                        | Gate::Event
                        | Gate::Worker
                ));
        let is_outrun = |pace: f64| work.inflow_per_s >= pace * BUSY_MAX;
        // Work that reserves its worst case returns most of it, so the budget opens before its period ends.
        let awaits_settlement = work.loads.iter().any(|load| {
            let window = &load.window;
            window.is_budget()
                && head.costs_max.is_some()
                && self.waits_for_load(head, load)
                && self.limit_reader().may_open_on_settlement(
                    &window.name,
                    window.cost + window.reserve,
                    at,
                )
        });
        let drain = match (by_rates, pace) {
            _ if work.limits_differ || awaits_settlement => Drain::Unknown,
            (None, _) => Drain::Never,
            // This quota's share of the rate is not known yet, so assume that it drains with its
            // related quotas.
            (Some(_), None) if has_relatives && matches!(gate, Gate::Rate(_)) => {
                let all = self.backlog().with_relatives(head, work.clone());
                let (time, _) = self.estimate_by_rates(head, &all, at, from, calendar);
                time.filter(|time| *time > at)
                    .map_or(Drain::Unknown, Drain::At)
            }
            (Some(_), None) if needs_pace => Drain::Unknown,
            (Some(_), Some(pace)) if needs_pace && is_outrun(pace) => Drain::Never,
            (Some(time), Some(pace)) if needs_pace => {
                let jobs = work.jobs + work.inflow_per_s * seconds(at, from);
                let mut length = jobs / (pace - work.inflow_per_s);
                if gate == Gate::TenantSlot {
                    length = length.max(work.own_jobs / (pace * self.share_of_slots(head)));
                }
                Drain::At(time.max(plus_seconds(from, length)))
            }
            // Arrivals are not recorded by tenant, so those of the pool stand in.
            (Some(_), Some(pace))
                if binding.is_some_and(|it| it.0.is_tenants()) && is_outrun(pace) =>
            {
                Drain::Never
            }
            (Some(time), _) => Drain::At(time),
        };
        Estimate {
            drain,
            starts_per_s: starts_per_s.filter(|_| !is_paused).unwrap_or(0.0),
        }
    }

    fn paused_pools(self, job: &Applicant) -> impl Iterator<Item = ScopeNumber> {
        job.pools()
            .filter(move |pool| self.gates.is_stopped(job, job.slot_gate(*pool)))
    }

    /// The part of a pool's running jobs that belongs to the job's tenant.
    fn share_of_slots(self, job: &Applicant) -> f64 {
        let tenant = job.queue.tenant.as_ref();
        let own = tenant.map_or(0, |tenant| {
            self.gates.jobs.states().slots_of(job.pool, tenant)
        });
        own.max(1) as f64 / f64::from(self.gates.running_in(job.pool).max(1))
    }

    /// When no rate, backoff or pause blocks a head any more. `None` if waiting does not help.
    fn resumes_at(self, head: &Applicant, at: Instant, calendar: Calendar<'_>) -> Option<Instant> {
        if self.stalls().worker_shortage(head).is_some() {
            return None;
        }
        let event_pause = self.gates.event_pause(head, at);
        let mut from = event_pause.map_or(Some(at), |pause| pause.until)?;
        for pool in self.paused_pools(head) {
            from = from.max(
                self.gates
                    .windows
                    .override_end(pool, OverriddenLimit::Max)?,
            );
        }
        for (blocked, opens) in self.forecaster().forecast(head, 0, at, calendar).gates {
            if matches!(blocked.gate, Gate::Rate(_)) {
                from = opens.next(from)?;
            }
        }
        Some(from)
    }

    /// When the rates will have supplied the workload, and the slowest with its units per second.
    fn estimate_by_rates<'w>(
        self,
        head: &Applicant,
        work: &'w Workload<'w>,
        at: Instant,
        from: Instant,
        calendar: Calendar<'_>,
    ) -> (Option<Instant>, Option<(&'w Load<'w>, f64)>) {
        let loads = work.loads.iter().filter(|load| load.units > 0.0);
        let rates = Vec::from_iter(loads.map(|load| {
            let supply = Supply::new(self.forecaster(), &load.window, from, calendar);
            let unused = self.unused_by(head, load, supply.rate.count);
            (load, supply, unused)
        }));
        let (mut time, mut before, mut binding) = (from, from, None);
        for _ in 0..ROUNDS_MAX {
            before = time;
            for (load, supply, unused) in &rates {
                let units = load.units + load.inflow_per_s * seconds(at, before);
                let Some(supplied) = supply.expected(units as u64, *unused) else {
                    return (None, None);
                };
                let blocks_head = binding.is_none() && from > at && self.waits_for_load(head, load);
                if supplied > time || blocks_head {
                    time = time.max(supplied);
                    binding = Some((*load, supply.units_per_s(*unused)));
                }
            }
            if binding.is_some_and(|(load, supply)| load.inflow_per_s >= supply * BUSY_MAX) {
                return (None, binding);
            }
            if time == before || rates.iter().all(|(load, ..)| load.inflow_per_s <= 0.0) {
                return (Some(time), binding);
            }
        }
        let busy = binding.map_or(0.0, |(load, supply)| load.inflow_per_s / supply);
        let time = plus_seconds(before, seconds(before, time) / (1.0 - busy));
        (Some(time), binding)
    }

    fn waits_for_load(self, head: &Applicant, load: &Load) -> bool {
        matches!(self.stalls().gate_of_head(head), Gate::Rate(scope) if self.query.scope_name(scope) == Some(&*load.window.name))
    }

    /// Packs the next jobs of a queue into windows of `count` units, to see what stays unused.
    fn unused_by(self, head: &Applicant, load: &Load, count: u64) -> Unused {
        let window = &load.window;
        let reserve = window.reserve;
        let size = count.saturating_sub(reserve);
        let queue = self.waiters.jobs_in(&head.queue).into_iter();
        let costs = queue.flat_map(|jobs| jobs.iter()).map(|order| {
            let options = self.gates.jobs.job_options(self.gates.jobs.job_at(order));
            options.cost_of_rate(&window.name, window.unit().unwrap_or_default())
        });
        // A short queue is repeated, since other queues and new jobs fill the windows too.
        let costs = Vec::from_iter(costs.take(SCANNED_MAX));
        let (mut left, mut windows, mut unused) = (size, 0, 0);
        for cost in costs.iter().cycle().take(4 * SCANNED_MAX) {
            if *cost > left {
                (windows, unused, left) = (windows + 1, unused + left, size);
            }
            left = left.saturating_sub(*cost);
        }
        let remainder = unused / windows.max(1);
        Unused {
            reserve,
            remainder: remainder.min(size / 2),
        }
    }
}
