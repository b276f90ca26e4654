//! Dry runs of submission batches and resets, on a partial copy of the state.
//!
//! Each submission depends on what the earlier ones consumed, so they are applied in order to a second
//! [`ClusterState`]. It holds the affected pools with their running and queued jobs, those jobs' buckets,
//! and the workers that the submissions and queue heads target. Its size is limited to [`ROWS_MAX`].
//!
//! Other pools are not copied. If their jobs compete with the batch, or any job is delayed, times
//! are lower bounds and later aborts are not predicted. Those jobs are not listed as ahead at
//! buckets. After a submission that uses `random`, workers are not named and their capacity is an
//! estimate.

use alloc::borrow::Cow;
use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;

use crate::engine::ClusterState;
use crate::engine::resolver::{PendingSpecs, ResolvedSubmission};
use crate::engine::restore::RestoreError;
use crate::explain::dry_run::DryRunner;
use crate::explain::partial_copy::WorkingSet;
use crate::explain::report::Why;
use crate::model::attribute::{Attribute, find_attribute};
use crate::model::command::{Command, Entry, Executor};
use crate::model::definitions::Algo;
use crate::model::interned_spec::InternedSpec;
use crate::model::job::{ScopeNumber, SpecNumber};
use crate::model::job_spec::JobSpec;
use crate::model::outcome::{JobStatus, Refusal};
use crate::model::quota_controls::QuotaReset;
use crate::model::resource::Resource;
use crate::model::submission::Submission;
use crate::model::time::{Calendar, Instant, Stamp};
use crate::parts::gates::Applicant;
use crate::parts::jobs::Timer;

/// Maximum number of jobs and workers to copy. Copying blocks the state machine.
pub const ROWS_MAX: usize = 20_000;

/// Maximum number of queues to copy for the dry run of a reset. Each costs as much as many jobs.
const RESET_QUEUES_MAX: u64 = 1_000;

/// Why a batch dry run failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BatchDryRunError {
    /// The batch involves more than [`ROWS_MAX`] jobs and workers.
    TooLarge,
    /// The copied rows are inconsistent.
    Inconsistent(RestoreError),
}

impl fmt::Display for BatchDryRunError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            BatchDryRunError::TooLarge => write!(
                f,
                "the batch is too large for a dry run: its pools and targets have more than \
                 {ROWS_MAX} jobs and servers"
            ),
            BatchDryRunError::Inconsistent(error) => error.fmt(f),
        }
    }
}

impl core::error::Error for BatchDryRunError {}

/// A batch dry run in progress.
#[expect(missing_debug_implementations, reason = "a calendar is a function")]
pub struct BatchDryRun<'a> {
    state: ClusterState,
    at: Instant,
    calendar: Calendar<'a>,
    /// No job outside the copy competes with the batch.
    is_uncontended: bool,
    /// A submission used `random`, whose choice depends on the future log index (S18).
    is_random: bool,
}

impl DryRunner<'_> {
    /// See `ClusterState::dry_run_batch`.
    pub(super) fn dry_run_batch<'c>(
        self,
        batch: &[Submission<'_>],
        at: Instant,
        calendar: Calendar<'c>,
    ) -> Result<BatchDryRun<'c>, BatchDryRunError> {
        let at = at.max(self.state.now());
        let (touched, is_uncontended) = self.working_set(batch)?;
        let mut pool = self
            .copy_of(&touched)
            .map_err(BatchDryRunError::Inconsistent)?;
        for (receipt, kind) in batch
            .iter()
            .filter_map(|one| self.state.receipt_of(&one.request.id, one.attributes))
        {
            pool.receipts.insert(*receipt, kind, None);
        }
        advance_copy(&mut pool, at, calendar);
        Ok(BatchDryRun {
            state: pool,
            at,
            calendar,
            is_uncontended,
            is_random: false,
        })
    }

    /// See `ClusterState::dry_run_reset`.
    pub(super) fn dry_run_reset(
        self,
        request: &QuotaReset,
        at: Instant,
        calendar: Calendar<'_>,
    ) -> Result<Option<u64>, Refusal> {
        let (scope, stored) = self.state.definitions.quota_named(&request.quota)?;
        request
            .check(
                &stored.quota,
                self.state
                    .definitions
                    .rates_of(&stored.quota, request.tenant.as_deref()),
            )
            .map_err(Refusal::Invalid)?;
        if self.state.waiters_view().waiting_under(scope, None) == 0 {
            return Ok(Some(0));
        }
        let family = self.state.definitions.family(scope).into_iter();
        if family
            .map(|state| self.state.waiters.waiting_queues(state))
            .sum::<u64>()
            > RESET_QUEUES_MAX
        {
            return Ok(None);
        }
        let mut touched = WorkingSet::default();
        touched.pools.insert(scope);
        let copy = self
            .touch_dependencies(&mut touched)
            .ok()
            .and_then(|()| self.copy_of(&touched).ok());
        let Some(mut state) = copy else {
            return Ok(None);
        };
        advance_copy(&mut state, at.max(self.state.now()), calendar);
        let waiting = state.waiters_view().waiting_under(scope, None);
        state.apply_extra(Command::ResetQuota(Box::new(request.clone())));
        // One entry starts only half as many jobs as the copy may hold.
        let now = state.now();
        advance_copy(&mut state, now, calendar);
        Ok(Some(waiting.saturating_sub(
            state.waiters_view().waiting_under(scope, None),
        )))
    }

    /// The rows that a batch needs, and whether no job outside them competes with it.
    fn working_set(self, batch: &[Submission<'_>]) -> Result<(WorkingSet, bool), BatchDryRunError> {
        let mut touched = WorkingSet::default();
        let mut is_uncontended = self.state.jobs.states().deadlines(Timer::Delay).is_empty();
        let mut before = PendingSpecs::new();
        for submission in batch {
            let request = submission.request;
            touched.events.extend(request.event.clone());
            let parent = request.parent.as_ref().map(|parent| &*parent.job);
            if let Some(parent) = parent.and_then(|parent| self.state.jobs.number_of_job(parent)) {
                touched.jobs.insert(parent);
            }
            touched.owner = self
                .state
                .resolver()
                .owner_of_sender(submission.attributes)
                .map(Box::from);
            let joined = self
                .state
                .resolver()
                .job_to_join(submission, touched.owner.as_deref());
            let row = self.state.jobs.row_with_id(&request.id);
            let earlier = [
                row,
                self.state.jobs.number_of_job(&request.id),
                joined.ok().flatten(),
            ];
            let replaced = self.state.resolver().jobs_to_replace(submission);
            for known in earlier.into_iter().flatten().chain(replaced) {
                touched.jobs.insert(known);
                let pool = self.state.jobs.get(known).and_then(|job| job.pool);
                touched.pools.extend(pool);
            }
            // The copy will reject this submission too. For a wrong cost, it needs the limits of the
            // job and of its tenant.
            let resolve =
                |it: &Submission<'_>| self.state.resolver().resolve_request(it, Some(&before));
            let without_costs = || {
                let tenant = find_attribute!(submission.attributes, Tenant)
                    .cloned()
                    .map(Attribute::Tenant);
                resolve(&Submission::new(request, tenant.as_slice()))
                    .or_else(|_| resolve(&Submission::new(request, &[])))
            };
            let found = resolve(submission);
            let is_valid = found.is_ok();
            let Ok(resolved) = found.or_else(|_| without_costs()) else {
                continue;
            };
            let interned = &resolved.interned;
            touched.specs.extend(self.stored_spec(&resolved));
            touched.events.extend(interned.spec.event.clone());
            let pool = self.state.windows.number(&resolved.pool_name);
            is_uncontended &= !self
                .contention()
                .has_queued_contenders(pool.unwrap_or_default(), interned);
            touched.pools.extend(pool);
            let job = self.state.resolver().applicant_for(submission, &resolved);
            touched.jobs.extend(
                self.state
                    .waiters
                    .managed_head_of(&job.queue)
                    .map(|head| head.rank.job),
            );
            self.touch_needs(&job, &mut touched);
            self.touch_buckets(interned, &mut touched);
            self.touch_holders(interned, &mut touched);
            self.touch_workers(interned, &mut touched)?;
            if is_valid {
                before.insert(request.id.clone(), Arc::clone(&interned.spec));
            }
        }
        self.touch_dependencies(&mut touched)?;
        Ok((touched, is_uncontended))
    }

    /// Adds the jobs of the affected pools, and what all the jobs refer to.
    fn touch_dependencies(self, touched: &mut WorkingSet) -> Result<(), BatchDryRunError> {
        let relatives = Vec::from_iter(
            touched
                .pools
                .iter()
                .flat_map(|pool| self.state.definitions.family(*pool)),
        );
        touched.pools.extend(relatives);
        self.touch_pools(touched)?;
        for number in touched.jobs.clone() {
            let Some(job) = self.state.jobs.get(number) else {
                continue;
            };
            let interned = self.state.jobs.interned(job);
            touched.specs.insert(job.spec);
            touched.events.extend(interned.spec.event.clone());
            let attempt = job.current();
            touched.workers.extend(attempt.and_then(|it| it.worker));
            let of_nodes = interned.spec.nodes.iter();
            touched
                .events
                .extend(of_nodes.filter_map(|node| node.event.clone()));
            let pool = job.pool.filter(|pool| !touched.pools.contains(pool));
            touched.others.extend(pool);
            self.touch_buckets(&interned, touched);
            if let Some(job) = self.state.gates().applicant(number) {
                self.touch_needs(&job, touched);
            }
        }
        for event in &touched.events {
            touched
                .buckets
                .extend(self.state.windows.paused_event(event));
            // Without one, the event's heads would wait for the same workers as those of other events.
            touched
                .workers
                .extend(self.state.fleet.dedicated_to(&Arc::from(&**event)).next());
        }
        Ok(())
    }

    /// Adds the heads that hold the spec's event, buckets or workers (S64).
    fn touch_holders(self, interned: &InternedSpec, touched: &mut WorkingSet) {
        let managed = self.state.waiters.managed();
        let event = interned.event.clone().map(Resource::Event);
        let workers = interned.shared.iter().filter(|it| it.is_workers());
        let holders = workers.chain(&event).filter_map(|it| managed.holder(it));
        touched.jobs.extend(holders.map(|holder| holder.job));
        let (view, now) = (self.state.waiters_view(), self.state.now());
        for key in interned
            .buckets()
            .filter_map(|(name, _)| self.state.windows.number(name))
        {
            touched
                .jobs
                .extend(managed.rate_holders(key).map(|it| it.rank.job));
            // A plain head is stored in its pool.
            let plain = view.plain_waiter_of_other_count(interned, key, now);
            touched.pools.extend(plain.map(|job| job.pool));
        }
    }

    /// The existing spec that a submission would share, and so would not add to the memory in use.
    fn stored_spec(self, request: &ResolvedSubmission) -> Option<SpecNumber> {
        let mut spec = Cow::<JobSpec>::Borrowed(&request.interned.spec);
        if request.is_late {
            spec.to_mut().limits.clear();
        }
        self.state.jobs.interner().find(&spec)
    }

    fn touch_needs(self, job: &Applicant, touched: &mut WorkingSet) {
        touched.buckets.extend(
            self.state
                .gates()
                .needs_of(job)
                .filter_map(|need| need.scope),
        );
        touched
            .buckets
            .extend(self.state.gates().tenant_backoff(job, self.state.now()));
        for level in job.levels() {
            touched.buckets.insert(level.pool);
            touched.tenants.extend(
                job.queue
                    .tenant
                    .clone()
                    .map(|tenant| (level.stored.quota.name.clone(), tenant)),
            );
        }
    }

    fn touch_buckets(self, interned: &InternedSpec, touched: &mut WorkingSet) {
        let buckets = interned.rules.buckets.iter();
        let numbers = buckets.filter_map(|it| self.state.windows.number(&it.name));
        touched.buckets.extend(numbers);
    }

    fn touch_workers(
        self,
        interned: &InternedSpec,
        touched: &mut WorkingSet,
    ) -> Result<(), BatchDryRunError> {
        if interned.spec.executor == Executor::Worker {
            let targeted = self.state.fleet.targeted_by(interned);
            for worker in targeted.take(ROWS_MAX + 1) {
                touched.workers.insert(worker);
                let reserver = self.state.waiters.managed().reserver(worker);
                touched.jobs.extend(reserver.map(|it| it.job));
            }
        }
        touched.check_size()
    }

    /// Adds the running and queued jobs of the affected pools.
    fn touch_pools(self, touched: &mut WorkingSet) -> Result<(), BatchDryRunError> {
        let mut done = BTreeSet::new();
        // A pool's heads can bring in further pools.
        while done.len() < touched.pools.len() {
            let new = Vec::from_iter(touched.pools.difference(&done).copied());
            done.extend(&new);
            self.touch_each_pool(new, touched)?;
        }
        touched.check_size()
    }

    fn touch_each_pool(
        self,
        pools: Vec<ScopeNumber>,
        touched: &mut WorkingSet,
    ) -> Result<(), BatchDryRunError> {
        for pool in pools {
            let running = || self.state.jobs.states().running_in(pool).take(ROWS_MAX + 1);
            if self
                .state
                .waiters
                .waiting_in(pool)
                .saturating_add(running().count())
                > ROWS_MAX
            {
                return Err(BatchDryRunError::TooLarge);
            }
            let waiting = || self.state.waiters.queued_in(pool, &self.state.jobs);
            touched.jobs.extend(waiting());
            touched.jobs.extend(running());
            let managed = waiting().filter(|job| self.state.waiters.managed().get(*job).is_some());
            let plain = self.state.windows.head(pool).map(|head| head.job);
            let heads = plain.into_iter().chain(managed);
            let specs = heads.filter_map(|head| Some(self.state.jobs.get(head)?.spec));
            for spec in specs.collect::<BTreeSet<_>>() {
                if let Some(interned) = self.state.jobs.interner().get(spec) {
                    self.touch_holders(interned, touched);
                    self.touch_workers(interned, touched)?;
                }
            }
        }
        touched.check_size()
    }
}

/// Handles the deadlines of a copy that have passed by `at`, as a real entry would.
fn advance_copy(copy: &mut ClusterState, at: Instant, calendar: Calendar<'_>) {
    let boundaries = calendar(at);
    let entry = Entry {
        term: copy.term(),
        stamp: Stamp { at, boundaries },
        commands: Vec::new(),
    };
    copy.apply(0, &entry);
}

impl WorkingSet {
    fn check_size(&self) -> Result<(), BatchDryRunError> {
        if self.workers.len().saturating_add(self.jobs.len()) > ROWS_MAX {
            return Err(BatchDryRunError::TooLarge);
        }
        Ok(())
    }
}

impl BatchDryRun<'_> {
    /// The copied state, for details that [`Why`] does not include.
    #[must_use]
    pub fn pool(&self) -> &ClusterState {
        &self.state
    }

    /// Predicts the result of the next submission.
    ///
    /// # Errors
    /// Returns the rejection that the submission would get.
    pub fn predict(&self, submission: &Submission<'_>) -> Result<Why<'_>, Refusal> {
        let mut why = self.state.dry_run(submission, self.at, self.calendar)?;
        match &mut why.status {
            JobStatus::Starting { worker, .. } if self.is_random => *worker = None,
            JobStatus::Starting { .. } | JobStatus::Active { .. } => {}
            _ if self.is_uncontended => {}
            _ => (why.is_exact, why.aborts) = (false, None),
        }
        Ok(why)
    }

    /// Applies a submission to the copy, so that later submissions see its effects.
    pub fn submit(&mut self, submission: &Submission<'_>) {
        let request = submission.request;
        let event = request.event.as_ref();
        let event = event.and_then(|event| self.state.definitions.event(event));
        self.is_random |= event.is_some_and(|it| it.event.algo == Algo::Random);
        // The copy has no keys.
        let mut attributes = submission.attributes.to_vec();
        attributes.retain(|attribute| !matches!(attribute, Attribute::Key(_)));
        let command = Command::Submit(Box::new(request.clone())).with(attributes);
        // The caller already has the outcome from `predict`.
        self.state
            .apply_extra(command.for_format(self.state.format()));
    }
}
