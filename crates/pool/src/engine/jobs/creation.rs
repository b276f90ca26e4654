//! Creates jobs, and admits them now or after their delay.

use crate::collections::violations::Required;
use crate::engine::ClusterState;
use crate::engine::access::Sender;
use crate::engine::context::ApplyContext;
use crate::engine::resolver::Definition;
use crate::model::attribute::{Attribute, find_attribute};
use crate::model::command::{Executor, JobRequest};
use crate::model::definitions::{Event, ResolveLimits};
use crate::model::interned_spec::{InternedSpec, pool_name, pool_parent};
use crate::model::job::{Job, JobNumber, Lease, Note, ScopeNumber, SpecNumber};
use crate::model::job_spec::JobSpec;
use crate::model::limits::Limit;
use crate::model::outcome::{Reason, Refusal};
use crate::model::queue_order::order;
use crate::model::quota::JobOptions;
use crate::model::rate::saturate;
use crate::model::submission::Submission;
use crate::model::worker::wildcards_of;
use crate::parts::definitions::Definitions;
use crate::parts::jobs::{NewJob, NewParams};
use alloc::borrow::Cow;
use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;

enum SpecOfJob<'a> {
    Stored(SpecNumber),
    New {
        spec: Cow<'a, JobSpec>,
        /// The event, if the job inherits the whole spec from it.
        inherited_from: Option<Box<str>>,
    },
}

impl ClusterState {
    /// Creates and admits the job of an authorized submission whose id is free.
    pub(crate) fn create_job(
        &mut self,
        submission: &Submission<'_>,
        fingerprint: u64,
        sender: Sender,
        context: &mut ApplyContext,
    ) -> Result<JobNumber, Refusal> {
        let request = submission.request;
        let resolver = self.resolver();
        let definition = resolver.check_request(submission, None)?;
        if let Err(refusal) = self.authorizer().check_sender_room(submission.attributes)
            && !resolver.replaces_waiting_job(submission)
        {
            return Err(refusal);
        }
        let resolve = || resolver.resolve_unchecked(submission, &definition, context.spec.as_ref());
        let resolved = self
            .needs_limit_check(submission)
            .then(resolve)
            .transpose()?;
        if let Some(resolved) = &resolved
            && let Err(refusal) = resolver.check_against_limits(submission, resolved)
        {
            let job = resolver.applicant_for(submission, resolved);
            self.recorder().record_oversized(&job);
            return Err(refusal);
        }
        let priority = definition.priority(request);
        let timeout_s = resolver.queue_timeout_of(submission, definition.event);
        let unresolved = definition.unresolved(request);
        let added = self.run_attributes(request, &definition, sender.limited_key);
        let known = resolved.as_ref().map(|resolved| &resolved.interned);
        let known = known.or(context.spec.as_ref());
        let spec = match self.spec_for(submission, &definition, known, sender.owner.as_ref())? {
            SpecOfJob::Stored(spec) => spec,
            SpecOfJob::New {
                spec,
                inherited_from,
            } => {
                let spec = self.jobs.intern(spec, &mut self.header);
                if let Some(event) = inherited_from {
                    self.definitions.cache_inherited_spec(event, spec);
                }
                spec
            }
        };
        let mut job = Job::new(&request.id, spec, fingerprint, self.now());
        (job.priority, job.unresolved) = (priority, unresolved);
        let options = resolved.and_then(|resolved| resolved.options);
        let owner = sender.owner;
        if added.is_empty() {
            return Ok(self.insert_and_admit(submission, job, owner, options, timeout_s, context));
        }
        let attributes = [submission.attributes, &added].concat();
        let submission = Submission::new(request, &attributes);
        let number = self.insert_and_admit(&submission, job, owner, options, timeout_s, context);
        self.jobs.set_step_targets(number, sender.step_targets);
        Ok(number)
    }

    /// A workflow's run gets a copy of its event's graph. A job that may have children also records
    /// the limited key that submitted it, because that key limits them too (S246).
    fn run_attributes(
        &self,
        request: &JobRequest,
        definition: &Definition<'_>,
        limited_key: Option<Arc<str>>,
    ) -> Vec<Attribute> {
        let mut attributes = definition.attributes_of_run();
        if self.features().has_fan_outs() && !definition.is_callers(request) {
            let first_run = |_| Attribute::FirstRun(Arc::from(&*request.id));
            attributes.extend(definition.graph.map(first_run));
            attributes.extend(limited_key.map(Attribute::SubmittedBy));
        }
        attributes
    }

    /// `known` is a spec that was already resolved for this submission.
    fn spec_for<'a>(
        &self,
        submission: &Submission<'_>,
        definition: &Definition<'_>,
        known: Option<&'a Arc<InternedSpec>>,
        owner: Option<&Arc<str>>,
    ) -> Result<SpecOfJob<'a>, Refusal> {
        let request = submission.request;
        let isolated_owner = owner.filter(|owner| {
            self.features().isolates_workers()
                && self.access.has_isolated_worker(owner)
                && definition.executor(request) == Executor::Worker
                && definition.targets(request).is_empty()
        });
        let inherits_all = definition
            .event
            .filter(|event| inherits_everything(submission, event) && isolated_owner.is_none());
        // Most submissions of an event have the same spec, which is then resolved only once.
        let cached = inherits_all.and_then(|event| self.definitions.inherited_spec(&event.id));
        if let Some(cached) = cached.filter(|spec| self.jobs.interner().get(*spec).is_some()) {
            return Ok(SpecOfJob::Stored(cached));
        }
        let mut spec = match known {
            Some(known) => Cow::Borrowed(&*known.spec),
            None => Cow::Owned(self.resolver().resolve_spec(submission, definition)?),
        };
        if definition.is_late(request) {
            spec.to_mut().limits.clear();
        }
        if let Some(owner) = isolated_owner {
            spec.to_mut().targets = wildcards_of(owner);
        }
        let inherited_from = inherits_all.map(|event| event.id.clone());
        Ok(SpecOfJob::New {
            spec,
            inherited_from,
        })
    }

    /// Whether a submission has a lender, costs or a tenant that its limits may reject.
    fn needs_limit_check(&self, submission: &Submission<'_>) -> bool {
        find_attribute!(submission.attributes, Borrows).is_some()
            || submission.has_costs()
            || (submission.options.tenant.is_some() && self.windows.has_tenant_rows())
    }

    /// Stores a validated job, and admits or delays it. `options` are the submission's, if already copied.
    fn insert_and_admit(
        &mut self,
        submission: &Submission<'_>,
        mut job: Job,
        owner: Option<Arc<str>>,
        options: Option<Arc<JobOptions>>,
        timeout_s: Option<u64>,
        context: &mut ApplyContext,
    ) -> JobNumber {
        let (request, spec, priority) = (submission.request, job.spec, job.priority);
        let borrows = find_attribute!(submission.attributes, Borrows).is_some();
        self.header.stats.submitted += 1;
        job.parent = request.parent.clone().map(Box::new);
        let interned = self.jobs.interned(&job);
        context.spec = job.unresolved.is_none().then(|| Arc::clone(&interned));
        job.lease = self.first_lease(request, &interned);
        let pool = job
            .unresolved
            .is_none()
            .then(|| self.assign_pool(&mut job, &interned, &request.limits, submission.attributes));
        // Only a job with options can be in a queue other than its pool's.
        let has_options = borrows || !submission.options.is_default();
        let options = options.or_else(|| has_options.then(|| Arc::new(submission.options.clone())));
        let delay_s = request.delay_s.unwrap_or(0);
        let mut attributes = self.with_timeout(submission.attributes, timeout_s, delay_s);
        if self.features().marks_inherited_targets() && inherits_targets(request, &interned.spec) {
            attributes.to_mut().push(Attribute::InheritedTargets);
        }
        let params = params_for(request, &interned.spec, &self.definitions);
        let new = NewJob {
            job,
            owner,
            options: options.clone(),
            params,
            attributes: &attributes,
        };
        let number = self.jobs.insert(new, &mut self.header);
        if let Some(id) = find_attribute!(submission.attributes, FanOut) {
            // Its own work has succeeded before, so it needs none of its gates (S243).
            self.jobs.take_over_fan_out(*id, number, self.now());
            self.notify(number, context);
            return number;
        }
        if borrows {
            self.job_quotas().nest(number, submission.attributes);
        }
        if borrows && delay_s == 0 {
            self.admit_stored(number, context);
        } else if let Some(pool) = pool.filter(|_| delay_s == 0) {
            let own_pool_spec = interned
                .has_own_pool(request.parent.as_ref())
                .then_some(spec);
            let order = order(priority, number);
            let gates = self.gates();
            let arrival = gates.new_applicant(pool, interned, options, own_pool_spec, order);
            let mut arrival = gates.with_attributes(arrival, submission.attributes);
            arrival.may_wait = timeout_s != Some(0);
            arrival.is_step = request.parent.is_some();
            let replaced = self
                .resolver()
                .claim_replaced_place(&mut arrival, submission);
            if arrival.is_requeued {
                // Otherwise `skip` could abort it as soon as the old job is cancelled, and lose both.
                self.jobs.exempt_from_skip(number);
            }
            match replaced {
                Some(old) => self.take_place(&old, number, context),
                None => self.admit(&arrival, context),
            }
        } else {
            self.jobs
                .delay(number, self.now().plus_s(delay_s), self.now());
            self.notify(number, context);
        }
        number
    }

    /// The lease of a new job, if its caller executes it (S46).
    fn first_lease(&self, request: &JobRequest, interned: &InternedSpec) -> Option<Box<Lease>> {
        let is_permit = interned.spec.executor == Executor::Caller && !interned.is_take;
        let default_s = self.header.settings.lease_s;
        is_permit.then(|| self.new_lease(request.lease_s.map_or(default_s, saturate)))
    }

    /// A submission's attributes with the queue timeout in effect, which may be its event's.
    fn with_timeout<'a>(
        &self,
        attributes: &'a [Attribute],
        timeout_s: Option<u64>,
        delay_s: u64,
    ) -> Cow<'a, [Attribute]> {
        if timeout_s.is_none() {
            return Cow::Borrowed(attributes);
        }
        let mut list = attributes.to_vec();
        list.retain(|attribute| !matches!(attribute, Attribute::QueueTimeout(_)));
        list.extend(self.timeout_attributes(timeout_s, delay_s));
        Cow::Owned(list)
    }

    pub(crate) fn new_lease(&self, lease_s: u32) -> Box<Lease> {
        Box::new(Lease {
            lease_s,
            seen_under: self.header.takeovers,
            heard_at: self.now(),
        })
    }

    /// Puts a job that is about to be inserted in its pool. `own` are the limits of its submission.
    pub(crate) fn assign_pool(
        &mut self,
        job: &mut Job,
        interned: &InternedSpec,
        own: &[Limit],
        attributes: &[Attribute],
    ) -> ScopeNumber {
        let parent = pool_parent(job.parent.as_deref(), attributes);
        let name = pool_name(interned, parent, &job.id);
        let (pool, warnings) = self.join_pool(&name, job.spec, interned, own);
        job.assign_pool(pool, self.now(), warnings);
        pool
    }

    /// Counts one more job in a pool, and warns of each limit on which they disagree (S35, S80).
    fn join_pool(
        &mut self,
        name: &str,
        spec: SpecNumber,
        interned: &InternedSpec,
        own: &[Limit],
    ) -> (ScopeNumber, Vec<Note>) {
        let pool = self.windows.ensure_scope(name, &mut self.header);
        self.windows.count_members(pool, 1);
        let mut warnings = match self.definitions.quota_at(pool) {
            Some(stored) => stored.quota.differences(interned),
            None => self.jobs.mismatches(pool, spec, interned),
        };
        warnings.extend(self.resolver().key_warnings(interned, own));
        (pool, warnings)
    }

    /// Admits a delayed job. A retry keeps its original queue position (S12, S49).
    pub(crate) fn fall_due(&mut self, number: JobNumber, context: &mut ApplyContext) {
        self.jobs.end_delay(number);
        let Some(job) = self.jobs.get(number).required() else {
            return;
        };
        if self.definitions.event_is_missing(&self.jobs.interned(job)) {
            self.end(number, Err(Reason::EventMissing), "".into(), context);
            return;
        }
        if let Some(spec) = self.late_spec(number, job) {
            let interned = self.jobs.interner().describe(spec);
            let name = self.jobs.pool_name(number, job, &interned);
            let own = job.unresolved.as_ref().map(|it| it.request.clone());
            let spec = self
                .jobs
                .intern(Cow::Borrowed(&interned.spec), &mut self.header);
            let joined = self.join_pool(&name, spec, &interned, &own.unwrap_or_default());
            self.jobs.assign_spec(number, spec, joined, self.now());
            if !self.fits_its_limits(number) {
                self.end(number, Err(Reason::RateLimited), "".into(), context);
                return;
            }
        }
        self.admit_stored(number, context);
    }

    /// Whether the job's quota exists, and no cost exceeds the declared capacity (S62, S79).
    fn fits_its_limits(&self, number: JobNumber) -> bool {
        self.gates().applicant(number).is_none_or(|it| {
            let pool = self.windows.scope(it.pool).map_or("", |scope| &scope.name);
            (it.quota.is_some() || !it.interned.names_quota)
                && self.gates().check_capacities(&it, pool).is_ok()
        })
    }

    /// The spec of a job whose limits are resolved only now that it is due (S8). It is too late to
    /// reject too many limits, so all are kept. The five source lists bound their number.
    fn late_spec(&self, number: JobNumber, job: &Job) -> Option<JobSpec> {
        let unresolved = job.unresolved.as_ref()?;
        let mut spec = JobSpec::clone(&self.jobs.interned(job).spec);
        let event = spec
            .event
            .as_ref()
            .and_then(|id| Some(&self.definitions.event(id)?.event));
        let options = self.jobs.job_options(number);
        spec.limits = self.definitions.resolve_for(
            options,
            &unresolved.request,
            event,
            &unresolved.node,
            &self.header,
        );
        self.resolver().bound_key_counts(&mut spec.limits);
        Some(spec)
    }
}

fn params_for<'a>(
    request: &'a JobRequest,
    spec: &JobSpec,
    definitions: &'a Definitions,
) -> Option<NewParams<'a>> {
    if let Some(own) = &request.params {
        return Some(NewParams::Own(own));
    }
    let stored = definitions.event(spec.event.as_ref()?)?;
    stored.event.params.as_deref().map(NewParams::Inherited)
}

/// Whether a job that can be rerun has targets that its submission did not give.
fn inherits_targets(request: &JobRequest, spec: &JobSpec) -> bool {
    spec.executor != Executor::Caller
        && !spec.named_targets().is_empty()
        && request.targets.as_ref().is_none_or(Vec::is_empty)
}

/// Whether a submission inherits its whole spec from the event.
fn inherits_everything(submission: &Submission<'_>, event: &Event) -> bool {
    let Submission {
        request, options, ..
    } = submission;
    request.limits.is_empty()
        && !options.drops_inherited_rates
        && request.targets.is_none()
        && request.parent.is_none()
        && request.executor.is_none()
        && event.resolve == ResolveLimits::Submission
}
