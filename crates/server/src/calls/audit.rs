//! `GET /v1/audit`.

use axum::extract::State;
use axum::response::Response;
use fermata_api::audit::{AuditEntry, AuditQuery};
use fermata_api::query::Page;
use fermata_pool::format::{AUDIT_VALUES, FORMAT_FIRST};
use http::{StatusCode, Uri};

use super::pages;
use crate::convert::audit;
use crate::edge::Edge;
use crate::input::Query;
use crate::refused::{Refused, json};
use crate::steer::flag;

/// Page size limit with values, so that the largest page still fits a forwarded response.
const ITEMS_WITH_VALUES_MAX: usize = 200;

pub(crate) fn format_needed(uri: &Uri) -> u32 {
    if flag(uri, "values", "true") {
        AUDIT_VALUES
    } else {
        FORMAT_FIRST
    }
}

pub(crate) async fn list(
    State(edge): State<Edge>,
    Query(query): Query<AuditQuery>,
) -> Result<Response, Refused> {
    let mut items_max = pages::items_max(query.limit);
    let before = pages::after(query.after.as_deref())?;
    let with_values = query.values == Some(true);
    if with_values {
        edge.require_format(AUDIT_VALUES).await?;
        items_max = items_max.min(ITEMS_WITH_VALUES_MAX);
    }
    let page = edge.replica.read(|pool| {
        let mut records = pool.audit(before);
        let items: Vec<AuditEntry> = records
            .by_ref()
            .take(items_max)
            .map(|(number, record)| {
                let values = pool.audit_values(number);
                let record = audit::record(number, record, values);
                audit::entry(record, values.filter(|_| with_values))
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
