//! Bounds a job's start by the costs that are ahead in its queue (S105).
//!
//! The bound holds only while those jobs must start first, and pay the same rates. So a rate counts
//! if every job of the pool has it, and the bound ends where one of them could leave without starting.

use alloc::vec::Vec;

use crate::explain::contention::Contention;
use crate::explain::openings::Forecaster;
use crate::explain::prediction::Subject;
use crate::explain::stall::Stalls;
use crate::explain::supply::Supply;
use crate::model::interned_spec::InternedSpec;
use crate::model::job::{ScopeNumber, SpecNumber};
use crate::model::limits::Mode;
use crate::model::queue::{QueueKey, QueueOwner};
use crate::model::rate::Rate;
use crate::model::time::Instant;
use crate::parts::gates::{Applicant, Gates, JobWindow};
use crate::parts::jobs::Timer;
use crate::parts::waiters::Waiters;
use crate::query::QueryView;

/// Bounds each scan of specs, pools, deadlines or delayed jobs.
pub(super) const SCANNED_MAX: usize = 64;

/// What some jobs of a queue take from one rate.
#[derive(Clone, Copy, Debug)]
pub(super) struct Units {
    pub(super) at_least: u64,
    pub(super) expected: f64,
}

impl InternedSpec {
    /// Whether its jobs in `pool` pay this window, with the same settings.
    pub(super) fn pays(&self, window: &JobWindow<'_>, pool: &str) -> bool {
        let is_it = |(name, rate)| window.name == name && window.rate == rate;
        !window.is_inline()
            || self.pool_rate.is_some_and(|rate| is_it((pool, rate)))
            || self.buckets().any(is_it)
    }

    fn resizes(&self, bucket: &str, settings: Rate) -> bool {
        let mut buckets = self.buckets();
        buckets.any(|(name, rate)| name == bucket && rate != settings)
    }

    pub(super) fn may_be_skipped(&self) -> bool {
        self.rules.skips() || self.rules.mode == Some(Mode::Skip)
    }
}

/// Sums the queued work that precedes a job.
#[derive(Clone, Copy)]
pub(super) struct Backlog<'a> {
    pub(super) gates: Gates<'a>,
    pub(super) waiters: &'a Waiters,
    pub(super) query: QueryView<'a>,
}

impl<'a> Backlog<'a> {
    pub(super) fn new(query: QueryView<'a>) -> Self {
        Self {
            gates: query.gates,
            waiters: query.waiters,
            query,
        }
    }

    fn contention(self) -> Contention<'a> {
        Contention::new(self.query.waiters_view())
    }

    fn forecaster(self) -> Forecaster<'a> {
        Forecaster::new(self.query.waiters_view())
    }

    pub(super) fn stalls(self) -> Stalls<'a> {
        Stalls::new(self.query)
    }

    /// The specs of a pool's unfinished jobs, and the number of jobs of each.
    pub(super) fn specs_in(
        self,
        pool: ScopeNumber,
    ) -> impl Iterator<Item = (&'a InternedSpec, usize)> {
        let groups = self.gates.jobs.members().groups((pool, SpecNumber(0)));
        let groups = groups.take_while(move |((of, _), _)| *of == pool);
        groups
            .filter_map(|((_, spec), jobs)| Some((&**self.gates.jobs.interner().get(spec)?, jobs)))
    }

    /// What the jobs before `order` in a queue take from a window (S62, S81).
    pub(super) fn units_before(
        self,
        queue: &QueueKey,
        window: &JobWindow<'_>,
        order: u64,
    ) -> Units {
        let jobs = self
            .waiters
            .jobs_in(queue)
            .map_or(0, |it| it.rank(order) as u64);
        let named = |name: &str| self.waiters.costs().before(queue, name, order);
        let (by_window, units) = named(&window.name);
        let (by_unit, unit_units) = window.unit().map_or((0, 0), named);
        let rest = jobs.saturating_sub(by_window);
        let certain = units.saturating_add(rest.saturating_sub(by_unit));
        // A cost for the window replaces one for its unit, and it is not known which jobs have both.
        let share = rest.min(by_unit) as f64 / by_unit.max(1) as f64;
        Units {
            at_least: certain.saturating_add(if by_window == 0 { unit_units } else { 0 }),
            expected: certain as f64 + unit_units as f64 * share,
        }
    }

    /// A lower bound for a queued job, if the jobs ahead give one.
    pub(super) fn earliest_after_backlog(self, subject: &Subject<'_>) -> Option<Instant> {
        let job = &subject.job;
        let shares_pool = !matches!(job.queue.owner, QueueOwner::Spec(_));
        let ahead = self.specs_in(job.pool).map(|(spec, _)| spec);
        let mut specs: Vec<&InternedSpec> = ahead.take(SCANNED_MAX + 1).collect();
        let is_known = specs.len() <= SCANNED_MAX;
        specs.push(&job.interned);
        let may_leave = |spec: &&InternedSpec| {
            spec.may_be_skipped() || self.gates.definitions.event_is_missing(spec)
        };
        if !is_known || specs.iter().any(may_leave) || self.contention().may_pass_over(job) {
            return None;
        }
        let windows = self.gates.windows_of(job, subject.name);
        let common = windows.iter().filter(|window| {
            (shares_pool || window.name != subject.name)
                && specs.iter().all(|spec| spec.pays(window, subject.name))
        });
        let bounds = common.filter_map(|window| self.earliest_at_window(subject, window));
        Some(self.before_timeouts(job, bounds.max()?))
    }

    fn earliest_at_window(self, subject: &Subject<'_>, window: &JobWindow) -> Option<Instant> {
        let ahead = self.units_before(&subject.job.queue, window, subject.job.order);
        let units = ahead.at_least.saturating_add(window.cost);
        let from = self
            .gates
            .backoff_until(&window.name, subject.at)
            .unwrap_or(subject.at);
        let supply = Supply::new(self.forecaster(), window, from, subject.calendar);
        // Jobs that start as an override expires can change the window (S26, S33).
        let r#override = self.query.override_of_rate(&window.name);
        let ends = r#override.and_then(|it| it.expires_at);
        if units == 0 || !supply.is_as_declared() || self.may_be_resized(window, subject.name) {
            return None;
        }
        let bound = supply.earliest(units)?;
        Some(ends.map_or(bound, |ends| bound.min(ends)))
    }

    /// Whether a job of another pool, or an unresolved one, may give the window other settings (S26).
    fn may_be_resized(self, window: &JobWindow<'_>, pool: &str) -> bool {
        if !window.is_inline() {
            return false;
        }
        let differs = |spec: &InternedSpec| spec.resizes(&window.name, window.rate);
        let delayed = self
            .gates
            .jobs
            .states()
            .deadlines(Timer::Delay)
            .iter()
            .take(SCANNED_MAX);
        let mut delayed = delayed.filter_map(|(_, number)| self.gates.jobs.get(*number));
        self.bucket_users_differ(&window.name, window.rate)
            || delayed.any(|job| {
                job.pool.is_none()
                    || (window.name != pool && differs(&self.gates.jobs.interned(job)))
            })
    }

    /// Whether a pool that has queued jobs for a bucket has a job with other settings for it.
    fn bucket_users_differ(self, bucket: &str, rate: Rate) -> bool {
        let demand = self.waiters.demand().buckets.get(bucket);
        let pools = demand.into_iter().flat_map(|it| it.pools.0.iter());
        let specs = pools.flat_map(|(pool, _)| self.specs_in(*pool));
        let mut specs = specs.take(SCANNED_MAX);
        specs.any(|(spec, _)| spec.resizes(bucket, rate))
    }

    /// Whether the jobs of its pool and buckets have limits that the job's own do not describe.
    pub(super) fn others_differ(self, job: &Applicant) -> bool {
        let is_own = |bucket: (&str, Rate)| job.interned.buckets().any(|it| it == bucket);
        let mut specs = self.specs_in(job.pool).take(SCANNED_MAX);
        self.sizes_differ(job) || specs.any(|(spec, _)| !spec.buckets().all(is_own))
    }

    /// Whether other jobs give one of the job's own limits another size.
    pub(super) fn sizes_differ(self, job: &Applicant) -> bool {
        let mut buckets = job.interned.buckets();
        (job.quota.is_none()
            && self
                .gates
                .jobs
                .members()
                .limits_differ(job.pool, &job.interned))
            || buckets.any(|(name, rate)| self.bucket_users_differ(name, rate))
    }

    /// Lowers a bound to the first time at which a job ahead may time out (S88).
    fn before_timeouts(self, job: &Applicant, bound: Instant) -> Instant {
        let deadlines = self.waiters.queue_deadlines().iter();
        let mut deadlines = deadlines.take_while(|(at, _)| *at < bound).enumerate();
        let first = deadlines.find(|(seen, (_, number))| {
            let is_ahead = |other: Applicant| other.queue == job.queue && other.order < job.order;
            *seen >= SCANNED_MAX || self.gates.applicant(*number).is_some_and(is_ahead)
        });
        first.map_or(bound, |(_, (at, _))| *at)
    }
}
