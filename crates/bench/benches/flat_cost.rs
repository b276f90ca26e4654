//! Times the operations of the `complexity::backlog` test in a small and a large cluster.
//!
//! `scripts/bench/pool` supplies criterion's output directory. The benchmark then prints the
//! ratios, and fails if one exceeds [`RATIO_MAX`]. The ratios include CPU cache effects, so they
//! vary between machines.

#[path = "../../pool/tests/integration/complexity/workload.rs"]
mod workload;

use criterion::Criterion;
use std::path::Path;
use std::process::ExitCode;
use std::time::{Duration, Instant};
use workload::{Cluster, LARGE, OPERATIONS, SMALL, Size};

/// Maximum slowdown in the large cluster.
const RATIO_MAX: f64 = 4.0;

fn measure(criterion: &mut Criterion, name: &str, size: Size) {
    let mut cluster = Cluster::new(size);
    let mut group = criterion.benchmark_group(name);
    for it in &OPERATIONS {
        group.bench_function(it.name, |bencher| {
            bencher.iter_custom(|times| {
                let timed = |work: &mut dyn FnMut()| {
                    let begun = Instant::now();
                    work();
                    begun.elapsed()
                };
                (0..times).map(|_| it.run(&mut cluster, timed)).sum()
            });
        });
    }
    group.finish();
}

/// Reads criterion's median, in nanoseconds.
fn median(directory: &Path, size: &str, name: &str) -> Option<f64> {
    let file = directory.join(size).join(name).join("new/estimates.json");
    let text = std::fs::read_to_string(file).ok()?;
    let estimates: serde_json::Value = serde_json::from_str(&text).ok()?;
    estimates["median"]["point_estimate"].as_f64()
}

/// Prints the ratios and returns whether all are acceptable.
fn compare(directory: &Path) -> bool {
    let mut passed = true;
    println!(
        "\n{:<46} {:>10} {:>10} {:>6}",
        "", "small ns", "large ns", "ratio"
    );
    for it in &OPERATIONS {
        let small = median(directory, "small", it.name);
        let large = median(directory, "large", it.name);
        let (Some(small), Some(large)) = (small, large) else {
            println!("{:<46} was not measured", it.name);
            passed = false;
            continue;
        };
        let ratio = large / small;
        let note = if ratio > RATIO_MAX { "  too high" } else { "" };
        println!(
            "{:<46} {small:>10.0} {large:>10.0} {ratio:>6.2}{note}",
            it.name
        );
        passed &= ratio <= RATIO_MAX;
    }
    passed
}

fn main() -> ExitCode {
    let mut criterion = Criterion::default()
        .warm_up_time(Duration::from_millis(200))
        .measurement_time(Duration::from_secs(1))
        .sample_size(30)
        .configure_from_args();
    measure(&mut criterion, "small", SMALL);
    measure(&mut criterion, "large", LARGE);
    match std::env::var_os("CRITERION_HOME") {
        Some(directory) if !compare(Path::new(&directory)) => ExitCode::FAILURE,
        _ => ExitCode::SUCCESS,
    }
}
