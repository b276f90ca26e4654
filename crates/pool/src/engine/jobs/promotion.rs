//! Moves a waiting job ahead of its tenant's other jobs in its pool, and ends its delay (S187).

use alloc::format;

use crate::collections::violations::Required;
use crate::engine::ClusterState;
use crate::engine::context::{ApplyContext, PendingOutcome};
use crate::model::attribute::Attribute;
use crate::model::job::{JobNumber, Note, State};
use crate::model::limits::InvalidField;
use crate::model::outcome::Refusal;
use crate::model::validation::check_priority;

impl ClusterState {
    pub(crate) fn promote(
        &mut self,
        id: &str,
        priority: Option<i8>,
        attributes: &[Attribute],
        actor: &str,
        context: &mut ApplyContext,
    ) -> Result<PendingOutcome, Refusal> {
        check_priority(priority.unwrap_or(0)).map_err(Refusal::Invalid)?;
        let number = self.jobs.number_of_job(id).ok_or(Refusal::UnknownJob)?;
        let priority_max = self
            .authorizer()
            .authorize_promotion(number, priority, attributes)?;
        let job = self.jobs.get(number).ok_or(Refusal::UnknownJob)?;
        let (before, id) = (job.priority, job.id.clone());
        let is_delayed = match job.state {
            State::Ended(_) => return Err(Refusal::Final),
            State::Starting(_) | State::Active(_) | State::AwaitsChildren(_) => {
                return Ok(PendingOutcome::repeated(number));
            }
            State::Delayed { .. } => true,
            State::Queued => false,
        };
        if let Some(priority) = priority.filter(|priority| *priority < before) {
            let allowed = format!("at least {before}, the job's priority");
            return Err(Refusal::Invalid(InvalidField::new(
                "priority", priority, allowed,
            )));
        }
        if is_delayed {
            self.jobs.set_priority(number, priority.unwrap_or(before));
            self.jobs.bring_forward(number, self.now());
            self.fall_due(number, context);
        }
        let has_moved =
            self.jobs.is_queued(number) && self.move_to_front(number, priority, priority_max);
        if !is_delayed && !has_moved {
            return Ok(PendingOutcome::repeated(number));
        }
        if let Some(job) = self.jobs.get(number).required() {
            let (priority, has_ended) = (job.priority, matches!(job.state, State::Ended(_)));
            if !has_ended {
                self.jobs
                    .log(number, Note::Promoted { priority }, self.now());
            }
            let draft = self.auditor().draft_promotion_record(&id, before, priority);
            self.access
                .store_audit_record(actor, draft, None, context.index, &mut self.header);
        }
        Ok(PendingOutcome::first(number))
    }

    /// Returns false if a queued job is there already.
    fn move_to_front(&mut self, number: JobNumber, priority: Option<i8>, priority_max: i8) -> bool {
        let Some(job) = self.gates().applicant(number).required() else {
            return false;
        };
        let view = self.waiters_view();
        let highest = || view.top_priority(&job).min(priority_max);
        let priority = priority.unwrap_or_else(highest).max(job.priority());
        let promotion = view.promotion_for(&job, priority);
        if promotion.is_none() && priority == job.priority() {
            return false;
        }
        self.scopes().dequeue(number, job.pool);
        self.jobs.set_priority(number, priority);
        self.jobs.set_promotion(number, promotion);
        self.scopes().enqueue(number, job.pool);
        true
    }
}
