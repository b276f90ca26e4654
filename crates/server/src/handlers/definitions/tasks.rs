//! Applies and records the events that an application's code declares (S227).

use std::collections::BTreeSet;

use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use fermata_api::auth::Denial;
use fermata_api::events::{EventDefinition, EventType};
use fermata_api::excerpt::excerpt;
use fermata_api::problem::{ErrorCode, ProblemDetails};
use fermata_api::query::CallQuery;
use fermata_api::tasks::{TaskChanges, TaskResult, TasksRequest, TasksResponse};
use fermata_pool::command::Command;
use fermata_pool::declaration::{Declaration, Declarations, Ownership, Subject};
use futures_util::future::try_join_all;
use http::StatusCode;

use super::events::{validated, warnings_of};
use crate::convert::tasks::{Setting, Settings};
use crate::convert::visibility::Visibility;
use crate::convert::{from_api, to_api};
use crate::protocol::actor::Actor;
use crate::protocol::deadline::Deadline;
use crate::protocol::extract::{Json, Query};
use crate::protocol::principal::Principal;
use crate::protocol::response::{ApiError, json};
use crate::state::AppState;

/// The most events without a task that one response names.
const ABANDONED_MAX: usize = 100;

/// Runs at every start of every worker, old versions of the code included, so it never loosens a limit.
pub(crate) async fn declare(
    State(app): State<AppState>,
    principal: Principal,
    Extension(deadline): Extension<Deadline>,
    actor: Actor,
    Query(CallQuery { .. }): Query<CallQuery>,
    Json(body): Json<TasksRequest>,
) -> Result<Response, ApiError> {
    let edit = Edit {
        app,
        visibility: principal.visibility(),
        deadline,
        actor,
        ownership: principal.ownership_of_declarations(),
    };
    edit.run(body).await
}

pub(crate) async fn define(
    State(app): State<AppState>,
    Extension(deadline): Extension<Deadline>,
    actor: Actor,
    Query(CallQuery { .. }): Query<CallQuery>,
    Json(body): Json<TasksRequest>,
) -> Result<Response, ApiError> {
    let edit = Edit {
        app,
        visibility: Visibility::ALL,
        deadline,
        actor,
        ownership: Ownership::Replace,
    };
    edit.run(body).await
}

struct Edit {
    app: AppState,
    visibility: Visibility,
    deadline: Deadline,
    actor: Actor,
    ownership: Ownership,
}

/// What a task does to its event, as the state is now.
struct Plan {
    changes: TaskChanges,
    /// Absent if the event stays as it is.
    command: Option<Command>,
    /// The event's settings afterwards.
    settings: Settings,
    record: Option<Declarations>,
    warnings: Vec<String>,
}

impl Edit {
    async fn run(&self, body: TasksRequest) -> Result<Response, ApiError> {
        let mut names = BTreeSet::new();
        let mut tasks = Vec::new();
        for task in body.tasks {
            let name = from_api::id("name", &task.name)?;
            if !names.insert(name.clone()) {
                return Err(of_task(&name, invalid("it is declared twice")));
            }
            let declared = Settings::of_task(task).map_err(|problem| of_task(&name, problem))?;
            tasks.push((name, declared));
        }
        // The request may commit nothing, and then nothing else proves that this state is current.
        self.app.confirm(self.deadline).await?;
        // Every task is checked before any is stored.
        let plans = tasks
            .iter()
            .map(|(name, declared)| self.plan(name, declared, body.dry_run));
        let mut plans = plans.collect::<Result<Vec<_>, _>>()?;
        if !body.dry_run {
            let tasks = tasks.iter().zip(plans);
            plans = try_join_all(
                tasks.map(|((name, declared), plan)| self.store(name, declared, plan)),
            )
            .await?;
        }
        let mut response = TasksResponse::default();
        for plan in plans {
            response.warnings.extend(plan.warnings);
            if self.ownership == Ownership::Replace && !body.dry_run {
                let name = &plan.changes.name;
                let warnings = warnings_of(&self.app, name).into_iter();
                response
                    .warnings
                    .extend(warnings.map(|it| format!("task {name:?}: {it}")));
            }
            response.tasks.push(plan.changes);
        }
        if self.ownership == Ownership::Replace {
            response.warnings.extend(self.abandoned(&names));
        }
        Ok(json(StatusCode::OK, &response))
    }

    fn plan(&self, name: &str, declared: &Settings, is_dry_run: bool) -> Result<Plan, ApiError> {
        let (stored, record) = self.app.replica.read(|state| {
            let stored = state
                .event(name)
                .filter(|_| self.visibility.sees_event(state, name));
            (
                stored.map(|it| to_api::event(state, &it)),
                state.event_declarations(name).cloned(),
            )
        });
        let exists = stored.is_some();
        let event = stored.unwrap_or_else(|| EventDefinition::new(name));
        if event.r#type == EventType::Workflow {
            return Err(of_task(name, invalid("a workflow has this name")));
        }
        let (old, known) = (Settings::of(&event), record.clone().unwrap_or_default());
        let mut defined = old.clone();
        defined.define(declared, &known);
        let mut new = defined.clone();
        if exists && self.ownership != Ownership::Replace {
            new = old.clone();
            new.tighten(declared, &known);
        }
        let defined = Settings::of(&defined.stored_in(event.clone()));
        let event = new.stored_in(event);
        let mut plan = Plan {
            changes: TaskChanges::default(),
            command: None,
            settings: Settings::of(&event),
            record,
            warnings: Vec::new(),
        };
        plan.changes.name = name.to_owned();
        plan.changes.changes = old.changes(&plan.settings);
        let pending = plan.settings.changes(&defined).join(", ");
        if !pending.is_empty() {
            plan.warnings.push(format!(
                "event {name:?} differs from its task, and stays so until define_tasks changes it ({pending})"
            ));
        }
        plan.changes.result = match (exists, &plan.changes.changes[..]) {
            (false, _) => TaskResult::Created,
            (true, []) => return Ok(plan),
            (true, _) => TaskResult::Updated,
        };
        if self.ownership == Ownership::Keep {
            return Err(self.denial(&plan.changes));
        }
        if let Some(quota) = &event.quota
            && self.app.replica.read(|state| state.quota(quota).is_none())
        {
            // The same deploy step may be about to create it.
            let problem = of_task(name, self.app.unknown_quota(quota, &self.visibility));
            if !is_dry_run {
                return Err(problem);
            }
            plan.warnings.push(problem.problem.detail);
        }
        let if_revision = Some(event.revision.unwrap_or(0));
        let (event, attributes) =
            validated(&self.app, event, name).map_err(|it| of_task(name, it))?;
        plan.command = Some(Command::PutEvent { event, if_revision }.with(attributes));
        Ok(plan)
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

    /// The edit comes before its record, so that a repeat completes an interrupted request.
    async fn store(
        &self,
        name: &str,
        declared: &Settings,
        mut plan: Plan,
    ) -> Result<Plan, ApiError> {
        while let Some(command) = plan.command.take() {
            match self
                .app
                .propose_by(self.actor.clone(), self.deadline, command)
                .await
            {
                Err(error) if error.problem.code == ErrorCode::RevisionConflict => {
                    plan = self.plan(name, declared, false)?;
                }
                stored => drop(stored?),
            }
        }
        let mut record = plan.record.clone();
        for declaration in self.declarations(name, declared, &plan) {
            let new = Some(record.clone().unwrap_or_default().with(&declaration));
            if new != record {
                record = new;
                let command = Command::Declare(Box::new(declaration));
                self.app.propose(self.deadline, command).await?;
            }
        }
        Ok(plan)
    }

    /// A worker's code gains only the settings that are new and in effect. Otherwise an old worker would take
    /// back one that a deploy has dropped, and the next deploy would remove what an admin has set since.
    fn declarations(&self, name: &str, declared: &Settings, plan: &Plan) -> [Declaration; 2] {
        let is_new = |it: &Setting| {
            plan.record
                .as_ref()
                .is_none_or(|record| !record.has(&it.name(), it.numbers()))
        };
        let (owned, others): (Vec<_>, Vec<_>) = declared.iter().partition(|it| {
            self.ownership == Ownership::Replace || (is_new(it) && plan.settings.has(it))
        });
        [(self.ownership, owned), (Ownership::Keep, others)].map(|(ownership, settings)| {
            Declaration {
                subject: Subject::Event(name.into()),
                limits: Vec::from_iter(settings.iter().map(|it| (it.name().into(), it.numbers()))),
                ownership,
            }
        })
    }

    /// The record does not say which program declared an event, so none is deleted.
    fn abandoned(&self, tasks: &BTreeSet<Box<str>>) -> Vec<String> {
        self.app.replica.read(|state| {
            let events = state.declared_events().filter(|id| !tasks.contains(*id));
            Vec::from_iter(events.take(ABANDONED_MAX).map(|id| {
                format!(
                    "event {id:?} was declared by code, but is none of these tasks; it keeps its jobs and any schedule; \
                     once no program declares it and its jobs have run, run `fermata event delete {id}`"
                )
            }))
        })
    }
}

fn invalid(detail: &str) -> ProblemDetails {
    ProblemDetails::new(ErrorCode::InvalidRequest, detail)
}

fn of_task(name: &str, error: impl Into<ApiError>) -> ApiError {
    let mut error = error.into();
    error.problem.detail = format!("task {:?}: {}", excerpt(name), error.problem.detail);
    error
}
