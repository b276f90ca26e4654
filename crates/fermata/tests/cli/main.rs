//! Tests of the built binary: help, settings, exit codes, nodes and workers.

#![expect(clippy::expect_used, reason = "a test that cannot go on says where")]

mod compatibility;
mod exec;
mod failover;
mod harness;
mod help;
mod jobs;
mod leftovers;
mod nodes;
mod settings;
mod several;
mod shutdown;
mod timers;
mod why;
mod workers;
