//! Routes of pools, windows, overrides and statistics.

use fermata_api::flow::PoolsQuery;
use fermata_api::incidents::{ImpactQuery, ImpactView};
use fermata_api::pools::{Override, OverrideChange, OverrideView, Pool, Window};
use fermata_api::query::{PageQuery, ResetQuery};
use fermata_api::routes;
use fermata_api::stats::Statistics;
use serde_json::{Value, json};

use super::route::{Route, delete, get, put};
use crate::handlers::pools::{impact, list, overrides, read, stats, windows};
use crate::middleware::auth::policy::Access::{Admin, Viewer};
use crate::openapi::schemas::{Schemas, inline, of, page};
use crate::stream;

pub(super) fn routes() -> Vec<Route> {
    vec![
        get(routes::POOLS, Viewer, list::get).filtered().describe(
            "list_pools",
            "List pools",
            |it| it.query(inline::<PoolsQuery>).ok(&[page::<Pool>]),
        ),
        get(routes::POOL, Viewer, read::get)
            .filtered()
            .describe("get_pool", "Get a pool", |it| {
                it.scope_id().ok(&[of::<Pool>])
            }),
        get(routes::POOL_IMPACT, Viewer, impact::get).describe(
            "get_impact",
            "Preview an override or reset",
            |it| it.query(inline::<ImpactQuery>).ok(&[of::<ImpactView>]),
        ),
        get(routes::WINDOWS, Viewer, windows::list)
            .filtered()
            .describe("list_windows", "List open windows", |it| {
                it.query(inline::<PageQuery>).ok(&[page::<Window>])
            }),
        delete(routes::WINDOWS, Admin, windows::reset_all).describe(
            "reset_windows",
            "Reset all windows",
            |it| it.query(inline::<ResetQuery>).no_content(),
        ),
        get(routes::WINDOW, Viewer, windows::get)
            .filtered()
            .describe("get_window", "Get a window", |it| {
                it.scope_id().ok(&[of::<Window>])
            }),
        delete(routes::WINDOW, Admin, windows::reset).describe(
            "reset_window",
            "Reset a window",
            |it| it.scope_id().no_content(),
        ),
        get(routes::OVERRIDES, Viewer, overrides::list)
            .filtered()
            .describe("list_overrides", "List overrides", |it| {
                it.query(inline::<PageQuery>).ok(&[page::<OverrideView>])
            }),
        put(routes::OVERRIDE, Admin, overrides::put).describe(
            "put_override",
            "Create or replace an override",
            |it| {
                it.scope_id()
                    .body(
                        &[of::<Override>],
                        r#"{"amount": 0, "note": "vendor outage"}"#,
                    )
                    .ok(&[of::<OverrideChange>])
            },
        ),
        get(routes::OVERRIDE, Viewer, overrides::get)
            .filtered()
            .describe("get_override", "Get an override", |it| {
                it.scope_id().ok(&[of::<OverrideView>])
            }),
        delete(routes::OVERRIDE, Admin, overrides::delete).describe(
            "delete_override",
            "Delete an override",
            |it| it.scope_id().no_content(),
        ),
        get(routes::STATS, Viewer, stats::get).describe("get_stats", "Get the counters", |it| {
            it.ok(&[of::<Statistics>])
        }),
        delete(routes::STATS, Admin, stats::reset).describe(
            "reset_stats",
            "Reset the counters",
            |it| it.no_content(),
        ),
        get(routes::STREAM, Viewer, stream::open)
            .filtered()
            .local()
            .setup(stream::start)
            .describe("stream", "Follow live updates", |it| {
                it.query(stream_query).ok_as("text/event-stream")
            }),
    ]
}

fn stream_query(_: &mut Schemas) -> Value {
    let text = |description: &str| json!({"type": "string", "description": description});
    json!({"properties": {
        "topics": text("Any of `pools`, `pool`, `jobs` and `stats`, separated by commas."),
        "limit": {"type": "integer", "minimum": 1, "maximum": 500},
        "offset": {"type": "integer", "minimum": 0, "description": "Pools to skip."},
        "search": text("Part of a pool's id or events."),
        "sort": text("`id`, `status`, `event`, `usage`, `window`, `expires`, `running` or `queued`."),
        "order": text("`asc` or `desc`."),
        "pool": text("The subject of the `pool` topic. Also filters jobs."),
        "state": text("Filters jobs by state."),
        "event": text("Filters jobs by event."),
        "server": text("Filters jobs by server."),
        "tenant": text("Filters jobs by tenant."),
        "result": text("Filters jobs by result, such as `failed`."),
        "reason": text("Filters jobs by abort reason."),
        "retried": text("Filters jobs by whether they were rerun: `true` or `false`."),
        "since": text("Filters jobs by their earliest end, or submission if unfinished (RFC 3339)."),
        "until": text("Filters jobs by the time before which they ended, or were submitted."),
        "before": text("The cursor of the `jobs` topic."),
    }})
}
