//! Tests of the built binary: help, settings, exit codes, nodes and workers.

#![expect(clippy::expect_used, reason = "a test that cannot go on says where")]

mod certificates;
mod compatibility;
mod credentials;
mod definitions;
mod exec;
mod failover;
mod habits;
mod harness;
mod help;
mod import;
mod incidents;
mod jobs;
mod leftovers;
mod nodes;
mod packaging;
mod pool_metrics;
mod quotas;
mod recovery;
mod settings;
mod several;
mod shutdown;
mod timers;
mod traces;
mod why;
mod workers;
