//! Pages of filtered jobs, and the counts of recent failures (S99).

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use alloc::vec::Vec;

use fermata_ids::has_short_id;

use crate::engine::ClusterState;
use crate::model::access::Restrictions;
use crate::model::attribute::{Attribute, find_attribute};
use crate::model::failure::JobError;
use crate::model::id::ScopeId;
use crate::model::job::{JobNumber, State};
use crate::model::outcome::Reason;
use crate::model::retention::{JobResult, RECENT_FAILURES_S};
use crate::model::time::{INSTANT_US_MAX, Instant, SECOND_US};
use crate::parts::jobs::{
    ABORTED, COMPLETE, Class, Direction, Labels, Postings, Summary, failures_since, listed_time,
    reason_bit,
};
use crate::query::QueryView;
use crate::query::jobs::{JobView, JobsPage, StateKind};

/// Selects the jobs that match all given fields. All are indexed, except the worker, error, dismissal, short ID
/// and which unfinished state a job is in.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct JobSelector {
    /// The state.
    pub state: Option<StateKind>,
    /// The name of the pool. A quota's pool also selects the jobs of its descendants.
    pub pool: Option<Box<str>>,
    /// The event.
    pub event: Option<Box<str>>,
    /// The worker of the current or last attempt.
    pub worker: Option<Box<str>>,
    /// The tenant.
    pub tenant: Option<Box<str>>,
    /// The owner of the submitting key.
    pub owner: Option<Box<str>>,
    /// Selects only the [tenants](Restrictions::covers_jobs_of) of a key with these restrictions.
    pub tenants_of: Option<Arc<Restrictions>>,
    /// How the job ended.
    pub result: Option<JobResult>,
    /// Why it was aborted.
    pub reason: Option<Reason>,
    /// Excludes finished jobs.
    pub is_unfinished: bool,
    /// Whether it was rerun.
    pub retried: Option<bool>,
    /// The earliest end, or the earliest submission of an unfinished job.
    pub since: Option<Instant>,
    /// That time must be before this one.
    pub until: Option<Instant>,
    /// The [group](JobError::group) of its error.
    pub error_group: Option<u32>,
    /// Whether it was dismissed.
    pub dismissed: Option<bool>,
    /// The end of its generated ID.
    pub short_id: Option<Box<str>>,
    /// Selects only failures that count in their pool's status, however old.
    pub is_open_failure: bool,
}

impl JobSelector {
    /// The tenant that every selected job has, whose index spares a search the other jobs of a shared owner.
    fn only_tenant(&self) -> Option<&str> {
        let of_key = || {
            let key = self.tenants_of.as_deref()?;
            match key.tenants.as_deref()? {
                [only] if !key.covers_jobs_of(None) => Some(&**only),
                _ => None,
            }
        };
        self.tenant.as_deref().or_else(of_key)
    }

    fn wants(&self, class: Class) -> bool {
        let is_final = |state| matches!(state, StateKind::Complete | StateKind::Aborted);
        !(self.is_unfinished && class.result.is_some())
            && self.result.is_none_or(|it| class.result == Some(it))
            && self.retried.is_none_or(|it| class.is_retried == it)
            && self
                .state
                .is_none_or(|it| is_final(it) == class.result.is_some())
    }

    fn summary(&self, labels: &Labels) -> Summary {
        let state = match self.state {
            Some(StateKind::Complete) => COMPLETE,
            Some(StateKind::Aborted) => ABORTED,
            _ => 0,
        };
        let never = Instant::from_us(INSTANT_US_MAX);
        Summary {
            earliest: self.since.unwrap_or(Instant::EPOCH),
            latest: self.until.map_or(never, |until| until.plus_us(-1)),
            bits: labels.bits(state | self.reason.map_or(0, reason_bit)),
        }
    }
}

/// Merges lists into one sequence of jobs that may match.
struct Candidates<'a> {
    /// Each list with what is wanted of it, and its next number.
    lists: Vec<(&'a Postings, Summary, Option<u64>)>,
    direction: Direction,
}

/// The number next to a cursor.
fn beyond(cursor: u64, direction: Direction) -> Option<u64> {
    match direction {
        Direction::Ascending => cursor.checked_add(1),
        Direction::Descending => cursor.checked_sub(1),
    }
}

impl Iterator for Candidates<'_> {
    type Item = JobNumber;

    fn next(&mut self) -> Option<JobNumber> {
        let numbers = self.lists.iter().filter_map(|(.., next)| *next);
        let number = match self.direction {
            Direction::Ascending => numbers.min()?,
            Direction::Descending => numbers.max()?,
        };
        let from = beyond(number, self.direction);
        // The searches of several pools may share a list, such as their tenant's.
        for (list, wanted, next) in &mut self.lists {
            if *next == Some(number) {
                *next = from.and_then(|from| list.seek(from, self.direction, wanted));
            }
        }
        Some(JobNumber(number))
    }
}

fn recent_since(at: Instant) -> Instant {
    at.plus_us(-(RECENT_FAILURES_S as i64) * SECOND_US)
}

impl ClusterState {
    /// Lists up to `jobs_max` jobs after the cursor in submission order, reading at most `rows_max`.
    #[must_use]
    pub fn select_jobs(
        &self,
        selector: &JobSelector,
        after: Option<JobNumber>,
        jobs_max: usize,
        rows_max: usize,
    ) -> JobsPage<'_> {
        let cursor = after.map_or(0, |it| it.0);
        self.query_view()
            .select(selector, cursor, Direction::Ascending, jobs_max, rows_max)
    }

    /// Like [`ClusterState::select_jobs`], newest first.
    #[must_use]
    pub fn select_jobs_before(
        &self,
        selector: &JobSelector,
        before: Option<JobNumber>,
        jobs_max: usize,
        rows_max: usize,
    ) -> JobsPage<'_> {
        let cursor = before.map_or(u64::MAX, |it| it.0);
        self.query_view()
            .select(selector, cursor, Direction::Descending, jobs_max, rows_max)
    }

    /// The number of the latest submission.
    #[must_use]
    pub fn last_job_number(&self) -> JobNumber {
        JobNumber(self.header.last.job)
    }

    /// How many of a shared pool's jobs failed in the day before `at`, and were neither rerun nor dismissed.
    #[must_use]
    pub fn recent_failures(&self, pool: &str, at: Instant) -> u64 {
        self.query_view().recent_failures(pool, at)
    }

    /// The [recent failures](ClusterState::recent_failures) of a pool and of its quota's descendants.
    #[must_use]
    pub fn recent_failures_under(&self, pool: &str, at: Instant) -> u64 {
        self.query_view().recent_failures_under(pool, at)
    }

    /// The shared pools after the cursor that have [recent failures](ClusterState::recent_failures), by name.
    pub fn pools_with_recent_failures(
        &self,
        after: &str,
        at: Instant,
    ) -> impl Iterator<Item = (&str, u64)> + use<'_> {
        let pools = self.jobs.open_failures().pools_after(after);
        let counts = pools.map(move |(pool, it)| (pool, failures_since(it, recent_since(at))));
        counts.filter(|(_, count)| *count > 0)
    }

    /// The [recent failures](ClusterState::recent_failures) of an event, in any pool.
    #[must_use]
    pub fn recent_failures_of_event(&self, event: &str, at: Instant) -> u64 {
        let failures = self.jobs.event_failures().pools.get(event);
        failures.map_or(0, |it| failures_since(it, recent_since(at)))
    }

    /// The recent failures of all pools, including those of a single job.
    #[must_use]
    pub fn recent_failures_total(&self, at: Instant) -> u64 {
        failures_since(&self.jobs.open_failures().all, recent_since(at))
    }
}

impl<'a> QueryView<'a> {
    fn select(
        self,
        selector: &JobSelector,
        cursor: u64,
        direction: Direction,
        jobs_max: usize,
        rows_max: usize,
    ) -> JobsPage<'a> {
        let mut page = JobsPage {
            jobs: Vec::new(),
            next: None,
        };
        let pools = match selector.pool.as_deref() {
            Some(pool) => BTreeSet::from_iter(self.pools_under(pool).map(Some)),
            None => BTreeSet::from([None]),
        };
        let is_in_pools = |view: &JobView<'_>| {
            selector.pool.is_none() || pools.contains(&self.pool_name(view).as_deref())
        };
        let view = |number| {
            self.job_view(number)
                .filter(|it| is_in_pools(it) && self.matches(it, selector))
        };
        let Some(from) = beyond(cursor, direction) else {
            return page;
        };
        // Such a pool has one job, and so no list.
        if let Some(ScopeId::Job(id)) = selector.pool.as_deref().and_then(ScopeId::parse) {
            let is_ahead = |number: &JobNumber| match direction {
                Direction::Ascending => number.0 >= from,
                Direction::Descending => number.0 <= from,
            };
            page.jobs.extend(
                self.gates
                    .jobs
                    .number_of_job(id)
                    .filter(is_ahead)
                    .and_then(view),
            );
            return page;
        }
        let [event, owner] = [&selector.event, &selector.owner].map(Option::as_deref);
        let tenant = selector.only_tenant();
        let lists = pools.iter().flat_map(|pool| {
            let labels = Labels::new([event, *pool, tenant, owner]);
            let wanted = selector.summary(&labels);
            let lists = self
                .gates
                .jobs
                .listing()
                .narrowest(&labels, |class| selector.wants(class));
            lists
                .into_iter()
                .map(move |list| (list, wanted, list.seek(from, direction, &wanted)))
        });
        let candidates = Candidates {
            lists: lists.collect(),
            direction,
        };
        for (looked_at, number) in candidates.enumerate() {
            if page.jobs.len() == jobs_max || looked_at == rows_max {
                return page;
            }
            page.next = Some(number);
            page.jobs.extend(view(number));
        }
        page.next = None;
        page
    }

    /// A pool, and those of its quota's descendants.
    pub(super) fn pools_under(self, pool: &'a str) -> impl Iterator<Item = &'a str> {
        let number = self.gates.windows.number(pool).into_iter();
        let descendants = number.flat_map(|pool| self.gates.definitions.subtree(pool).skip(1));
        core::iter::once(pool).chain(descendants.filter_map(move |pool| self.scope_name(pool)))
    }

    /// Whether a job matches every field of the selector except the pool.
    fn matches(self, view: &JobView<'_>, selector: &JobSelector) -> bool {
        let (worker, reason) = match &view.job.state {
            State::Ended(end) => {
                let worker = end.last.as_ref().and_then(|last| last.worker.as_deref());
                (worker, end.result.err())
            }
            _ => (view.worker, None),
        };
        let asked = |asked: &Option<Box<str>>, is: Option<&str>| {
            asked.as_deref().is_none_or(|asked| Some(asked) == is)
        };
        let class = Class {
            result: JobResult::of(view.job),
            is_retried: find_attribute!(self.gates.jobs.attributes(view.number), RetriedAs)
                .is_some(),
        };
        let at = listed_time(view.job);
        let tenant = self.gates.jobs.job_options(view.number).tenant.as_deref();
        selector.wants(class)
            && (selector.short_id.as_deref()).is_none_or(|it| has_short_id(&view.job.id, it))
            && selector
                .state
                .is_none_or(|it| it == StateKind::of(&view.job.state))
            && selector.reason.is_none_or(|it| Some(it) == reason)
            && selector.since.is_none_or(|since| since <= at)
            && selector.until.is_none_or(|until| at < until)
            && asked(&selector.event, view.spec.event.as_deref())
            && asked(&selector.worker, worker)
            && asked(&selector.tenant, tenant)
            && (selector.tenants_of.as_ref()).is_none_or(|key| key.covers_jobs_of(tenant))
            && (selector.owner.is_none()
                || asked(&selector.owner, self.gates.jobs.job_owner(view.number)))
            && (!selector.is_open_failure || self.gates.jobs.is_open_failure(view.number, view.job))
            && selector.dismissed.is_none_or(|wanted| {
                wanted
                    == self
                        .gates
                        .jobs
                        .attributes(view.number)
                        .contains(&Attribute::Dismissed)
            })
            && selector.error_group.is_none_or(|group| {
                JobError::of(view.job).is_some_and(|error| error.group == group)
            })
    }

    /// See `ClusterState::recent_failures`.
    fn recent_failures(self, pool: &str, at: Instant) -> u64 {
        let failures = self.gates.jobs.open_failures().pools.get(pool);
        failures.map_or(0, |it| failures_since(it, recent_since(at)))
    }

    /// See `ClusterState::recent_failures_under`.
    pub(crate) fn recent_failures_under(self, pool: &str, at: Instant) -> u64 {
        self.pools_under(pool)
            .map(|pool| self.recent_failures(pool, at))
            .sum()
    }

    pub(crate) fn has_failed_worker_jobs(self, pool: &str, at: Instant) -> bool {
        let by_pool = &self.gates.jobs.reported_failures().pools;
        let mut failures = self.pools_under(pool).filter_map(|pool| by_pool.get(pool));
        failures.any(|it| failures_since(it, recent_since(at)) > 0)
    }
}
