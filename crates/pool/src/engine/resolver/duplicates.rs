//! Finds the waiting job that a launch joins through its `dedup_key` (S101).

use super::Resolver;
use crate::model::attribute::find_attribute;
use crate::model::job::JobNumber;
use crate::model::outcome::Refusal;
use crate::model::submission::Submission;

impl<'a> Resolver<'a> {
    /// The oldest waiting job that this owner's launch would join.
    pub(crate) fn job_to_join(
        self,
        submission: &Submission<'_>,
        owner: Option<&str>,
    ) -> Result<Option<JobNumber>, Refusal> {
        let Some(key) = find_attribute!(submission.attributes, DedupKey) else {
            return Ok(None);
        };
        let launch = submission.launch;
        launch
            .check(self.gates.header.settings.params_bytes_max)
            .and_then(|()| submission.check_attributes())
            .map_err(Refusal::Invalid)?;
        self.definition_of(launch, None)?;
        let identity = (owner, launch.event.as_deref().unwrap_or_default(), &**key);
        Ok(self.gates.jobs.waiting_with(identity))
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
