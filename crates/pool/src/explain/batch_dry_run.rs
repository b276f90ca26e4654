//! Dry runs of launch batches and resets, on a partial copy of the state.
//!
//! Each launch depends on what the earlier ones consumed, so they are applied in order to a second
//! [`Pool`]. It holds the affected pools with their running and queued jobs, those jobs' buckets,
//! and the servers that the launches and queue heads target. Its size is limited to [`ROWS_MAX`].
//!
//! Other pools are not copied. If their jobs compete with the batch, or any job is delayed, times
//! are lower bounds and later aborts are not predicted. Those jobs are not listed as ahead at
//! buckets. After a launch that uses `random`, servers are not named and their capacity is an
//! estimate.

use alloc::borrow::Cow;
use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;

use crate::engine::Pool;
use crate::engine::resolver::{PendingSpecs, ResolvedLaunch};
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

/// Maximum number of jobs and servers to copy. Copying blocks the state machine.
pub const ROWS_MAX: usize = 20_000;

/// Maximum number of queues to copy for the dry run of a reset. Each costs as much as many jobs.
const RESET_QUEUES_MAX: u64 = 1_000;

/// Why a batch dry run failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RehearsalError {
    /// The batch involves more than [`ROWS_MAX`] jobs and servers.
    TooLarge,
    /// The copied rows are inconsistent.
    Inconsistent(RestoreError),
}

impl fmt::Display for RehearsalError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            RehearsalError::TooLarge => write!(
                f,
                "the batch is too large for a dry run: its pools and targets have more than \
                 {ROWS_MAX} jobs and servers"
            ),
            RehearsalError::Inconsistent(error) => error.fmt(f),
        }
    }
}

impl core::error::Error for RehearsalError {}

/// A batch dry run in progress.
#[expect(missing_debug_implementations, reason = "a calendar is a function")]
pub struct Rehearsal<'a> {
    pool: Pool,
    at: Instant,
    calendar: Calendar<'a>,
    /// No job outside the copy competes with the batch.
    is_uncontended: bool,
    /// A launch used `random`, whose choice depends on the future log index (S18).
    is_random: bool,
}

impl DryRunner<'_> {
    /// See `Pool::dry_run_batch`.
    pub(super) fn dry_run_batch<'c>(
        self,
        batch: &[Submission<'_>],
        at: Instant,
        calendar: Calendar<'c>,
    ) -> Result<Rehearsal<'c>, RehearsalError> {
        let at = at.max(self.pool.now());
        let (touched, is_uncontended) = self.working_set(batch)?;
        let mut pool = self
            .copy_of(&touched)
            .map_err(RehearsalError::Inconsistent)?;
        for (receipt, kind) in batch
            .iter()
            .filter_map(|one| self.pool.receipt_of(&one.launch.id, one.attributes))
        {
            pool.receipts.insert(*receipt, kind, None);
        }
        advance_copy(&mut pool, at, calendar);
        Ok(Rehearsal {
            pool,
            at,
            calendar,
            is_uncontended,
            is_random: false,
        })
    }

    /// See `Pool::dry_run_reset`.
    pub(super) fn dry_run_reset(
        self,
        request: &QuotaReset,
        at: Instant,
        calendar: Calendar<'_>,
    ) -> Result<Option<u64>, Refusal> {
        let (scope, stored) = self.pool.definitions.quota_named(&request.quota)?;
        request
            .check(
                &stored.quota,
                self.pool
                    .definitions
                    .rates_of(&stored.quota, request.tenant.as_deref()),
            )
            .map_err(Refusal::Invalid)?;
        if self.pool.waiters_view().waiting_under(scope, None) == 0 {
            return Ok(Some(0));
        }
        let family = self.pool.definitions.family(scope).into_iter();
        if family
            .map(|pool| self.pool.waiters.waiting_queues(pool))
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
        let Some(mut pool) = copy else {
            return Ok(None);
        };
        advance_copy(&mut pool, at.max(self.pool.now()), calendar);
        let waiting = pool.waiters_view().waiting_under(scope, None);
        pool.apply_extra(Command::ResetQuota(Box::new(request.clone())));
        // One entry starts only half as many jobs as the copy may hold.
        let now = pool.now();
        advance_copy(&mut pool, now, calendar);
        Ok(Some(waiting.saturating_sub(
            pool.waiters_view().waiting_under(scope, None),
        )))
    }

    /// The rows that a batch needs, and whether no job outside them competes with it.
    fn working_set(self, batch: &[Submission<'_>]) -> Result<(WorkingSet, bool), RehearsalError> {
        let mut touched = WorkingSet::default();
        let mut is_uncontended = self.pool.jobs.states().deadlines(Timer::Delay).is_empty();
        let mut before = PendingSpecs::new();
        for submission in batch {
            let launch = submission.launch;
            touched.events.extend(launch.event.clone());
            let parent = launch.parent.as_ref().map(|parent| &*parent.job);
            if let Some(parent) = parent.and_then(|parent| self.pool.jobs.number_of_job(parent)) {
                touched.jobs.insert(parent);
            }
            touched.owner = self
                .pool
                .resolver()
                .owner_of_sender(submission.attributes)
                .map(Box::from);
            let joined = self
                .pool
                .resolver()
                .job_to_join(submission, touched.owner.as_deref());
            let row = self.pool.jobs.row_with_id(&launch.id);
            let earlier = [
                row,
                self.pool.jobs.number_of_job(&launch.id),
                joined.ok().flatten(),
            ];
            let replaced = self.pool.resolver().jobs_to_replace(submission);
            for known in earlier.into_iter().flatten().chain(replaced) {
                touched.jobs.insert(known);
                let pool = self.pool.jobs.get(known).and_then(|job| job.pool);
                touched.pools.extend(pool);
            }
            // The copy will reject this launch too. For a wrong cost, it needs the limits of the
            // job and of its tenant.
            let resolve =
                |it: &Submission<'_>| self.pool.resolver().resolve_launch(it, Some(&before));
            let without_costs = || {
                let tenant = find_attribute!(submission.attributes, Tenant)
                    .cloned()
                    .map(Attribute::Tenant);
                resolve(&Submission::new(launch, tenant.as_slice()))
                    .or_else(|_| resolve(&Submission::new(launch, &[])))
            };
            let found = resolve(submission);
            let is_valid = found.is_ok();
            let Ok(resolved) = found.or_else(|_| without_costs()) else {
                continue;
            };
            let interned = &resolved.interned;
            touched.specs.extend(self.stored_spec(&resolved));
            touched.events.extend(interned.spec.event.clone());
            let pool = self.pool.windows.number(&resolved.pool_name);
            is_uncontended &= !self
                .contention()
                .has_queued_contenders(pool.unwrap_or_default(), interned);
            touched.pools.extend(pool);
            let job = self.pool.resolver().applicant_for(submission, &resolved);
            touched.jobs.extend(
                self.pool
                    .waiters
                    .managed_head_of(&job.queue)
                    .map(|head| head.rank.job),
            );
            self.touch_needs(&job, &mut touched);
            self.touch_buckets(interned, &mut touched);
            self.touch_holders(interned, &mut touched);
            self.touch_servers(interned, &mut touched)?;
            if is_valid {
                before.insert(launch.id.clone(), Arc::clone(&interned.spec));
            }
        }
        self.touch_dependencies(&mut touched)?;
        Ok((touched, is_uncontended))
    }

    /// Adds the jobs of the affected pools, and what all the jobs refer to.
    fn touch_dependencies(self, touched: &mut WorkingSet) -> Result<(), RehearsalError> {
        let relatives = Vec::from_iter(
            touched
                .pools
                .iter()
                .flat_map(|pool| self.pool.definitions.family(*pool)),
        );
        touched.pools.extend(relatives);
        self.touch_pools(touched)?;
        for number in touched.jobs.clone() {
            let Some(job) = self.pool.jobs.get(number) else {
                continue;
            };
            let interned = self.pool.jobs.interned(job);
            touched.specs.insert(job.terms);
            touched.events.extend(interned.spec.event.clone());
            let attempt = job.current();
            touched.servers.extend(attempt.and_then(|it| it.server));
            let of_nodes = interned.spec.nodes.iter();
            touched
                .events
                .extend(of_nodes.filter_map(|node| node.event.clone()));
            let pool = job.pool.filter(|pool| !touched.pools.contains(pool));
            touched.others.extend(pool);
            self.touch_buckets(&interned, touched);
            if let Some(job) = self.pool.gates().applicant(number) {
                self.touch_needs(&job, touched);
            }
        }
        for event in &touched.events {
            touched
                .buckets
                .extend(self.pool.windows.paused_event(event));
            // Without one, the event's heads would wait for the same servers as those of other events.
            touched
                .servers
                .extend(self.pool.fleet.dedicated_to(&Arc::from(&**event)).next());
        }
        Ok(())
    }

    /// Adds the heads that hold the spec's event, buckets or servers (S64).
    fn touch_holders(self, interned: &InternedSpec, touched: &mut WorkingSet) {
        let managed = self.pool.waiters.managed();
        let event = interned.event.clone().map(Resource::Event);
        let servers = interned.shared.iter().filter(|it| it.is_servers());
        let holders = servers.chain(&event).filter_map(|it| managed.holder(it));
        touched.jobs.extend(holders.map(|holder| holder.job));
        let (view, now) = (self.pool.waiters_view(), self.pool.now());
        for key in interned
            .buckets()
            .filter_map(|(name, _)| self.pool.windows.number(name))
        {
            touched
                .jobs
                .extend(managed.rate_holders(key).map(|it| it.rank.job));
            // A plain head is stored in its pool.
            let plain = view.plain_waiter_of_other_count(interned, key, now);
            touched.pools.extend(plain.map(|job| job.pool));
        }
    }

    /// The existing spec that a launch would share, and so would not add to the memory in use.
    fn stored_spec(self, launch: &ResolvedLaunch) -> Option<SpecNumber> {
        let mut spec = Cow::<JobSpec>::Borrowed(&launch.interned.spec);
        if launch.is_late {
            spec.to_mut().limits.clear();
        }
        self.pool.jobs.interner().find(&spec)
    }

    fn touch_needs(self, job: &Applicant, touched: &mut WorkingSet) {
        touched.buckets.extend(
            self.pool
                .gates()
                .needs_of(job)
                .filter_map(|need| need.scope),
        );
        touched
            .buckets
            .extend(self.pool.gates().tenant_backoff(job, self.pool.now()));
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
        let numbers = buckets.filter_map(|it| self.pool.windows.number(&it.name));
        touched.buckets.extend(numbers);
    }

    fn touch_servers(
        self,
        interned: &InternedSpec,
        touched: &mut WorkingSet,
    ) -> Result<(), RehearsalError> {
        if interned.spec.executor == Executor::Server {
            let targeted = self.pool.fleet.targeted_by(interned);
            for server in targeted.take(ROWS_MAX + 1) {
                touched.servers.insert(server);
                let reserver = self.pool.waiters.managed().reserver(server);
                touched.jobs.extend(reserver.map(|it| it.job));
            }
        }
        touched.check_size()
    }

    /// Adds the running and queued jobs of the affected pools.
    fn touch_pools(self, touched: &mut WorkingSet) -> Result<(), RehearsalError> {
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
    ) -> Result<(), RehearsalError> {
        for pool in pools {
            let running = || self.pool.jobs.states().running_in(pool).take(ROWS_MAX + 1);
            if self
                .pool
                .waiters
                .waiting_in(pool)
                .saturating_add(running().count())
                > ROWS_MAX
            {
                return Err(RehearsalError::TooLarge);
            }
            let waiting = || self.pool.waiters.queued_in(pool, &self.pool.jobs);
            touched.jobs.extend(waiting());
            touched.jobs.extend(running());
            let managed = waiting().filter(|job| self.pool.waiters.managed().get(*job).is_some());
            let plain = self.pool.windows.head(pool).map(|head| head.job);
            let heads = plain.into_iter().chain(managed);
            let specs = heads.filter_map(|head| Some(self.pool.jobs.get(head)?.terms));
            for spec in specs.collect::<BTreeSet<_>>() {
                if let Some(interned) = self.pool.jobs.interner().get(spec) {
                    self.touch_holders(interned, touched);
                    self.touch_servers(interned, touched)?;
                }
            }
        }
        touched.check_size()
    }
}

/// Handles the deadlines of a copy that have passed by `at`, as a real entry would.
fn advance_copy(copy: &mut Pool, at: Instant, calendar: Calendar<'_>) {
    let boundaries = calendar(at);
    let entry = Entry {
        claim: copy.claim(),
        stamp: Stamp { at, boundaries },
        commands: Vec::new(),
    };
    copy.apply(0, &entry);
}

impl WorkingSet {
    fn check_size(&self) -> Result<(), RehearsalError> {
        if self.servers.len().saturating_add(self.jobs.len()) > ROWS_MAX {
            return Err(RehearsalError::TooLarge);
        }
        Ok(())
    }
}

impl Rehearsal<'_> {
    /// The copied state, for details that [`Why`] does not include.
    #[must_use]
    pub fn pool(&self) -> &Pool {
        &self.pool
    }

    /// Predicts the result of the next launch.
    ///
    /// # Errors
    /// Returns the rejection that the launch would get.
    pub fn predict(&self, submission: &Submission<'_>) -> Result<Why<'_>, Refusal> {
        let mut why = self.pool.dry_run(submission, self.at, self.calendar)?;
        match &mut why.standing {
            JobStatus::Starting { server, .. } if self.is_random => *server = None,
            JobStatus::Starting { .. } | JobStatus::Active { .. } => {}
            _ if self.is_uncontended => {}
            _ => (why.is_exact, why.aborts) = (false, None),
        }
        Ok(why)
    }

    /// Applies a launch to the copy, so that later launches see its effects.
    pub fn submit(&mut self, submission: &Submission<'_>) {
        let launch = submission.launch;
        let event = launch.event.as_ref();
        let event = event.and_then(|event| self.pool.definitions.event(event));
        self.is_random |= event.is_some_and(|it| it.event.algo == Algo::Random);
        // The copy has no keys.
        let mut attributes = submission.attributes.to_vec();
        attributes.retain(|attribute| !matches!(attribute, Attribute::Key(_)));
        let command = Command::Launch(Box::new(launch.clone())).with(attributes);
        // The caller already has the outcome from `predict`.
        self.pool
            .apply_extra(command.for_format(self.pool.format()));
    }
}
