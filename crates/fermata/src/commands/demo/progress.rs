//! Prints the demo's progress as text or JSON lines.
//!
//! On a terminal, the line for the current window is redrawn in place. Otherwise each window is
//! printed once, after it closes.

use std::io::IsTerminal;
use std::path::Path;

use fermata_audit::Report;
use serde::Serialize;

use super::recovery::{self, Recovery};
use super::{AMOUNT, JOBS, RATE, WINDOW_S};
use crate::error::CommandError;
use crate::output::printer::{Format, Printer, Tone, print};

const STARTS_PER_CELL: usize = 2;
const CLEAR_LINE: &str = "\r\u{1b}[K";

/// Variant and field names are part of the JSON output.
#[derive(Serialize)]
#[serde(tag = "what", rename_all = "snake_case")]
pub(super) enum Update<'a> {
    Opening {
        seed: u64,
    },
    #[serde(rename = "on_stage")]
    Ready {
        folder: &'a Path,
        nodes: Vec<String>,
        workers: &'a [&'a str],
    },
    /// A closed window.
    Window(&'a WindowStats),
    /// The second pool's window is full, and its last job is not confirmed.
    Starting {
        job: &'a str,
        count: u64,
    },
    Killed {
        node: u64,
    },
    NewLeader {
        node: u64,
        after_ms: u128,
        launch_after_ms: u128,
    },
    Refunded {
        job: &'a str,
        log: &'a str,
    },
    StartedAgain {
        job: &'a str,
        attempt: u32,
        count: u64,
        refused_next: bool,
    },
    Stopped {
        node: u64,
        index: u64,
    },
    RestartedFromSled {
        node: u64,
        after_ms: u128,
    },
    Restored {
        node: u64,
        count: u64,
    },
    Restarted {
        node: u64,
        after_ms: u128,
        entries: u64,
    },
    #[serde(rename = "handed_over")]
    LeadershipTransferred {
        from: u64,
        to: u64,
        after_ms: u128,
    },
    Done {
        jobs: usize,
        seconds: u64,
        memory_mib: Option<u64>,
    },
    Audit {
        #[serde(serialize_with = "as_findings")]
        report: &'a Report,
        recovery: &'a Recovery,
    },
    Kept {
        folder: &'a Path,
    },
}

/// Statistics for one rate window.
#[derive(Serialize)]
pub(super) struct WindowStats {
    pub(super) from_us: i64,
    pub(super) starts: usize,
    pub(super) running: usize,
    /// Peak concurrency within the window.
    pub(super) at_once_max: usize,
    pub(super) waiting: usize,
    pub(super) ended: usize,
    pub(super) leader: Option<u64>,
}

pub(super) struct Progress {
    printer: Printer,
    is_live: bool,
}

impl Progress {
    pub(super) fn new(printer: Printer) -> Self {
        Self {
            printer,
            is_live: printer.format == Format::Text && std::io::stdout().is_terminal(),
        }
    }

    pub(super) fn print(&mut self, update: &Update<'_>) -> Result<(), CommandError> {
        self.clear();
        self.printer
            .show_next(update, |printer| text(printer, update))
    }

    /// Ignores write errors, which do not affect the demo's result.
    pub(super) fn print_or_ignore(&mut self, update: &Update<'_>) {
        let _ = self.print(update);
    }

    pub(super) fn heading(&self) {
        if self.printer.format == Format::Text {
            let heading = format!(
                "{:<10}{:<22}{:>8}{:>9}{:>8}   {}",
                "WINDOW", "STARTS", "RUNNING", "WAITING", "DONE", "LEADER"
            );
            let heading = self.printer.paint(Tone::Strong, &heading);
            let _ = print(&format!("\n{heading}\n"));
        }
    }

    /// Redraws the current window if stdout is a terminal.
    pub(super) fn live(&mut self, line: &WindowStats) {
        if self.is_live {
            let open = window(self.printer, line, line.running, Tone::Busy);
            let _ = print(&format!("{CLEAR_LINE}{open}"));
        }
    }

    fn clear(&self) {
        if self.is_live {
            let _ = print(CLEAR_LINE);
        }
    }
}

fn window(printer: Printer, line: &WindowStats, at_once: usize, tone: Tone) -> String {
    let rate = usize::try_from(RATE).unwrap_or(usize::MAX);
    let filled = line.starts.min(rate).div_ceil(STARTS_PER_CELL);
    let cells = rate.div_ceil(STARTS_PER_CELL);
    let is_over = line.starts > rate;
    let bar = printer.paint(if is_over { Tone::Bad } else { tone }, &"█".repeat(filled));
    let rest = printer.paint(Tone::Faint, &"·".repeat(cells - filled));
    let leader = match line.leader {
        Some(node) => format!("node {node}"),
        None => printer.paint(Tone::Bad, "none"),
    };
    format!(
        "{:<10}{bar}{rest} {:>2}/{rate} {at_once:>7}{:>9}{:>8}   {leader}",
        time_of_day(line.from_us),
        line.starts,
        line.waiting,
        line.ended,
    )
}

fn text(printer: Printer, update: &Update<'_>) -> String {
    let bad = printer.paint(Tone::Bad, "✗");
    let good = printer.paint(Tone::Good, "✓");
    match update {
        Update::Opening { seed } => opening(printer, *seed),
        Update::Ready {
            folder: directory,
            nodes,
            workers,
        } => {
            // The first node starts as the leader, which the demo kills.
            let dashboard = nodes.last().map_or("", String::as_str);
            let nodes: Vec<String> = (1..)
                .zip(nodes)
                .map(|(id, url)| format!("{id} {url}"))
                .collect();
            format!(
                "  nodes    {}\n  workers  {}\n  data     {}\n\n  dashboard: {dashboard}/\n",
                nodes.join("   "),
                workers.join(", "),
                directory.display()
            )
        }
        Update::Window(line) => {
            let closed = window(printer, line, line.at_once_max, Tone::Good);
            format!("{closed}\n")
        }
        Update::Starting { job, count } => format!(
            "        · {}; job {job} is still starting\n",
            counts(*count)
        ),
        Update::Refunded { job, log } => format!("        {good} {job}: {log}\n"),
        Update::StartedAgain {
            job,
            attempt,
            count,
            refused_next,
        } => {
            let next = if *refused_next { "refuses" } else { "admits" };
            format!(
                "        {good} {job} ran as attempt {attempt}; {}, and {next} the next job\n",
                counts(*count)
            )
        }
        Update::Stopped { node, index } => format!(
            "        · stopped node {node}, which saved its recovery state to sled at log entry {index}\n"
        ),
        Update::RestartedFromSled { node, after_ms } => {
            format!("        {good} node {node} restarted from sled in {after_ms} ms\n")
        }
        Update::Restored { node, count } => {
            format!("        {good} on node {node}, {}\n", counts(*count))
        }
        Update::Killed { node } => {
            format!("        {bad} killed the leader, node {node}, with SIGKILL\n")
        }
        Update::NewLeader {
            node,
            after_ms,
            launch_after_ms: submit_after_ms,
        } => format!(
            "        {good} node {node} became leader after {after_ms} ms; the next submission \
             succeeded {submit_after_ms} ms after the kill\n"
        ),
        Update::Restarted {
            node,
            after_ms,
            entries,
        } => format!(
            "        {good} node {node} restarted and caught up in {after_ms} ms ({entries} \
             log entries)\n"
        ),
        Update::LeadershipTransferred { from, to, after_ms } => format!(
            "        {good} leadership transferred from node {from} to node {to} in \
             {after_ms} ms\n"
        ),
        Update::Done {
            jobs,
            seconds,
            memory_mib,
        } => {
            let memory = memory_mib.map_or_else(String::new, |mib| {
                format!("; peak memory of all six processes: {mib} MiB")
            });
            format!("\n{jobs} jobs finished in {seconds} s{memory}\n")
        }
        Update::Audit { report, recovery } => audit(printer, report, recovery),
        Update::Kept { folder: directory } => format!("kept: {}\n", directory.display()),
    }
}

fn counts(count: u64) -> String {
    format!("{} counts {count} of {}", recovery::WINDOW, recovery::RATE)
}

fn opening(printer: Printer, seed: u64) -> String {
    let title = printer.paint(Tone::Strong, "fermata demo");
    format!(
        "{title}: three conductors, two workers, {JOBS} jobs in one pool (seed {seed})\nLimits: \
         {AMOUNT} concurrent jobs and {RATE} starts per {WINDOW_S} s window. The leader is \
         killed mid-window,\nwhile a job of a second pool is starting.\n\n"
    )
}

fn audit(printer: Printer, report: &Report, recovery: &Recovery) -> String {
    let lead = "Audit of the workers' and clients' own records:";
    let mut text = format!("\n{}\n", printer.paint(Tone::Strong, lead));
    let mut lines = Vec::from_iter(report.to_string().lines().map(str::to_owned));
    let verdict = lines.pop().filter(|_| recovery.holds());
    for (claim, holds) in recovery.checks() {
        lines.push(format!("{:<8}{claim}", if holds { "ok" } else { "FAILED" }));
    }
    lines.push(verdict.unwrap_or_else(|| "the audit FAILED".to_owned()));
    for line in &lines {
        let tone = match line.split_whitespace().next() {
            Some("ok") => Tone::Good,
            Some("FAILED") => Tone::Bad,
            _ if line == "the audit passed" => Tone::Good,
            _ if line.starts_with("the audit") => Tone::Bad,
            _ => Tone::Plain,
        };
        text.push_str("  ");
        text.push_str(&printer.paint(tone, line));
        text.push('\n');
    }
    text
}

fn as_findings<S: serde::Serializer>(report: &&Report, serializer: S) -> Result<S::Ok, S::Error> {
    #[derive(Serialize)]
    struct Findings {
        holds: bool,
        launches: u64,
        accepted: u64,
        begins: u64,
        ends: u64,
        at_once_max: Option<u64>,
        in_window_max: Option<u64>,
        violations: Vec<String>,
    }
    let pool = report.pools.values().next();
    let findings = Findings {
        holds: report.holds(),
        launches: report.counts.submissions,
        accepted: report.counts.accepted,
        begins: report.counts.begins,
        ends: report.counts.ends,
        at_once_max: pool.map(|pool| pool.at_once_max),
        in_window_max: pool.map(|pool| pool.in_window_max),
        violations: report.violations.iter().map(|it| it.what.clone()).collect(),
    };
    findings.serialize(serializer)
}

/// Formats in UTC, which the windows are aligned to.
fn time_of_day(at_us: i64) -> String {
    let second = at_us.div_euclid(1_000_000).rem_euclid(86_400);
    let (hours, minutes, seconds) = (second / 3_600, second / 60 % 60, second % 60);
    format!("{hours:02}:{minutes:02}:{seconds:02}")
}
