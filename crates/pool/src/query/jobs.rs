//! Views of jobs and their leases.

use crate::model::job::{Job, JobNumber, State};
use crate::model::job_spec::Terms;
use crate::model::outcome::Standing;
use crate::model::queue::QueueKey;
use crate::model::queue_order::order_of;
use crate::model::time::Instant;
use crate::state::Pool;
use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;

/// A job with its related rows.
#[derive(Clone, Copy, Debug)]
pub struct JobView<'a> {
    /// The sequence number in launch order.
    pub number: JobNumber,
    /// The job.
    pub job: &'a Job,
    /// The job spec.
    pub terms: &'a Terms,
    /// The raw JSON parameters from the launch or the event.
    pub params: Option<&'a [u8]>,
    /// The server of the current attempt.
    pub server: Option<&'a str>,
}

/// The filter of [`Pool::jobs`]. [`JobSelector`](super::JobSelector) has more fields.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct JobFilter {
    /// `delayed`, `queued`, `starting`, `active`, `complete` or `aborted`.
    pub state: Option<StateKind>,
    /// The name of the pool.
    pub pool: Option<Box<str>>,
    /// The event.
    pub event: Option<Box<str>>,
    /// The server of the current or last attempt.
    pub server: Option<Box<str>>,
}

/// A job state without its data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "named after the job states")]
pub enum StateKind {
    Delayed,
    Queued,
    Starting,
    Active,
    Complete,
    Aborted,
}

/// A page of jobs.
#[derive(Debug)]
pub struct JobsPage<'a> {
    /// In launch order.
    pub jobs: Vec<JobView<'a>>,
    /// The cursor for the next page, if there is one.
    pub next: Option<JobNumber>,
}

/// A caller's lease, for the leader's table (S41).
#[derive(Clone, Debug)]
pub struct LeaseView<'a> {
    /// The job.
    pub job: &'a str,
    /// The lease duration in seconds.
    pub lease_s: u32,
    /// The last replicated renewal.
    pub heard_at: Instant,
    /// Whether the current leader has seen the caller.
    pub seen: bool,
}

/// Job counts by state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[expect(missing_docs, reason = "named after the job states")]
pub struct JobCounts {
    pub delayed: u64,
    pub queued: u64,
    pub starting: u64,
    pub active: u64,
    /// Retained complete and aborted jobs (S47).
    pub finished: u64,
}

impl Pool {
    /// Counts jobs by state.
    #[must_use]
    pub fn job_counts(&self) -> JobCounts {
        let count = |jobs: usize| jobs as u64;
        let delayed = count(self.index.delayed.len());
        let starting = count(self.index.starting.len());
        let running = self.index.running;
        JobCounts {
            delayed,
            queued: self.header.unfinished.saturating_sub(delayed + running),
            starting,
            active: running.saturating_sub(starting),
            finished: count(self.index.finished.len()),
        }
    }

    pub(super) fn view_of(&self, number: JobNumber) -> Option<JobView<'_>> {
        let job = self.jobs.get(&number)?;
        let terms = self.terms.get(&job.terms)?;
        let params = self.params_of(number);
        let server = job
            .current()
            .and_then(|attempt| self.servers.get(&attempt.server?));
        let server = server.map(|server| &*server.definition.id);
        Some(JobView {
            number,
            job,
            terms,
            params,
            server,
        })
    }

    /// A job by its id.
    #[must_use]
    pub fn job(&self, id: &str) -> Option<JobView<'_>> {
        self.view_of(self.number_of_job(id)?)
    }

    /// The status of a job.
    #[must_use]
    pub fn standing(&self, id: &str) -> Option<Standing> {
        let job = self.jobs.get(&self.number_of_job(id)?)?;
        Some(self.status_of(job))
    }

    /// The name of a job's pool, or `None` until its limits are resolved (S8).
    #[must_use]
    pub fn pool_name(&self, view: &JobView<'_>) -> Option<String> {
        if view.job.unresolved.is_some() {
            return None;
        }
        let interned = self.interned(view.job);
        Some(Pool::pool_name_of(view.job, &interned).into_owned())
    }

    /// The number of jobs ahead of a queued job in its own queue (S69).
    #[must_use]
    pub fn position(&self, id: &str) -> Option<u64> {
        self.position_of(&self.job(id)?)
    }

    /// Like [`Pool::position`], for a job that was already looked up.
    #[must_use]
    pub fn position_of(&self, view: &JobView<'_>) -> Option<u64> {
        let job = Some(view.job).filter(|job| matches!(job.state, State::Queued))?;
        let queue = self.tenant_queue_of(view.number);
        let queue = queue.unwrap_or(QueueKey::without_tenant(job.pool?));
        Some(self.jobs_in(&queue)?.rank(order_of(view.number, job)) as u64)
    }

    /// The attempts that a server holds, `starting` and `active`, in launch order.
    pub fn held_by(&self, server: &str) -> impl Iterator<Item = JobView<'_>> {
        let number = self.index.fleet.number(server);
        let all = number.map(|it| (it, JobNumber(0))..=(it, JobNumber(u64::MAX)));
        let held = all
            .map(|all| self.index.held.range(all))
            .into_iter()
            .flatten();
        held.filter_map(|(_, number)| self.view_of(*number))
    }

    /// All starting jobs, ordered by confirmation deadline.
    pub fn starting(&self) -> impl Iterator<Item = JobView<'_>> {
        let starting = self.index.starting.iter();
        starting.filter_map(|(_, number)| self.view_of(*number))
    }

    /// All caller leases, in launch order.
    pub fn leases(&self) -> impl Iterator<Item = LeaseView<'_>> {
        self.index.leased.iter().filter_map(|number| {
            let job = self.jobs.get(number)?;
            let lease = job.lease.as_deref()?;
            Some(LeaseView {
                job: &job.id,
                lease_s: lease.lease_s,
                heard_at: lease.heard_at,
                seen: lease.seen_under == self.header.takeovers,
            })
        })
    }
}

impl StateKind {
    /// The kind of a state.
    #[must_use]
    pub fn of(state: &State) -> StateKind {
        match state {
            State::Delayed { .. } => StateKind::Delayed,
            State::Queued => StateKind::Queued,
            State::Starting(_) => StateKind::Starting,
            State::Active(_) => StateKind::Active,
            State::Ended(end) if end.result.is_ok() => StateKind::Complete,
            State::Ended(_) => StateKind::Aborted,
        }
    }
}
