//! Tests of the pool's public API.

#![expect(clippy::expect_used, reason = "a panic fails the test")]

mod audit_log;
mod boundary_values;
mod cases;
mod complexity;
mod estimates;
mod events;
mod failed_jobs;
mod fairness;
mod families;
mod leader_terms;
mod ledger;
mod many_tenants;
mod model;
mod predictions;
mod quotas;
mod rate_accuracy;
mod rate_checks;
mod replay;
#[path = "../../examples/run_cases/scenario.rs"]
mod scenario;
mod senders;
mod usage_history;
mod waiter_classes;
mod worker_expiry;

use std::process::Command;

/// A command that runs one test of this binary in a new process.
fn test_process(name: &str) -> Command {
    let mut command = Command::new(std::env::current_exe().expect("the test binary"));
    command.args(["--exact", name, "--nocapture"]);
    command
}
