//! Fails a run in which a host spins without letting simulated time pass.

use crate::scenario::Scenario;
use rustix::time::{ClockId, clock_gettime};
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::Duration;

/// The CPU time allowed for one step, which simulates a millisecond. Real time would fail a run
/// that only waits for a core.
const STEP_MAX: Duration = Duration::from_secs(10);
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The size of a main thread's stack.
const STACK_BYTES: usize = 8 << 20;

/// Runs `run` on a thread, and fails if its step counter stops advancing.
pub(crate) fn watch(
    scenario: Scenario,
    seed: u64,
    run: impl FnOnce(&AtomicU64) -> ExitCode + Send + 'static,
) -> ExitCode {
    let steps = Arc::<AtomicU64>::default();
    let watched = Arc::clone(&steps);
    let (end, ended) = mpsc::sync_channel(1);
    let started = thread::Builder::new()
        .stack_size(STACK_BYTES)
        .spawn(move || end.send(run(&steps)));
    if let Err(error) = started {
        eprintln!("fermata-sim: cannot start a thread: {error}");
        return ExitCode::from(2);
    }
    let (mut before, mut advanced_at) = (0, cpu_time());
    loop {
        match ended.recv_timeout(CHECK_INTERVAL) {
            Ok(code) => return code,
            // The panic has already been printed.
            Err(RecvTimeoutError::Disconnected) => return ExitCode::FAILURE,
            Err(RecvTimeoutError::Timeout) => {}
        }
        let now = watched.load(Ordering::Relaxed);
        if now != before {
            (before, advanced_at) = (now, cpu_time());
        } else if cpu_time().saturating_sub(advanced_at) > STEP_MAX {
            let at = Duration::from_millis(now).as_secs_f64();
            println!(
                "seed {seed}: FAILED\n  a host is stuck in a busy loop at {at:.3} s\n  \
                 reproduce with: {} --trace",
                scenario.command(seed)
            );
            return ExitCode::FAILURE;
        }
    }
}

fn cpu_time() -> Duration {
    Duration::try_from(clock_gettime(ClockId::ProcessCPUTime)).unwrap_or_default()
}
