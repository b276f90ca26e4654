//! `POST /v1/jobs/{id}/children`: adds children to a running attempt (S240, S246).
//!
//! No key sends the children's submissions, so each is checked here as if the parent's submitter had sent it.

use std::collections::HashSet;
use std::sync::Arc;

use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use fermata_api::children::{Child, SpawnRequest};
use fermata_api::excerpt::excerpt;
use fermata_api::problem::ProblemDetails;
use fermata_api::query::CallQuery;
use fermata_pool::ClusterState;
use fermata_pool::access::{ApiKey, Role};
use fermata_pool::attribute::{Attribute, find_attribute};
use fermata_pool::children::{ChildRequest, Spawn};
use fermata_pool::command::{Command, EventKind, Submission};
use fermata_pool::limits::InvalidField;
use fermata_pool::outcome::{Outcome, Refusal};
use fermata_pool::query::JobView;
use uuid::Uuid;

use super::submit::hidden::hidden_refusal;
use crate::convert::children;
use crate::convert::from_api::invalid;
use crate::convert::rejections::{self, unknown_job};
use crate::convert::visibility::Visibility;
use crate::handlers::access::ownership::Confirmation;
use crate::protocol::deadline::Deadline;
use crate::protocol::extract::{Id, Json, Query};
use crate::protocol::principal::Principal;
use crate::protocol::response::{ApiError, no_content};
use crate::state::AppState;

/// A command ends once it has this many bytes of params, so that it fits a log entry.
const COMMAND_BYTES_MAX: usize = 256 << 10;
/// So does one with this many children, whose costs and targets can be as large.
const COMMAND_CHILDREN_MAX: usize = 100;

pub(crate) async fn spawn(
    State(app): State<AppState>,
    principal: Principal,
    Extension(deadline): Extension<Deadline>,
    Id(id): Id,
    Query(CallQuery { .. }): Query<CallQuery>,
    Json(body): Json<SpawnRequest>,
) -> Result<Response, ApiError> {
    let confirmation = &mut Confirmation::new(deadline);
    app.authorize_attempt(&principal, confirmation, &id, Some(body.attempt))
        .await?;
    let resolve = |state: &ClusterState| {
        let parent = state.job(&id).ok_or_else(|| unknown_job(&id))?;
        let spawner = Spawner::new(state, parent, &principal)?;
        let children = body.children.iter().enumerate();
        let resolved = children.map(|(at, child)| {
            spawner.resolve(child).map_err(|mut error| {
                let number = u64::from(body.offset) + at as u64 + 1;
                error.problem.detail = format!("child {number}: {}", error.problem.detail);
                error
            })
        });
        resolved.collect::<Result<Vec<_>, ApiError>>()
    };
    let children = match app.replica.read(resolve) {
        Ok(children) => children,
        Err(_) => {
            // A rejection fails the attempt, and a new leader may not have applied the job or an event yet.
            confirmation.wait(&app).await?;
            app.replica.read(resolve)?
        }
    };
    let bytes = children.iter().map(|it| params_bytes(it)).sum();
    let commands = commands(&id, &body, children);
    let share = app
        .capacity
        .reserve_commands(&principal, commands.len(), bytes)?;
    for outcome in app.propose_reserved(deadline, commands, share).await? {
        if let Outcome::Refused(refusal) = outcome {
            return Err(app.with_job(&id, &principal.visibility(), app.refusal(refusal).into()));
        }
    }
    Ok(no_content())
}

fn params_bytes(child: &ChildRequest) -> usize {
    child.params.as_deref().map_or(0, <[u8]>::len)
}

fn commands(job: &str, body: &SpawnRequest, children: Vec<Arc<ChildRequest>>) -> Vec<Command> {
    let (mut parts, mut bytes) = (Vec::<Spawn>::new(), 0);
    for (position, child) in (0..).zip(children) {
        if parts.last().is_none_or(|it| {
            bytes >= COMMAND_BYTES_MAX || it.children.len() == COMMAND_CHILDREN_MAX
        }) {
            bytes = 0;
            parts.push(Spawn {
                job: job.into(),
                attempt: body.attempt,
                offset: body.offset.saturating_add(position),
                first_id: Uuid::now_v7().as_u64_pair(),
                children: Vec::new(),
            });
        }
        bytes += params_bytes(&child);
        if let Some(part) = parts.last_mut() {
            part.children.push(child);
        }
    }
    Vec::from_iter(parts.into_iter().map(|part| Command::Spawn(Box::new(part))))
}

/// A parent, with the keys that limit its children.
struct Spawner<'a> {
    state: &'a ClusterState,
    parent: JobView<'a>,
    /// The key that submitted it, if that is bound or restricted.
    submitter: Option<&'a Arc<ApiKey>>,
    /// The key of its worker, if that is isolated.
    isolated_worker: Option<&'a ApiKey>,
}

impl<'a> Spawner<'a> {
    fn new(
        state: &'a ClusterState,
        parent: JobView<'a>,
        sender: &'a Principal,
    ) -> Result<Self, ProblemDetails> {
        let attributes = state.job_attributes(parent.number);
        let owner = state.job_owner(parent.number);
        let keys_of_owner = || {
            state
                .keys("")
                .map(|it| &it.key)
                .filter(|key| Some(&*key.owner) == owner)
        };
        let (submitter, is_known) = match find_attribute!(attributes, SubmittedBy) {
            Some(id) => {
                let key = keys_of_owner().find(|key| key.id == *id);
                (key, key.is_some())
            }
            // An older format did not record the key, which may have been limited if all of its owner's are.
            None => {
                let is_triggered = |it: &Attribute| {
                    matches!(it, Attribute::ScheduledAt(_) | Attribute::Notification)
                };
                let submits =
                    |key: &&Arc<ApiKey>| matches!(key.role, Role::Admin | Role::Submitter);
                let are_limited = keys_of_owner()
                    .filter(submits)
                    .map(|key| state.is_limited(key));
                (
                    None,
                    attributes.iter().any(is_triggered) || are_limited.min() != Some(true),
                )
            }
        };
        if !is_known {
            let given = "a job whose submitter's key was revoked or is unknown";
            let allowed = "a job of a current key; submit or rerun it with one";
            return Err(invalid(InvalidField::new("id", given, allowed)));
        }
        let isolated_worker = sender
            .restricted_key()
            .filter(|_| sender.restrictions().reads_own);
        Ok(Self {
            state,
            parent,
            submitter,
            isolated_worker,
        })
    }

    fn visibility_of(&self, key: &Arc<ApiKey>) -> Visibility {
        Visibility::of(
            Some(key),
            self.state.restrictions(key),
            self.state.reads_bound(key),
        )
    }

    /// Applies the defaults, and checks the child as its submission would be checked now.
    fn resolve(&self, child: &Child) -> Result<Arc<ChildRequest>, ApiError> {
        let state = self.state;
        let inherited_tenant = || {
            let of_event = || state.event_triggers(&child.event).tenant.map(Arc::from);
            let allowed = self
                .submitter
                .and_then(|key| state.restrictions(key)?.tenants.as_ref());
            let may_name =
                |tenant: &Arc<str>| allowed.is_none_or(|all| all.iter().any(|it| **it == **tenant));
            let of_parent = state.job_options(self.parent.number).tenant.clone();
            of_parent.or_else(|| of_event().filter(may_name))
        };
        let mut resolved = children::request(child, self.parent.job.priority);
        resolved.tenant = resolved.tenant.or_else(inherited_tenant);
        // No job has this ID, so the checks treat the submission as a new one.
        let id = self
            .submitter
            .map_or_else(|| "child".to_owned(), |_| Uuid::now_v7().into());
        let (mut request, mut attributes) = resolved.submission(&id);
        if let Some(worker) = self.isolated_worker {
            self.check_own_event(worker, &child.event)?;
        }
        if let Some(key) = self.submitter {
            if let Some(refusal) =
                hidden_refusal(state, &self.visibility_of(key), &request, &HashSet::new())
            {
                let mut problem = rejections::refusal(refusal);
                problem
                    .detail
                    .push_str(", or the key that submitted the parent may not see it");
                return Err(problem.into());
            }
            // An admin may have promoted the parent beyond what its key can ask for.
            if let Some(restrictions) = state.restrictions(key).filter(|_| child.priority.is_none())
            {
                resolved.priority = resolved
                    .priority
                    .min(restrictions.priority_max.unwrap_or(i8::MAX));
                request.priority = Some(resolved.priority);
            }
            state.restrict_requests(key, &mut [(&mut request, &mut attributes)]);
            let checked =
                state.authorize_submissions(key, &[(0, Submission::new(&request, &attributes))]);
            checked.map_err(|(_, fault)| ApiError::forbidden_field(key, fault))?;
            resolved.tenant = find_attribute!(attributes, Tenant).cloned();
            resolved.targets = self.allowed_targets(key, &child.event, request.targets.as_deref());
        }
        match state.check_submission(&Submission::new(&request, &attributes)) {
            // The child waits for room.
            Ok(()) | Err(Refusal::ClusterFull | Refusal::TenantsFull { .. }) => {}
            Err(refusal) => return Err(rejections::refusal(refusal).into()),
        }
        self.check_executor(&child.event)?;
        Ok(Arc::new(resolved))
    }

    /// A key's targets are fixed now, since an edit of the event could otherwise lead the child elsewhere.
    fn allowed_targets(
        &self,
        key: &ApiKey,
        event: &str,
        narrowed: Option<&[Box<str>]>,
    ) -> Vec<Box<str>> {
        let has_targets = self
            .state
            .restrictions(key)
            .is_some_and(|it| it.targets.is_some());
        let of_event = self.state.event(event).map(|it| &*it.definition.targets);
        let is_run = self.state.event_graph(event).is_some();
        narrowed
            .or(of_event)
            .filter(|_| has_targets && !is_run)
            .unwrap_or_default()
            .to_vec()
    }

    fn check_executor(&self, event: &str) -> Result<(), ProblemDetails> {
        let is_workflow = self
            .state
            .event(event)
            .is_some_and(|it| it.definition.kind == EventKind::Workflow);
        if is_workflow && self.state.event_graph(event).is_none() {
            let given = format!("the workflow \"{event}\", which a script drives");
            return Err(invalid(InvalidField::new(
                "event",
                given,
                "an event, or a workflow with `run: cluster`",
            )));
        }
        Ok(())
    }

    /// An event is an owner's if it names that owner, or a submitter key of the owner is bound to it.
    fn check_own_event(&self, worker: &ApiKey, event: &str) -> Result<(), ApiError> {
        let state = self.state;
        let is_bound = |key: &Arc<ApiKey>| {
            let bindings = Visibility::of(Some(key), state.restrictions(key), true);
            key.owner == worker.owner
                && key.role == Role::Submitter
                && bindings.sees_event(state, event)
        };
        if state.event_triggers(event).owner == Some(&*worker.owner)
            || state.keys("").any(|it| is_bound(&it.key))
        {
            return Ok(());
        }
        let given = format!("event {:?}", excerpt(event));
        let allowed = "an event that has the isolated worker's `owner`, or to which a key of that owner is bound";
        Err(ApiError::forbidden_field(
            worker,
            InvalidField::new("event", given, allowed),
        ))
    }
}
