//! What bulk cancellations and retries share: the size of a step, its filter and its audit record.

use fermata_api::jobs::JobSearch;
use fermata_api::problem::ProblemDetails;
use fermata_pool::command::Command;
use fermata_pool::id::is_bucket_name;
use fermata_pool::limits::InvalidField;
use fermata_pool::outcome::Outcome;
use fermata_pool::query::JobSelector;
use fermata_pool::rerun::{BulkKind, BulkStep};
use serde::Serialize;

use crate::convert::from_api;
use crate::convert::selector::selector;
use crate::protocol::actor::Actor;
use crate::protocol::deadline::Deadline;
use crate::protocol::response::ApiError;
use crate::state::AppState;

pub(in crate::handlers) const JOBS_MAX: usize = 1_000;
pub(in crate::handlers) const ROWS_MAX: usize = 10_000;

pub(super) fn invalid(field: &str, given: &str, allowed: &str) -> ProblemDetails {
    from_api::invalid(InvalidField::new(field, given, allowed))
}

pub(super) fn filter(search: &JobSearch) -> Result<JobSelector, ProblemDetails> {
    if search.pool.as_deref().is_some_and(is_bucket_name) {
        return Err(invalid("pool", "a rate bucket", "a pool"));
    }
    selector(search)
}

/// Describes a step. `filter` must be the same in all steps of an action.
pub(super) fn step(kind: BulkKind, filter: &impl Serialize, continues: bool) -> BulkStep {
    let json = serde_json::to_vec(filter).unwrap_or_default();
    let mut step = BulkStep::new(kind, json.into());
    step.continues = continues;
    step
}

/// Whether a command of a step changed its job.
pub(super) fn took_effect(outcome: &Outcome) -> bool {
    matches!(outcome, Outcome::Job(job) if !job.repeated)
}

impl AppState {
    /// Proposes the commands of a step, and returns their outcomes (S100).
    ///
    /// The audit record precedes them in the log, so that no job changes without one. The count
    /// follows, and is lost if the leader fails in between.
    pub(super) async fn propose_step(
        &self,
        actor: Actor,
        deadline: Deadline,
        mut step: BulkStep,
        mut commands: Vec<Command>,
    ) -> Result<Vec<Outcome>, ApiError> {
        if commands.is_empty() {
            return self.propose_all(deadline, commands).await;
        }
        let record = Command::By {
            actor: actor.clone().into_name(),
            command: Box::new(Command::AuditBulk(Box::new(step.clone()))),
        };
        commands.insert(0, record);
        let outcomes = self.propose_all(deadline, commands).await?;
        let outcomes = Vec::from_iter(outcomes.into_iter().skip(1));
        step.jobs = outcomes.iter().filter(|it| took_effect(it)).count() as u64;
        step.continues = true;
        if step.jobs > 0 {
            let count = Command::AuditBulk(Box::new(step));
            if let Err(error) = self.propose_by(actor, deadline, count).await {
                tracing::warn!(problem = %error.problem, "an audit record may count too few jobs");
            }
        }
        Ok(outcomes)
    }
}
