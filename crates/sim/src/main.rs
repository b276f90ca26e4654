//! Runs a whole cluster in one process, with a simulated network, disks and clocks.
//!
//! The nodes run the real pool, leader driver and openraft under a workload of submissions, cancels,
//! resets and reads, and one of costs, backoffs and tenants in `quotas/`. After the faults are
//! repaired, every job must finish. The workload in `commands/` generates every command and
//! attribute. Each file in `invariants/` checks one property of the history.
//!
//! A run prints a hash of every message, write, entry and response. The same seed gives the same
//! hash, so any failure can be replayed with `--trace`.
//!
//! # Caveats
//!
//! - The store is simulated. The tests of `fermata-replica` crash the real one.
//! - Clients use a small protocol of their own. The end-to-end tests cover HTTP.
//! - Hosts take turns every millisecond, and all run at the same speed.

#![forbid(unsafe_code)]

mod availability;
mod clock;
mod commands;
mod coverage;
mod disk;
mod faults;
mod invariants;
mod latency;
mod linearizability;
mod log;
mod network;
mod node;
mod parallel;
mod partial_failures;
mod peers;
mod protocol;
mod quotas;
mod reader;
mod run;
mod scenario;
mod torn_write;
mod trace;
mod users;
mod variants;
mod watchdog;
mod worker;

pub(crate) use run::{LATENCY_MAX, NODES, WORKERS};

use clap::Parser;
use scenario::Scenario;
use std::process::ExitCode;
use tracing_subscriber::filter::LevelFilter;

/// Simulates a cluster under faults and checks its invariants.
#[derive(Debug, Parser)]
struct Arguments {
    /// What to simulate.
    #[arg(long, value_enum, default_value_t = Scenario::Faults)]
    scenario: Scenario,
    /// Run one seed [default: random].
    #[arg(long, conflicts_with = "seeds")]
    seed: Option<u64>,
    /// Run seeds A to B (exclusive) in parallel.
    #[arg(long, value_name = "A..B", value_parser = parallel::range)]
    seeds: Option<std::ops::Range<u64>>,
    /// Run the first N seeds twice to check determinism.
    #[arg(long, value_name = "N", default_value_t = 0, requires = "seeds")]
    twice: u64,
    /// Print every message, disk write, log entry, response and fault.
    #[arg(long, requires = "seed")]
    trace: bool,
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let subscriber = tracing_subscriber::fmt().with_writer(std::io::stderr);
    // Node logs are off unless RUST_LOG is set.
    let filter = tracing_subscriber::EnvFilter::builder()
        .with_default_directive(LevelFilter::OFF.into())
        .from_env_lossy();
    subscriber.with_env_filter(filter).init();
    let scenario = arguments.scenario;
    match arguments.seeds {
        Some(seeds) => parallel::run(scenario, &seeds, arguments.twice),
        None => {
            let seed = arguments.seed.unwrap_or_else(rand::random);
            watchdog::watch(scenario, seed, move |steps| {
                run::run(scenario, seed, arguments.trace, steps)
            })
        }
    }
}
