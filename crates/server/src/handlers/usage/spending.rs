//! `GET /v1/quotas/{id}/spending`: what each quota under a parent has spent (S164).

use std::sync::Arc;

use axum::extract::State;
use axum::response::Response;
use fermata_api::problem::ProblemDetails;
use fermata_api::usage::{Month, Spending, SpendingQuery, UsageFormat, UsageQuery};
use fermata_pool::ClusterState;
use fermata_pool::id::check_key;
use fermata_pool::limits::InvalidField;
use fermata_pool::time::Instant;
use http::StatusCode;

use super::billing_months::BillingMonths;
use super::history::csv;
use crate::convert::from_api::invalid;
use crate::convert::to_api::time;
use crate::convert::usage;
use crate::convert::visibility::Visibility;
use crate::protocol::extract::{Key, Query};
use crate::protocol::response::{ApiError, json};
use crate::state::AppState;

pub(crate) async fn get(
    State(app): State<AppState>,
    visibility: Visibility,
    Key(name): Key,
    Query(query): Query<SpendingQuery>,
) -> Result<Response, ApiError> {
    if let Some(tenant) = &query.tenant {
        check_key("tenant", tenant).map_err(invalid)?;
    }
    app.require_visible(&name, query.tenant.as_deref(), &visibility)?;
    let now = app.replica.now();
    let view = app
        .replica
        .read(|state| spending(&app, state, &name, &query, &visibility, now))?;
    Ok(match query.format {
        Some(UsageFormat::Csv) => csv(view.to_csv()),
        _ => json(StatusCode::OK, &view),
    })
}

pub(in crate::handlers) fn spending(
    app: &AppState,
    state: &ClusterState,
    quota: &str,
    query: &SpendingQuery,
    visibility: &Visibility,
    now: Instant,
) -> Result<Spending, ProblemDetails> {
    let mut times = UsageQuery::default();
    (times.since, times.until, times.month) = (query.since, query.until, query.month);
    let (mut range, _) = usage::range(&times, now)?;
    let (months, tenant) = (
        BillingMonths::of(&app.replica, state, quota),
        query.tenant.as_deref().map(Arc::from),
    );
    let range_of = |month| {
        let own = tenant
            .as_ref()
            .and_then(|tenant| months.of_tenant(state, tenant, month));
        own.or_else(|| months.range(month))
    };
    // A billing day or a time zone can put the present in the month before or after that of UTC.
    let utc = Month::of(time(now));
    let mut nearby = [0, -1, 1, -2].into_iter().map(|months| utc.plus(months));
    let month = query.since.or(query.until).is_none().then(|| {
        let is_current = |month: &Month| range_of(*month).is_some_and(|it| it.contains(&now));
        query
            .month
            .or_else(|| nearby.find(is_current))
            .unwrap_or(utc)
    });
    let month_starts = if let Some(month) = month {
        range = range_of(month).ok_or_else(|| {
            invalid(InvalidField::new(
                "month",
                month,
                "one that the quota's calendar has",
            ))
        })?;
        vec![range.start, range.end]
    } else {
        months.starts(utc)
    };
    let mut found = state.spending((quota, tenant.as_ref()), &range, &month_starts, now);
    found
        .quotas
        .retain(|name, _| visibility.sees_quota(state, name));
    let mut view = usage::spending(&found);
    (view.quota, view.tenant, view.month) = (quota.to_owned(), query.tenant.clone(), month);
    view.time_zone = months.time_zone.as_deref().map(String::from);
    Ok(view)
}
