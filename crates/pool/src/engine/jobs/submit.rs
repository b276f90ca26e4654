//! Decides whether a submission repeats a request, reruns a job, joins one, replaces one or creates one.

use crate::engine::ClusterState;
use crate::engine::context::{ApplyContext, PendingOutcome};
use crate::model::attribute::{Attribute, find_attribute};
use crate::model::command::JobRequest;
use crate::model::outcome::Refusal;
use crate::model::submission::Submission;
use crate::parts::jobs::fingerprint;

impl ClusterState {
    fn submit(
        &mut self,
        submission: &Submission<'_>,
        actor: &str,
        context: &mut ApplyContext,
    ) -> Result<PendingOutcome, Refusal> {
        let sender = self.authorizer().authorize_sender(submission)?;
        let fingerprint = fingerprint(submission);
        if let Some(row) = self.jobs.holder_of_id(&submission.request.id, &self.header) {
            return self
                .jobs
                .repeated_job(row, fingerprint)
                .map(PendingOutcome::repeated);
        }
        self.check_no_receipt(submission, self.now())?;
        if let Some(original) = find_attribute!(submission.attributes, RetryOf) {
            return self.rerun(submission, original.number, fingerprint, sender, context);
        }
        let owner = sender.owner.as_deref();
        if let Some(joined) = self.resolver().job_to_join(submission, owner)? {
            self.store_duplicate(submission, fingerprint, sender.owner, joined);
            self.expedite(joined, submission.request, context);
            return Ok(PendingOutcome::first(joined));
        }
        let number = if submission.replaces() {
            self.replace(submission, fingerprint, sender, actor, context)?
        } else {
            self.create_job(submission, fingerprint, sender, context)?
        };
        Ok(PendingOutcome::first(number))
    }

    pub(crate) fn submit_scoped(
        &mut self,
        request: &JobRequest,
        attributes: &[Attribute],
        actor: &str,
        context: &mut ApplyContext,
    ) -> Result<PendingOutcome, Refusal> {
        let Some(id) = self.authorizer().rescoped_id(&request.id, attributes) else {
            return self.submit(&Submission::new(request, attributes), actor, context);
        };
        let request = JobRequest {
            id,
            ..request.clone()
        };
        self.submit(&Submission::new(&request, attributes), actor, context)
    }
}
