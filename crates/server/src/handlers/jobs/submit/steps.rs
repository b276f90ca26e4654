//! The steps of a submission before and after its proposal, for [`Runner`].

use fermata_api::estimates::Fitted;
use fermata_pool::attribute::Attribute;
use fermata_pool::command::Command;
use fermata_pool::outcome::{Outcome, Refusal};
use fermata_pool::trace::TraceContext;

use super::single::SingleSubmission;
use crate::convert::submission::NewJob;
use crate::handlers::operation::{NextAction, Operation, Pending, Reply, Runner, Submitted};
use crate::idempotency::joins::Joiner;
use crate::protocol::actor::Actor;
use crate::protocol::response::ApiError;
use crate::state::unexpected;
use crate::warnings::costs::of_cost_max;
use crate::warnings::superseded::of_overlap;

/// What is needed to finish a submission.
pub(in crate::handlers) struct ProposedSubmission {
    /// Describes a submission that may join another job.
    joiner: Option<Box<Joiner>>,
    has_cost_max: bool,
    replaces: bool,
    fitted: Option<Box<Fitted>>,
    /// The request, if its cost may be fitted again. An edit in flight can lower the limits that it was fitted to.
    unfitted: Option<Box<SingleSubmission>>,
}

impl Runner<'_> {
    /// Proposes an authorized submission, with the attributes of its sender.
    pub(super) fn build_submission(&mut self, mut job: NewJob, sender: &[Attribute]) -> NextAction {
        if job.may_hold_id() {
            job.attributes_mut().extend(self.chosen_id());
        }
        let replaces = job.has(&Attribute::Replace);
        let joiner = || Box::new(Joiner::new(&job.submission()));
        let pending = Pending::Submit(ProposedSubmission {
            joiner: (job.has_dedup_key() && !replaces).then(joiner),
            has_cost_max: job.has_cost_max(),
            replaces,
            fitted: job.fitted.take(),
            unfitted: None,
        });
        let mut command = job.into_command(sender);
        if replaces {
            // It cancels other jobs, which is audited and may end their reservations.
            self.may_free_quota = true;
            command = Command::By {
                actor: Actor::of(self.origin, self.principal).into_name(),
                command: Box::new(command),
            };
        }
        NextAction::Propose(command, pending)
    }

    /// The submission's job, with the id that it has for the sender's owner (S111).
    pub(super) fn scoped_job(&self, mut request: SingleSubmission) -> NewJob {
        if request.is_derived {
            self.app.scope_job(self.principal, &mut request.job);
        }
        request.job
    }

    /// The attributes that every job of a request gets from its sender.
    pub(in crate::handlers) fn sender(&self, trace: Option<TraceContext>) -> Vec<Attribute> {
        let trace = trace.map(Attribute::Trace);
        Vec::from_iter(self.owner.clone().into_iter().chain(trace))
    }

    pub(in crate::handlers) async fn prepare_submission(
        &mut self,
        mut request: SingleSubmission,
    ) -> Result<NextAction, ApiError> {
        let may_refit = request.job.has_estimate() && !request.is_refit;
        let unfitted = may_refit.then(|| Box::new(request.clone()));
        let sender = self.sender(request.trace.take());
        let job = self.authorize_request(self.scoped_job(request)).await?;
        let mut action = self.build_submission(job, &sender);
        if let NextAction::Propose(_, Pending::Submit(proposed)) = &mut action {
            proposed.unfitted = unfitted;
        }
        Ok(action)
    }

    pub(in crate::handlers) fn finish_submission(
        &mut self,
        proposed: ProposedSubmission,
        outcome: Outcome,
    ) -> Result<NextAction, ApiError> {
        match outcome {
            Outcome::Job(outcome) => {
                let joiner = proposed.joiner;
                let joined = joiner.and_then(|it| self.app.replica.read(|state| it.joined(state)));
                let (has_joined, mut warnings) = (joined.is_some(), joined.unwrap_or_default());
                if proposed.has_cost_max {
                    warnings.extend(
                        self.app
                            .replica
                            .read(|state| of_cost_max(state, &outcome.job)),
                    );
                }
                if proposed.replaces {
                    warnings.extend(
                        self.app
                            .replica
                            .read(|state| of_overlap(state, &outcome.job)),
                    );
                }
                Ok(NextAction::Done(Reply::Submitted(Submitted {
                    outcome,
                    has_joined,
                    warnings,
                    fitted: proposed.fitted,
                })))
            }
            Outcome::Refused(Refusal::Invalid(fault))
                if fault.field.starts_with("cost")
                    && let Some(mut request) = proposed.unfitted =>
            {
                request.is_refit = true;
                Ok(NextAction::Prepare(Box::new(Operation::Submit(*request))))
            }
            Outcome::Refused(refusal) => Err(self.rejection(refusal).into()),
            outcome => Err(unexpected(&outcome)),
        }
    }
}
