//! Decides what a declaration does to its event, as the state is now (S227, S251).

use fermata_api::auth::Denial;
use fermata_api::events::{EventDefinition, EventType};
use fermata_api::tasks::{TaskChanges, TaskResult};
use fermata_pool::ClusterState;
use fermata_pool::attribute::Attribute;
use fermata_pool::command::Command;
use fermata_pool::declaration::Declarations;
use fermata_pool::format::TASK_VERSIONS;
use fermata_pool::query::OnlineVersions;
use fermata_pool::time::Instant;

use super::{Declared, Edit, Sender, invalid, of_task};
use crate::convert::tasks::Settings;
use crate::convert::{task_versions, to_api};
use crate::handlers::definitions::events::validated;
use crate::protocol::response::ApiError;

pub(super) struct Plan<'a> {
    pub(super) task: &'a Declared,
    pub(super) changes: TaskChanges,
    /// Absent if the event stays as it is.
    pub(super) command: Option<Command>,
    /// The event's settings before and after.
    pub(super) old: Settings,
    pub(super) new: Settings,
    /// Whether the event follows this version afterwards.
    pub(super) is_followed: bool,
    /// Whether the task's record has this version.
    pub(super) is_known: bool,
    /// Whether the task's record lacks this version, its module, or a worker that runs it.
    pub(super) is_news: bool,
    pub(super) record: Option<Declarations>,
    pub(super) warnings: Vec<String>,
}

/// What the state has of a task.
struct Stored {
    event: Option<EventDefinition>,
    /// What code has last applied.
    applied: Option<Settings>,
    record: Option<Declarations>,
    module: Option<Box<str>>,
    is_known: bool,
    is_online: bool,
    /// Where newer code is, if any outranks this version.
    newer: Option<String>,
}

impl Stored {
    fn read(
        state: &ClusterState,
        online: &OnlineVersions<'_>,
        task: &Declared,
        now: Instant,
    ) -> Self {
        let (name, versions) = (&*task.name, state.task(&task.name));
        let newer = versions.and_then(|it| online.outranking(it, task.id, now));
        let is_known = versions.is_some_and(|it| it.versions.iter().any(|it| it.id == task.id));
        Self {
            event: state.event(name).map(|it| to_api::event(state, &it)),
            applied: state.declared_settings(name).map(task_versions::settings),
            record: state.event_declarations(name).cloned(),
            module: versions.and_then(|it| it.module.clone()),
            is_known,
            is_online: is_known && online.worker(task.id).is_some(),
            newer: newer.map(|newer| match online.worker(newer.id) {
                Some(worker) => format!("that worker {worker} runs"),
                None => "that is being deployed".to_owned(),
            }),
        }
    }
}

impl Edit {
    pub(super) fn plans<'a>(
        &self,
        tasks: impl IntoIterator<Item = &'a Declared>,
        is_dry_run: bool,
    ) -> Vec<Result<Plan<'a>, ApiError>> {
        let now = self.app.replica.now();
        let stored = self.app.replica.read(|state| {
            let online = state.online_versions();
            Vec::from_iter(tasks.into_iter().map(|task| {
                let mut stored = Stored::read(state, &online, task, now);
                if !self.visibility.sees_event(state, &task.name) {
                    (stored.event, stored.module) = (None, None);
                }
                (task, stored)
            }))
        });
        let plans = stored.into_iter();
        plans
            .map(|(task, stored)| self.plan(task, stored, is_dry_run))
            .collect()
    }

    fn plan<'a>(
        &self,
        task: &'a Declared,
        stored: Stored,
        is_dry_run: bool,
    ) -> Result<Plan<'a>, ApiError> {
        let (name, declared) = (&*task.name, &task.settings);
        check_owner(task, &stored)?;
        let exists = stored.event.is_some();
        let event = stored.event.unwrap_or_else(|| EventDefinition::new(name));
        let (old, known) = (
            Settings::of(&event),
            stored.record.clone().unwrap_or_default(),
        );
        let inferred = || old.applied_by_code(declared, &known);
        let applied = stored.applied.clone().unwrap_or_else(inferred);
        let mut defined = old.clone();
        defined.define(&applied, declared);
        // What the event becomes, and what code has then applied to it.
        let (mut new, mut newly_applied) = (old.clone(), stored.applied.clone());
        let newer = (stored.newer).filter(|_| self.sender == Sender::StartingWorker);
        let is_followed = match self.sender {
            _ if !exists || self.sender == Sender::DeployStep => {
                new = defined.clone();
                true
            }
            Sender::Submitter => false,
            Sender::StartingWorker | Sender::RunningWorker if self.may_edit => {
                if newer.is_none() {
                    new.apply_changes(&applied, declared);
                }
                newer.is_none()
            }
            _ => {
                new.tighten(declared, &known);
                newly_applied
                    .iter_mut()
                    .for_each(|it| it.apply_changes(&old, &new));
                false
            }
        };
        if is_followed && self.app.replica.applied_format() >= TASK_VERSIONS {
            newly_applied = Some(declared.clone());
        }
        let defined = Settings::of(&defined.stored_in(event.clone()));
        let event = new.stored_in(event);
        let mut plan = Plan {
            task,
            changes: TaskChanges::default(),
            command: None,
            new: Settings::of(&event),
            old,
            is_followed,
            is_known: stored.is_known,
            is_news: !stored.is_online || (stored.module.is_none() && task.module.is_some()),
            record: stored.record,
            warnings: Vec::new(),
        };
        plan.changes.name = name.to_owned();
        plan.changes.changes = plan.old.changes(&plan.new);
        plan.changes.result = match (exists, &plan.changes.changes[..]) {
            (false, _) => TaskResult::Created,
            (true, []) => TaskResult::Unchanged,
            (true, _) => TaskResult::Updated,
        };
        plan.warnings
            .extend(self.difference(&plan, &defined, newer));
        if plan.changes.result != TaskResult::Unchanged || newly_applied != stored.applied {
            self.add_edit(&mut plan, event, newly_applied.as_ref(), is_dry_run)?;
        }
        Ok(plan)
    }

    /// A warning if the event will not be what `define_tasks` would make it.
    fn difference(
        &self,
        plan: &Plan<'_>,
        defined: &Settings,
        newer: Option<String>,
    ) -> Option<String> {
        let (name, pending) = (&plan.task.name, plan.new.changes(defined).join(", "));
        if pending.is_empty() || self.sender == Sender::Submitter {
            return None;
        }
        Some(match newer.filter(|_| self.may_edit) {
            Some(newer) => format!(
                "event {name:?} follows newer code {newer}; this worker's applies once that has been gone for five \
                 minutes, or with define_tasks ({pending})"
            ),
            None if plan.is_followed => format!(
                "event {name:?} keeps an admin's edit until the code changes that field, or define_tasks resets it ({pending})"
            ),
            None => format!(
                "event {name:?} differs from its task, and stays so until define_tasks changes it ({pending})"
            ),
        })
    }

    fn add_edit(
        &self,
        plan: &mut Plan<'_>,
        event: EventDefinition,
        applied: Option<&Settings>,
        is_dry_run: bool,
    ) -> Result<(), ApiError> {
        let (app, name) = (&self.app, &*plan.task.name);
        if !self.may_edit {
            return Err(self.denial(&plan.changes));
        }
        if let Some(quota) = &event.quota
            && app.replica.read(|state| state.quota(quota).is_none())
        {
            // The same deploy step may be about to create it.
            let problem = of_task(name, app.unknown_quota(quota, &self.visibility));
            if !is_dry_run {
                return Err(problem);
            }
            plan.warnings.push(problem.problem.detail);
        }
        let if_revision = Some(event.revision.unwrap_or(0));
        let (event, mut attributes) =
            validated(app, event, name).map_err(|it| of_task(name, it))?;
        attributes.extend(applied.map(|it| Attribute::Declared(task_versions::stored(it).into())));
        plan.command = Some(Command::PutEvent { event, if_revision }.with(attributes));
        Ok(())
    }

    fn denial(&self, changes: &TaskChanges) -> ApiError {
        let cause = match changes.result {
            TaskResult::Created if self.visibility.is_all() => "does not exist".to_owned(),
            TaskResult::Created => "does not exist, or this key is not bound to it".to_owned(),
            _ => format!(
                "allows more than its task declares ({})",
                changes.changes.join(", ")
            ),
        };
        let detail = format!(
            "event {:?} {cause}, and only an admin key can change that; run define_tasks with one first",
            changes.name
        );
        ApiError::denied(Denial::Forbidden, detail)
    }
}

/// Refuses a task whose name stands for other work.
fn check_owner(task: &Declared, stored: &Stored) -> Result<(), ApiError> {
    let name = &task.name;
    if (stored.event.as_ref()).is_some_and(|it| it.r#type == EventType::Workflow) {
        return Err(of_task(name, invalid("a workflow has this name")));
    }
    match (&stored.module, &task.module) {
        (Some(first), Some(own)) if first != own => {
            let detail = format!(
                "module {first:?} has a task of this name, and each would run the other's jobs; give the one in \
                 {own:?} another name=, or name={name:?} if it is the same task and has moved"
            );
            Err(of_task(name, invalid(detail)))
        }
        _ => Ok(()),
    }
}
