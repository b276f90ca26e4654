//! Applies and records the limits that an application's code declares (S227).

use axum::Extension;
use axum::extract::{Request, State};
use axum::response::Response;
use fermata_api::auth::Denial;
use fermata_api::decode::parse;
use fermata_api::named_quotas::Quota;
use fermata_api::problem::ErrorCode;
use fermata_api::query::CallQuery;
use fermata_api::warnings::EditWarning;
use fermata_pool::ClusterState;
use fermata_pool::command::Command;
use fermata_pool::declaration::{Declaration, Ownership, Subject};

use super::definitions::{put_command, read};
use crate::convert::declarations::Settings;
use crate::convert::named_quotas;
use crate::handlers::revisions::with_etag;
use crate::protocol::actor::Actor;
use crate::protocol::deadline::Deadline;
use crate::protocol::extract::{self, Key, Query};
use crate::protocol::principal::Principal;
use crate::protocol::response::ApiError;
use crate::state::AppState;

/// Runs at every start of every process, old versions of the code included, so it never loosens a limit.
pub(crate) async fn declare(
    State(app): State<AppState>,
    principal: Principal,
    Extension(deadline): Extension<Deadline>,
    actor: Actor,
    Key(name): Key,
    Query(CallQuery { .. }): Query<CallQuery>,
    request: Request,
) -> Result<Response, ApiError> {
    if let Some(key) = principal.restricted_key() {
        key.authorize_quota(&name)
            .map_err(|fault| ApiError::forbidden_field(key, fault))?;
    }
    let ownership = principal.ownership_of_declarations();
    let edit = Edit {
        app,
        principal,
        deadline,
        actor,
        name,
        ownership,
    };
    edit.run(&extract::body(request).await?).await
}

pub(crate) async fn define(
    State(app): State<AppState>,
    principal: Principal,
    Extension(deadline): Extension<Deadline>,
    actor: Actor,
    Key(name): Key,
    Query(CallQuery { .. }): Query<CallQuery>,
    request: Request,
) -> Result<Response, ApiError> {
    let ownership = Ownership::Replace;
    let edit = Edit {
        app,
        principal,
        deadline,
        actor,
        name,
        ownership,
    };
    edit.run(&extract::body(request).await?).await
}

struct Edit {
    app: AppState,
    principal: Principal,
    deadline: Deadline,
    actor: Actor,
    name: Box<str>,
    ownership: Ownership,
}

impl Edit {
    /// The edit comes before its record, so that a repeat completes an interrupted request.
    async fn run(&self, json: &[u8]) -> Result<Response, ApiError> {
        let mut body = parse::<Quota>(json)?.with_lifted_in_plans();
        let checked = named_quotas::definition(&named_quotas::stored(body.clone(), &self.name)?);
        for (plan, checked) in body.plans.values_mut().zip(checked.plans.into_values()) {
            // These names are now spelled in the usual way.
            plan.none = checked.none;
        }
        let declared = Settings::of(body).named_in(&parse(json)?);
        // The request may commit nothing, and then nothing else proves that this state is current.
        self.app.confirm(self.deadline).await?;
        let mut warnings = loop {
            match self.store(&declared).await {
                Err(error) if error.problem.code == ErrorCode::RevisionConflict => {}
                stored => break stored?,
            }
        };
        self.record(&declared).await?;
        let mut quota = read(&self.app, &self.principal.visibility(), &self.name)?;
        let stored = Settings::of(quota.clone().with_lifted_in_plans());
        warnings.extend(declared.iter().filter_map(|setting| {
            let message = format!(
                "quota {:?} {}; the stored value applies, and define_quota or `fermata quota set` changes it",
                self.name,
                stored.difference(setting)?
            );
            Some(EditWarning::new("not_applied", message))
        }));
        quota.usage.get_or_insert_default().warnings = warnings;
        Ok(with_etag(&quota, quota.revision))
    }

    /// Edits the quota if the declaration asks for that, and returns the warnings about the edit.
    async fn store(&self, declared: &Settings) -> Result<Vec<EditWarning>, ApiError> {
        let name = &*self.name;
        let (stored, record) = self.app.replica.read(|state| {
            let stored = state
                .quota(name)
                .map(|it| (named_quotas::definition(it.definition), it.revision));
            (stored, state.declarations(name))
        });
        let exists = stored.is_some();
        let (old, revision) = stored.unwrap_or_default();
        let old = Settings::of(old);
        let mut new = old.clone();
        let needed = if !exists || self.ownership == Ownership::Replace {
            new.define(declared, &record);
            Some("does not exist".to_owned())
        } else {
            new.tighten(declared, &record)
                .and_then(|limit| old.difference(limit))
        };
        if self.ownership == Ownership::Keep {
            return needed.map_or(Ok(Vec::new()), |cause| {
                let detail = format!(
                    "quota {name:?} {cause}, and only an admin key can change that; run `fermata quota set`, \
                     or define_quota with an admin key"
                );
                Err(ApiError::denied(Denial::Forbidden, detail))
            });
        }
        let new = new.into_quota().normalized();
        if exists && new == old.into_quota().normalized() {
            return Ok(Vec::new());
        }
        let (command, warnings) = put_command(&self.app, name, new, Some(revision))?;
        self.app
            .propose_by(self.actor.clone(), self.deadline, command)
            .await?;
        Ok(warnings)
    }

    async fn record(&self, declared: &Settings) -> Result<(), ApiError> {
        let declaration = Declaration {
            subject: Subject::Quota(self.name.clone()),
            limits: declared
                .iter()
                .map(|it| (it.name().into(), it.numbers()))
                .collect(),
            ownership: self.ownership,
        };
        let is_new = |state: &ClusterState| {
            let record = state.declarations(&self.name);
            record.clone().with(&declaration) != record
        };
        if self.app.replica.read(is_new) {
            let command = Command::Declare(Box::new(declaration));
            self.app.propose(self.deadline, command).await?;
        }
        Ok(())
    }
}
