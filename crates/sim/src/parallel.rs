//! Runs seeds in parallel, each in its own process so that no state leaks between them.

use crate::coverage::Coverage;
use crate::scenario::Scenario;
use std::ops::Range;
use std::process::{Command, ExitCode, Output};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;

/// Fewer runs of the `faults` scenario may by chance exercise too little.
const COVERAGE_RUNS_MIN: u64 = 7;

/// Parses `A..B`.
pub(crate) fn range(text: &str) -> Result<Range<u64>, String> {
    let parts = text.split_once("..");
    let numbers = parts.map(|(from, to)| (from.parse(), to.parse()));
    match numbers {
        Some((Ok(from), Ok(to))) if from < to => Ok(from..to),
        _ => Err(format!(
            "expected A..B with A less than B, such as 1..51; got {text:?}"
        )),
    }
}

/// Runs one seed per processor at a time. Fails if a seed fails, or if one of the first `twice`
/// seeds gives different output when repeated.
pub(crate) fn run(scenario: Scenario, seeds: &Range<u64>, twice: u64) -> ExitCode {
    let Ok(binary) = std::env::current_exe() else {
        eprintln!("fermata-sim: cannot find the path of this binary");
        return ExitCode::from(2);
    };
    let next = AtomicU64::new(seeds.start);
    let failed = Mutex::new(Vec::new());
    let coverage = Mutex::new(Coverage::default());
    let parallelism = thread::available_parallelism().map_or(1, usize::from);
    thread::scope(|scope| {
        for _ in 0..parallelism {
            scope.spawn(|| {
                loop {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if seed >= seeds.end {
                        return;
                    }
                    let run = || {
                        let mut command = Command::new(&binary);
                        command.args(["--scenario", scenario.name()]);
                        command.args(["--seed", &seed.to_string()]).output()
                    };
                    let first = run();
                    if let (Ok(output), Ok(mut coverage)) = (&first, coverage.lock()) {
                        coverage.add_output(&String::from_utf8_lossy(&output.stdout));
                    }
                    let same = seed - seeds.start >= twice || is_same(&first, &run());
                    if !same {
                        println!("seed {seed}: not deterministic: two runs differ");
                    }
                    if (!report(seed, first) || !same)
                        && let Ok(mut failed) = failed.lock()
                    {
                        failed.push(seed);
                    }
                }
            });
        }
    });
    let failed = failed.into_inner().unwrap_or_default();
    let ran = seeds.end - seeds.start;
    let repeated = twice.min(ran);
    println!(
        "{ran} seeds ran, {repeated} of them twice; {} failed",
        failed.len()
    );
    for seed in &failed {
        println!("reproduce with: {}", scenario.command(*seed));
    }
    let is_covered = has_coverage(scenario, ran, coverage.into_inner().unwrap_or_default());
    if failed.is_empty() && is_covered {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}

/// Prints what the runs exercised too rarely. Returns whether there is nothing to print.
fn has_coverage(scenario: Scenario, runs: u64, coverage: Coverage) -> bool {
    let is_expected = match scenario {
        Scenario::Quotas => true,
        _ => scenario.has_quotas() && runs >= COVERAGE_RUNS_MIN,
    };
    let shortfalls = coverage.shortfalls(runs).filter(|_| is_expected);
    let shortfalls: Vec<String> = shortfalls.collect();
    for shortfall in &shortfalls {
        println!("{shortfall}");
    }
    shortfalls.is_empty()
}

/// Whether two runs printed the same output, which includes the trace hash.
fn is_same(one: &std::io::Result<Output>, other: &std::io::Result<Output>) -> bool {
    match (one, other) {
        (Ok(one), Ok(other)) => one.stdout == other.stdout,
        _ => false,
    }
}

/// Prints a seed's output in one piece. Returns whether it passed.
fn report(seed: u64, output: std::io::Result<Output>) -> bool {
    match output {
        Ok(output) => {
            let (out, err) = (
                String::from_utf8_lossy(&output.stdout),
                String::from_utf8_lossy(&output.stderr),
            );
            if output.status.success() {
                print!("{out}");
            } else {
                print!("{out}{err}");
            }
            output.status.success()
        }
        Err(error) => {
            println!("seed {seed} could not be run: {error}");
            false
        }
    }
}
