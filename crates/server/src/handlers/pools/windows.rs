//! `/v1/windows`: reading and resetting the rate windows of pools and buckets.

use std::borrow::Cow;

use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use fermata_api::pools::Window;
use fermata_api::problem::{ErrorCode, ProblemDetails};
use fermata_api::query::{CallQuery, PageQuery, ResetQuery};
use fermata_pool::attribute::Attribute;
use fermata_pool::command::Command;
use fermata_pool::limits::InvalidField;
use fermata_pool::named_quota::QuotaReset;
use http::StatusCode;
use tokio::task::yield_now;

use crate::convert::from_api::invalid;
use crate::convert::pools;
use crate::convert::visibility::{Visibility, select};
use crate::handlers::pagination::items_max;
use crate::protocol::actor::Actor;
use crate::protocol::deadline::Deadline;
use crate::protocol::extract::{Query, Scope};
use crate::protocol::response::{ApiError, json, no_content};
use crate::state::AppState;

pub(crate) async fn list(
    State(app): State<AppState>,
    visibility: Visibility,
    Query(query): Query<PageQuery>,
) -> Response {
    /// Many tenants in a row may have no open window, so the state is read in short steps.
    const IDS_PER_STEP: usize = 1_000;

    let (at, most) = (app.replica.now(), items_max(query.limit));
    let (mut items, mut cursor) = (Vec::new(), Some(query.after.clone().unwrap_or_default()));
    while let Some(after) = cursor {
        cursor = app.replica.read(|state| {
            let named = |id: &str| Some(Cow::Owned(id.to_owned()));
            let ids = select(
                visibility.scopes(state),
                &after,
                state.window_ids(&after),
                named,
            );
            let mut last = None;
            for id in ids.take(IDS_PER_STEP) {
                let view = state.window_with_id(&id, at);
                items.extend(
                    view.map(|view| pools::window(state, &view, &visibility, at, &app.calendar())),
                );
                if items.len() > most {
                    return None;
                }
                last = Some(id);
            }
            last.map(Cow::into_owned)
        });
        yield_now().await;
    }
    let page = app.page(&query, |_, _, _| items, |window: &Window| window.id.clone());
    json(StatusCode::OK, &page)
}

pub(crate) async fn get(
    State(app): State<AppState>,
    visibility: Visibility,
    Scope(id): Scope,
    Query(CallQuery { .. }): Query<CallQuery>,
) -> Result<Response, ApiError> {
    let at = app.replica.now();
    let view = app.replica.read(|state| {
        let view = state
            .window(&id, at)
            .filter(|_| visibility.sees_scope(state, &id))?;
        Some(pools::window(
            state,
            &view,
            &visibility,
            at,
            &app.calendar(),
        ))
    });
    let view = view.ok_or_else(|| {
        let detail = format!("window \"{id}\" not found; the next job start opens one");
        ProblemDetails::new(ErrorCode::UnknownWindow, detail)
    })?;
    Ok(json(StatusCode::OK, &view))
}

pub(crate) async fn reset(
    State(app): State<AppState>,
    Extension(deadline): Extension<Deadline>,
    actor: Actor,
    Scope(scope): Scope,
    Query(CallQuery { .. }): Query<CallQuery>,
) -> Result<Response, ApiError> {
    // A new leader may not have applied the quota yet.
    app.confirm(deadline).await?;
    let quota = app
        .replica
        .read(|state| Some(state.quota_of_pool(&scope)?.name.clone()));
    // The pool of a quota stands for all its rates, but budgets are reset only by name.
    let command = match quota {
        Some(quota) => {
            let reset = QuotaReset {
                quota,
                ..QuotaReset::default()
            };
            Command::ResetQuota(Box::new(reset))
        }
        None => Command::Reset { scope },
    };
    app.propose_by(actor, deadline, command).await?;
    Ok(no_content())
}

pub(crate) async fn reset_all(
    State(app): State<AppState>,
    Extension(deadline): Extension<Deadline>,
    actor: Actor,
    Query(query): Query<ResetQuery>,
) -> Result<Response, ApiError> {
    if query.keep_budgets == Some(false) {
        let allowed = "true; reset a budget by its name, with POST /v1/quotas/{id}/reset";
        return Err(invalid(InvalidField::new("keep_budgets", false, allowed)).into());
    }
    let command = Command::ResetAll.with(vec![Attribute::KeepBudgets]);
    app.propose_by(actor, deadline, command).await?;
    Ok(no_content())
}
