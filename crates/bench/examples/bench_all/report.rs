//! Formats the results as Markdown.

use std::fmt;
use std::process::Command;

use crate::driver::{node_package_version, python_interpreter, python_package_version};
use crate::latency::Curve;
use crate::options::Options;
use crate::rows::{Comparison, Target};
use crate::sample::{Sample, Spread};

const COMPARISON_COLUMNS: &[&str] = &["Row", "fermata", "Peer", "Ratio", "Target", "Met"];
const LATENCY_COLUMNS: &[&str] = &[
    "Offered per second",
    "fermata p50 ms",
    "fermata p99 ms",
    "etcd p50 ms",
    "etcd p99 ms",
];

pub(crate) struct Report {
    header: String,
    comparisons: Vec<Vec<String>>,
    latencies: Vec<Vec<String>>,
    notes: Vec<String>,
}

impl Report {
    pub(crate) fn new(options: &Options) -> Self {
        let Options {
            rounds,
            seconds,
            jobs,
            kills,
            ..
        } = options;
        let header = format!(
            "{}\n{}\nRounds: {rounds}, of {seconds} s or {kills} kills. Backlog: {} jobs. \
             Cells show the median (minimum to maximum).",
            machine(),
            versions(),
            integer(*jobs as f64),
        );
        Self {
            header,
            comparisons: Vec::new(),
            latencies: Vec::new(),
            notes: Vec::new(),
        }
    }

    pub(crate) fn add_note(&mut self, note: String) {
        self.notes.push(note);
    }

    /// Takes the rounds of fermata and those of the peer.
    pub(crate) fn add_comparison(&mut self, comparison: &Comparison, samples: &[Vec<Sample>; 2]) {
        let [own, theirs] = samples;
        let (title, peer) = (&comparison.title, comparison.peer.peer_name());
        self.add_notes(title, "fermata", own);
        self.add_notes(title, peer, theirs);
        for (metric, unit) in comparison.metrics.iter().enumerate() {
            let cell = |samples| spread(Spread::of_metric(samples, metric), number);
            let mut cells = vec![format!("{title}, {unit}"), cell(own)];
            if metric < theirs[0].values.len() {
                let rounds = own.iter().zip(theirs);
                let ratio = Spread::of(rounds.map(|(a, b)| a.values[metric] / b.values[metric]));
                cells.push(format!("{peer}: {}", cell(theirs)));
                cells.push(spread(ratio, |ratio| format!("{ratio:.2}")));
                if let Some(target) = comparison.targets.get(metric) {
                    let (target, is_met) = match target {
                        Target::AtLeast(min) => (format!("≥ {min}"), ratio.median >= *min),
                        Target::AtMost(max) => (format!("≤ {max}"), ratio.median <= *max),
                    };
                    // A peer that achieved nothing is a failed measurement.
                    let is_met = is_met && ratio.max.is_finite();
                    cells.extend([target, if is_met { "yes" } else { "no" }.to_owned()]);
                }
            }
            cells.resize(COMPARISON_COLUMNS.len(), String::new());
            self.comparisons.push(cells);
        }
    }

    pub(crate) fn add_latencies(&mut self, curves: &[Curve]) {
        let longest = curves
            .iter()
            .map(|curve| &curve.points)
            .max_by_key(|points| points.len());
        for (index, point) in longest.into_iter().flatten().enumerate() {
            let mut cells = vec![integer(f64::from(point.per_second))];
            for curve in curves {
                cells.extend(match curve.points.get(index) {
                    Some(point) => [point.p50_ms, point.p99_ms].map(|ms| format!("{ms:.1}")),
                    None => ["saturated".to_owned(), String::new()],
                });
            }
            self.latencies.push(cells);
        }
    }

    fn add_notes(&mut self, title: &str, system: &str, samples: &[Sample]) {
        for (round, sample) in (1..).zip(samples) {
            for note in &sample.notes {
                self.add_note(format!("{title}, round {round}, {system}: {note}"));
            }
        }
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}\n", self.header)?;
        table(f, COMPARISON_COLUMNS, &self.comparisons)?;
        table(f, LATENCY_COLUMNS, &self.latencies)?;
        if self.notes.is_empty() {
            writeln!(f, "No errors or unplanned elections.")?;
        }
        self.notes
            .iter()
            .try_for_each(|note| writeln!(f, "- {note}"))
    }
}

fn table(f: &mut fmt::Formatter<'_>, columns: &[&str], rows: &[Vec<String>]) -> fmt::Result {
    if rows.is_empty() {
        return Ok(());
    }
    writeln!(f, "| {} |", columns.join(" | "))?;
    writeln!(f, "|{}", "---|".repeat(columns.len()))?;
    for row in rows {
        writeln!(f, "| {} |", row.join(" | "))?;
    }
    writeln!(f)
}

fn spread(spread: Spread, number: fn(f64) -> String) -> String {
    let [median, min, max] = [spread.median, spread.min, spread.max].map(number);
    format!("{median} ({min} to {max})")
}

/// Keeps the decimals that matter in small values, such as latencies.
fn number(value: f64) -> String {
    if value >= 100.0 || value.fract() == 0.0 {
        integer(value)
    } else {
        format!("{value:.*}", if value < 10.0 { 2 } else { 1 })
    }
}

/// Rounds, and separates thousands with commas.
fn integer(value: f64) -> String {
    let mut text = format!("{value:.0}");
    for end in (1..text.len().saturating_sub(2)).rev().step_by(3) {
        text.insert(end, ',');
    }
    text
}

fn machine() -> String {
    let cpuinfo = std::fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
    let model = cpuinfo
        .lines()
        .find_map(|line| line.strip_prefix("model name")?.split_once(": "));
    let model = model.map_or("unknown model", |(_, model)| model);
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    format!(
        "CPU: {model}, {cores} cores. Load average at the start: {}.",
        fermata_e2e::load_average()
    )
}

fn versions() -> String {
    let versions = [
        ("etcd", version_of("etcd", "Version: ")),
        ("Redis", version_of("redis-server", "v=")),
        ("Node", version_of("node", "v")),
        ("BullMQ", node_package_version("bullmq")),
        (
            "rate-limiter-flexible",
            node_package_version("rate-limiter-flexible"),
        ),
        ("redis-semaphore", node_package_version("redis-semaphore")),
        ("ioredis", node_package_version("ioredis")),
        ("Python", version_of(&python_interpreter(), "Python ")),
        ("limits", python_package_version("limits")),
        ("Celery", python_package_version("celery")),
        ("Dramatiq", python_package_version("dramatiq")),
    ];
    let versions = versions
        .map(|(name, version)| format!("{name} {}", version.as_deref().unwrap_or("not installed")));
    format!("Peers: {}.", versions.join(", "))
}

/// The word that follows `prefix` in the output of `--version`.
fn version_of(program: &str, prefix: &str) -> Option<String> {
    let output = Command::new(program).arg("--version").output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    Some(
        text.split_once(prefix)?
            .1
            .split_whitespace()
            .next()?
            .to_owned(),
    )
}
