//! Finds the jobs that a submission joins or replaces through its `dedup_key` (S101, S186, S189–S191).

use super::Resolver;
use crate::model::attribute::find_attribute;
use crate::model::command::JobRequest;
use crate::model::job::JobNumber;
use crate::model::outcome::Refusal;
use crate::model::submission::Submission;
use crate::model::time::Instant;
use crate::parts::gates::Applicant;
use crate::parts::jobs::Identity;
use alloc::vec::Vec;

fn identity_of<'a>(submission: &Submission<'a>, owner: Option<&'a str>) -> Option<Identity<'a>> {
    let key = find_attribute!(submission.attributes, DedupKey)?;
    Some((
        owner,
        submission.request.event.as_deref().unwrap_or_default(),
        key,
    ))
}

impl<'a> Resolver<'a> {
    /// The oldest waiting job that this owner's submission would join. Before format 8, it may be another tenant's (S222).
    pub(crate) fn job_to_join(
        self,
        submission: &Submission<'_>,
        owner: Option<&str>,
    ) -> Result<Option<JobNumber>, Refusal> {
        let Some(identity) = identity_of(submission, owner).filter(|_| !submission.replaces())
        else {
            return Ok(None);
        };
        let request = submission.request;
        request
            .check(self.gates.header.settings.params_bytes_max)
            .and_then(|()| submission.check_attributes())
            .map_err(Refusal::Invalid)?;
        self.definition_of(request, None)?;
        let jobs = self.gates.jobs;
        let own = jobs
            .unreplaced_with(identity, submission.options.tenant.as_deref())
            .find(|job| jobs.is_waiting(*job))
            .filter(|_| self.gates.features().has_event_controls());
        if self.gates.features().joins_within_tenant() {
            return Ok(own);
        }
        Ok(own.or_else(|| jobs.waiting_with(identity)))
    }

    /// The waiting and running jobs that a submission replaces. Once it has its own job, that is among them.
    pub(crate) fn jobs_to_replace(self, submission: &Submission<'_>) -> Vec<JobNumber> {
        if !submission.replaces() {
            return Vec::new();
        }
        let identity = identity_of(submission, self.owner_of_sender(submission.attributes));
        let tenant = submission.options.tenant.as_deref();
        let jobs = identity.map(|identity| self.gates.jobs.unreplaced_with(identity, tenant));
        jobs.into_iter().flatten().collect()
    }

    /// The waiting jobs whose wait a submission that has no job yet would continue.
    fn waits_to_continue(self, submission: &Submission<'_>) -> Vec<JobNumber> {
        let mut replaced = self.jobs_to_replace(submission);
        let continues = self.gates.features().continues_replaced_waits();
        replaced.retain(|old| continues && self.gates.jobs.is_waiting(*old));
        replaced
    }

    /// Whether a submission ends a waiting job, and so leaves no more unfinished jobs than there are (S191).
    pub(crate) fn replaces_waiting_job(self, submission: &Submission<'_>) -> bool {
        !self.waits_to_continue(submission).is_empty()
    }

    /// When the first of the submissions that have replaced each other without running was made (S190).
    pub(crate) fn waiting_since(self, submission: &Submission<'_>) -> Option<Instant> {
        let jobs = self.gates.jobs;
        let replaced = self.waits_to_continue(submission).into_iter();
        let times = replaced.filter_map(|old| {
            // A job that waits for a retry has had its run.
            let job = jobs.get(old).filter(|job| job.retries == 0)?;
            let inherited = find_attribute!(jobs.attributes(old), WaitingSince);
            Some(inherited.copied().unwrap_or(job.launched_at))
        });
        times.min()
    }

    /// The submission with the delay that its `delay_max_s` leaves at `at`, if that is shorter (S190).
    pub(crate) fn with_bounded_delay(
        self,
        submission: &Submission<'_>,
        at: Instant,
    ) -> Option<JobRequest> {
        let max_s = find_attribute!(submission.attributes, DelayMax)?;
        // An invalid submission must be rejected as it was sent.
        submission.check_attributes().ok()?;
        let latest = self.waiting_since(submission)?.plus_s(*max_s);
        let delay_s = Some(latest.since_us(at).max(0).cast_unsigned() / 1_000_000);
        (delay_s < submission.request.delay_s).then(|| JobRequest {
            delay_s,
            ..submission.request.clone()
        })
    }

    /// Lets an arriving job queue whatever its limits say, if it replaces one that is queued in its pool.
    /// Otherwise the old job could fill the queue, or be the only reason why the new one must wait.
    /// Returns the job whose place it takes, if any (S189).
    pub(crate) fn claim_replaced_place(
        self,
        job: &mut Applicant,
        submission: &Submission<'_>,
    ) -> Option<Applicant> {
        if !submission.replaces() || !job.may_wait {
            return None;
        }
        let replaced = self.jobs_to_replace(submission).into_iter();
        let queued = replaced.filter(|old| *old != job.number() && self.gates.jobs.is_queued(*old));
        let mut in_pool = Vec::from_iter(queued.filter_map(|old| self.gates.applicant(old)));
        in_pool.retain(|old| old.pool == job.pool);
        job.is_requeued = !in_pool.is_empty();
        let takes_place = self.gates.features().continues_replaced_waits()
            && submission.request.delay_s.unwrap_or(0) == 0;
        in_pool.retain(|old| takes_place && old.priority() == job.priority());
        in_pool.into_iter().min_by_key(|old| old.order)
    }

    /// The id of the job that a submission has joined or would join, instead of creating one (S101).
    pub(crate) fn duplicate_of(self, submission: &Submission<'_>) -> Option<&'a str> {
        find_attribute!(submission.attributes, DedupKey)?;
        let owner = self.owner_of_sender(submission.attributes);
        let joined = match self
            .gates
            .jobs
            .holder_of_id(&submission.request.id, self.gates.header)
        {
            Some(known) => *find_attribute!(self.gates.jobs.attributes(known), DuplicateOf)?,
            None => self.job_to_join(submission, owner).ok()??,
        };
        Some(&*self.gates.jobs.get(joined)?.id)
    }
}
