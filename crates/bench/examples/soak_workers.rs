//! Runs 10,000 jobs on eight workers while workers are killed or paused and leaders are killed. Run
//! it with `scripts/bench/soak`.

#![expect(clippy::expect_used, reason = "a failed step ends the run")]

use std::process::ExitCode;

use fermata_e2e::{SoakOptions, soak};

#[tokio::main]
async fn main() -> ExitCode {
    let mut arguments = std::env::args().skip(1);
    let jobs = arguments.next().unwrap_or_else(|| "10000".to_owned());
    let jobs = jobs.parse().expect("a number of jobs");
    let seed = arguments.next().map(|text| text.parse());
    let seed = seed.unwrap_or_else(|| Ok(rand::random()));
    let seed = seed.expect("a seed");
    println!("REPRODUCE WITH: scripts/bench/soak {jobs} {seed}");
    let options = SoakOptions {
        jobs,
        workers: 8,
        max_jobs: 10,
        amount: 40,
        seed,
    };
    let report = soak(options).await;
    println!("{report}");
    let holds = report.audit.holds()
        && report.leftover_processes.is_empty()
        && report.active_afterwards == options.amount
        && report.succeeded + report.lost == jobs as u64;
    for left in &report.leftover_processes {
        println!("leftover process: {left}");
    }
    if holds {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}
