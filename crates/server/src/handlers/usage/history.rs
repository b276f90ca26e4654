//! `GET /v1/usage/{id}`: the history of a pool, bucket or quota (S102–S104, S153).

use std::ops::Range;
use std::time::Duration;

use axum::extract::State;
use axum::response::{IntoResponse, Response};
use fermata_api::problem::{ErrorCode, ProblemDetails};
use fermata_api::usage::{Month, UsageFormat, UsageQuery};
use fermata_pool::ClusterState;
use fermata_pool::id::ScopeId;
use fermata_pool::limits::InvalidField;
use fermata_pool::named_quota::Period;
use fermata_pool::query::{self, HistoryOptions, TenantFilter, UsageScan};
use fermata_pool::series::has_history;
use fermata_pool::time::Instant;
use http::StatusCode;
use http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};
use tokio::time::sleep;

use super::billing_months::BillingMonths;
use crate::convert::from_api::invalid;
use crate::convert::limits::{limits, own_rates};
use crate::convert::to_api::time;
use crate::convert::usage;
use crate::convert::visibility::Visibility;
use crate::protocol::extract::{Query, Scope};
use crate::protocol::response::{ApiError, json};
use crate::state::AppState;

/// The lock on the state is not fair, so a mere yield could keep it from the thread that applies entries.
pub(in crate::handlers) const STEP_PAUSE: Duration = Duration::from_millis(1);

pub(crate) async fn get(
    State(app): State<AppState>,
    visibility: Visibility,
    Scope(id): Scope,
    Query(query): Query<UsageQuery>,
) -> Result<Response, ApiError> {
    if !has_history(&id) {
        let allowed = "cap:KEY, event:ID or rate:KEY; the history of a quota is that of cap:NAME";
        return Err(invalid(InvalidField::new("id", format!("{id:?}"), allowed)).into());
    }
    let now = app.replica.now();
    let (mut range, resolution) = usage::range(&query, now)?;
    let quota = ScopeId::parse(&id).and_then(ScopeId::capacity_key);
    let months = quota.map(|it| {
        app.replica
            .read(|state| BillingMonths::of(&app.replica, state, it))
    });
    let mut options = options(&app, &query, months.as_ref());
    if let Some(month) = query.month {
        range = months
            .as_ref()
            .and_then(|it| it.range(month))
            .ok_or_else(|| {
                let allowed = "no value, because only a quota has billing months";
                invalid(InvalidField::new("month", month, allowed))
            })?;
        options.month_starts.extend([range.start, range.end]);
    }
    let (scan, quota, rates) = app.replica.read(|state| {
        if !visibility.sees_scope(state, &id) {
            return Err(not_found(&id, None));
        }
        let is_listed: TenantFilter<'_> = &|tenant| visibility.sees_tenant(tenant);
        let tenants = query.by.map(|_| is_listed);
        let scan = state.begin_usage(&id, (range.clone(), resolution), tenants, &options, now);
        if scan.is_none() {
            check_exists(state, &id, now)?;
        }
        let quota = state.quota_of_pool(&id).map(|it| it.name.to_string());
        let rates = quota
            .as_deref()
            .map(|name| own_rates(&limits(state, name, None, &visibility, now), name));
        Ok((scan, quota, rates))
    })?;
    let history = match scan {
        Some(scan) => {
            let month = months.as_ref().zip(query.month);
            Some(read_tenants(&app, scan, &visibility, month.map(|it| (it, &range))).await)
        }
        None => None,
    };
    let mut shown = usage::history(&id, (range, resolution), history, query.by.is_some());
    if query.month.is_none() {
        usage::begin_at_first_point(&mut shown);
    }
    shown.time_zone = months.and_then(|it| it.time_zone).map(String::from);
    (shown.quota, shown.rates) = (quota, rates.unwrap_or_default());
    if query.format == Some(UsageFormat::Csv) {
        return Ok(csv(shown.to_csv()));
    }
    Ok(json(StatusCode::OK, &shown))
}

pub(super) fn csv(text: String) -> Response {
    let headers = [
        (CONTENT_TYPE, "text/csv; charset=utf-8"),
        (CONTENT_DISPOSITION, "attachment; filename=\"usage.csv\""),
    ];
    (headers, text).into_response()
}

fn options(
    app: &AppState,
    query: &UsageQuery,
    months: Option<&BillingMonths<'_>>,
) -> HistoryOptions {
    let mut options = HistoryOptions::default();
    let all = (query.format == Some(UsageFormat::Csv)).then_some(usize::MAX);
    options.tenants_max = query.limit.map(|limit| limit as usize).or(all);
    if query.local_days == Some(true) || query.month.is_some() {
        let zone = months
            .and_then(|it| it.time_zone.as_deref())
            .unwrap_or("UTC");
        options.midnights = app.replica.recent_boundaries((zone, Period::Day));
    }
    let current = Month::of(time(app.replica.now()));
    options.month_starts = months.map_or_default(|it| it.starts(current));
    options
}

/// Finishes a scan in short steps. With a `month`, a tenant that has its own billing day is summed
/// over its own billing month.
async fn read_tenants(
    app: &AppState,
    mut scan: UsageScan,
    visibility: &Visibility,
    month: Option<((&BillingMonths<'_>, Month), &Range<Instant>)>,
) -> query::UsageHistory {
    let step = |state: &ClusterState, scan: &mut UsageScan| {
        state.continue_usage(
            scan,
            &|tenant| visibility.sees_tenant(tenant),
            &mut |tenant| {
                let ((months, month), of_quota) = month?;
                months
                    .of_tenant(state, tenant, month)
                    .filter(|own| own != of_quota)
            },
        )
    };
    while app.replica.read(|state| step(state, &mut scan)) {
        sleep(STEP_PAUSE).await;
    }
    scan.rank();
    let now = app.replica.now();
    app.replica.read(|state| state.finish_usage(scan, now))
}

/// A pool without a history is reported as empty if it exists, or is that of an idle event.
fn check_exists(state: &ClusterState, id: &str, now: Instant) -> Result<(), ProblemDetails> {
    let event = ScopeId::parse(id).and_then(|scope| state.event(scope.event()?));
    let own = event.and_then(|it| state.scopes_of_event(it.definition).into_iter().next());
    let used = own.map(|(name, _)| name);
    let exists = used.as_deref() == Some(id)
        || state.pool(id, now).is_some()
        || state.window_usage(id, now).is_some();
    if exists {
        Ok(())
    } else {
        Err(not_found(id, used))
    }
}

fn not_found(id: &str, pool_of_event: Option<String>) -> ProblemDetails {
    let detail = match pool_of_event {
        Some(used) => format!("\"{id}\" has no usage history; its event uses pool \"{used}\""),
        None => format!("\"{id}\" has no usage history, and is not a quota or a pool in use"),
    };
    ProblemDetails::new(ErrorCode::UnknownPool, detail)
}
