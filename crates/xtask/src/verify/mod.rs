//! Builds the workspace once and runs the selected groups of checks.
//!
//! A failure does not stop the run. Ignored tests run in the `tools` and `root` groups. The last line
//! is `N passed, N failed`: tests and doc tests count individually, any other check as one.

mod build;
mod changes;
mod counts;
mod environment;
mod groups;
mod job;
mod plan;
mod process;
mod scheduler;
mod selection;
mod test_lists;
mod times;

use std::io;
use std::path::Path;
use std::time::{Duration, Instant};

use build::Build;
use counts::Counts;
pub(crate) use groups::Group;
pub(crate) use selection::Selection;
use times::Times;

use crate::{cargo, tidy};

const SLOW_TEST_TIME: Duration = Duration::from_secs(30);

/// The results so far.
#[derive(Default)]
struct Report {
    counts: Counts,
    failures: Vec<String>,
    times: Times,
    /// Whether every test that passes gets a line, as when tests are selected by name.
    lists_tests: bool,
}

impl Report {
    fn record(&mut self, name: &str, started: Instant, cpu: Option<Duration>, counts: Counts) {
        let status = if counts.failed == 0 { "PASS" } else { "FAIL" };
        let cpu = cpu.map_or_default(|cpu| format!(", {:.1}s CPU", cpu.as_secs_f64()));
        let elapsed = started.elapsed().as_secs_f64();
        println!("{status} [{elapsed:7.2}s{cpu}] {name}");
        self.counts.passed += counts.passed;
        self.counts.failed += counts.failed;
        if counts.failed > 0 {
            self.failures.push(name.to_owned());
        }
    }

    /// There are too many tests to list, so one that passes is named only if it is slow.
    fn record_test(&mut self, name: &str, started: Instant, cpu: Duration, counts: Counts) {
        if self.lists_tests || counts.failed > 0 || started.elapsed() >= SLOW_TEST_TIME {
            self.record(name, started, Some(cpu), counts);
        } else {
            self.counts.passed += counts.passed;
        }
    }
}

pub(crate) fn run(root: &Path, selection: &Selection) -> bool {
    let started = Instant::now();
    let mut report = Report {
        lists_tests: !selection.names.is_empty(),
        ..Report::default()
    };
    if let Err(error) = run_groups(root, selection, &mut report) {
        report.record(
            &format!("stopped early: {error}"),
            started,
            None,
            Counts::one(false),
        );
    }
    println!("== finished after {} s", started.elapsed().as_secs());
    report.times.print();
    let omitted: Vec<_> = Group::ALL
        .iter()
        .filter(|group| !selection.groups.contains(group))
        .collect();
    if !omitted.is_empty() && selection.names.is_empty() {
        println!("Groups not run:");
        omitted.iter().for_each(|group| group.print());
        println!("Run some with `cargo xtask verify --only GROUP...`, or all with `--full`.");
    }
    for name in &report.failures {
        println!("FAILED: {name}");
    }
    println!(
        "{} passed, {} failed",
        report.counts.passed, report.counts.failed
    );
    report.failures.is_empty()
}

fn run_groups(root: &Path, selection: &Selection, report: &mut Report) -> io::Result<()> {
    let groups = &selection.groups;
    // These two take seconds, so they report before the build.
    if groups.contains(&Group::Format) {
        let started = Instant::now();
        let status = cargo(root, &["fmt", "--all", "--", "--check"]).status()?;
        report.record("format", started, None, Counts::one(status.success()));
    }
    if groups.contains(&Group::Tidy) {
        let started = Instant::now();
        report.record("tidy", started, None, Counts::one(tidy::verify(root)));
    }
    let build = if groups.iter().any(|group| group.needs_build()) {
        Build::run(root, groups)?
    } else {
        Build::default()
    };
    let stages = plan::stages(root, selection, &build)?;
    process::catch_interrupts();
    stages
        .into_iter()
        .try_for_each(|jobs| scheduler::run(jobs, report))
}
