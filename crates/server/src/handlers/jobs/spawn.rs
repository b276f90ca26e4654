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
use fermata_api::problem::{ErrorCode, ProblemDetails};
use fermata_api::query::CallQuery;
use fermata_pool::ClusterState;
use fermata_pool::access::{ApiKey, Role};
use fermata_pool::attribute::find_attribute;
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
    /// The keys of which one must allow each child. It is empty if the parent's submitter was not limited.
    submitters: Vec<Principal>,
    /// The key of its worker, if that is isolated.
    isolated_worker: Option<&'a ApiKey>,
}

impl<'a> Spawner<'a> {
    fn new(
        state: &'a ClusterState,
        parent: JobView<'a>,
        sender: &'a Principal,
    ) -> Result<Self, ProblemDetails> {
        let keys = state.keys_of_parent(parent.number);
        if keys.as_ref().is_some_and(Vec::is_empty) {
            let detail = "the key that submitted this job was revoked, and its owner has no other key that may submit its children";
            return Err(ProblemDetails::new(ErrorCode::InvalidRequest, detail));
        }
        let keys = keys.into_iter().flatten().cloned();
        let isolated_worker = sender
            .restricted_key()
            .filter(|_| sender.restrictions().reads_own);
        Ok(Self {
            state,
            parent,
            submitters: keys.map(|key| Principal::of_stored(state, key)).collect(),
            isolated_worker,
        })
    }

    /// Resolves the child for the first key that allows it. If none does, the error is that of the first.
    fn resolve(&self, child: &Child) -> Result<Arc<ChildRequest>, ApiError> {
        let Some((first, others)) = self.submitters.split_first() else {
            return self.resolve_for(child, &Principal::ANONYMOUS);
        };
        self.resolve_for(child, first).or_else(|error| {
            let allowed = others
                .iter()
                .find_map(|it| self.resolve_for(child, it).ok());
            allowed.ok_or(error)
        })
    }

    /// As for a submission from inside a job, the event's tenant and priority come before the job's (S224).
    fn with_defaults(&self, child: &Child, submitter: &Principal) -> ChildRequest {
        let state = self.state;
        // An event cannot tell a priority of 0 from none.
        let priority = state.event(&child.event).map(|it| it.definition.priority);
        let priority = (priority.filter(|it| *it != 0)).unwrap_or(self.parent.job.priority);
        let mut request = children::request(child, submitter.restrictions().cap_priority(priority));
        request.tenant = request.tenant.or_else(|| {
            let of_event = state.event_triggers(&child.event).tenant.map(Arc::from);
            let of_parent = state.job_options(self.parent.number).tenant.clone();
            let mut inherited = [of_event, of_parent].into_iter().flatten();
            inherited.find(|it| submitter.may_name_tenant(it))
        });
        request
    }

    /// Applies the defaults, and checks the child as this sender's submission would be checked now.
    fn resolve_for(
        &self,
        child: &Child,
        submitter: &Principal,
    ) -> Result<Arc<ChildRequest>, ApiError> {
        let (state, key) = (self.state, submitter.restricted_key());
        let mut resolved = self.with_defaults(child, submitter);
        // No job has this ID, so the checks treat the submission as a new one.
        let id = key.map_or_else(|| "child".to_owned(), |_| Uuid::now_v7().into());
        let (mut request, mut attributes) = resolved.submission(&id);
        if let Some(worker) = self.isolated_worker {
            self.check_own_event(worker, &child.event)?;
        }
        if let Some(key) = key {
            if let Some(refusal) =
                hidden_refusal(state, &submitter.visibility(), &request, &HashSet::new())
            {
                let mut problem = rejections::refusal(refusal);
                problem
                    .detail
                    .push_str(", or the key that submitted the parent may not see it");
                return Err(problem.into());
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
            let bindings = Visibility::of(Some(key), state.restrictions(key), true, false);
            let has_bindings = !(key.events.is_empty() && key.capacity_keys.is_empty());
            key.owner == worker.owner
                && key.role == Role::Submitter
                && has_bindings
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
