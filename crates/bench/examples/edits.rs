//! Measures how long an edit of a quota with many waiting tenants keeps other quotas waiting, on one core.
//!
//! Run `scripts/bench/pool edits`. Every request waits for the entry or read in progress, so the delay is the
//! longest of those.

#![expect(clippy::expect_used, reason = "a panic fails the benchmark")]

#[path = "../../pool/tests/integration/families/backlog.rs"]
mod backlog;
#[path = "../../pool/tests/integration/families/callers.rs"]
#[expect(dead_code, reason = "the tests use the rest")]
mod callers;
#[path = "../../pool/tests/integration/quotas/harness.rs"]
#[expect(dead_code, reason = "the tests use the rest")]
mod harness;

use std::process::ExitCode;
use std::time::{Duration, Instant};

use fermata_pool::time::Stamp;

/// The allocator of the binary.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const FEW: usize = 1_000;
const MANY: usize = 50_000;
const ROUNDS: usize = 5;
/// A delay up to this is accepted whatever its ratio.
const DELAY_ACCEPTED: Duration = Duration::from_millis(20);

fn time(run: &mut dyn FnMut()) -> Duration {
    let began = Instant::now();
    run();
    began.elapsed()
}

fn delays(tenants: usize) -> Vec<(&'static str, Duration)> {
    let mut cluster = backlog::waiting(tenants);
    let (state, calendar) = (&cluster.state, |at| Stamp::utc(at).boundaries);
    let preview = time(&mut || {
        let starts = state.dry_run_reset(&backlog::reset(), cluster.now, &calendar);
        starts.expect("a valid reset");
    });
    let mut delays = vec![("preview a reset", preview)];
    for (name, edit) in backlog::edits() {
        delays.push((name, backlog::largest_step(&mut cluster, &edit, time)));
    }
    delays
}

fn main() -> ExitCode {
    let rounds = Vec::from_iter((0..ROUNDS).map(|_| [FEW, MANY].map(delays)));
    println!(
        "{:28}{FEW:>10}{MANY:>10}  waiting tenants",
        "median of the longest delay"
    );
    let mut code = ExitCode::SUCCESS;
    for (row, (name, _)) in rounds[0][0].iter().enumerate() {
        let [few, many] = [0, 1].map(|size| {
            let mut delays = Vec::from_iter(rounds.iter().map(|round| round[size][row].1));
            delays.sort();
            delays[ROUNDS / 2]
        });
        let is_met = many <= DELAY_ACCEPTED.max(2 * few);
        println!(
            "{name:28}{few:>10.2?}{many:>10.2?}{}",
            if is_met { "" } else { "  missed" }
        );
        if !is_met {
            code = ExitCode::FAILURE;
        }
    }
    code
}
