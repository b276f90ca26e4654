//! Tests of the client against fake nodes.

#![expect(clippy::expect_used, reason = "a failed expectation fails the test")]

mod access;
mod compat;
mod fake_node;
mod newer_servers;
mod permits;
mod quotas;
mod released_examples;
mod requests;
mod workers;
