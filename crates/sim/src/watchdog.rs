//! Fails a run in which a host spins without letting simulated time pass.

use crate::scenario::Scenario;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::Duration;

/// The real time allowed for one step, which simulates a millisecond.
const STEP_MAX: Duration = Duration::from_secs(10);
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
    let mut before = 0;
    loop {
        match ended.recv_timeout(STEP_MAX) {
            Ok(code) => return code,
            // The panic has already been printed.
            Err(RecvTimeoutError::Disconnected) => return ExitCode::FAILURE,
            Err(RecvTimeoutError::Timeout) => {}
        }
        let now = watched.load(Ordering::Relaxed);
        if now == before {
            let at = Duration::from_millis(now).as_secs_f64();
            println!(
                "seed {seed}: FAILED\n  a host is stuck in a busy loop at {at:.3} s\n  \
                 reproduce with: {} --trace",
                scenario.command(seed)
            );
            return ExitCode::FAILURE;
        }
        before = now;
    }
}
