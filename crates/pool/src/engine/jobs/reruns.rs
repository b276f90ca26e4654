//! Reruns and dismisses finished jobs (S100, S127).
//!
//! A rerun is an ordinary submission that names the original job. The original then links to it, which
//! makes a repeated request harmless for as long as the original is retained.

use alloc::boxed::Box;
use alloc::vec::Vec;

use crate::engine::ClusterState;
use crate::engine::access::Sender;
use crate::engine::context::{ApplyContext, PendingOutcome};
use crate::model::access::Role;
use crate::model::attribute::{Attribute, find_attribute};
use crate::model::command::{Executor, JobRequest};
use crate::model::definitions::ResolveLimits;
use crate::model::job::{Job, JobNumber, Note, State};
use crate::model::job_spec::Source;
use crate::model::limits::InvalidField;
use crate::model::outcome::Refusal;
use crate::model::rerun::JobLink;
use crate::model::retention::JobResult;
use crate::model::submission::Submission;
use crate::parts::waiters::Decision;

fn not_retryable(given: &str, allowed: &str) -> Refusal {
    Refusal::Invalid(InvalidField::new("retry_of", given, allowed))
}

impl ClusterState {
    /// The current id of a linked job, or the one that it had if it is no longer retained.
    #[must_use]
    pub fn linked_id<'a>(&'a self, link: &'a JobLink) -> &'a str {
        self.jobs.get(link.number).map_or(&link.id, |job| &job.id)
    }

    /// The replacement that makes a rerun of this job outdated (S186, S192).
    #[must_use]
    pub fn superseded_by(&self, number: JobNumber) -> Option<&str> {
        Some(self.linked_id(self.jobs.superseded_by(number)?))
    }

    fn check_not_superseded(&self, number: JobNumber) -> Result<(), Refusal> {
        match self.jobs.superseded_by(number) {
            Some(_) => Err(not_retryable(
                "a superseded job",
                "the latest job of its dedup key",
            )),
            None => Ok(()),
        }
    }

    fn retryable(&self, number: JobNumber) -> Result<&Job, Refusal> {
        let job = self.jobs.get(number).ok_or(Refusal::UnknownJob)?;
        let allowed = "a job that failed or was aborted";
        let is_run = self.jobs.run(number).is_some();
        match JobResult::of(job) {
            None if is_run => Err(not_retryable(
                "a workflow that is still running",
                "one that has ended",
            )),
            None if matches!(job.state, State::AwaitsChildren(_)) => Err(not_retryable(
                "a job whose children are still running",
                "one that has ended",
            )),
            None => Err(not_retryable("an unfinished job", allowed)),
            Some(JobResult::Succeeded) => Err(not_retryable("a job that succeeded", allowed)),
            _ if self.jobs.step_id(number).is_some() => {
                let allowed = "a step of a workflow run that is still retained";
                Err(not_retryable("a step of a deleted run", allowed))
            }
            _ if self.jobs.parent_of(number).is_some() => Err(not_retryable(
                "a child",
                "its parent, which reruns its children",
            )),
            _ if is_run && !self.jobs.has_children_of_steps(number) => Err(not_retryable(
                "a run with a step whose children were evicted",
                "a run that is retained whole; submit the workflow again",
            )),
            _ if !is_run && !self.jobs.interned(job).spec.nodes.is_empty() => {
                let allowed = "a worker's job or a workflow with `run: cluster`";
                Err(not_retryable("a workflow that a script drives", allowed))
            }
            _ if self.jobs.interned(job).spec.executor == Executor::Caller => {
                Err(not_retryable("a permit", "a worker's job"))
            }
            _ => Ok(job),
        }
    }

    /// The submission that reruns a job as `id`. It has the job's own limits and parameters, and inherits today's.
    ///
    /// # Errors
    /// The job cannot be rerun, or its event or workflow does not accept submissions.
    pub fn rerun_of(
        &self,
        number: JobNumber,
        id: &str,
    ) -> Result<(JobRequest, Vec<Attribute>), Refusal> {
        let job = self.retryable(number)?;
        let spec = &self.jobs.interned(job).spec;
        let own = spec
            .limits
            .iter()
            .filter(|it| it.source == Source::Submission);
        let mut request = JobRequest {
            id: id.into(),
            event: spec.event.clone(),
            limits: own.map(|it| it.limit.clone()).collect(),
            parent: job.parent.as_deref().cloned(),
            ..JobRequest::default()
        };
        let definition = self.resolver().definition_of(&request, None)?;
        let event = definition.event;
        if spec.executor == Executor::Cluster && definition.graph.is_none() {
            let allowed = "a job of a workflow that still has `run: cluster`";
            return Err(not_retryable(
                "a run of a workflow that was changed",
                allowed,
            ));
        }
        if event.is_some_and(|it| it.resolve == ResolveLimits::FirstStart)
            && spec.limits.is_empty()
            && job
                .steps()
                .map(|line| &line.note)
                .eq([&Note::Delayed, &Note::Ended])
        {
            let given = "a job that ended before its limits were resolved";
            return Err(not_retryable(given, "a job whose limits are known"));
        }
        // A value that would be inherited anyway is left out, since a key may not be allowed to set it.
        let priority = Some(job.priority).filter(|it| *it != definition.priority(&request));
        let stored = self.jobs.attributes(number);
        let has_own_targets = !spec.named_targets().is_empty()
            && !stored.contains(&Attribute::InheritedTargets)
            && *spec.targets != *definition.targets(&request);
        let inherited = event.and_then(|it| it.params.as_deref());
        let params = self
            .jobs
            .params_of(number)
            .filter(|it| Some(*it) != inherited && !self.jobs.has_inherited_params(number));
        request.priority = priority;
        request.targets = has_own_targets.then(|| spec.targets.clone());
        request.params = params.map(Box::from);

        let is_kept = |it: &&Attribute| {
            matches!(
                it,
                Attribute::QueueTimeout(_)
                    | Attribute::BackoffMax(_)
                    | Attribute::DedupKey(_)
                    | Attribute::CostsMax(_)
                    | Attribute::ScheduledAt(_)
                    | Attribute::Notification
            )
        };
        let mut attributes = Vec::from_iter(stored.iter().filter(is_kept).cloned());
        let options = self.jobs.job_options(number);
        attributes
            .extend((!options.costs.is_empty()).then(|| Attribute::Costs(options.costs.clone())));
        attributes.extend(options.tenant.clone().map(Attribute::Tenant));
        attributes.extend(
            options
                .drops_inherited_rates
                .then_some(Attribute::NoInheritedRates),
        );
        attributes.extend(self.jobs.link_to(number).map(Attribute::RetryOf));
        Ok((request, attributes))
    }

    pub(super) fn rerun(
        &mut self,
        submission: &Submission<'_>,
        original: JobNumber,
        fingerprint: u64,
        mut sender: Sender,
        context: &mut ApplyContext,
    ) -> Result<PendingOutcome, Refusal> {
        let key = find_attribute!(submission.attributes, Key).and_then(|id| self.access.key(id));
        let submitter = key.map(|it| &it.key).filter(|key| key.role != Role::Admin);
        if submitter.is_some_and(|key| !self.authorizer().owns_job(key, original)) {
            return Err(Refusal::UnknownJob);
        }
        let owner = self.jobs.owner(original).cloned();
        sender.owner = owner.or(sender.owner.filter(|_| submitter.is_some()));
        self.retryable(original)?;
        if let Some(earlier) = find_attribute!(self.jobs.attributes(original), RetriedAs) {
            let retained = self.jobs.get(earlier.number).ok_or(Refusal::Final);
            return retained.map(|_| PendingOutcome::repeated(earlier.number));
        }
        if submission.attributes.contains(&Attribute::UnlessSuperseded) {
            self.check_not_superseded(original)?;
        }
        // An admin's rerun must not let the job spawn what its submitter could not.
        let earlier_key = find_attribute!(self.jobs.attributes(original), SubmittedBy);
        let earlier_key =
            earlier_key.filter(|id| submitter.is_none() && self.access.key(id).is_some());
        sender.limited_key = sender.limited_key.or(earlier_key.cloned());
        let mut attributes = submission.attributes.to_vec();
        match self.jobs.own_fan_out(original) {
            Some((id, _)) => attributes.push(Attribute::FanOut(id)),
            None => self.check_admission(submission, context)?,
        }
        // It joins no job with its dedup key, since that one may have other params or another tenant.
        let submission = Submission::new(submission.request, &attributes);
        let number = self.create_job(&submission, fingerprint, sender, context)?;
        self.jobs.link_to_rerun(original, number);
        Ok(PendingOutcome::first(number))
    }

    pub(crate) fn dismiss(&mut self, number: JobNumber) -> Result<PendingOutcome, Refusal> {
        if self.jobs.get(number).and_then(JobResult::of) != Some(JobResult::Failed) {
            return Err(Refusal::UnknownJob);
        }
        if self.jobs.attributes(number).contains(&Attribute::Dismissed) {
            return Ok(PendingOutcome::repeated(number));
        }
        self.jobs.add_attribute(number, Attribute::Dismissed);
        Ok(PendingOutcome::first(number))
    }

    /// Rejects a submission that admission would abort, so that it leaves no job behind.
    fn check_admission(
        &self,
        submission: &Submission<'_>,
        context: &ApplyContext,
    ) -> Result<(), Refusal> {
        let resolved = self.resolver().resolve_request(submission, None)?;
        match self.waiters_view().decide_now(
            &self.resolver().applicant_for(submission, &resolved),
            context.seed(),
        ) {
            Decision::Abort(reason) | Decision::TimeOut(reason) => {
                Err(Refusal::NotAdmitted { reason })
            }
            Decision::Start(_) | Decision::Queue(_) => Ok(()),
        }
    }
}
