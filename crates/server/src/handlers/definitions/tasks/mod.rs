//! Applies the tasks that an application's code declares to their events (S227, S251).
//!
//! A request makes a [`plan`] for each task, checks them together, and stores them. The leader does the same for
//! running workers ([`follow`]).

mod follow;
mod plan;
mod rate_keys;
mod store;

use std::collections::BTreeSet;

use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use fermata_api::excerpt::excerpt;
use fermata_api::problem::{ErrorCode, ProblemDetails};
use fermata_api::query::CallQuery;
use fermata_api::tasks::{Task, TaskSender, TasksRequest, TasksResponse};
use fermata_pool::format::TASK_VERSIONS;
use fermata_pool::id::check_key;
use fermata_pool::task::VersionId;
use futures_util::future::try_join_all;
use http::StatusCode;
use tokio::time::timeout_at;

pub(crate) use self::follow::follow_workers;
use super::events::warnings_of;
use crate::convert::tasks::{Setting, Settings};
use crate::convert::visibility::Visibility;
use crate::convert::{from_api, task_versions};
use crate::protocol::actor::Actor;
use crate::protocol::deadline::Deadline;
use crate::protocol::extract::{Json, Query};
use crate::protocol::principal::Principal;
use crate::protocol::response::{ApiError, json};
use crate::state::AppState;

/// The most events without a task that one response names.
const ABANDONED_MAX: usize = 100;

pub(crate) async fn declare(
    State(app): State<AppState>,
    principal: Principal,
    Extension(deadline): Extension<Deadline>,
    actor: Actor,
    Query(CallQuery { .. }): Query<CallQuery>,
    Json(body): Json<TasksRequest>,
) -> Result<Response, ApiError> {
    let has_versions = app.replica.applied_format() >= TASK_VERSIONS;
    let sender = match body.sender.filter(|_| has_versions) {
        Some(TaskSender::Worker) => Sender::StartingWorker,
        Some(TaskSender::Submitter) => Sender::Submitter,
        _ => Sender::Unknown,
    };
    let edit = Edit {
        app,
        visibility: principal.visibility(),
        deadline,
        actor,
        sender,
        may_edit: principal.may_edit(),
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
    let edit = Edit::by_admin(app, deadline, actor, Sender::DeployStep);
    edit.run(body).await
}

/// Whose declaration it is, which decides how much of it applies.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Sender {
    /// Applies all that it declares.
    DeployStep,
    /// Applies what has changed in the code, unless newer code runs.
    StartingWorker,
    /// Applies what has changed in the code, once newer code has been gone for a while.
    RunningWorker,
    /// Only creates a missing event.
    Submitter,
    /// The cluster cannot tell how new its code is, so it applies only new, lower limits.
    Unknown,
}

struct Edit {
    app: AppState,
    visibility: Visibility,
    deadline: Deadline,
    actor: Actor,
    sender: Sender,
    may_edit: bool,
}

/// One version of a task.
struct Declared {
    name: Box<str>,
    module: Option<Box<str>>,
    id: VersionId,
    settings: Settings,
}

impl Declared {
    fn of(mut task: Task, sender: Sender) -> Result<Self, ApiError> {
        let name = from_api::id("name", &task.name)?;
        let (module, signature) = (task.module.take(), task.signature.take());
        let mut settings = (module.as_ref())
            .map_or(Ok(()), |module| check_key("module", module))
            .map_err(from_api::invalid)
            .and_then(|()| Settings::of_task(task))
            .map_err(|problem| of_task(&name, problem))?;
        if sender == Sender::Submitter {
            // Its code may be far from deployed, and no worker might ever take the schedule's jobs.
            settings.retain(|it| !matches!(it, Setting::Schedule(_) | Setting::TimeZone(_)));
        }
        Ok(Self {
            id: task_versions::id(&name, &signature.unwrap_or_default(), &settings),
            module: module.map(Into::into),
            name,
            settings,
        })
    }
}

impl Edit {
    fn by_admin(app: AppState, deadline: Deadline, actor: Actor, sender: Sender) -> Self {
        Self {
            app,
            visibility: Visibility::ALL,
            deadline,
            actor,
            sender,
            may_edit: true,
        }
    }

    async fn run(&self, body: TasksRequest) -> Result<Response, ApiError> {
        let tasks = body.tasks.into_iter();
        let tasks = tasks.map(|task| Declared::of(task, self.sender));
        let tasks = tasks.collect::<Result<Vec<_>, _>>()?;
        let mut names = BTreeSet::new();
        if let Some(twice) = tasks.iter().find(|task| !names.insert(&*task.name)) {
            return Err(of_task(&twice.name, invalid("it is declared twice")));
        }
        rate_keys::check_declared(&tasks)?;
        // The request may commit nothing, and then nothing else proves that this state is current.
        self.app.confirm(self.deadline).await?;
        let _turn = if self.may_edit {
            let turn = timeout_at(self.deadline.at, self.app.task_edits.lock()).await;
            Some(turn.map_err(|_| ApiError::overloaded("other tasks are being stored"))?)
        } else {
            None
        };
        // Every task is checked before any is stored.
        let mut plans =
            (self.plans(&tasks, body.dry_run).into_iter()).collect::<Result<Vec<_>, _>>()?;
        let mut response = TasksResponse::default();
        for conflict in self
            .app
            .replica
            .read(|state| rate_keys::conflicts(state, &plans))
        {
            if self.sender != Sender::DeployStep || !conflict.changes_window {
                return Err(conflict.error());
            }
            response.warnings.push(conflict.warning());
        }
        if !body.dry_run {
            plans = try_join_all(plans.into_iter().map(|plan| self.store(plan))).await?;
        }
        for plan in plans {
            response.warnings.extend(plan.warnings);
            if self.sender == Sender::DeployStep && !body.dry_run {
                let name = &plan.changes.name;
                let warnings = warnings_of(&self.app, name).into_iter();
                response
                    .warnings
                    .extend(warnings.map(|it| format!("task {name:?}: {it}")));
            }
            response.tasks.push(plan.changes);
        }
        if self.sender == Sender::DeployStep {
            response.warnings.extend(self.abandoned(&names));
        }
        if self.sender == Sender::StartingWorker {
            response.task_versions = tasks.iter().map(|it| task_versions::text(it.id)).collect();
        }
        Ok(json(StatusCode::OK, &response))
    }

    /// The record does not say which program declared an event, so none is deleted.
    fn abandoned(&self, tasks: &BTreeSet<&str>) -> Vec<String> {
        self.app.replica.read(|state| {
            let events = state.declared_events().filter(|id| !tasks.contains(id));
            Vec::from_iter(events.take(ABANDONED_MAX).map(|id| {
                format!(
                    "event {id:?} was declared by code, but is none of these tasks; it keeps its jobs and any schedule; \
                     once no program declares it and its jobs have run, run `fermata event delete {id}`"
                )
            }))
        })
    }
}

fn invalid(detail: impl Into<String>) -> ProblemDetails {
    ProblemDetails::new(ErrorCode::InvalidRequest, detail)
}

fn of_task(name: &str, error: impl Into<ApiError>) -> ApiError {
    let mut error = error.into();
    error.problem.detail = format!("task {:?}: {}", excerpt(name), error.problem.detail);
    error
}
