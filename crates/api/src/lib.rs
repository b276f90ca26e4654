//! The types of fermata's HTTP API.
//!
//! The server and the client share these bodies, queries, paths, header names and error codes, so
//! they cannot disagree. This crate only serializes and parses. The state machine decides whether a limit is
//! valid, a job may start or an id is free.
//!
//! # Conventions
//!
//! - Routes are under `/v1` and use JSON with snake_case names. Times are RFC 3339 in UTC with
//!   milliseconds ([`time::Timestamp`]). Durations are integers whose names end in `_ms` or `_s`.
//! - Unknown request fields are rejected. Every error is a [`problem::ProblemDetails`] that names
//!   the offending field; see [`decode::parse`].
//! - Responses may gain fields, and clients must ignore unknown ones. The types shared with
//!   requests are strict, so `fermata-client` does that for them. Read
//!   `docs/development/http-api.md` before adding to the API.
//! - Sizes are limited during parsing ([`bounds`]), so a small body cannot become a large value.
//! - Types that may gain fields are `#[non_exhaustive]`. Create one with `new` or [`Default`], then
//!   set its public fields:
//!
//! ```
//! let mut launch = fermata_api::jobs::Launch::default();
//! launch.event = Some("summarize".into());
//! launch.cost.insert("rate:llm-tokens".into(), 1200);
//! ```
//!
//! # Caveats
//!
//! - The state machine checks rules that involve several fields (S3, S5). A `rate` of 10^18 parses here and
//!   is then rejected with the range that its style allows.
//! - Parameters compare by their text here, while idempotency compares them after parsing (S40).

#![forbid(unsafe_code)]

pub mod audit;
pub mod auth;
pub mod batch;
pub mod bounds;
pub mod children;
pub mod cluster;
pub mod condition;
mod costs;
pub mod credits;
pub mod decode;
pub mod description;
pub mod estimates;
pub mod events;
pub mod excerpt;
pub mod failures;
pub mod flow;
pub mod headers;
pub mod incidents;
mod integer;
mod job_view;
pub mod jobs;
pub mod leader;
pub mod limits;
pub mod live;
pub mod named_quotas;
mod object;
pub mod params;
pub mod pauses;
pub mod pools;
mod priority;
pub mod problem;
pub mod query;
pub mod quota_controls;
pub mod quotas;
pub mod registration;
pub mod routes;
mod schema;
pub mod servers;
pub mod settings;
pub mod stats;
pub mod tasks;
pub mod time;
pub mod trace;
pub mod triggers;
pub mod usage;
pub mod vendor;
pub mod warnings;
pub mod watches;
pub mod why;
pub mod workflows;
