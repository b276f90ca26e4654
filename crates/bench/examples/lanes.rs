//! Times a start with few and with many waiting lanes, and plain jobs with and without lanes.
//!
//! Run with `scripts/bench/pool lanes`.

#[path = "../../pool/tests/integration/complexity/lane_workload.rs"]
mod workload;

use std::process::ExitCode;
use std::time::Instant;

use fermata_pool::format::FORMAT_LATEST;
use workload::{LAYOUTS, Lanes, Layout};

const RATIO_MAX: f64 = 3.0;
const PLAIN_RATIO_MIN: f64 = 0.95;
const FORMAT_BEFORE_LANES: u32 = 5;
const ROUNDS: usize = 15;
const CYCLES: u32 = 1_000;

/// The median microseconds per job of two states, which take turns so that noise hits both.
fn compare(mut states: [Lanes; 2]) -> [f64; 2] {
    let mut times = [Vec::new(), Vec::new()];
    for _ in 0..ROUNDS {
        for (state, times) in states.iter_mut().zip(&mut times) {
            let began = Instant::now();
            (0..CYCLES).for_each(|_| state.cycle());
            times.push(began.elapsed().as_secs_f64() * 1e6 / f64::from(CYCLES));
        }
    }
    assert!(
        states
            .iter()
            .all(|state| state.state.job_counts().queued > 0)
    );
    times.map(|mut times| {
        times.sort_by(f64::total_cmp);
        times[ROUNDS / 2]
    })
}

fn main() -> ExitCode {
    let mut passes = true;
    println!("| A job's launch, start and completion | 100 lanes | 100,000 lanes | Ratio |");
    for (layout, name) in LAYOUTS {
        let [few, many] = compare([100, 100_000].map(|it| Lanes::new(FORMAT_LATEST, layout, it)));
        println!(
            "| {name} | {few:.1} µs | {many:.1} µs | {:.2} |",
            many / few
        );
        passes &= many / few <= RATIO_MAX;
    }
    let formats = [FORMAT_BEFORE_LANES, FORMAT_LATEST];
    let [before, after] = compare(formats.map(|it| Lanes::new(it, Layout::Plain, 1_000)));
    let ratio = before / after;
    println!(
        "Plain jobs: {before:.2} µs on format 5, {after:.2} µs now, {ratio:.2} of the throughput"
    );
    if passes && ratio >= PLAIN_RATIO_MIN {
        ExitCode::SUCCESS
    } else {
        eprintln!("a ratio is above {RATIO_MAX}, or plain jobs are below {PLAIN_RATIO_MIN}");
        ExitCode::FAILURE
    }
}
