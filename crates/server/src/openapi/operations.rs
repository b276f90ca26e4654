//! The request and response types of every route.

use fermata_api::audit::{AuditEntry, AuditQuery};
use fermata_api::auth::{AuthSettings, CreatedKey, KeyRequest, KeyView, LoginRequest, SessionView};
use fermata_api::cluster::{ClusterStatus, FormatView, MemberBody, TransferRequest};
use fermata_api::events::{Category, Event};
use fermata_api::incidents::{CancelProgress, CancelRequest, ImpactView};
use fermata_api::jobs::{
    AttemptAnswer, BatchAnswer, CompletedRequest, HeartbeatRequest, JobQuery, JobView, JobsQuery,
    LaunchBatch, LaunchQuery, LaunchRequest, MinimalBatch, MinimalJob, StartedRequest,
};
use fermata_api::leader::{LeaderQuery, LeaderView};
use fermata_api::pools::{Override, OverrideView, PoolView, WindowView};
use fermata_api::query::PageQuery;
use fermata_api::quotas::{BackoffRequest, BackoffView, TakeRequest, TakeView, TenantView};
use fermata_api::routes;
use fermata_api::servers::{LeaveRequest, PollAnswer, PollRequest, ServerBody, ServerView};
use fermata_api::settings::{MemoryBudget, MemoryView, Settings};
use fermata_api::stats::StatsView;
use fermata_api::trace::PollTraces;
use fermata_api::why::{DryRunAnswer, WhyView};
use serde_json::{Value, json};

use super::operation::Operation as Op;
use super::schemas::{Schemas, inline, merged, of, page};

const TIMED_OUT: &str = "`timeout_s` passed first. The body has the current state.";
const EVENT: &str = r#"{"limits": [
    {"type": "job", "amount": 5, "rate": 100, "window": 60, "cap_key": "salesforce"},
    {"type": "queue", "amount": 1000}]}"#;

pub(super) fn all() -> Vec<Op> {
    let groups = [
        jobs(),
        definitions(),
        servers(),
        pools(),
        quotas(),
        cluster(),
        access(),
        node(),
    ];
    groups.into_iter().flatten().collect()
}

fn jobs() -> Vec<Op> {
    vec![
        Op::new(
            "POST",
            routes::JOBS,
            "launch_job",
            "Launch a job or a batch",
        )
        .query(inline::<LaunchQuery>)
        .body(
            &[of::<LaunchRequest>, of::<LaunchBatch>],
            r#"{"id": "sync-43", "event": "sync", "params": {"account": 43}}"#,
        )
        .response(
            200,
            "The results of a batch, or the prediction of a dry run.",
            &[
                of::<BatchAnswer>,
                of::<WhyView>,
                of::<DryRunAnswer>,
                of::<MinimalBatch>,
            ],
        )
        .response(
            201,
            "The job was started, queued or delayed.",
            &[of::<JobView>, of::<MinimalJob>],
        )
        .response(202, TIMED_OUT, &[of::<JobView>])
        .headers(
            &["Idempotency-Key", "Prefer", "traceparent"],
            &["Preference-Applied", "RateLimit", "RateLimit-Policy"],
        )
        .errors(&[429]),
        Op::new("GET", routes::JOBS, "list_jobs", "List jobs")
            .query(inline::<JobsQuery>)
            .ok(&[page::<JobView>]),
        Op::new("GET", routes::JOB, "get_job", "Get or wait for a job")
            .query(inline::<JobQuery>)
            .ok(&[of::<JobView>])
            .response(202, TIMED_OUT, &[of::<JobView>]),
        Op::new(
            "GET",
            routes::JOB_WHY,
            "explain_job",
            "Explain why a job waits",
        )
        .ok(&[of::<WhyView>]),
        Op::new("POST", routes::JOB_CANCEL, "cancel_job", "Cancel a job").ok(&[of::<JobView>]),
        Op::new(
            "POST",
            routes::JOB_STARTED,
            "confirm_job",
            "Confirm an attempt before running it",
        )
        .body(&[of::<StartedRequest>], r#"{"attempt": 1}"#)
        .ok(&[of::<AttemptAnswer>]),
        Op::new(
            "POST",
            routes::JOB_HEARTBEAT,
            "renew_job",
            "Renew a caller's lease",
        )
        .optional_body(&[of::<HeartbeatRequest>], r#"{"attempt": 1}"#)
        .ok(&[of::<AttemptAnswer>]),
        Op::new(
            "POST",
            routes::JOB_COMPLETED,
            "complete_job",
            "Report the result of an attempt",
        )
        .body(&[of::<CompletedRequest>], r#"{"attempt": 1, "code": 0}"#)
        .ok(&[of::<JobView>]),
    ]
}

fn definitions() -> Vec<Op> {
    vec![
        Op::new("GET", routes::EVENTS, "list_events", "List events")
            .query(inline::<PageQuery>)
            .ok(&[page::<Event>]),
        Op::new("GET", routes::EVENT, "get_event", "Get an event")
            .ok(&[of::<Event>])
            .with_revision(),
        Op::new(
            "PUT",
            routes::EVENT,
            "put_event",
            "Create or replace an event",
        )
        .body(&[of::<Event>], EVENT)
        .ok(&[of::<Event>])
        .with_revision(),
        Op::new("DELETE", routes::EVENT, "delete_event", "Delete an event")
            .no_content()
            .with_revision(),
        Op::new(
            "GET",
            routes::CATEGORIES,
            "list_categories",
            "List categories",
        )
        .query(inline::<PageQuery>)
        .ok(&[page::<Category>]),
        Op::new("GET", routes::CATEGORY, "get_category", "Get a category")
            .ok(&[of::<Category>])
            .with_revision(),
        Op::new(
            "PUT",
            routes::CATEGORY,
            "put_category",
            "Create or replace a category",
        )
        .body(
            &[of::<Category>],
            r#"{"limits": [{"type": "time", "duration": 600}]}"#,
        )
        .ok(&[of::<Category>])
        .with_revision(),
        Op::new(
            "DELETE",
            routes::CATEGORY,
            "delete_category",
            "Delete a category",
        )
        .no_content()
        .with_revision(),
        Op::new("GET", routes::SETTINGS, "get_settings", "Get the settings")
            .ok(&[of::<Settings>])
            .with_revision(),
        Op::new(
            "PUT",
            routes::SETTINGS,
            "put_settings",
            "Replace the settings",
        )
        .body(&[of::<Settings>], r#"{"retention_s": 7200}"#)
        .ok(&[of::<Settings>])
        .with_revision(),
        Op::new("GET", routes::MEMORY, "get_memory", "Get the memory budget")
            .ok(&[of::<MemoryView>])
            .errors(&[409]),
        Op::new("PUT", routes::MEMORY, "put_memory", "Set the memory budget")
            .body(&[of::<MemoryBudget>], r#"{"budget_bytes": 4294967296}"#)
            .ok(&[of::<MemoryView>]),
    ]
}

fn servers() -> Vec<Op> {
    vec![
        Op::new("GET", routes::SERVERS, "list_servers", "List servers")
            .query(inline::<PageQuery>)
            .ok(&[page::<ServerView>]),
        Op::new("GET", routes::SERVER, "get_server", "Get a server")
            .ok(&[of::<ServerView>])
            .with_revision(),
        Op::new(
            "PUT",
            routes::SERVER,
            "put_server",
            "Create or replace a server",
        )
        .body(
            &[of::<ServerBody>],
            r#"{"groups": ["main"], "max_jobs": 8}"#,
        )
        .ok(&[of::<ServerView>])
        .with_revision(),
        Op::new("DELETE", routes::SERVER, "delete_server", "Delete a server")
            .no_content()
            .with_revision(),
        Op::new(
            "POST",
            routes::SERVER_POLL,
            "poll_server",
            "Renew a worker's lease, report results and wait for jobs",
        )
        .body(
            &[of::<PollRequest>],
            r#"{"incarnation": 1, "wait_ms": 10000}"#,
        )
        .ok(&[merged::<PollAnswer, PollTraces>]),
        Op::new(
            "POST",
            routes::SERVER_DRAIN,
            "drain_server",
            "Drain a server",
        )
        .ok(&[of::<ServerView>]),
        Op::new(
            "POST",
            routes::SERVER_LEAVE,
            "leave_server",
            "Report that a worker has stopped",
        )
        .body(&[of::<LeaveRequest>], r#"{"incarnation": 1}"#)
        .ok(&[of::<ServerView>]),
    ]
}

fn pools() -> Vec<Op> {
    vec![
        Op::new(
            "GET",
            routes::POOL_IMPACT,
            "get_impact",
            "Preview an override or reset",
        )
        .ok(&[of::<ImpactView>]),
        Op::new(
            "POST",
            routes::CANCEL,
            "cancel_jobs",
            "Cancel matching jobs",
        )
        .body(
            &[of::<CancelRequest>],
            r#"{"pool": "cap:salesforce", "state": "queued"}"#,
        )
        .ok(&[of::<CancelProgress>]),
        Op::new("GET", routes::POOLS, "list_pools", "List pools")
            .query(inline::<PageQuery>)
            .ok(&[page::<PoolView>]),
        Op::new("GET", routes::POOL, "get_pool", "Get a pool").ok(&[of::<PoolView>]),
        Op::new("GET", routes::WINDOWS, "list_windows", "List open windows")
            .query(inline::<PageQuery>)
            .ok(&[page::<WindowView>]),
        Op::new("GET", routes::WINDOW, "get_window", "Get a window").ok(&[of::<WindowView>]),
        Op::new("DELETE", routes::WINDOW, "reset_window", "Reset a window").no_content(),
        Op::new(
            "DELETE",
            routes::WINDOWS,
            "reset_windows",
            "Reset all windows",
        )
        .no_content(),
        Op::new("GET", routes::OVERRIDES, "list_overrides", "List overrides")
            .query(inline::<PageQuery>)
            .ok(&[page::<OverrideView>]),
        Op::new("GET", routes::OVERRIDE, "get_override", "Get an override")
            .ok(&[of::<OverrideView>]),
        Op::new(
            "PUT",
            routes::OVERRIDE,
            "put_override",
            "Create or replace an override",
        )
        .body(
            &[of::<Override>],
            r#"{"amount": 0, "note": "vendor outage"}"#,
        )
        .ok(&[of::<OverrideView>]),
        Op::new(
            "DELETE",
            routes::OVERRIDE,
            "delete_override",
            "Delete an override",
        )
        .no_content(),
        Op::new("GET", routes::STATS, "get_stats", "Get the counters").ok(&[of::<StatsView>]),
        Op::new("DELETE", routes::STATS, "reset_stats", "Reset the counters").no_content(),
        Op::new("GET", routes::STREAM, "stream", "Follow live updates")
            .query(stream_query)
            .ok_as("text/event-stream"),
    ]
}

fn quotas() -> Vec<Op> {
    vec![
        Op::new(
            "POST",
            routes::RATE_TAKE,
            "take_rate",
            "Take units from a rate bucket",
        )
        .body(
            &[of::<TakeRequest>],
            r#"{"count": 100, "per_seconds": 60, "style": "sliding"}"#,
        )
        .ok(&[of::<TakeView>])
        .headers(&[], &["RateLimit", "RateLimit-Policy"])
        .errors(&[429]),
        Op::new(
            "POST",
            routes::WINDOW_BACKOFF,
            "back_off",
            "Start or extend a backoff",
        )
        .body(&[of::<BackoffRequest>], r#"{"for_s": 30}"#)
        .ok(&[of::<BackoffView>]),
        Op::new(
            "DELETE",
            routes::WINDOW_BACKOFF,
            "clear_backoff",
            "Clear a backoff",
        )
        .no_content(),
        Op::new(
            "GET",
            routes::BACKOFFS,
            "list_backoffs",
            "List active backoffs",
        )
        .query(inline::<PageQuery>)
        .ok(&[page::<BackoffView>])
        .errors(&[409]),
        Op::new(
            "GET",
            routes::POOL_TENANTS,
            "list_tenants",
            "List a pool's waiting tenants",
        )
        .query(inline::<PageQuery>)
        .ok(&[page::<TenantView>])
        .errors(&[409]),
    ]
}

fn cluster() -> Vec<Op> {
    vec![
        Op::new(
            "GET",
            routes::CLUSTER,
            "get_cluster",
            "Get the cluster status",
        )
        .ok(&[of::<ClusterStatus>]),
        Op::new(
            "GET",
            routes::LEADER,
            "get_leader",
            "Get or wait for the leader",
        )
        .query(inline::<LeaderQuery>)
        .ok(&[of::<LeaderView>]),
        Op::new("POST", routes::MEMBERS, "add_member", "Add a node")
            .body(
                &[of::<MemberBody>],
                r#"{"id": 4, "peer_address": "node4:7401", "client_url": "https://node4:7400"}"#,
            )
            .ok(&[of::<ClusterStatus>]),
        Op::new("DELETE", routes::MEMBER, "remove_member", "Remove a node").no_content(),
        Op::new(
            "POST",
            routes::TRANSFER,
            "transfer_leadership",
            "Transfer leadership",
        )
        .optional_body(&[of::<TransferRequest>], r#"{"to": 2}"#)
        .ok(&[of::<ClusterStatus>]),
        Op::new("GET", routes::FORMAT, "get_format", "Get the state format")
            .ok(&[of::<FormatView>]),
        Op::new("POST", routes::UPGRADE, "upgrade", "Raise the state format")
            .ok(&[of::<FormatView>]),
        Op::new("GET", routes::BACKUP, "get_backup", "Download a backup")
            .ok_as("application/octet-stream"),
        Op::new("GET", routes::AUDIT, "list_audit", "List audit records")
            .query(inline::<AuditQuery>)
            .ok(&[page::<AuditEntry>])
            .errors(&[409]),
    ]
}

fn access() -> Vec<Op> {
    vec![
        Op::new("GET", routes::KEYS, "list_keys", "List API keys")
            .query(inline::<PageQuery>)
            .ok(&[page::<KeyView>])
            .errors(&[409]),
        Op::new("POST", routes::KEYS, "create_key", "Create an API key")
            .body(
                &[of::<KeyRequest>],
                r#"{"id": "ci", "role": "submitter", "events": ["sync"]}"#,
            )
            .response(201, "The key and its secret.", &[of::<CreatedKey>]),
        Op::new("DELETE", routes::KEY, "revoke_key", "Revoke an API key").no_content(),
        Op::new(
            "GET",
            routes::AUTH,
            "get_auth",
            "Get whether keys are required",
        )
        .ok(&[of::<AuthSettings>])
        .errors(&[409]),
        Op::new(
            "PUT",
            routes::AUTH,
            "put_auth",
            "Set whether keys are required",
        )
        .body(&[of::<AuthSettings>], r#"{"required": true}"#)
        .ok(&[of::<AuthSettings>]),
        Op::new("GET", routes::SESSION, "get_session", "Identify the sender")
            .ok(&[of::<SessionView>]),
        Op::new("POST", routes::SESSION, "login", "Set the session cookie")
            .body(&[of::<LoginRequest>], r#"{"key": "API_KEY"}"#)
            .ok(&[of::<SessionView>]),
        Op::new(
            "DELETE",
            routes::SESSION,
            "logout",
            "Remove the session cookie",
        )
        .no_content(),
    ]
}

fn node() -> Vec<Op> {
    vec![
        Op::new("GET", routes::LIVEZ, "livez", "Liveness probe")
            .ok_as("text/plain")
            .errors(&[403, 500]),
        Op::new("GET", routes::READYZ, "readyz", "Readiness probe")
            .ok_as("text/plain")
            .errors(&[403, 503]),
        Op::new("GET", routes::METRICS, "metrics", "Prometheus metrics")
            .ok_as("text/plain")
            .errors(&[403]),
        Op::new("GET", routes::OPENAPI, "openapi", "This document").ok_as("application/json"),
        Op::new("GET", "/", "dashboard", "The dashboard").ok_as("text/html"),
        Op::new("GET", "/assets/{id}", "asset", "A file of the dashboard")
            .ok_as("text/css")
            .ok_as("text/javascript")
            .ok_as("text/plain")
            .ok_as("image/svg+xml")
            .errors(&[400, 404]),
    ]
}

fn stream_query(_: &mut Schemas) -> Value {
    let text = |description: &str| json!({"type": "string", "description": description});
    json!({"properties": {
        "topics": text("Any of `pools`, `pool`, `jobs` and `stats`, separated by commas."),
        "limit": {"type": "integer", "minimum": 1, "maximum": 500},
        "offset": {"type": "integer", "minimum": 0, "description": "Pools to skip."},
        "search": text("Part of a pool's id or event."),
        "sort": text("`id`, `event`, `usage`, `window`, `expires`, `running` or `queued`."),
        "order": text("`asc` or `desc`."),
        "pool": text("The subject of the `pool` topic. Also filters jobs."),
        "state": text("Filters jobs by state."),
        "event": text("Filters jobs by event."),
        "server": text("Filters jobs by server."),
        "before": text("The cursor of the `jobs` topic."),
    }})
}
