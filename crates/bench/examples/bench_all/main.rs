//! Compares fermata with etcd, libraries on Redis and the released binary.
//!
//! Run it with `scripts/bench/all`, which validates the arguments and describes the method.

#![expect(
    clippy::expect_used,
    reason = "a benchmark that cannot continue panics"
)]

mod client;
mod closed_loop;
mod connection;
mod contenders;
mod driver;
mod etcd;
mod failover;
mod fermata;
mod flood;
mod frozen;
mod latency;
mod load;
mod open_loop;
mod options;
mod plot;
mod report;
mod restart;
mod rows;
mod sample;

use std::fs::File;
use std::io::{Write, stderr, stdout};
use std::os::fd::AsFd;

use clap::Parser;
use tokio::task::LocalSet;

use crate::options::{Options, Row};
use crate::report::Report;
use crate::rows::Comparison;
use crate::sample::Sample;

// One thread leaves the servers as much CPU as possible.
#[tokio::main(flavor = "current_thread")]
async fn main() {
    let options = Options::parse();
    // The test harness prints progress to stdout, which is reserved for the report here.
    let mut output = File::from(
        stdout()
            .as_fd()
            .try_clone_to_owned()
            .expect("stdout is open"),
    );
    rustix::stdio::dup2_stdout(stderr()).expect("stderr is open");
    let report = LocalSet::new().run_until(Box::pin(run(&options))).await;
    write!(output, "{report}").expect("stdout is writable");
}

async fn run(options: &Options) -> Report {
    let mut report = Report::new(options);
    let mut rows = options.rows.clone();
    rows.sort_unstable();
    rows.dedup();
    for row in rows {
        for comparison in row.comparisons() {
            let samples = measure(&comparison, options).await;
            report.add_comparison(&comparison, &samples);
        }
        if row == Row::Latency {
            let curves = latency::sweep(options, |note| report.add_note(note)).await;
            report.add_latencies(&curves);
            if let Some(path) = &options.plot
                && let Err(error) = plot::write(path, &curves)
            {
                report.add_note(format!("cannot write {}: {error}", path.display()));
            }
        }
    }
    report
}

/// Returns the samples by round: first fermata's, then the peer's.
async fn measure(comparison: &Comparison, options: &Options) -> [Vec<Sample>; 2] {
    let workloads = [comparison.subject, comparison.peer];
    let systems = ["fermata", comparison.peer.peer_name()];
    let mut samples = [Vec::new(), Vec::new()];
    let mut order = [1, 0];
    for round in 1..=options.rounds {
        for index in order {
            let sample = Box::pin(workloads[index].measure(options)).await;
            let (title, system) = (&comparison.title, systems[index]);
            eprintln!("{title}, round {round}, {system}: {sample}");
            samples[index].push(sample);
        }
        order.reverse();
    }
    samples
}
