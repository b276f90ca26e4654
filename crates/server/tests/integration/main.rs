//! Tests of the HTTP API against real nodes in this process.

#![expect(
    clippy::expect_used,
    reason = "a panic fails the test with its location"
)]

mod audit;
mod auth;
mod bad_requests;
mod bad_workers;
mod batch;
mod callers;
mod child_cancellation;
mod children;
mod chosen_ids;
mod dashboard;
mod declarations;
mod dedicated_events;
mod definitions;
mod drains;
mod echoes;
mod event_controls;
mod excerpts;
mod failed_jobs;
mod forwarding;
mod harness;
mod http_details;
mod jobs;
mod live_output;
mod lost_jobs;
mod memory;
mod metrics;
mod minimal;
mod network;
mod next_jobs;
mod openapi;
mod pauses;
mod peer_tls;
mod plan_inheritance;
mod poll;
mod pool_status;
mod quotas;
mod repeated_rejections;
mod retries;
mod reverse_proxy;
mod run_ahead;
mod schedules;
mod start_actions;
mod statuses;
mod stream;
mod tenant_bills;
mod threads;
mod trace_context;
mod upgrade;
mod violations;
mod waiting_jobs;
mod watches;
mod why;
