//! What a submission would inherit, join or replace.

use alloc::sync::Arc;

use crate::engine::ClusterState;
use crate::model::command::JobRequest;
use crate::model::submission::Submission;
use crate::parts::gates::Applicant;

impl ClusterState {
    /// The id of the job that a submission has joined or would join, instead of creating one (S101).
    #[must_use]
    pub fn duplicate_of(&self, submission: &Submission<'_>) -> Option<&str> {
        self.resolver().duplicate_of(submission)
    }

    /// Whether a submission would end a waiting job, and so needs no room under `unfinished_max` (S191).
    #[must_use]
    pub fn replaces_waiting_job(&self, submission: &Submission<'_>) -> bool {
        self.resolver().replaces_waiting_job(submission)
    }

    /// A replaced job that still runs, unless a limit of 1 makes the unfinished job `id` wait for its end (S186).
    #[must_use]
    pub fn overlapping_job(&self, id: &str) -> Option<&str> {
        let (gates, new) = (self.gates(), self.jobs.number_of_job(id)?);
        let old = gates.applicant(self.jobs.outdated_beside(new)?)?;
        let new = gates.applicant(new);
        let has_one_slot = |job: &Applicant, pool| {
            gates.slots_in(job, pool, job.priority()) == Some(1)
                || job.tenant_max_at(job.tenant_slot_gate(pool)) == Some(1)
        };
        let waits_for_slot = new.is_some_and(|new| {
            let mut shared = new.pools().filter(|pool| old.pools().any(|it| it == *pool));
            shared.any(|pool| has_one_slot(&new, pool))
        });
        let runs_alone = waits_for_slot || gates.event_max(&old) == Some(1);
        Some(&*self.jobs.get(old.number()).filter(|_| !runs_alone)?.id)
    }

    /// The length of the parameters that this submission's job has, or would have.
    #[must_use]
    pub fn params_len(&self, request: &JobRequest) -> usize {
        self.resolver().params_len(request)
    }

    /// The tenant of a submission's event, or `None` if the submission is not valid in this state.
    #[must_use]
    pub fn event_tenant(&self, request: &JobRequest) -> Option<Option<&str>> {
        let event = self.resolver().definition_of(request, None).ok()?.event;
        Some(event.and_then(|it| self.definitions.event_triggers(&it.id).tenant))
    }

    /// The tenant that a nested permit without one gets: its lender's, if a quota limits them both (S142).
    #[must_use]
    pub fn lender_tenant(&self, submission: &Submission<'_>) -> Option<Arc<str>> {
        self.resolver().lender_tenant(submission)
    }
}
