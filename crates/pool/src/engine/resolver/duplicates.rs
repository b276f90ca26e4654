//! Finds the jobs that a launch joins or replaces through its `dedup_key` (S101, S186).

use super::Resolver;
use crate::model::attribute::find_attribute;
use crate::model::job::JobNumber;
use crate::model::outcome::Refusal;
use crate::model::submission::Submission;
use crate::parts::gates::Applicant;
use crate::parts::jobs::Identity;
use alloc::vec::Vec;

fn identity_of<'a>(submission: &Submission<'a>, owner: Option<&'a str>) -> Option<Identity<'a>> {
    let key = find_attribute!(submission.attributes, DedupKey)?;
    Some((
        owner,
        submission.launch.event.as_deref().unwrap_or_default(),
        key,
    ))
}

impl<'a> Resolver<'a> {
    /// The oldest waiting job that this owner's launch would join. Those of its own tenant come first.
    pub(crate) fn job_to_join(
        self,
        submission: &Submission<'_>,
        owner: Option<&str>,
    ) -> Result<Option<JobNumber>, Refusal> {
        let Some(identity) = identity_of(submission, owner).filter(|_| !submission.replaces())
        else {
            return Ok(None);
        };
        let launch = submission.launch;
        launch
            .check(self.gates.header.settings.params_bytes_max)
            .and_then(|()| submission.check_attributes())
            .map_err(Refusal::Invalid)?;
        self.definition_of(launch, None)?;
        let jobs = self.gates.jobs;
        let own = jobs
            .unreplaced_with(identity, submission.options.tenant.as_deref())
            .find(|job| jobs.is_waiting(*job))
            .filter(|_| self.gates.features().has_event_controls());
        Ok(own.or_else(|| jobs.waiting_with(identity)))
    }

    /// The waiting and running jobs that a launch replaces. `new` is its own job.
    pub(crate) fn jobs_to_replace(
        self,
        submission: &Submission<'_>,
        new: JobNumber,
    ) -> Vec<JobNumber> {
        let identity = identity_of(submission, self.owner_of_sender(submission.attributes));
        let tenant = submission.options.tenant.as_deref();
        let jobs = identity.map(|identity| self.gates.jobs.unreplaced_with(identity, tenant));
        jobs.into_iter()
            .flatten()
            .filter(|job| *job != new)
            .collect()
    }

    /// Lets an arriving job queue whatever its limits say, if it replaces one that is queued in its pool.
    /// Otherwise the old job could fill the queue, or be the only reason why the new one must wait.
    pub(crate) fn with_replaced_place(
        self,
        mut job: Applicant,
        submission: &Submission<'_>,
    ) -> Applicant {
        if submission.replaces() && job.may_wait {
            let jobs = self.gates.jobs;
            let is_in_pool = |old| jobs.get(old).is_some_and(|old| old.pool == Some(job.pool));
            let mut replaced = self.jobs_to_replace(submission, job.number()).into_iter();
            job.is_requeued = replaced.any(|old| jobs.is_queued(old) && is_in_pool(old));
        }
        job
    }

    /// The id of the job that a launch has joined or would join, instead of creating one (S101).
    pub(crate) fn duplicate_of(self, submission: &Submission<'_>) -> Option<&'a str> {
        find_attribute!(submission.attributes, DedupKey)?;
        let owner = self.owner_of_sender(submission.attributes);
        let joined = match self
            .gates
            .jobs
            .holder_of_id(&submission.launch.id, self.gates.header)
        {
            Some(known) => *find_attribute!(self.gates.jobs.attributes(known), DuplicateOf)?,
            None => self.job_to_join(submission, owner).ok()??,
        };
        Some(&*self.gates.jobs.get(joined)?.id)
    }
}
