//! Views of jobs and their leases.

use alloc::string::String;
use alloc::vec::Vec;

use crate::engine::ClusterState;
use crate::model::attribute::Attribute;
use crate::model::job::{Job, JobNumber, State};
use crate::model::job_spec::JobSpec;
use crate::model::memory::MemoryUsage;
use crate::model::outcome::JobStatus;
use crate::model::quota::JobOptions;
use crate::model::submission::Submission;
use crate::model::time::Instant;
use crate::model::trace::TraceContext;
use crate::parts::jobs::Timer;
use crate::query::QueryView;

/// A job with its related rows.
#[derive(Clone, Copy, Debug)]
pub struct JobView<'a> {
    /// The sequence number in submission order.
    pub number: JobNumber,
    /// The job.
    pub job: &'a Job,
    /// The job spec.
    pub spec: &'a JobSpec,
    /// The raw JSON parameters from the submission or the event.
    pub params: Option<&'a [u8]>,
    /// The worker of the current attempt.
    pub worker: Option<&'a str>,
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
    /// In submission order.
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

impl ClusterState {
    /// Counts jobs by state.
    #[must_use]
    pub fn job_counts(&self) -> JobCounts {
        let count = |jobs: usize| jobs as u64;
        let delayed = count(self.jobs.states().deadlines(Timer::Delay).len());
        let starting = count(self.jobs.states().deadlines(Timer::Confirmation).len());
        let running = self.jobs.states().running_total() + self.jobs.states().parents_total();
        JobCounts {
            delayed,
            queued: self.header.unfinished.saturating_sub(delayed + running),
            starting,
            active: running.saturating_sub(starting),
            finished: count(self.jobs.finished_count()),
        }
    }

    /// A job by its id.
    #[must_use]
    pub fn job(&self, id: &str) -> Option<JobView<'_>> {
        self.query_view().job(id)
    }

    /// The job with this number, if it is retained.
    #[must_use]
    pub fn job_by_number(&self, number: JobNumber) -> Option<JobView<'_>> {
        self.query_view().job_view(number)
    }

    /// The status of a job.
    #[must_use]
    pub fn job_status(&self, id: &str) -> Option<JobStatus> {
        let job = self.jobs.get(self.jobs.number_of_job(id)?)?;
        Some(self.gates().status_of(job))
    }

    /// The name of a job's pool, or `None` until its limits are resolved (S8).
    #[must_use]
    pub fn pool_name(&self, view: &JobView<'_>) -> Option<String> {
        self.query_view().pool_name(view)
    }

    /// The number of jobs ahead of a queued job in its own queue (S69).
    #[must_use]
    pub fn position(&self, id: &str) -> Option<u64> {
        self.position_of(&self.job(id)?)
    }

    /// Like [`ClusterState::position`], for a job that was already looked up.
    #[must_use]
    pub fn position_of(&self, view: &JobView<'_>) -> Option<u64> {
        let job = Some(view.job).filter(|job| matches!(job.state, State::Queued))?;
        let queue = self.gates().queue_of(view.number)?;
        Some(
            self.waiters
                .jobs_in(&queue)?
                .rank(self.jobs.queue_order(view.number, job)) as u64,
        )
    }

    /// The attempts that a worker holds, `starting` and `active`, in submission order.
    pub fn held_by(&self, worker: &str) -> impl Iterator<Item = JobView<'_>> {
        let number = self.fleet.capacity().number(worker);
        let held = number
            .into_iter()
            .flat_map(|worker| self.jobs.states().on_worker(worker));
        held.filter_map(|job| self.query_view().job_view(job))
    }

    /// All starting jobs, ordered by confirmation deadline.
    pub fn starting(&self) -> impl Iterator<Item = JobView<'_>> {
        let starting = self.jobs.states().deadlines(Timer::Confirmation).iter();
        starting.filter_map(|(_, number)| self.query_view().job_view(*number))
    }

    /// All caller leases, in submission order.
    pub fn leases(&self) -> impl Iterator<Item = LeaseView<'_>> {
        self.jobs.states().leased().filter_map(|number| {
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

    /// The owner of the key that submitted a job.
    #[must_use]
    pub fn job_owner(&self, job: JobNumber) -> Option<&str> {
        self.jobs.job_owner(job)
    }

    /// The costs and tenant that a job was submitted with.
    #[must_use]
    pub fn job_options(&self, job: JobNumber) -> &JobOptions {
        self.jobs.job_options(job)
    }

    /// The attributes of a job, except those in [`ClusterState::job_options`].
    #[must_use]
    pub fn job_attributes(&self, job: JobNumber) -> &[Attribute] {
        self.jobs.attributes(job)
    }

    /// The trace context of a job's submission (S61).
    #[must_use]
    pub fn trace_context(&self, job: &str) -> Option<TraceContext> {
        self.jobs.trace_context(self.jobs.number_of_job(job)?)
    }

    /// When the queue timeout of a job ends, unless the job has been active (S88).
    #[must_use]
    pub fn queue_deadline(&self, number: JobNumber) -> Option<Instant> {
        self.jobs.queue_deadline(number)
    }

    /// How often a job was requeued because the vendor refused it (S67).
    #[must_use]
    pub fn throttles(&self, job: JobNumber) -> u32 {
        self.jobs.throttles(job)
    }

    /// Whether a different request already used this job id (S40).
    #[must_use]
    pub fn conflicts_with_job(&self, submission: &Submission<'_>) -> bool {
        self.jobs.conflicts_with_job(submission, &self.header)
    }

    /// The earlier submission or take that a request with this id would repeat or conflict with.
    #[must_use]
    pub fn holder_of_id(&self, id: &str) -> Option<JobNumber> {
        self.jobs.holder_of_id(id, &self.header)
    }

    /// The memory budget and its use.
    #[must_use]
    pub fn memory(&self) -> MemoryUsage {
        self.jobs.memory(self.features(), self.other_bytes())
    }

    /// How long worker jobs that did not succeed are kept. Formats before 3 have no such setting.
    #[must_use]
    pub fn failed_retention_s(&self) -> Option<u64> {
        self.jobs.failed_retention_s(self.features())
    }

    /// When the next finished job passes its retention. The first entry from then on evicts it.
    #[must_use]
    pub fn next_expiry(&self) -> Option<Instant> {
        self.jobs.next_expiry(&self.header)
    }
}

impl<'a> QueryView<'a> {
    pub(super) fn job_view(self, number: JobNumber) -> Option<JobView<'a>> {
        let job = self.gates.jobs.get(number)?;
        let spec = self.gates.jobs.spec(job.spec)?;
        let params = self.gates.jobs.params_of(number);
        let worker = job
            .current()
            .and_then(|attempt| self.gates.fleet.get(attempt.worker?));
        let worker = worker.map(|worker| &*worker.definition.id);
        Some(JobView {
            number,
            job,
            spec,
            params,
            worker,
        })
    }

    /// See `ClusterState::job`.
    pub(crate) fn job(self, id: &str) -> Option<JobView<'a>> {
        self.job_view(self.gates.jobs.number_of_job(id)?)
    }

    /// See `ClusterState::pool_name`.
    pub(super) fn pool_name(self, view: &JobView<'_>) -> Option<String> {
        if view.job.unresolved.is_some() {
            return None;
        }
        let interned = self.gates.jobs.interned(view.job);
        Some(
            self.gates
                .jobs
                .pool_name(view.number, view.job, &interned)
                .into_owned(),
        )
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
            State::Active(_) | State::AwaitsChildren(_) => StateKind::Active,
            State::Ended(end) if end.result.is_ok() => StateKind::Complete,
            State::Ended(_) => StateKind::Aborted,
        }
    }
}
