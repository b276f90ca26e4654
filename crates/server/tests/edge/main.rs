//! The HTTP edge of real members, asked as a developer, a worker or an admin asks it.

#![expect(clippy::expect_used, reason = "a test that cannot go on says where")]

mod audit;
mod bad_requests;
mod bad_workers;
mod callers;
mod definitions;
mod drains;
mod forwarding;
mod harness;
mod jobs;
mod memory;
mod network;
mod poll;
mod retries;
mod start_actions;
mod threads;
mod upgrade;
mod why;
