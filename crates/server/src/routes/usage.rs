//! The route of the usage history.

use fermata_api::routes;
use fermata_api::usage::{UsageHistory, UsageQuery};

use super::route::{Route, get};
use crate::handlers::usage::history;
use crate::middleware::auth::policy::Access::Viewer;
use crate::openapi::schemas::{inline, of};

pub(super) fn routes() -> Vec<Route> {
    vec![
        get(routes::USAGE, Viewer, history::get)
            .filtered()
            .describe("get_usage", "Get the usage history of a pool", |it| {
                it.id_pattern("^(cap|event|rate):.+$", "cap:salesforce")
                    .query(inline::<UsageQuery>)
                    .ok_as("text/csv")
                    .ok(&[of::<UsageHistory>])
            }),
    ]
}
