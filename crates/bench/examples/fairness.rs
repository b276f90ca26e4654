//! Replays an hour of a mixed workload in each window style, and fails if it misses a target.
//!
//! Time is virtual, so the figures are the same on every machine. `docs/development/benchmarks.md` has the
//! method.

#![expect(clippy::expect_used, reason = "a panic fails the benchmark")]

#[path = "../../pool/tests/integration/families/callers.rs"]
mod callers;
#[path = "../../pool/tests/integration/fairness/driver.rs"]
#[expect(dead_code, reason = "the tests use the rest")]
mod driver;
#[path = "../../pool/tests/integration/quotas/harness.rs"]
#[expect(dead_code, reason = "the tests use the rest")]
mod harness;
#[path = "../../pool/tests/integration/fairness/mixed.rs"]
mod mixed;
#[path = "../../pool/tests/integration/families/targets.rs"]
mod targets;
#[path = "../../pool/tests/integration/fairness/work.rs"]
#[expect(dead_code, reason = "the tests use the rest")]
mod work;

use std::process::ExitCode;

const MINUTES: i64 = 60;

fn main() -> ExitCode {
    let mut code = ExitCode::SUCCESS;
    for style in work::STYLES {
        let figures = mixed::replay(style, MINUTES);
        println!("{style:?}: {figures}");
        if !figures.meet_targets() {
            eprintln!("{style:?} missed a target");
            code = ExitCode::FAILURE;
        }
    }
    for figure in targets::measure(120) {
        println!("{figure}");
        if !figure.is_met() {
            eprintln!("missed a target: {figure}");
            code = ExitCode::FAILURE;
        }
    }
    code
}
