//! Runs one check as a child process and judges its result.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::process::{Child, Command, ExitStatus};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use super::counts::Counts;
use super::groups::Group;
use super::process;

/// Time for a script to clean up between SIGTERM and SIGKILL.
const GRACE_PERIOD: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// Only the end of a longer output is kept.
const OUTPUT_BYTES_MAX: u64 = 1 << 20;

pub(super) struct Job {
    pub(super) name: String,
    pub(super) group: Group,
    pub(super) command: Command,
    pub(super) kind: Kind,
    pub(super) load: Load,
    pub(super) timeout: Duration,
}

pub(super) struct Outcome {
    pub(super) counts: Counts,
    /// Empty unless the job has failed.
    pub(super) output: String,
    pub(super) cpu: Duration,
}

/// How a job's output is used. Captured output is printed on failure.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Kind {
    /// Must report that exactly one test passed.
    Test,
    /// Must report at least one passed test and no ignored ones.
    Suite,
    /// Only the exit status counts.
    Check,
    /// A long check whose output is shown as it runs.
    Streamed,
}

/// How a job shares the machine. Jobs start in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Load {
    /// Compares timings or needs every core, so only background jobs run beside it.
    Exclusive,
    /// Keeps a core busy or has tight deadlines.
    Busy,
    /// Mostly waits for timers.
    Light,
    /// A background job that locks cargo's build directory, so a second one would only wait.
    Cargo,
    /// Has no deadlines, so it runs at idle priority.
    Background,
}

impl Load {
    pub(super) fn is_background(self) -> bool {
        matches!(self, Self::Cargo | Self::Background)
    }
}

impl Job {
    /// `has_foreground` says whether jobs of normal priority are running. They can take all the
    /// CPU time, so the timeout of a background job counts from the end of the last one.
    pub(super) fn run(&mut self, has_foreground: &AtomicBool) -> Outcome {
        self.execute(has_foreground)
            .unwrap_or_else(|error| Outcome {
                counts: Counts::one(false),
                output: format!(
                    "cannot run {}: {error}",
                    self.command.get_program().display()
                ),
                cpu: Duration::ZERO,
            })
    }

    fn execute(&mut self, has_foreground: &AtomicBool) -> io::Result<Outcome> {
        // A pipe would stay open for as long as any descendant lives.
        let mut log = tempfile::tempfile()?;
        if self.kind != Kind::Streamed {
            self.command
                .stdout(log.try_clone()?)
                .stderr(log.try_clone()?);
        }
        process::isolate(&mut self.command);
        if self.load.is_background() {
            process::set_idle_priority(&mut self.command);
        }
        let child = self.command.spawn()?;
        let mut ended = None;
        if self.load.is_background() {
            let has_its_turn = || !has_foreground.load(Ordering::Relaxed);
            ended = wait(&child, Duration::MAX, || {
                has_its_turn() || process::is_interrupted()
            })?;
        }
        if ended.is_none() {
            ended = wait(&child, self.timeout, process::is_interrupted)?;
        }
        let status = ended.map(|(status, _)| status);
        if ended.is_none() {
            process::signal_group(&child, libc::SIGTERM);
            ended = wait(&child, GRACE_PERIOD, || false)?;
        }
        // Leftover nodes would slow down every later test.
        process::signal_group(&child, libc::SIGKILL);
        if ended.is_none() {
            ended = wait(&child, Duration::MAX, || false)?;
        }
        let reason = match status {
            Some(status) => status.to_string(),
            None if process::is_interrupted() => "interrupted".to_owned(),
            None => format!("timed out after {:?}", self.timeout),
        };
        let success = status.is_some_and(|status| status.success());
        let mut output = format!("{}\n{reason}", tail(&mut log)?);
        let counts = self.kind.judge(success, &output);
        if counts.failed == 0 {
            output.clear();
        }
        let cpu = ended.map_or(Duration::ZERO, |(_, cpu)| cpu);
        Ok(Outcome {
            counts,
            output,
            cpu,
        })
    }
}

impl Kind {
    fn judge(self, success: bool, output: &str) -> Counts {
        let mut counts = Counts::default();
        match self {
            Self::Check | Self::Streamed => Counts::one(success),
            Self::Test => {
                // Earlier summaries come from tests that run themselves as a child process.
                let summary = output
                    .lines()
                    .rfind(|line| line.starts_with("test result: "));
                counts.add_line(summary.unwrap_or_default());
                Counts::one(success && counts == Counts::one(true))
            }
            Self::Suite => {
                output.lines().for_each(|line| counts.add_line(line));
                counts.failed += counts.skipped;
                if !success || counts.passed == 0 {
                    counts.failed = counts.failed.max(1);
                }
                counts
            }
        }
    }
}

/// Returns `None` if the child still runs at the timeout or on cancellation.
#[expect(clippy::disallowed_methods, reason = "std has no wait with a timeout")]
fn wait(
    child: &Child,
    timeout: Duration,
    is_cancelled: impl Fn() -> bool,
) -> io::Result<Option<(ExitStatus, Duration)>> {
    let started = Instant::now();
    loop {
        let ended = process::reap(child)?;
        if ended.is_some() || started.elapsed() >= timeout || is_cancelled() {
            return Ok(ended);
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

fn tail(log: &mut File) -> io::Result<String> {
    let start = log.metadata()?.len().saturating_sub(OUTPUT_BYTES_MAX);
    log.seek(SeekFrom::Start(start))?;
    let mut bytes = Vec::new();
    log.take(OUTPUT_BYTES_MAX).read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn job(kind: Kind, script: &str, timeout_s: u64) -> Job {
        let mut command = Command::new("sh");
        command.args(["-c", script]);
        Job {
            name: String::new(),
            group: Group::Tests,
            command,
            kind,
            load: Load::Light,
            timeout: Duration::from_secs(timeout_s),
        }
    }

    fn run(kind: Kind, script: &str, timeout_s: u64) -> Outcome {
        job(kind, script, timeout_s).run(&AtomicBool::new(true))
    }

    #[test]
    fn a_background_job_times_out_only_after_the_foreground_jobs() {
        for (has_foreground, script, passes) in
            [(true, "sleep 0.1", true), (false, "sleep 600", false)]
        {
            let mut job = job(Kind::Check, script, 0);
            job.load = Load::Background;
            let outcome = job.run(&AtomicBool::new(has_foreground));
            assert_eq!(outcome.counts, Counts::one(passes), "{script}");
        }
    }

    #[test]
    fn a_test_passes_only_if_it_ran() {
        for kind in [Kind::Test, Kind::Suite] {
            for (script, failed) in [
                ("echo 'test result: ok. 1 passed; 0 failed'", 0),
                ("echo 'test result: ok. 1 passed; 0 failed'; exit 1", 1),
                ("echo 'test result: ok. 1 passed; 1 ignored'", 1),
                ("echo 'test result: ok. 0 passed; 3 filtered out'", 1),
                ("true", 1),
            ] {
                assert_eq!(run(kind, script, 600).counts.failed, failed, "{script}");
            }
        }
    }

    #[test]
    fn a_failure_shows_both_streams() {
        let Outcome { counts, output, .. } =
            run(Kind::Check, "echo out; echo err >&2; exit 3", 600);
        assert_eq!(counts, Counts::one(false));
        assert_eq!(output, "out\nerr\n\nexit status: 3");
    }

    #[test]
    fn cpu_time_includes_that_of_descendants() {
        let script = "(ulimit -t 1; while :; do :; done); true";
        assert!(run(Kind::Check, script, 600).cpu >= Duration::from_millis(900));
    }

    #[test]
    fn a_hanging_job_times_out() {
        let Outcome { counts, output, .. } = run(Kind::Check, "sleep 600", 0);
        assert_eq!(counts, Counts::one(false));
        assert!(output.contains("timed out"), "{output}");
    }
}
