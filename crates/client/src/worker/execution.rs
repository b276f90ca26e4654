//! Runs an executor in a task, and turns its end into the attempt's completion.

use std::sync::Arc;

use fermata_api::bounds::{DESCRIPTION_BYTES_MAX, FAILED_DESCRIPTION_BYTES_MAX};
use fermata_api::description::tail;
use fermata_api::live::Progress;
use fermata_api::servers::{AttemptRef, CompletedAttempt};
use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinError, JoinSet};
use tracing::error;

use super::decline::Decline;
use super::log::JobLog;
use super::run::{self, CODE_KILLED, Ending, Run, SharedReport, Stop, StopSignal};

/// The worker's side of a [`Run`].
pub(super) struct Execution {
    pub(super) task: AbortHandle,
    pub(super) decline: Decline,
    pub(super) log: JobLog,
    pub(super) sent_progress: Option<Progress>,
    stop: watch::Sender<Option<Stop>>,
    /// Shared with the executor, to see whether it received a stop.
    signal: StopSignal,
    report: SharedReport,
}

impl Execution {
    pub(super) fn spawn<F, E>(
        run: Run,
        stop: watch::Sender<Option<Stop>>,
        execute: Arc<F>,
        tasks: &mut JoinSet<Ending>,
    ) -> Self
    where
        F: Fn(Run) -> E + Send + Sync + 'static,
        E: Future<Output = Ending> + Send + 'static,
    {
        Self {
            decline: run.decline.clone(),
            log: run.log.clone(),
            sent_progress: None,
            stop,
            signal: run.stop.clone(),
            report: run.report.clone(),
            task: tasks.spawn(async move {
                if let Some(why) = run.skip_reason() {
                    return Ending::killed(why);
                }
                let overdue = run::overdue(run.stop.clone());
                let (job, attempt) = (run.assignment.job.clone(), run.assignment.attempt);
                tokio::select! {
                    biased;
                    // It is called inside the task, so that a panic fails only this attempt.
                    ending = execute(run) => ending,
                    () = overdue => {
                        let what = "the executor was dropped: it ignored the stop request";
                        error!(job, attempt, "{what}");
                        Ending::killed(what)
                    }
                }
            }),
        }
    }

    pub(super) fn stop(&self, stop: Stop) {
        run::request_stop(&self.stop, stop);
    }

    pub(super) fn progress(&self) -> Option<Progress> {
        self.report.progress()
    }

    /// Returns the completion, and whether the worker itself has interrupted the attempt.
    pub(super) fn complete(
        &self,
        key: &AttemptRef,
        joined: Result<Ending, JoinError>,
    ) -> (CompletedAttempt, bool) {
        let mut ending = joined.unwrap_or_else(|error| {
            let what = if error.is_panic() {
                "the executor panicked"
            } else {
                "the executor was dropped at the end of the lease"
            };
            error!(job = key.job, attempt = key.attempt, "{what}");
            Ending::killed(what)
        });
        // An executor that has finished without receiving a stop has done its work.
        let stop = match ending.code {
            CODE_KILLED => self.signal.sent().or_else(|| self.signal.received()),
            _ => self.signal.received(),
        };
        ending.code = stop.map_or(ending.code, |stop| stop.exit_code(ending.code));
        let children = self.report.spawned().close(&mut ending);
        let report = std::mem::take(&mut *self.report.lock());
        let report = report.sanitized(&key.job, ending.code);
        let mut completion = CompletedAttempt::new(&key.job, key.attempt, ending.code);
        // A throttled attempt has not done its work, whatever its code.
        completion.finished = ending.code == 0 && stop.is_none() && report.throttled.is_none();
        (completion.description, completion.children) = (self.describe(ending), children);
        (completion.cost, completion.throttled) = (report.cost, report.throttled);
        (completion.value, completion.value_error) = (report.value, report.value_error);
        completion.retry = self.decline.exists().then_some(false);
        // At the end of the lease, the cluster would requeue the job a moment later.
        let is_interrupted = matches!(
            stop,
            Some(Stop::DrainEnded | Stop::Shutdown | Stop::LeaseExpired)
        );
        (completion, is_interrupted)
    }

    /// Returns the end of the output and the description, which it also adds to the output for its readers.
    fn describe(&self, ending: Ending) -> Option<String> {
        let output = self.log.tail();
        if let Some(own) = &ending.description {
            self.log.write_line(own);
        }
        let description = match ending.description {
            own if output.is_empty() => own,
            Some(own) => Some(format!("{output}\n{own}")),
            None => Some(output),
        };
        let bytes_max = match ending.code {
            0 => DESCRIPTION_BYTES_MAX,
            _ => FAILED_DESCRIPTION_BYTES_MAX,
        };
        description.map(|text| tail(text, bytes_max))
    }
}
