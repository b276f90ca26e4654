//! Decides whether a launch repeats a request, reruns a job, joins one, replaces one or creates one.

use crate::engine::Pool;
use crate::engine::context::{ApplyContext, PendingOutcome};
use crate::model::attribute::{Attribute, find_attribute};
use crate::model::command::Launch;
use crate::model::outcome::Refusal;
use crate::model::submission::Submission;
use crate::parts::jobs::fingerprint;

impl Pool {
    fn launch(
        &mut self,
        submission: &Submission<'_>,
        actor: &str,
        context: &mut ApplyContext,
    ) -> Result<PendingOutcome, Refusal> {
        let sender = self.authorizer().authorize_sender(submission)?;
        let fingerprint = fingerprint(submission);
        if let Some(row) = self.jobs.holder_of_id(&submission.launch.id, &self.header) {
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
            self.expedite(joined, submission.launch, context);
            return Ok(PendingOutcome::first(joined));
        }
        let number = if submission.replaces() {
            self.replace(submission, fingerprint, sender, actor, context)?
        } else {
            self.create_job(submission, fingerprint, sender, context)?
        };
        Ok(PendingOutcome::first(number))
    }

    pub(crate) fn launch_scoped(
        &mut self,
        launch: &Launch,
        attributes: &[Attribute],
        actor: &str,
        context: &mut ApplyContext,
    ) -> Result<PendingOutcome, Refusal> {
        let Some(id) = self.authorizer().rescoped_id(&launch.id, attributes) else {
            return self.launch(&Submission::new(launch, attributes), actor, context);
        };
        let launch = Launch {
            id,
            ..launch.clone()
        };
        self.launch(&Submission::new(&launch, attributes), actor, context)
    }
}
