//! Resolves a submission to its job spec and pool (S7, S9).

use super::{Resolver, legacy};
use crate::engine::quotas::QuotaView;
use crate::model::attribute::{Attribute, find_attribute};
use crate::model::command::{Executor, JobRequest};
use crate::model::definitions::{Event, EventKind, Node, ResolveLimits};
use crate::model::format::Features;
use crate::model::interned_spec::{InternedSpec, pool_name, pool_parent};
use crate::model::job::{JobNumber, State, Unresolved};
use crate::model::job_spec::{JobSpec, SourcedLimit};
use crate::model::limits::{InvalidField, LIMITS_MAX};
use crate::model::memory::HEADROOM_WAITERS_MAX;
use crate::model::outcome::Refusal;
use crate::model::queue_order::order;
use crate::model::quota::JobOptions;
use crate::model::submission::Submission;
use crate::model::workflow::{Graph, targets_of_node};
use crate::parts::gates::Applicant;
use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

/// The specs of earlier submissions in a batch, by job id. Later submissions may use them as parents.
pub(crate) type PendingSpecs = BTreeMap<Box<str>, Arc<JobSpec>>;

/// The definition that a submission refers to.
pub(crate) struct Definition<'a> {
    pub(crate) event: Option<&'a Event>,
    pub(crate) node: Option<&'a Node>,
    /// The targets of the node itself (S237).
    node_targets: &'a [Box<str>],
    /// The targets of the node's workflow job, if steps inherit them (S109).
    workflow_targets: &'a [Box<str>],
    /// Set if the event is a workflow that the cluster runs.
    pub(crate) graph: Option<&'a Arc<Graph>>,
    /// The attributes of the event, if it is a workflow.
    workflow_attributes: &'a [Attribute],
    /// Whether the node's workflow job is such a run.
    is_in_run: bool,
}

impl Definition<'_> {
    fn is_first_start(&self) -> bool {
        self.event
            .is_some_and(|event| event.resolve == ResolveLimits::FirstStart)
    }

    /// Whether limits are resolved when the job is due instead of at submission (S8).
    pub(crate) fn is_late(&self, request: &JobRequest) -> bool {
        self.is_first_start() && request.delay_s.unwrap_or(0) > 0
    }

    /// What the job must keep if its limits are resolved later.
    pub(crate) fn unresolved(&self, request: &JobRequest) -> Option<Box<Unresolved>> {
        self.is_late(request).then(|| {
            Box::new(Unresolved {
                request: request.limits.clone(),
                node: self.node.map_or_default(|node| node.limits.clone()),
            })
        })
    }

    /// What the job of a workflow copies from it. Empty for any other job.
    pub(crate) fn attributes_of_run(&self) -> Vec<Attribute> {
        let graph = self.graph.map(|graph| Attribute::Graph(Arc::clone(graph)));
        let has_node_pools = self.workflow_attributes.contains(&Attribute::NodePools);
        let node_pools = (graph.is_some() && has_node_pools).then_some(Attribute::NodePools);
        let targets = find_attribute!(self.workflow_attributes, NodeTargets);
        let targets = targets.cloned().map(Attribute::NodeTargets);
        let always = find_attribute!(self.workflow_attributes, Always).filter(|_| graph.is_some());
        let always = always.cloned().map(Attribute::Always);
        [graph, node_pools, targets, always]
            .into_iter()
            .flatten()
            .collect()
    }

    pub(crate) fn executor(&self, request: &JobRequest) -> Executor {
        match self.graph {
            Some(_) => Executor::Cluster,
            None if self.is_workflow() => Executor::Caller,
            None => request.executor.unwrap_or_default(),
        }
    }

    pub(crate) fn is_callers(&self, request: &JobRequest) -> bool {
        self.executor(request) == Executor::Caller
    }

    /// Rejects an executor that the workflow cannot have, and a step that is not the cluster's own (S207).
    fn check_workflow(&self, submission: &Submission<'_>) -> Result<(), InvalidField> {
        let request = submission.request;
        if self.is_in_run {
            if find_attribute!(submission.attributes, Step).is_none() {
                let given = "a workflow with `run: cluster`";
                let allowed =
                    "a workflow that its caller executes; the cluster submits this one's steps";
                return Err(InvalidField::new("workflow.job", given, allowed));
            }
            if let Some(event) = self.event.filter(|_| self.is_workflow()) {
                return Err(Graph::nested_workflow(&event.id));
            }
        }
        match (request.executor, self.executor(request)) {
            (Some(Executor::Worker), Executor::Caller) => {
                let allowed = "`caller` or no value, because a workflow is executed by its caller";
                Err(InvalidField::new("executor", "`server`", allowed))
            }
            (Some(Executor::Caller), Executor::Cluster) => {
                let allowed =
                    "no value, because the workflow has `run: cluster`; submit it as a job";
                Err(InvalidField::new("executor", "`caller`", allowed))
            }
            _ => Ok(()),
        }
    }

    pub(crate) fn priority(&self, request: &JobRequest) -> i8 {
        let inherited = self.event.map(|event| event.priority);
        request.priority.or(inherited).unwrap_or(0)
    }

    /// The first targets of the submission, its node, its event and its workflow.
    pub(crate) fn targets<'a>(&'a self, request: &'a JobRequest) -> &'a [Box<str>] {
        let of_event = self.event.map(|it| &*it.targets);
        let lists = [
            request.targets.as_deref(),
            Some(self.node_targets),
            of_event,
        ];
        let first = lists.into_iter().flatten().find(|it| !it.is_empty());
        first.unwrap_or(self.workflow_targets)
    }

    fn is_workflow(&self) -> bool {
        self.event
            .is_some_and(|event| event.kind == EventKind::Workflow)
    }
}

/// A submission with defaults and inherited limits applied.
pub(crate) struct ResolvedSubmission {
    pub(crate) interned: Arc<InternedSpec>,
    /// `None` if it has none.
    pub(crate) options: Option<Arc<JobOptions>>,
    pub(crate) priority: i8,
    pub(crate) pool_name: String,
    /// Whether limits are resolved only when the job is due (S8).
    pub(crate) is_late: bool,
    /// The queue timeout of the submission or its event (S88).
    pub(crate) timeout_s: Option<u64>,
}

/// Rejects too many limits (S4).
fn check_resolved(limits: &[SourcedLimit], features: Features) -> Result<(), Refusal> {
    let count = limits
        .iter()
        .filter(|it| it.limit.quota_name().is_none())
        .count();
    if count > LIMITS_MAX {
        let given = format!("{count} limits from all sources");
        let allowed = format!("at most {LIMITS_MAX} limits per job");
        return Err(Refusal::Invalid(InvalidField::new(
            "limits", given, allowed,
        )));
    }
    if features.waits_for_workers() {
        Ok(())
    } else {
        legacy::check_queue_has_gate(limits)
    }
}

impl<'a> Resolver<'a> {
    /// The queue timeout of a submission, or else of its event (S88).
    pub(crate) fn queue_timeout_of(
        self,
        submission: &Submission<'_>,
        event: Option<&Event>,
    ) -> Option<u64> {
        let inherited = || {
            find_attribute!(
                self.gates.definitions.event_attributes(&event?.id),
                QueueTimeout
            )
        };
        find_attribute!(submission.attributes, QueueTimeout)
            .or_else(inherited)
            .copied()
    }

    /// Validates a submission against the state, and looks up its event and workflow node.
    pub(crate) fn check_request(
        self,
        submission: &Submission<'_>,
        pending: Option<&'a PendingSpecs>,
    ) -> Result<Definition<'a>, Refusal> {
        let request = submission.request;
        let settings = &self.gates.header.settings;
        request
            .check(settings.params_bytes_max)
            .and_then(|()| submission.check_attributes())
            .map_err(Refusal::Invalid)?;
        let (jobs, header) = (self.gates.jobs, self.gates.header);
        // A replacement adds no job, but may be larger than the one that it replaces.
        let is_full = jobs.check_cluster_room(header).is_err()
            && !self.is_exempt_from_room(submission)
            && (jobs.is_memory_full(header.features()) || !self.replaces_waiting_job(submission));
        if is_full && !self.may_use_headroom(submission) {
            return Err(Refusal::ClusterFull);
        }
        let definition = self.definition_of(request, pending)?;
        (definition.check_workflow(submission)).map_err(Refusal::Invalid)?;
        if let Some(workflow) = definition.event.filter(|_| definition.graph.is_some())
            && !jobs.has_room_for_run(&workflow.id, header)
            && !self.is_exempt_from_room(submission)
            && !self.replaces_waiting_job(submission)
        {
            return Err(Refusal::ClusterFull);
        }
        let is_callers = definition.is_callers(request);
        if let (Some(lease_s), false) = (request.lease_s, is_callers) {
            let allowed =
                "no value unless `executor` is `caller`; jobs on a server use the worker's lease";
            let wrong = InvalidField::new("lease_s", format!("{lease_s}"), allowed);
            return Err(Refusal::Invalid(wrong));
        }
        submission
            .check_shareable(is_callers)
            .map_err(Refusal::Invalid)?;
        let has_action = definition
            .event
            .is_some_and(|event| event.on_start.is_some());
        if submission.attributes.contains(&Attribute::Confirm) && (!is_callers || has_action) {
            let allowed = if is_callers {
                "false, because the event's start action precedes the confirmation"
            } else {
                "false unless `executor` is `caller`"
            };
            return Err(Refusal::Invalid(InvalidField::new(
                "confirm", true, allowed,
            )));
        }
        if is_full && self.joins_backlog(submission, &definition)? {
            return Err(Refusal::ClusterFull);
        }
        Ok(definition)
    }

    /// A target has one notification at a time, which may have to say that the cluster is full (S234).
    fn is_exempt_from_room(self, submission: &Submission<'_>) -> bool {
        submission.attributes.contains(&Attribute::Notification)
            && submission.request.parent.is_none()
            && find_attribute!(submission.attributes, RetryOf).is_none()
            && self.gates.features().protects_notifications()
    }

    fn may_use_headroom(self, submission: &Submission<'_>) -> bool {
        let is_permit = submission.attributes.contains(&Attribute::Confirm);
        is_permit
            && submission.request.delay_s.unwrap_or(0) == 0
            && self.gates.jobs.has_permit_headroom(self.gates.header)
    }

    fn joins_backlog(
        self,
        submission: &Submission<'_>,
        definition: &Definition<'_>,
    ) -> Result<bool, Refusal> {
        let pool = self
            .gates
            .windows
            .number(&self.resolve_checked(submission, definition)?.pool_name);
        Ok(pool.is_some_and(|pool| self.waiters.waiting_in(pool) >= HEADROOM_WAITERS_MAX))
    }

    /// Resolves a submission against the current definitions and the `pending` submissions before it.
    pub(crate) fn resolve_request(
        self,
        submission: &Submission<'_>,
        pending: Option<&PendingSpecs>,
    ) -> Result<ResolvedSubmission, Refusal> {
        self.resolve_checked(submission, &self.check_request(submission, pending)?)
    }

    pub(crate) fn resolve_checked(
        self,
        submission: &Submission<'_>,
        definition: &Definition<'_>,
    ) -> Result<ResolvedSubmission, Refusal> {
        let resolved = self.resolve_unchecked(submission, definition, None)?;
        self.check_against_limits(submission, &resolved)?;
        Ok(resolved)
    }

    /// `known` is the submission's spec, if an earlier submission of its batch has resolved it.
    pub(crate) fn resolve_unchecked(
        self,
        submission: &Submission<'_>,
        definition: &Definition<'_>,
        known: Option<&Arc<InternedSpec>>,
    ) -> Result<ResolvedSubmission, Refusal> {
        let Submission {
            request, options, ..
        } = submission;
        let interned = match known {
            Some(known) => Arc::clone(known),
            None => self
                .gates
                .jobs
                .interner()
                .describe(self.resolve_spec(submission, definition)?),
        };
        let parent = pool_parent(request.parent.as_ref(), submission.attributes);
        let pool_name = pool_name(&interned, parent, &request.id).into_owned();
        Ok(ResolvedSubmission {
            interned,
            options: (!options.is_default()).then(|| Arc::new(options.clone())),
            priority: definition.priority(request),
            pool_name,
            is_late: definition.is_late(request),
            timeout_s: self.queue_timeout_of(submission, definition.event),
        })
    }

    /// Checks the lender, the costs and the tenant.
    pub(crate) fn check_against_limits(
        self,
        submission: &Submission<'_>,
        resolved: &ResolvedSubmission,
    ) -> Result<(), Refusal> {
        let options = &submission.options;
        self.check_lender(submission, resolved)
            .map_err(Refusal::Invalid)?;
        if submission.has_costs() {
            let (job, pool) = (
                self.applicant_for(submission, resolved),
                &*resolved.pool_name,
            );
            let names = self.gates.check_cost_names(&job, pool);
            names
                .and_then(|()| self.gates.check_capacities(&job, pool))
                .map_err(Refusal::Invalid)?;
        }
        if options.tenant.is_some()
            && let Some(quota) = self.gates.definitions.quota_of_pool(&resolved.pool_name)
        {
            QuotaView { gates: self.gates }.check_tenant_room(quota, options.tenant.as_deref())?;
        }
        Ok(())
    }

    /// The job that a submission would create.
    pub(crate) fn applicant_for(
        self,
        submission: &Submission<'_>,
        resolved: &ResolvedSubmission,
    ) -> Applicant {
        let request = submission.request;
        let interned = Arc::clone(&resolved.interned);
        // No scope or spec has number 0, so a new one looks empty.
        let pool = self.gates.windows.number(&resolved.pool_name);
        let spec = interned.has_own_pool(request.parent.as_ref()).then(|| {
            let spec = self.gates.jobs.interner().find(&interned.spec);
            spec.unwrap_or_default()
        });
        let options = resolved.options.clone();
        let order = order(resolved.priority, JobNumber(self.gates.header.last.job + 1));
        let job = Applicant {
            may_wait: resolved.timeout_s != Some(0),
            is_step: request.parent.is_some(),
            ..self
                .gates
                .new_applicant(pool.unwrap_or_default(), interned, options, spec, order)
        };
        let mut job = self.gates.with_attributes(job, submission.attributes);
        if let Some(old) = self.claim_replaced_place(&mut job, submission) {
            job = job.in_place_of(&old);
        }
        self.gates.with_lender(job, submission.attributes)
    }

    pub(crate) fn definition_of(
        self,
        request: &JobRequest,
        pending: Option<&'a PendingSpecs>,
    ) -> Result<Definition<'a>, Refusal> {
        let (mut node, mut workflow_targets, mut is_in_run) = (None, &[][..], false);
        let mut node_targets = &[][..];
        if let Some(parent) = &request.parent {
            let spec = self.parent_spec(&parent.job, pending);
            let spec = spec.ok_or_else(|| Refusal::UnknownParent {
                job: parent.job.clone(),
            })?;
            if self.gates.features().steps_inherit_targets() {
                workflow_targets = &spec.targets;
            }
            is_in_run = spec.executor == Executor::Cluster;
            let found = spec.nodes.iter().position(|node| node.id == parent.node);
            let position = found.ok_or_else(|| Refusal::UnknownNode {
                node: parent.node.clone(),
            })?;
            node = spec.nodes.get(position);
            node_targets = targets_of_node(self.parent_attributes(&parent.job, spec), position);
        }
        let event_id = request.event.as_ref().or_else(|| node?.event.as_ref());
        let event = match event_id {
            None => None,
            Some(id) => {
                let missing = || Refusal::EventMissing { event: id.clone() };
                Some(&self.gates.definitions.event(id).ok_or_else(missing)?.event)
            }
        };
        if let Some(event) = event.filter(|event| !event.enabled) {
            let event = event.id.clone();
            return Err(Refusal::EventDisabled { event });
        }
        let workflow = event.filter(|event| event.kind == EventKind::Workflow);
        let attributes = workflow.map(|it| self.gates.definitions.event_attributes(&it.id));
        Ok(Definition {
            event,
            node,
            node_targets,
            workflow_targets,
            graph: attributes.and_then(|it| find_attribute!(it, Graph)),
            workflow_attributes: attributes.unwrap_or_default(),
            is_in_run,
        })
    }

    /// The attributes of an unfinished job, or those that a pending one will copy from its event.
    fn parent_attributes(self, job: &str, spec: &JobSpec) -> &'a [Attribute] {
        let jobs = self.gates.jobs;
        match jobs.number_of_job(job).filter(|it| jobs.is_unfinished(*it)) {
            Some(number) => jobs.attributes(number),
            None => {
                (self.gates.definitions).event_attributes(spec.event.as_deref().unwrap_or_default())
            }
        }
    }

    /// The spec of an unfinished or pending job.
    fn parent_spec(self, job: &str, pending: Option<&'a PendingSpecs>) -> Option<&'a JobSpec> {
        let known = self
            .gates
            .jobs
            .number_of_job(job)
            .and_then(|it| self.gates.jobs.get(it));
        match known.filter(|known| !matches!(known.state, State::Ended(_))) {
            Some(known) => self.gates.jobs.spec(known.spec).map(|spec| &**spec),
            None => pending?.get(job).map(|spec| &**spec),
        }
    }

    /// Builds the job spec from the current definitions (S7).
    pub(crate) fn resolve_spec(
        self,
        submission: &Submission<'_>,
        definition: &Definition<'_>,
    ) -> Result<JobSpec, Refusal> {
        let Submission {
            request, options, ..
        } = submission;
        let first_start = definition.is_first_start();
        let Definition { event, node, .. } = definition;
        let node_limits = node.map_or(&[][..], |node| &node.limits);
        let mut limits = self.gates.definitions.resolve_for(
            options,
            &request.limits,
            *event,
            node_limits,
            self.gates.header,
        );
        self.bound_key_counts(&mut limits);
        if !first_start {
            check_resolved(&limits, self.gates.features())?;
        }
        if let Some(quota) = limits.iter().find_map(|it| it.limit.quota_name()) {
            self.gates.definitions.quota_named(quota)?;
        }
        Ok(JobSpec {
            event: event.map(|event| event.id.clone()),
            limits,
            targets: definition.targets(request).to_vec(),
            algo: event.map_or_default(|event| event.algo),
            executor: definition.executor(request),
            nodes: event.map_or_default(|event| event.nodes.clone()),
            on_start: event.and_then(|event| event.on_start.clone()),
        })
    }

    /// The length of the parameters and the value that this submission's job has, or would have.
    pub(crate) fn params_len(self, request: &JobRequest) -> usize {
        let inherited = || {
            self.definition_of(request, None)
                .ok()?
                .event?
                .params
                .as_deref()
        };
        let jobs = self.gates.jobs;
        let known = jobs.holder_of_id(&request.id, self.gates.header);
        let (params, value) = match known.and_then(|it| jobs.job_behind(it)) {
            Some(number) => (jobs.params_of(number), jobs.value(number)),
            None => (request.params.as_deref().or_else(inherited), None),
        };
        params.map_or(0, <[u8]>::len) + value.map_or(0, |it| it.bytes() as usize)
    }

    /// Lets later submissions of a batch name this one as their parent.
    pub(crate) fn add_pending(self, submission: &Submission<'_>, pending: &mut PendingSpecs) {
        if let Ok(resolved) = self.resolve_request(submission, Some(pending)) {
            pending
                .entry(submission.request.id.clone())
                .or_insert(Arc::clone(&resolved.interned.spec));
        }
    }
}
