//! Routes of pauses.

use fermata_api::pauses::{PauseRequest, PauseView, ResumeView};
use fermata_api::query::PageQuery;
use fermata_api::quota_controls::ClearQuery;
use fermata_api::routes;

use super::route::{Route, delete, get, put};
use crate::handlers::pauses;
use crate::middleware::auth::policy::Access::{Admin, Viewer};
use crate::openapi::schemas::{inline, of, page};

pub(super) fn routes() -> Vec<Route> {
    vec![
        get(routes::PAUSES, Viewer, pauses::list)
            .filtered()
            .describe("list_pauses", "List pauses", |it| {
                it.query(inline::<PageQuery>).ok(&[page::<PauseView>])
            }),
        put(routes::PAUSE, Admin, pauses::pause).describe(
            "pause",
            "Pause a quota, tenant, event or pool",
            |it| {
                it.id_pattern("^.+$", "salesforce")
                    .optional_body(&[of::<PauseRequest>], r#"{"note": "vendor outage"}"#)
                    .ok(&[of::<PauseView>])
            },
        ),
        delete(routes::PAUSE, Admin, pauses::resume).describe(
            "resume",
            "Resume a quota, tenant, event or pool",
            |it| {
                it.id_pattern("^.+$", "salesforce")
                    .query(inline::<ClearQuery>)
                    .ok(&[of::<ResumeView>])
            },
        ),
    ]
}
