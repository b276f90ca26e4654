//! `POST /v1/jobs/{id}/promote`: moves a waiting job to the front of its lane (S187).

use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use fermata_api::jobs::{Priority, PromoteOptions};
use fermata_api::query::CallQuery;
use fermata_pool::command::Command;
use fermata_pool::limits::InvalidField;
use http::StatusCode;

use crate::handlers::access::ownership::Confirmation;
use crate::protocol::actor::Actor;
use crate::protocol::deadline::Deadline;
use crate::protocol::extract::{Id, OptionalJson, Query};
use crate::protocol::principal::Principal;
use crate::protocol::response::{ApiError, json};
use crate::state::AppState;

pub(crate) async fn promote(
    State(app): State<AppState>,
    principal: Principal,
    Extension(deadline): Extension<Deadline>,
    actor: Actor,
    Id(job): Id,
    Query(CallQuery { .. }): Query<CallQuery>,
    OptionalJson(options): OptionalJson<PromoteOptions>,
) -> Result<Response, ApiError> {
    let (visibility, priority) = (&principal.visibility(), options.priority.map(Priority::get));
    app.authorize_cancel(&principal, &mut Confirmation::new(deadline), &job)
        .await?;
    // The state machine checks this too, but cannot make it a denial as for a submission.
    if let Some(key) = principal.restricted_key()
        && let Some((given, most)) = priority.zip(principal.restrictions().priority_max)
        && given > most
    {
        let allowed = format!("at most {most}, the key's priority_max");
        let fault = InvalidField::new("priority", given, allowed);
        return Err(ApiError::forbidden_field(key, fault));
    }
    let _share = app.capacity.reserve_commands(&principal, 1, 0)?;
    let command = Command::Promote {
        job: job.clone(),
        priority,
    };
    let command = command.with(Vec::from_iter(principal.key_attribute()));
    let promoted = app.propose_by(actor, deadline, command).await;
    promoted.map_err(|error| app.with_job(&job, visibility, error))?;
    Ok(json(StatusCode::OK, &app.job(&job, visibility)?))
}
