//! `GET /v1/usage/{id}`: the history of a pool, bucket or quota (S102–S104).

use axum::extract::State;
use axum::response::{IntoResponse, Response};
use fermata_api::problem::{ErrorCode, ProblemDetails};
use fermata_api::usage::{UsageFormat, UsageQuery};
use fermata_pool::Pool;
use fermata_pool::format::USAGE_HISTORY;
use fermata_pool::id::ScopeId;
use fermata_pool::limits::InvalidField;
use fermata_pool::named_quota::Period;
use fermata_pool::query::{HistoryOptions, TenantFilter};
use fermata_pool::series::has_history;
use fermata_pool::time::Instant;
use http::StatusCode;
use http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};

use crate::convert::from_api::invalid;
use crate::convert::visibility::Visibility;
use crate::convert::{named_quotas, usage};
use crate::protocol::extract::{Query, Scope};
use crate::protocol::response::{ApiError, json};
use crate::state::AppState;

pub(crate) async fn get(
    State(app): State<AppState>,
    visibility: Visibility,
    Scope(id): Scope,
    Query(query): Query<UsageQuery>,
) -> Result<Response, ApiError> {
    app.require_format(USAGE_HISTORY).await?;
    if !has_history(&id) {
        let allowed = "cap:KEY, event:ID or rate:KEY; the history of a quota is that of cap:NAME";
        return Err(invalid(InvalidField::new("id", format!("{id:?}"), allowed)).into());
    }
    let now = app.replica.now();
    let range = usage::range(&query, now)?;
    let zone = app
        .replica
        .read(|pool| Some(pool.quota_of_pool(&id)?.time_zone()?.to_owned()));
    let mut options = HistoryOptions::default();
    options.tenants_max = query.limit.map(|limit| limit as usize);
    if query.local_days == Some(true) {
        options.midnights = app
            .replica
            .recent_boundaries((zone.as_deref().unwrap_or("UTC"), Period::Day));
    }
    let is_listed: TenantFilter<'_> = &|tenant| visibility.sees_tenant(tenant);
    let (history, quota, rates) = app.replica.read(|pool| {
        if !visibility.sees_scope(pool, &id) {
            return Err(not_found(&id, None));
        }
        let history = pool.usage_history_with(
            &id,
            range.clone(),
            query.by.map(|_| is_listed),
            &options,
            now,
        );
        if history.is_none() {
            check_exists(pool, &id, now)?;
        }
        let quota = pool.quota_of_pool(&id).map(|it| it.name.to_string());
        let rates = quota.as_deref().and_then(|name| {
            let mut rates = named_quotas::usage(pool, name, now)?.rates;
            usage::add_projections(pool, name, now, &mut rates);
            Some(rates)
        });
        Ok((history, quota, rates))
    })?;
    let mut shown = usage::history(&id, range, history, query.by.is_some());
    shown.time_zone = zone;
    (shown.quota, shown.rates) = (quota, rates.unwrap_or_default());
    if query.format == Some(UsageFormat::Csv) {
        let headers = [
            (CONTENT_TYPE, "text/csv; charset=utf-8"),
            (CONTENT_DISPOSITION, "attachment; filename=\"usage.csv\""),
        ];
        return Ok((headers, shown.to_csv()).into_response());
    }
    Ok(json(StatusCode::OK, &shown))
}

/// A pool without a history is reported as empty if it exists, or is that of an idle event.
fn check_exists(pool: &Pool, id: &str, now: Instant) -> Result<(), ProblemDetails> {
    let event = ScopeId::parse(id).and_then(|scope| pool.event(scope.event()?));
    let own = event.and_then(|it| pool.scopes_of_event(it.definition).into_iter().next());
    let used = own.map(|(name, _)| name);
    let exists = used.as_deref() == Some(id)
        || pool.pool(id, now).is_some()
        || pool.window_usage(id, now).is_some();
    match exists {
        true => Ok(()),
        false => Err(not_found(id, used)),
    }
}

fn not_found(id: &str, pool_of_event: Option<String>) -> ProblemDetails {
    let detail = match pool_of_event {
        Some(used) => format!("\"{id}\" has no usage history; its event uses pool \"{used}\""),
        None => format!("\"{id}\" has no usage history, and is not a quota or a pool in use"),
    };
    ProblemDetails::new(ErrorCode::UnknownPool, detail)
}
