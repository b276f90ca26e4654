//! The worker's event loop: runs executors, enforces the lease and shuts down.

mod declines;
mod live;
mod polling;

use std::collections::{BTreeSet, HashMap};
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use fermata_api::live::Progress;
use fermata_api::servers::{AttemptRef, CompletedAttempt, PollResponse, StopReason, WorkerPoll};
use fermata_api::trace::PollTraces;
use tokio::sync::{Notify, watch};
use tokio::task::{AbortHandle, Id, JoinError, JoinSet};
use tokio::time::{Instant, sleep_until, timeout};
use tracing::{error, info, warn};

use crate::error::ClientError;
use crate::transport::Client;
use crate::transport::denial::Denials;
use crate::worker::decline::Decline;
use crate::worker::followed::Followed;
use crate::worker::handle::{Departure, Recovery, WorkerError, WorkerOptions};
use crate::worker::lease::{Lease, LeaseEnd, Stage};
use crate::worker::ledger::Ledger;
use crate::worker::log::{JobLog, LoggedBytes};
use crate::worker::run::{self, CODE_KILLED, Ending, Run, SharedReport, Stop, StopSignal};
use crate::worker::shutdown::{self, Phase, Shutdown};

/// The timeout of the leave request.
const LEAVE_TIME_MAX: Duration = Duration::from_secs(3);

pub(super) struct EventLoop<F> {
    client: Client,
    options: WorkerOptions,
    recovery: Recovery,
    /// Whether the next long poll registers the worker first.
    must_register: bool,
    execute: Arc<F>,
    ledger: Ledger,
    /// Polls in flight and running executors.
    tasks: JoinSet<TaskOutput>,
    /// Maps tasks to attempts, because a panic reports only the task id.
    attempts: HashMap<Id, AttemptRef>,
    executors: HashMap<AttemptRef, Executor>,
    /// The running attempts whose decline of a retry has no result yet.
    declines: BTreeSet<AttemptRef>,
    /// Notified when an executor declines.
    declined: Arc<Notify>,
    followed: Followed,
    logged: LoggedBytes,
    /// From when the next poll lists the attempts' progress.
    progress_due: Instant,
    progress_checked: Instant,
    /// Whether some progress has changed since a poll last listed it, which is worth a poll of its own.
    has_new_progress: bool,
    lease: Option<Lease>,
    lease_sender: watch::Sender<Option<LeaseEnd>>,
    /// The long-poll duration, known after the first response.
    wait: Duration,
    /// The silence after which the worker is offline, known after the first response.
    server_timeout: Duration,
    answer_timeout: Duration,
    long_poll: PollState,
    report: PollState,
    /// The attempts whose completions in the last report poll had more than a result.
    sent_reports: Vec<AttemptRef>,
    /// The number of the last poll.
    polls: u64,
    /// When polls started failing; `None` if the last one succeeded.
    failing_since: Option<Instant>,
    /// Whether the current failure has been logged.
    has_warned: bool,
    /// Whether the last response said that the previous worker with this ID still drains.
    is_on_standby: bool,
    /// A job outside the worker's events that it was offered, and for which it drains.
    foreign_job: Option<String>,
    denials: Denials,
    shutdown: Shutdown,
}

/// Tracks one poll in flight.
#[derive(Default)]
struct PollState {
    is_taken: bool,
    /// The delay before the next poll; zero after progress.
    pause: Duration,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum PollKind {
    LongPoll,
    Report,
}

enum TaskOutput {
    Polled {
        kind: PollKind,
        poll: Box<WorkerPoll>,
        sent: Instant,
        result: Result<(PollResponse, PollTraces), ClientError>,
    },
    Ended(AttemptRef, Ending),
}

struct Executor {
    stop: watch::Sender<Option<Stop>>,
    /// Shared with the executor, to see whether it received a stop.
    signal: StopSignal,
    task: AbortHandle,
    report: SharedReport,
    decline: Decline,
    log: JobLog,
    sent_progress: Option<Progress>,
}

impl<F, E> EventLoop<F>
where
    F: Fn(Run) -> E + Send + Sync + 'static,
    E: Future<Output = Ending> + Send + 'static,
{
    pub(super) fn new(
        client: &Client,
        options: WorkerOptions,
        recovery: Recovery,
        execute: F,
        lease_sender: watch::Sender<Option<LeaseEnd>>,
    ) -> Self {
        Self {
            answer_timeout: client.options().answer_timeout,
            // The worker's jobs belong to this cluster, so it must not follow a replacement.
            client: client.pinned(),
            options,
            recovery,
            must_register: false,
            execute: Arc::new(execute),
            ledger: Ledger::default(),
            tasks: JoinSet::new(),
            attempts: HashMap::new(),
            executors: HashMap::new(),
            declines: BTreeSet::new(),
            declined: Arc::default(),
            followed: Followed::default(),
            logged: LoggedBytes::default(),
            progress_due: Instant::now(),
            progress_checked: Instant::now(),
            has_new_progress: false,
            lease: None,
            lease_sender,
            wait: Duration::ZERO,
            server_timeout: Duration::ZERO,
            long_poll: PollState::default(),
            report: PollState::default(),
            sent_reports: Vec::new(),
            polls: 0,
            failing_since: None,
            has_warned: false,
            is_on_standby: false,
            foreign_job: None,
            denials: Denials::default(),
            shutdown: Shutdown::default(),
        }
    }

    pub(super) async fn work(
        &mut self,
        mut phases: watch::Receiver<Phase>,
    ) -> Result<Departure, WorkerError> {
        loop {
            let is_late = self.shutdown.is_over(Instant::now());
            if self.shutdown.is_draining() && (self.ledger.is_empty() || is_late) {
                let departure = self.leave().await;
                let error = self.foreign_job.take().map(WorkerError::ForeignJob);
                return error.map_or(Ok(departure), Err);
            }
            self.send_polls();
            let lapse = self.lease.as_ref().and_then(Lease::next);
            let (next, check) = (self.shutdown.next(), self.next_progress_check());
            tokio::select! {
                // Handle shutdown and lease expiry before new work.
                biased;
                phase = shutdown::after(&mut phases, self.shutdown.phase()) => self.enter(phase),
                () = sleep_until(lapse.unwrap_or_else(Instant::now)), if lapse.is_some() => {
                    self.enforce_lease();
                }
                () = sleep_until(next.unwrap_or_else(Instant::now)), if next.is_some() => {
                    if let Some((phase, why)) = self.shutdown.timed_out(Instant::now()) {
                        warn!(in_hand = self.ledger.len(), "{why}");
                        self.enter(phase);
                    }
                }
                Some(joined) = self.tasks.join_next_with_id() => self.joined(joined)?,
                () = self.declined.notified() => self.find_declines(),
                () = sleep_until(check.unwrap_or_else(Instant::now)), if check.is_some() => {
                    self.check_progress();
                }
            }
        }
    }

    /// Advances the shutdown to `phase`.
    fn enter(&mut self, phase: Phase) {
        let timeout = match phase {
            Phase::Draining => self.options.drain_timeout,
            Phase::Stopping => self.options.stop_timeout,
            Phase::Working | Phase::Killing => None,
        };
        if !self.shutdown.enter(phase, timeout) {
            return;
        }
        // The next poll reports the drain, which requeues the unconfirmed offers.
        self.ledger.discard_offers();
        let (running, in_hand) = (self.executors.len(), self.ledger.len());
        if let Some(stop) = self.shutdown.stop() {
            warn!(running, in_hand, "stopping running jobs");
            for executor in self.executors.values() {
                executor.request_stop(stop);
            }
        } else {
            info!(running, in_hand, "draining");
        }
        self.shutdown.ends_after(self.executors.is_empty());
        // Report the drain without backoff.
        self.report.pause = Duration::ZERO;
    }

    /// Sends the leave request with a timeout, so that an unreachable cluster cannot block the
    /// exit.
    async fn leave(&mut self) -> Departure {
        let server = &self.options.server;
        let leaving = self.client.leave_server(server, self.options.incarnation);
        match timeout(LEAVE_TIME_MAX, leaving).await {
            Ok(Ok(_)) => info!(server, "left the cluster"),
            // A refusal is expected, unless the standby ended after the last response.
            _ if self.is_on_standby => {}
            Ok(Err(error)) => warn!(%error, server, "leave request failed"),
            Err(_) => warn!(server, "leave request timed out"),
        }
        Departure {
            stopped: self.shutdown.stopped,
            unreported: self.ledger.len(),
        }
    }

    fn joined(&mut self, joined: Result<(Id, TaskOutput), JoinError>) -> Result<(), WorkerError> {
        match joined {
            Ok((
                _,
                TaskOutput::Polled {
                    kind,
                    poll,
                    sent,
                    result,
                },
            )) => self.polled(kind, &poll, sent, result),
            Ok((id, TaskOutput::Ended(attempt, ending))) => {
                self.attempts.remove(&id);
                self.ended(&attempt, ending);
                Ok(())
            }
            Err(error) => {
                // Poll tasks never panic and are never aborted.
                if let Some(attempt) = self.attempts.remove(&error.id()) {
                    let what = if error.is_panic() {
                        "the executor panicked"
                    } else {
                        "the executor was dropped at the end of the lease"
                    };
                    error!(job = attempt.job, attempt = attempt.attempt, "{what}");
                    self.ended(&attempt, Ending::killed(what));
                }
                Ok(())
            }
        }
    }

    fn ended(&mut self, attempt: &AttemptRef, mut ending: Ending) {
        let Some(executor) = self.executors.remove(attempt) else {
            return;
        };
        self.declines.remove(attempt);
        let stop = executor.stopped_by(&ending);
        ending.code = stop.map_or(ending.code, |stop| stop.exit_code(ending.code));
        // At the end of the lease, the cluster would requeue the job a moment later.
        let is_interrupted = matches!(
            stop,
            Some(Stop::DrainEnded | Stop::Shutdown | Stop::LeaseExpired)
        );
        let requeue = is_interrupted && self.recovery.requeues_interrupted;
        if is_interrupted && self.shutdown.is_draining() {
            self.shutdown.stopped += 1;
            self.shutdown
                .requeueing
                .extend(requeue.then(|| attempt.clone()));
        }
        let children = executor.report.spawned().close(&mut ending);
        self.describe(attempt, &executor.log, &mut ending);
        let report = std::mem::take(&mut *executor.report.lock());
        let report = report.sanitized(&attempt.job, ending.code);
        let mut completion = CompletedAttempt::new(&attempt.job, attempt.attempt, ending.code);
        // A throttled attempt has not done its work, whatever its code.
        completion.finished = ending.code == 0 && stop.is_none() && report.throttled.is_none();
        completion.description = ending.description;
        (completion.cost, completion.throttled) = (report.cost, report.throttled);
        (completion.value, completion.value_error) = (report.value, report.value_error);
        completion.retry = executor.decline.exists().then_some(false);
        (completion.requeue, completion.children) = (requeue, children);
        self.ledger.ended(attempt, completion);
        self.shutdown.ends_after(self.executors.is_empty());
        if self.executors.is_empty() && self.shutdown.is_draining() && self.failing_since.is_some()
        {
            let ends = self.ledger.len();
            info!(ends, "all jobs have ended; waiting to report their results");
        }
    }

    fn execute(&mut self, attempt: &AttemptRef, traces: &PollTraces) -> bool {
        let Some(offer) = self.ledger.confirmed(attempt) else {
            return false;
        };
        // An attempt that was confirmed during shutdown is committed, so it still needs a
        // completion.
        let told = self.shutdown.stop();
        let (stop, signal) = watch::channel(told);
        let signal = StopSignal::new(signal);
        let overdue = run::overdue(signal.clone());
        let log = JobLog::new(self.logged.clone());
        let mut run = Run::new(
            offer,
            self.options.incarnation,
            signal.clone(),
            self.lease_sender.subscribe(),
            log.clone(),
        );
        run.traceparent = traces.traceparents.get(&attempt.job).cloned();
        run.client = Some(self.client.clone());
        run.decline = Decline::new(Arc::clone(&self.declined));
        let (report, decline) = (run.report.clone(), run.decline.clone());
        let execute = Arc::clone(&self.execute);
        let key = attempt.clone();
        let task = self.tasks.spawn(async move {
            if let Some(why) = run.skip_reason() {
                return TaskOutput::Ended(key, Ending::killed(why));
            }
            let ending = tokio::select! {
                biased;
                // Call it inside the task, so that a panic fails only this attempt.
                ending = async { execute(run).await } => ending,
                () = overdue => {
                    let what = "the executor was dropped: it ignored the stop request";
                    error!(job = key.job, attempt = key.attempt, "{what}");
                    Ending::killed(what)
                }
            };
            TaskOutput::Ended(key, ending)
        });
        self.attempts.insert(task.id(), attempt.clone());
        let executor = Executor {
            stop,
            signal,
            task,
            report,
            decline,
            log,
            sent_progress: None,
        };
        self.executors.insert(attempt.clone(), executor);
        self.shutdown.ends_after(false);
        true
    }

    fn ordered_to_stop(&mut self, attempt: &AttemptRef, reason: StopReason) -> bool {
        let stop = match reason {
            StopReason::Cancelled => Stop::Cancelled,
            StopReason::TimeLimit => Stop::TimeLimit,
            StopReason::Stale => Stop::Stale,
        };
        // A completion makes its own attempt stale. Only its result says whether the job was requeued.
        let awaits_result = self.shutdown.requeueing.contains(attempt);
        let was_dropped =
            reason == StopReason::Stale && !awaits_result && self.ledger.discard(attempt);
        let was_told = self
            .executors
            .get(attempt)
            .is_some_and(|executor| executor.request_stop(stop));
        // An attempt that has already ended is not listed again, so no backoff is needed.
        was_dropped || was_told || !self.ledger.has(attempt)
    }

    /// Stops executors as the lease expires.
    fn enforce_lease(&mut self) {
        let Some(lease) = &mut self.lease else {
            return;
        };
        if Instant::now() < lease.kills {
            return;
        }
        if lease.stage == Stage::Running {
            lease.stage = Stage::Signalled;
            if !self.executors.is_empty() {
                let running = self.executors.len();
                error!(running, "lease expiring; killing running jobs");
            }
            for executor in self.executors.values() {
                executor.request_stop(Stop::LeaseExpired);
            }
        } else if Instant::now() >= lease.ends {
            lease.stage = Stage::Dropped;
            for executor in self.executors.values() {
                executor.task.abort();
            }
            self.forget_offers();
        }
    }

    /// Drops offers after the lease expires, unless a confirmation in flight may still renew it.
    fn forget_offers(&mut self) {
        let is_over = self.lease.is_some_and(|it| it.stage == Stage::Dropped);
        if is_over && !self.report.is_taken {
            self.ledger.forget_offers();
        }
    }

    /// Stops all executors after a fatal error, and drops those still running when the lease
    /// expires.
    pub(super) async fn dismiss(&mut self) {
        for executor in self.executors.values() {
            executor.request_stop(Stop::Dismissed);
        }
        let ends = self.lease.map_or_else(Instant::now, |lease| lease.ends);
        while !self.executors.is_empty() {
            tokio::select! {
                Some(joined) = self.tasks.join_next_with_id() => {
                    // Ignore late poll responses.
                    if !matches!(joined, Ok((_, TaskOutput::Polled { .. }))) {
                        let _ = self.joined(joined);
                    }
                }
                () = sleep_until(ends) => return self.tasks.shutdown().await,
            }
        }
    }
}

impl Executor {
    /// The stop that ended it. An executor that finished without receiving one has done its work.
    fn stopped_by(&self, ending: &Ending) -> Option<Stop> {
        match ending.code {
            CODE_KILLED => self.signal.sent().or_else(|| self.signal.received()),
            _ => self.signal.received(),
        }
    }

    /// Returns whether the stop reason changed.
    fn request_stop(&self, stop: Stop) -> bool {
        run::request_stop(&self.stop, stop)
    }
}
