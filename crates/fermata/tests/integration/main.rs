//! Tests of the built binary: its subcommands, output and exit codes.

#![expect(clippy::expect_used, reason = "test helpers fail by panicking")]

mod administration;
mod arguments;
mod audit_log;
mod backlogs;
mod certificate_expiry;
mod certificates;
mod compatibility;
mod concurrent_calls;
mod credentials;
mod definitions;
mod exec;
mod exec_nesting;
mod exec_quotas;
mod failed_jobs;
mod failover;
mod harness;
mod help;
mod import;
mod incidents;
mod jobs;
mod leftover_processes;
mod multiple_items;
mod named_quotas;
mod node_settings;
mod nodes;
mod packaging;
mod pool_metrics;
mod process_groups;
mod quota_controls;
mod quota_options;
mod quotas;
mod recovery;
mod secure_setup;
mod shared_cluster;
mod shell;
mod shutdown;
mod terminal;
mod timers;
mod traces;
mod usage;
mod why;
mod workers;
