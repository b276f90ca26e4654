//! The phases of a worker's shutdown.
//!
//! ```text
//! working ──► draining: running jobs finish ──────────► leaves
//!    └──► stopping, killing: jobs are stopped ──────────► leaves
//! ```
//!
//! A drain that times out becomes a stop, and a stop that times out becomes a kill. Once the
//! stopped jobs have ended, the worker has a limited time to report them.

use std::collections::BTreeSet;
use std::time::Duration;

use fermata_api::servers::{AttemptRef, WorkerPoll};
use tokio::sync::watch;
use tokio::time::Instant;

use super::Stop;

/// How long a worker tries to report results after a stop or kill.
pub const REPORT_TIME_MAX: Duration = Duration::from_secs(10);

/// The shutdown phase, which only advances.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Phase {
    #[default]
    Working,
    Draining,
    Stopping,
    Killing,
}

#[derive(Default)]
pub(super) struct Shutdown {
    phase: Phase,
    /// Whether the cluster has acknowledged the drain.
    is_drain_reported: bool,
    /// The number of jobs that the shutdown stopped and that are not known to be requeued.
    pub(super) stopped: usize,
    /// Those of their attempts whose completion asks for a requeue and has no result yet.
    pub(super) requeueing: BTreeSet<AttemptRef>,
    /// When the current phase times out.
    phase_ends: Option<Instant>,
    /// When the worker stops trying to report.
    ends: Option<Instant>,
}

impl Shutdown {
    pub(super) fn phase(&self) -> Phase {
        self.phase
    }

    pub(super) fn is_draining(&self) -> bool {
        self.phase > Phase::Working
    }

    /// Returns the stop reason for executors in this phase, if any.
    pub(super) fn stop(&self) -> Option<Stop> {
        match self.phase {
            Phase::Working | Phase::Draining => None,
            Phase::Stopping => Some(Stop::DrainEnded),
            Phase::Killing => Some(Stop::Shutdown),
        }
    }

    /// Enters a phase with an optional timeout. Returns false if it was already reached.
    pub(super) fn enter(&mut self, phase: Phase, timeout: Option<Duration>) -> bool {
        if phase <= self.phase {
            return false;
        }
        self.phase = phase;
        self.phase_ends = timeout.and_then(|timeout| Instant::now().checked_add(timeout));
        true
    }

    /// Whether the cluster has yet to acknowledge the drain.
    pub(super) fn has_news(&self) -> bool {
        self.is_draining() && !self.is_drain_reported
    }

    /// Records a poll that succeeded. Returns whether it was the first to report the drain.
    pub(super) fn acknowledged(&mut self, poll: &WorkerPoll) -> bool {
        poll.draining && !std::mem::replace(&mut self.is_drain_reported, true)
    }

    /// Starts the report timeout once nothing runs. Clears it if a confirmation that was in flight
    /// starts another executor.
    pub(super) fn ends_after(&mut self, nothing_runs: bool) {
        if !nothing_runs {
            self.ends = None;
        } else if self.phase >= Phase::Stopping && self.ends.is_none() {
            self.ends = Some(Instant::now() + REPORT_TIME_MAX);
        }
    }

    /// Returns the next timeout.
    pub(super) fn next(&self) -> Option<Instant> {
        [self.phase_ends, self.ends].into_iter().flatten().min()
    }

    /// Returns the next phase and a log message if the current phase has timed out.
    pub(super) fn timed_out(&self, now: Instant) -> Option<(Phase, &'static str)> {
        let next = match self.phase {
            Phase::Working | Phase::Draining => (Phase::Stopping, "the drain timeout expired"),
            Phase::Stopping | Phase::Killing => (Phase::Killing, "the stop timeout expired"),
        };
        self.phase_ends.filter(|ends| now >= *ends).map(|_| next)
    }

    pub(super) fn is_over(&self, now: Instant) -> bool {
        self.ends.is_some_and(|ends| now >= ends)
    }
}

/// Waits for a request to advance beyond `phase`. Never resolves once all senders are gone. Cancel
/// safe.
pub(super) async fn after(phases: &mut watch::Receiver<Phase>, phase: Phase) -> Phase {
    let next = phases
        .wait_for(|next| *next > phase)
        .await
        .map(|next| *next);
    match next {
        Ok(next) => next,
        Err(_) => std::future::pending().await,
    }
}
