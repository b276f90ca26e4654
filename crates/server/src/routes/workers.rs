//! Routes of workers, which the API calls servers.

use fermata_api::query::PageQuery;
use fermata_api::registration::{Registered, Registration};
use fermata_api::routes;
use fermata_api::servers::{LeaveRequest, PollResponse, Server, ServerDefinition, WorkerPoll};
use fermata_api::trace::PollTraces;

use super::route::{Route, delete, get, post, put};
use crate::handlers::workers::{definitions, poll, registration};
use crate::middleware::auth::policy::Access::{Admin, Viewer, Worker};
use crate::openapi::schemas::{inline, merged, of, page};

pub(super) fn routes() -> Vec<Route> {
    vec![
        post(routes::SERVER_POLL, Worker, poll::poll)
            .filtered()
            .long_poll()
            .background()
            .describe(
                "poll_server",
                "Renew a worker's lease, report results and wait for jobs",
                |it| {
                    it.body(
                        &[of::<WorkerPoll>],
                        r#"{"incarnation": 1, "wait_ms": 10000}"#,
                    )
                    .ok(&[merged::<PollResponse, PollTraces>])
                },
            ),
        get(routes::SERVERS, Viewer, definitions::list)
            .filtered()
            .describe("list_servers", "List servers", |it| {
                it.query(inline::<PageQuery>).ok(&[page::<Server>])
            }),
        put(routes::SERVER, Worker, definitions::put)
            .filtered()
            .preconditions()
            .describe("put_server", "Create or replace a server", |it| {
                it.body(
                    &[of::<ServerDefinition>],
                    r#"{"groups": ["main"], "max_jobs": 8}"#,
                )
                .ok(&[of::<Server>])
                .with_revision()
                .headers(&["If-Match", "If-None-Match", "Prefer"], &[])
            }),
        get(routes::SERVER, Viewer, definitions::get)
            .filtered()
            .preconditions()
            .describe("get_server", "Get a server", |it| {
                it.ok(&[of::<Server>]).with_revision()
            }),
        delete(routes::SERVER, Worker, definitions::delete)
            .filtered()
            .preconditions()
            .describe("delete_server", "Delete a server", |it| {
                it.no_content().with_revision()
            }),
        post(routes::SERVER_REGISTER, Worker, registration::register)
            .filtered()
            .describe("register_server", "Announce a worker", |it| {
                it.optional_body(
                    &[of::<Registration>],
                    r#"{"groups": ["main"], "max_jobs": 8}"#,
                )
                .ok(&[of::<Registered>])
            }),
        post(routes::SERVER_DRAIN, Admin, definitions::drain).describe(
            "drain_server",
            "Drain a server",
            |it| it.ok(&[of::<Server>]),
        ),
        post(routes::SERVER_LEAVE, Worker, definitions::leave)
            .filtered()
            .describe("leave_server", "Report that a worker has stopped", |it| {
                it.body(&[of::<LeaveRequest>], r#"{"incarnation": 1}"#)
                    .ok(&[of::<Server>])
            }),
    ]
}
