//! Commits the plan of a task: its edit, and then its records (S227, S251).

use fermata_api::problem::ErrorCode;
use fermata_pool::command::Command;
use fermata_pool::declaration::{Declaration, Ownership, Subject};
use fermata_pool::format::TASK_VERSIONS;
use fermata_pool::task::TaskDeclaration;

use super::plan::Plan;
use super::{Edit, Sender};
use crate::convert::task_versions;
use crate::convert::tasks::Setting;
use crate::protocol::response::ApiError;

impl Edit {
    /// The edit comes first, so that a repeat completes an interrupted request.
    pub(super) async fn store<'a>(&self, mut plan: Plan<'a>) -> Result<Plan<'a>, ApiError> {
        let (app, deadline) = (&self.app, self.deadline);
        while let Some(command) = plan.command.take() {
            match app.propose_by(self.actor.clone(), deadline, command).await {
                Err(error) if error.problem.code == ErrorCode::RevisionConflict => {
                    plan = self.plans([plan.task], false).remove(0)?;
                }
                stored => drop(stored?),
            }
        }
        if self.sender == Sender::Submitter && !plan.is_followed {
            return Ok(plan);
        }
        let mut record = plan.record.clone();
        for declaration in self.declarations(&plan) {
            let new = Some(record.clone().unwrap_or_default().with(&declaration));
            if new != record {
                record = new;
                let command = Command::Declare(Box::new(declaration));
                app.propose(deadline, command).await?;
            }
        }
        if let Some(version) = self.version(&plan) {
            let command = Command::DeclareTask(Box::new(version));
            app.propose(deadline, command).await?;
        }
        Ok(plan)
    }

    /// Code that the event does not follow gains only the settings that are new and in effect. Otherwise an old worker
    /// would take back one that a deploy has dropped, and the next deploy would remove what an admin has set since.
    fn declarations(&self, plan: &Plan<'_>) -> [Declaration; 2] {
        let is_new = |it: &Setting| {
            plan.record
                .as_ref()
                .is_none_or(|record| !record.has(&it.name(), it.numbers()))
        };
        let (owned, others): (Vec<_>, Vec<_>) = (plan.task.settings.iter())
            .partition(|it| plan.is_followed || (is_new(it) && plan.new.has(it)));
        let ownership = match (plan.is_followed, self.may_edit) {
            (true, _) => Ownership::Replace,
            (false, true) => Ownership::Extend,
            (false, false) => Ownership::Keep,
        };
        [(ownership, owned), (Ownership::Keep, others)].map(|(ownership, settings)| Declaration {
            subject: Subject::Event(plan.task.name.clone()),
            limits: Vec::from_iter(settings.iter().map(|it| (it.name().into(), it.numbers()))),
            ownership,
        })
    }

    fn version(&self, plan: &Plan<'_>) -> Option<TaskDeclaration> {
        let is_definition = self.sender == Sender::DeployStep;
        let is_recorded = if is_definition {
            self.app.replica.applied_format() >= TASK_VERSIONS
        } else {
            self.sender == Sender::StartingWorker && self.may_edit && plan.is_news
        };
        is_recorded.then(|| TaskDeclaration {
            event: plan.task.name.clone(),
            module: plan.task.module.clone(),
            id: plan.task.id,
            settings: task_versions::stored(&plan.task.settings),
            is_definition,
        })
    }
}
