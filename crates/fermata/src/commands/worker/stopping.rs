//! Turns a command's exit and whatever stopped it into the result of its attempt.

use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;
use std::time::Duration;

use fermata_client::Report;
use fermata_client::worker::{Ending, Run, Stop, WorkerHandle};
use fermata_supervisor::{
    CODE_ABANDONED, LEFTOVER_WARNING, TERMINATED_NOTICE, WORK_ABANDONED, exit_code, is_termination,
    killed_notice,
};
use rustix::process::Signal;
use tokio::time::{Instant, timeout};
use tracing::warn;

/// Exit codes from here up mean termination by a signal.
const CODE_SIGNALLED: u8 = 128;
const CODE_SIGTERM: u8 = 143;
/// How long after a job's SIGTERM the worker's may come, if a service manager sends both.
const OWN_SIGNAL_WAIT: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(super) struct Stopping {
    /// The latest stop request that came before the command had ended.
    pub(super) requested: Option<Stop>,
    /// The end of the grace period.
    pub(super) kill_at: Option<Instant>,
    pub(super) killed: Option<Stop>,
}

impl Stopping {
    /// `status` is that of the reaper, which has a signal only if the reaper itself was killed.
    /// `has_notice` says whether the output ended with [`TERMINATED_NOTICE`].
    pub(super) async fn into_ending(
        self,
        run: &Run,
        worker: &WorkerHandle,
        status: ExitStatus,
        has_notice: bool,
    ) -> Ending {
        let has_abandoned_work = status.signal() == Some(WORK_ABANDONED.as_raw());
        let (code, own_signal) = if has_abandoned_work {
            run.report(Report::default().without_retry());
            (CODE_ABANDONED, None)
        } else {
            (exit_code(status), status.signal())
        };
        let was_terminated = has_notice
            || own_signal
                .and_then(Signal::from_named_raw)
                .is_some_and(is_termination);
        let mut is_interrupted = false;
        if self.requested.is_none() && (was_terminated || code == CODE_SIGTERM) {
            // Without this wait, the requeued job could return to this worker just before it drains.
            let is_shutdown = timeout(OWN_SIGNAL_WAIT, worker.told_to_end()).await.is_ok();
            // A service manager has signalled every process, so even exit code 0 is no success.
            is_interrupted = was_terminated || is_shutdown;
        }
        if run
            .output()
            .tail()
            .lines()
            .next_back()
            .is_some_and(|line| line.contains(LEFTOVER_WARNING))
        {
            let (job, attempt) = (&run.assignment.job, run.assignment.attempt);
            warn!(job, attempt, "killed processes that outlived the command");
        }
        let cause = match self.killed {
            Some(stop) if code >= CODE_SIGNALLED => Some(kill_reason(stop).to_owned()),
            // The reaper has named the processes.
            _ if has_abandoned_work => None,
            _ if is_interrupted => Some(TERMINATED_NOTICE.to_owned()),
            // Cancellations and time limits already show in the job's abort reason.
            _ if self.requested == Some(Stop::DrainEnded) => {
                Some("stopped by the worker: drain timeout expired".to_owned())
            }
            _ => own_signal.map(killed_notice),
        };
        // The watchdog kills without a request.
        let stop = self.requested.or(self.killed);
        let stop = stop.or(is_interrupted.then_some(Stop::DrainEnded));
        if let Some(stop) = stop {
            run.mark_stopped(stop);
        }
        Ending {
            // The journal must have the code that the cluster gets.
            code: stop.map_or(code.into(), |stop| stop.exit_code(code.into())),
            description: cause,
        }
    }
}

/// The line appended to the description of a killed job.
fn kill_reason(stop: Stop) -> &'static str {
    match stop {
        Stop::Cancelled => "killed by the worker: job cancelled and grace period expired",
        Stop::TimeLimit => "killed by the worker: time limit exceeded and grace period expired",
        Stop::Stale => "killed by the worker: the attempt is no longer current",
        Stop::LeaseExpired => {
            "killed by the worker: its lease expired because it could not reach a quorum or \
             was suspended"
        }
        Stop::Dismissed => "killed by the worker: it was superseded or rejected by the cluster",
        Stop::DrainEnded => "killed by the worker: drain timeout and grace period expired",
        Stop::Shutdown => "killed by the worker: forced shutdown, such as by a second signal",
    }
}
