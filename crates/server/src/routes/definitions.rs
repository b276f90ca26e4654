//! Routes of events, categories and settings.

use fermata_api::events::{Category, EventDefinition, EventQuery, EventResults, EventsQuery};
use fermata_api::query::PageQuery;
use fermata_api::routes;
use fermata_api::settings::{MemoryBudget, MemoryView, Retention, Settings};
use fermata_api::tasks::{TasksRequest, TasksResponse};

use super::route::{Route, delete, get, post, put};
use crate::handlers::definitions::{categories, events, memory, retention, settings, tasks};
use crate::middleware::auth::policy::Access::{Admin, Executor, Viewer};
use crate::openapi::schemas::{inline, of, page};

const EVENT: &str = r#"{"limits": [
    {"type": "job", "amount": 5, "rate": 100, "window": 60, "cap_key": "salesforce"},
    {"type": "queue", "amount": 1000}]}"#;

pub(super) fn event_routes() -> Vec<Route> {
    vec![
        get(routes::EVENTS, Viewer, events::list)
            .filtered()
            .preconditions()
            .describe("list_events", "List events", |it| {
                it.query(inline::<EventsQuery>)
                    .ok(&[page::<EventDefinition>])
            }),
        put(routes::EVENT, Admin, events::put)
            .preconditions()
            .describe("put_event", "Create or replace an event", |it| {
                it.query(inline::<EventQuery>)
                    .body(&[of::<EventDefinition>], EVENT)
                    .ok(&[of::<EventDefinition>])
                    .with_revision()
            }),
        get(routes::EVENT, Viewer, events::get)
            .filtered()
            .preconditions()
            .describe("get_event", "Get an event", |it| {
                it.query(inline::<EventQuery>)
                    .ok(&[of::<EventDefinition>])
                    .with_revision()
            }),
        get(routes::EVENT_RESULTS, Viewer, events::results)
            .filtered()
            .describe(
                "get_event_results",
                "Get the last results of an event",
                |it| it.ok(&[of::<EventResults>]),
            ),
        post(routes::EVENT_RELEASE, Admin, events::release).describe(
            "release_event",
            "Let workers without an event filter run an event's jobs again",
            |it| it.no_content(),
        ),
        delete(routes::EVENT, Admin, events::delete)
            .preconditions()
            .describe("delete_event", "Delete an event", |it| {
                it.no_content().with_revision()
            }),
    ]
}

pub(super) fn task_routes() -> Vec<Route> {
    const BODY: &str =
        r#"{"tasks": [{"name": "sync", "rate": {"count": 10, "per_seconds": 60}, "retries": 3}]}"#;
    vec![
        post(routes::TASKS_DECLARE, Executor, tasks::declare)
            .filtered()
            .describe(
                "declare_tasks",
                "Apply what the code of a starting process declares",
                |it| {
                    it.body(&[of::<TasksRequest>], BODY)
                        .ok(&[of::<TasksResponse>])
                        .errors(&[404])
                },
            ),
        post(routes::TASKS_DEFINE, Admin, tasks::define).describe(
            "define_tasks",
            "Make events what code declares",
            |it| {
                it.body(&[of::<TasksRequest>], BODY)
                    .ok(&[of::<TasksResponse>])
                    .errors(&[404])
            },
        ),
    ]
}

pub(super) fn routes() -> Vec<Route> {
    vec![
        get(routes::CATEGORIES, Viewer, categories::list)
            .filtered()
            .preconditions()
            .describe("list_categories", "List categories", |it| {
                it.query(inline::<PageQuery>).ok(&[page::<Category>])
            }),
        put(routes::CATEGORY, Admin, categories::put)
            .preconditions()
            .describe("put_category", "Create or replace a category", |it| {
                it.body(
                    &[of::<Category>],
                    r#"{"limits": [{"type": "time", "duration": 600}]}"#,
                )
                .ok(&[of::<Category>])
                .with_revision()
            }),
        get(routes::CATEGORY, Viewer, categories::get)
            .filtered()
            .preconditions()
            .describe("get_category", "Get a category", |it| {
                it.ok(&[of::<Category>]).with_revision()
            }),
        delete(routes::CATEGORY, Admin, categories::delete)
            .preconditions()
            .describe("delete_category", "Delete a category", |it| {
                it.no_content().with_revision()
            }),
        get(routes::SETTINGS, Viewer, settings::get)
            .unfiltered()
            .preconditions()
            .describe("get_settings", "Get the settings", |it| {
                it.ok(&[of::<Settings>]).with_revision()
            }),
        put(routes::SETTINGS, Admin, settings::put)
            .preconditions()
            .describe("put_settings", "Replace the settings", |it| {
                it.body(&[of::<Settings>], r#"{"retention_s": 7200}"#)
                    .ok(&[of::<Settings>])
                    .with_revision()
            }),
        get(routes::MEMORY, Viewer, memory::get)
            .unfiltered()
            .describe("get_memory", "Get the memory budget", |it| {
                it.ok(&[of::<MemoryView>])
            }),
        put(routes::MEMORY, Admin, memory::put).describe(
            "put_memory",
            "Set the memory budget",
            |it| {
                it.body(&[of::<MemoryBudget>], r#"{"budget_bytes": 4294967296}"#)
                    .ok(&[of::<MemoryView>])
            },
        ),
        get(routes::RETENTION, Viewer, retention::get)
            .unfiltered()
            .describe("get_retention", "Get how long failed jobs are kept", |it| {
                it.ok(&[of::<Retention>])
            }),
        put(routes::RETENTION, Admin, retention::put).describe(
            "put_retention",
            "Set how long failed jobs are kept",
            |it| {
                it.body(&[of::<Retention>], r#"{"failed_retention_s": 259200}"#)
                    .ok(&[of::<Retention>])
            },
        ),
    ]
}
