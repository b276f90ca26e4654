//! Applies a key's bindings and ownership to jobs and workers (S58, S59).

use std::sync::Arc;

use fermata_api::auth::Denial;
use fermata_pool::ClusterState;
use fermata_pool::access::{ApiKey, Role};
use fermata_pool::attribute::Attribute;
use fermata_pool::command::{Command, Executor, Holder, WorkerDefinition};
use fermata_pool::job::State;
use fermata_pool::named_quota::QuotaUse;
use fermata_pool::outcome::Refusal;

use crate::convert::rejections;
use crate::protocol::deadline::Deadline;
use crate::protocol::principal::Principal;
use crate::protocol::response::ApiError;
use crate::state::AppState;

/// What a request does to a worker.
#[derive(Clone, Copy)]
pub(crate) enum WorkerAction<'a> {
    Use,
    Poll,
    Define(&'a WorkerDefinition),
    Delete,
}

/// One quorum confirmation for all checks of a request, made when the first of them needs it.
pub(crate) struct Confirmation {
    deadline: Deadline,
    result: Option<Result<(), ApiError>>,
}

impl Confirmation {
    pub(crate) fn new(deadline: Deadline) -> Self {
        let result = None;
        Self { deadline, result }
    }

    pub(in crate::handlers) async fn wait(&mut self, app: &AppState) -> Result<(), ApiError> {
        if let Some(result) = &self.result {
            return result.clone();
        }
        let result = Box::pin(app.confirm(self.deadline)).await;
        self.result.insert(result).clone()
    }
}

impl AppState {
    /// Names the sender of a completion with these attributes. The common ones whose effect cannot depend on
    /// it go without, to keep the log small.
    pub(crate) fn reporter_attribute(
        &self,
        principal: &Principal,
        attributes: &[Attribute],
    ) -> Option<Attribute> {
        let needs_sender = attributes.iter().any(|attribute| match attribute {
            Attribute::NoRetry | Attribute::Interrupted => false,
            Attribute::Costs(_) => principal.restrictions.is_some(),
            _ => true,
        });
        needs_sender.then(|| principal.key_attribute())?
    }

    /// Clients do not retry a denial, so a quorum confirms the state before one is returned.
    pub(in crate::handlers) async fn authorize(
        &self,
        principal: &Principal,
        confirmation: &mut Confirmation,
        check: impl Fn(&ClusterState, &ApiKey) -> Result<(), ApiError>,
    ) -> Result<(), ApiError> {
        let Some(key) = principal.restricted_key() else {
            return Ok(());
        };
        if self.replica.read(|state| check(state, key)).is_ok() {
            return Ok(());
        }
        confirmation.wait(self).await?;
        self.replica.read(|state| check(state, key))
    }

    /// Checks that the sender may take from a quota or charge it, and repeats only its own request.
    pub(crate) async fn authorize_use(
        &self,
        principal: &Principal,
        confirmation: &mut Confirmation,
        request: &QuotaUse,
    ) -> Result<(), ApiError> {
        let check = |state: &ClusterState, key: &ApiKey| {
            let (tenant, priority) = (request.tenant.as_deref(), request.priority);
            key.authorize_quota(&request.quota)
                .and_then(|()| principal.restrictions().authorize_work(tenant, priority))
                .and_then(|()| state.authorize_costs(key, &request.costs))
                .map_err(|fault| ApiError::forbidden_field(key, fault))?;
            let held = request
                .id
                .as_deref()
                .filter(|id| state.holder_of_id(id).is_some());
            let earlier = held.and_then(|id| state.job(id));
            earlier.map_or(Ok(()), |it| {
                require(
                    state.owns_job(key, it.number),
                    key,
                    "does not own job",
                    &it.job.id,
                )
            })
        };
        self.authorize(principal, confirmation, check).await
    }

    /// Checks that the sender may cancel, promote or rerun a job.
    pub(crate) async fn authorize_cancel(
        &self,
        principal: &Principal,
        confirmation: &mut Confirmation,
        job: &str,
    ) -> Result<(), ApiError> {
        let visibility = &principal.visibility();
        let check = |state: &ClusterState, key: &ApiKey| {
            let view = visibility.find_job(state, job)?;
            require(
                state.owns_job(key, view.number),
                key,
                "does not own job",
                job,
            )
        };
        self.authorize(principal, confirmation, check).await
    }

    /// Checks that the sender may confirm, renew or complete an attempt.
    pub(crate) async fn authorize_attempt(
        &self,
        principal: &Principal,
        confirmation: &mut Confirmation,
        job: &str,
        attempt: Option<u32>,
    ) -> Result<(), ApiError> {
        let visibility = &principal.visibility();
        let check = |state: &ClusterState, key: &ApiKey| {
            let view = visibility.find_job(state, job)?;
            let is_current = attempt.is_none_or(|attempt| attempt == view.job.attempt);
            let is_executor = match (view.spec.executor, view.worker) {
                (Executor::Caller | Executor::Cluster, _) => state.owns_job(key, view.number),
                _ if key.role != Role::Worker => false,
                (_, Some(worker)) if is_current => state.authorize_worker(key, worker).is_ok(),
                // Reports change nothing once the job's own work has ended.
                _ if matches!(view.job.state, State::Ended(_) | State::AwaitsChildren(_)) => true,
                // That attempt could start on another worker before this command is applied.
                _ => return Err(rejections::refusal(Refusal::StaleAttempt).into()),
            };
            require(is_executor, key, "is not the executor of job", job)
        };
        let checked = self.authorize(principal, confirmation, check).await;
        checked.map_err(|error| self.with_job(job, visibility, error))
    }

    pub(crate) async fn authorize_worker(
        &self,
        principal: &Principal,
        deadline: Deadline,
        worker: &str,
        action: WorkerAction<'_>,
    ) -> Result<(), ApiError> {
        let visibility = principal.visibility();
        let check = |state: &ClusterState, key: &ApiKey| {
            if !visibility.sees_worker(state, worker) {
                reject_hidden_worker(state, key, worker, action)?;
            }
            state
                .authorize_worker(key, worker)
                .and_then(|()| match action {
                    WorkerAction::Poll => state.authorize_membership(key, worker),
                    WorkerAction::Define(definition) => state.authorize_definition(key, definition),
                    WorkerAction::Use | WorkerAction::Delete => Ok(()),
                })
                .map_err(|fault| ApiError::forbidden_field(key, fault))?;
            let Some(stored) = state.worker(worker) else {
                return Ok(());
            };
            // A worker must not undo an operator's decision, also not by registering anew.
            let is_enabled = stored.definition.enabled;
            match action {
                WorkerAction::Use | WorkerAction::Poll => Ok(()),
                WorkerAction::Define(new) => require(
                    is_enabled || !new.enabled,
                    key,
                    "cannot enable server",
                    worker,
                ),
                WorkerAction::Delete => {
                    let is_own =
                        key.worker.is_some() || state.worker_owner(worker) == Some(&key.owner);
                    require(is_own, key, "does not own server", worker)?;
                    let cause = "cannot delete the groups that an admin gave server";
                    require(state.admin_groups(worker).is_none(), key, cause, worker)?;
                    require(is_enabled, key, "cannot delete disabled server", worker)
                }
            }
        };
        self.authorize(principal, &mut Confirmation::new(deadline), check)
            .await
    }

    /// Authorizes a poll, and makes the sender the worker's owner if it is not yet.
    pub(crate) async fn claim_worker(
        &self,
        principal: &Principal,
        deadline: Deadline,
        holder: &Holder,
    ) -> Result<(), ApiError> {
        let Some(key) = &principal.key else {
            return Ok(());
        };
        let worker = &holder.worker;
        self.authorize_worker(principal, deadline, worker, WorkerAction::Poll)
            .await?;
        let must_claim = self.replica.read(|state| {
            // A late poll of a replaced worker must not take its ID back.
            let is_superseded = state
                .worker(worker)
                .is_some_and(|it| it.superseded.contains(&holder.incarnation));
            !is_superseded && state.must_claim(key, worker)
        });
        if must_claim {
            let command = Command::ClaimWorker {
                worker: worker.clone(),
                key: Arc::clone(&key.id),
            };
            Box::pin(self.propose(deadline, command)).await?;
        }
        Ok(())
    }
}

/// A worker that the key does not see is absent, except that its id is taken (S113).
fn reject_hidden_worker(
    state: &ClusterState,
    key: &ApiKey,
    worker: &str,
    action: WorkerAction<'_>,
) -> Result<(), ApiError> {
    match action {
        WorkerAction::Use | WorkerAction::Poll | WorkerAction::Delete => {
            Err(crate::handlers::workers::definitions::unknown(worker).into())
        }
        WorkerAction::Define(_) => {
            let is_other = key.worker.as_deref().is_some_and(|it| it != worker);
            // The binding's own error does not tell whether the worker exists.
            require(
                is_other || state.worker(worker).is_none(),
                key,
                "does not own server",
                worker,
            )
        }
    }
}

fn require(is_allowed: bool, key: &ApiKey, cause: &str, id: &str) -> Result<(), ApiError> {
    if is_allowed {
        return Ok(());
    }
    let detail = format!("API key \"{}\" {cause} \"{id}\"", key.id);
    Err(ApiError::denied(Denial::Forbidden, detail))
}
