//! The steps of a launch before and after its proposal, for [`Runner`].

use fermata_pool::attribute::Attribute;
use fermata_pool::outcome::Outcome;
use fermata_pool::trace::TraceContext;

use super::single::SingleLaunch;
use crate::convert::submission::NewJob;
use crate::handlers::operation::{Launched, Pending, Reply, Runner, Step};
use crate::protocol::response::ApiError;
use crate::state::{AppState, unexpected};

/// Proposes an authorized launch, with the attributes of its sender.
pub(super) fn launch_step(job: NewJob, sender: &[Attribute]) -> Step {
    let pending = Pending::Launch(job.dedup_id());
    Step::Propose(job.into_command(sender), pending)
}

impl Runner<'_> {
    /// The launch's job, with the id that it has for the sender's owner (S111).
    pub(super) fn scoped_job(&self, mut launch: SingleLaunch) -> NewJob {
        if launch.is_derived {
            self.app.scope_job(self.principal, &mut launch.job);
        }
        launch.job
    }

    /// The attributes that every job of a request gets from its sender.
    pub(super) fn sender(&self, trace: Option<TraceContext>) -> Vec<Attribute> {
        let trace = trace.map(Attribute::Trace);
        Vec::from_iter(self.owner.clone().into_iter().chain(trace))
    }

    pub(in crate::handlers) async fn prepare_launch(
        &mut self,
        mut launch: SingleLaunch,
    ) -> Result<Step, ApiError> {
        let sender = self.sender(launch.trace.take());
        let job = self.authorize_launch(self.scoped_job(launch)).await?;
        Ok(launch_step(job, &sender))
    }

    pub(in crate::handlers) fn finish_launch(
        &mut self,
        dedup_id: Option<&str>,
        outcome: Outcome,
    ) -> Result<Step, ApiError> {
        match outcome {
            Outcome::Job(outcome) => {
                let has_joined = dedup_id.is_some_and(|id| self.app.has_joined(id));
                Ok(Step::Done(Reply::Launched(Launched {
                    outcome,
                    has_joined,
                })))
            }
            Outcome::Refused(refusal) => Err(self.rejection(refusal).into()),
            outcome => Err(unexpected(&outcome)),
        }
    }
}

impl AppState {
    /// Whether the launch with this id joined another job (S101).
    fn has_joined(&self, id: &str) -> bool {
        self.replica
            .read(|pool| pool.job(id).is_some_and(|it| *it.job.id != *id))
    }
}
