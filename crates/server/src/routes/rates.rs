//! Routes of rate takes, backoffs and tenants.

use fermata_api::flow::TenantsQuery;
use fermata_api::query::PageQuery;
use fermata_api::quotas::{BackoffRequest, BackoffView, TakeRequest, TakeView, TenantView};
use fermata_api::routes;

use super::route::{Route, delete, get, post};
use crate::handlers::pools::{backoffs, tenants};
use crate::handlers::takes;
use crate::middleware::auth::policy::Access::{Admin, Submitter, Viewer};
use crate::openapi::schemas::{inline, of, page};

pub(super) fn routes() -> Vec<Route> {
    vec![
        post(routes::RATE_TAKE, Submitter, takes::rate::take)
            .unfiltered()
            .describe("take_rate", "Take units from a rate bucket", |it| {
                it.id_pattern("^.+$", "llm-tokens")
                    .body(
                        &[of::<TakeRequest>],
                        r#"{"count": 100, "per_seconds": 60, "style": "sliding"}"#,
                    )
                    .ok(&[of::<TakeView>])
                    .headers(&[], &["RateLimit", "RateLimit-Policy"])
                    .errors(&[429])
            }),
        post(routes::WINDOW_BACKOFF, Submitter, backoffs::extend)
            .filtered()
            .describe("back_off", "Start or extend a backoff", |it| {
                it.scope_id()
                    .body(&[of::<BackoffRequest>], r#"{"for_s": 30}"#)
                    .ok(&[of::<BackoffView>])
            }),
        delete(routes::WINDOW_BACKOFF, Admin, backoffs::clear).describe(
            "clear_backoff",
            "Clear a backoff",
            |it| it.scope_id().no_content(),
        ),
        get(routes::BACKOFFS, Viewer, backoffs::list)
            .filtered()
            .describe("list_backoffs", "List active backoffs", |it| {
                it.query(inline::<PageQuery>).ok(&[page::<BackoffView>])
            }),
        get(routes::POOL_TENANTS, Viewer, tenants::list)
            .filtered()
            .describe("list_tenants", "List a pool's waiting tenants", |it| {
                it.scope_id()
                    .query(inline::<TenantsQuery>)
                    .ok(&[page::<TenantView>])
            }),
    ]
}
