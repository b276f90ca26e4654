//! `GET /v1/audit`.

use axum::extract::State;
use axum::response::Response;
use fermata_api::audit::{AuditEntry, AuditQuery};
use fermata_api::query::Page;
use http::StatusCode;

use crate::convert::audit;
use crate::handlers::pagination;
use crate::protocol::extract::Query;
use crate::protocol::response::{ApiError, json};
use crate::state::AppState;

/// Page size limit with values, so that the largest page still fits a forwarded response.
const ITEMS_WITH_VALUES_MAX: usize = 200;

pub(crate) async fn list(
    State(app): State<AppState>,
    Query(query): Query<AuditQuery>,
) -> Result<Response, ApiError> {
    let mut items_max = pagination::items_max(query.limit);
    let before = pagination::after(query.after.as_deref())?;
    let with_values = query.values == Some(true);
    if with_values {
        items_max = items_max.min(ITEMS_WITH_VALUES_MAX);
    }
    let page = app.replica.read(|state| {
        let mut records = state.audit(before);
        let items: Vec<AuditEntry> = records
            .by_ref()
            .take(items_max)
            .map(|(number, record)| {
                let values = state.audit_values(number);
                let view = audit::record(number, record, values);
                let mut entry = audit::entry(view, values.filter(|_| with_values));
                entry.operation = audit::operation(record.action);
                (entry.quota, entry.tenant) = audit::subject(state, record);
                entry.description =
                    values.and_then(|it| audit::description(state, record.action, it));
                entry
                    .description
                    .take_if(|text| Some(&*text) == entry.record.change.as_ref());
                entry
            })
            .collect();
        let last = items.last().map(|entry| entry.record.number.to_string());
        Page {
            after: last.filter(|_| records.next().is_some()),
            items,
        }
    });
    Ok(json(StatusCode::OK, &page))
}
