//! Tests of the client against fake nodes.

#![expect(clippy::expect_used, reason = "a failed expectation fails the test")]

mod access;
mod combining;
mod confirmed_permits;
mod fake_node;
mod generated_ids;
mod ledger;
mod named_quotas;
mod newer_servers;
mod partial_failures;
mod permits;
mod quotas;
mod repeats;
mod requests;
mod shared_watch;
mod workers;
