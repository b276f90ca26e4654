//! The input and output of an executor.

use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use fermata_api::jobs::LogPlace;
use fermata_api::live::Progress;
use fermata_api::params::Params;
use fermata_api::servers::{CODE_INTERRUPTED, JobOffer};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::children::{RunError, Spawned};
use super::decline::Decline;
use super::handle::LeaseEnd;
use super::log::JobLog;
use crate::endpoints::report::Report;
use crate::notify;
use crate::transport::Client;

/// The exit code of an attempt whose executor panicked or was dropped.
pub const CODE_KILLED: i32 = -1;
/// How long an executor may run after a stop without grace ([`Stop::has_grace`]). It is dropped
/// then, or earlier if the lease expires.
pub const STOP_TIME_MAX: Duration = Duration::from_secs(10);

/// The default lease of a worker (S51).
const TEST_LEASE: Duration = Duration::from_secs(150);

/// A confirmed attempt, which no other worker executes.
#[derive(Debug)]
pub struct Run {
    /// The attempt, with its committed start and the job's parameters, tenant and costs.
    pub assignment: JobOffer,
    /// The worker's incarnation.
    pub incarnation: u64,
    /// Signals when to stop. An executor that ignores it is dropped when the lease expires, or
    /// [`STOP_TIME_MAX`] after a stop without grace.
    pub stop: StopSignal,
    pub(super) traceparent: Option<String>,
    /// Absent in a run for a test.
    pub(super) client: Option<Client>,
    pub(super) report: SharedReport,
    pub(super) decline: Decline,
    pub(super) log: JobLog,
    /// The worker's lease, which is set before any attempt is confirmed.
    pub(super) lease: watch::Receiver<Option<LeaseEnd>>,
}

/// An attempt's report. It outlives the executor, which may panic or be dropped.
#[derive(Clone, Default)]
pub(super) struct SharedReport(Arc<ReportState>);

#[derive(Default)]
struct ReportState {
    report: Mutex<Report>,
    spawned: Mutex<Spawned>,
    progress: Mutex<Option<Progress>>,
    progress_probe: Mutex<Option<ProgressProbe>>,
}

type ProgressProbe = Box<dyn Fn() -> Option<Progress> + Send>;

impl SharedReport {
    pub(super) fn lock(&self) -> MutexGuard<'_, Report> {
        lock(&self.0.report)
    }

    pub(super) fn spawned(&self) -> MutexGuard<'_, Spawned> {
        lock(&self.0.spawned)
    }

    pub(super) fn progress(&self) -> Option<Progress> {
        let probed = lock(&self.0.progress_probe)
            .as_ref()
            .and_then(|probe| probe());
        probed.or(*lock(&self.0.progress))
    }
}

impl fmt::Debug for SharedReport {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.report.fmt(formatter)
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Controls a [`Run`] created by [`Run::for_test`]. Dropping it sends no signal.
#[derive(Debug)]
pub struct RunControl {
    stop: watch::Sender<Option<Stop>>,
    lease: watch::Sender<Option<LeaseEnd>>,
    report: SharedReport,
    log: JobLog,
}

impl Run {
    pub(super) fn new(
        assignment: JobOffer,
        incarnation: u64,
        stop: StopSignal,
        lease: watch::Receiver<Option<LeaseEnd>>,
        log: JobLog,
    ) -> Self {
        Self {
            assignment,
            incarnation,
            stop,
            traceparent: None,
            client: None,
            report: SharedReport::default(),
            decline: Decline::default(),
            log,
            lease,
        }
    }

    /// Creates a run for testing an executor without a cluster. It is attempt 1 of job `test`, with
    /// a 150 s lease. Edit its fields to change other properties. It has no earlier steps, and discards
    /// its children.
    ///
    /// ```
    /// use fermata_client::worker::{Ending, Run, Stop};
    ///
    /// async fn execute(mut run: Run) -> Ending {
    ///     let stop = run.stop.requested().await;
    ///     Ending { code: 1, description: Some(format!("{stop:?}")) }
    /// }
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() {
    /// let (run, control) = Run::for_test(None);
    /// control.stop(Stop::Cancelled);
    /// assert_eq!(execute(run).await.code, 1);
    /// # }
    /// ```
    #[must_use]
    pub fn for_test(params: Option<Params>) -> (Self, RunControl) {
        let (stop, signal) = watch::channel(None);
        let (lease, leased) = watch::channel(None);
        let mut offer = JobOffer::default();
        offer.job = "test".to_owned();
        offer.attempt = 1;
        offer.start_index = LogPlace {
            index: 1,
            ordinal: 0,
        };
        offer.pool = "job:test".to_owned();
        offer.params = params;
        let log = JobLog::default();
        let run = Self::new(offer, 1, StopSignal::new(signal), leased, log.clone());
        let report = run.report.clone();
        let control = RunControl {
            stop,
            lease,
            report,
            log,
        };
        control.set_lease_end(Instant::now() + TEST_LEASE);
        (run, control)
    }

    /// Records the attempt's value, actual cost or throttle, to be sent with its completion. Several
    /// reports are [merged](Report::merge). A report [without a retry](Report::without_retry) is sent
    /// at once, but only [`Run::decline_retry`] waits until the cluster has it.
    ///
    /// ```
    /// use fermata_client::Report;
    /// use fermata_client::worker::{Ending, Run};
    ///
    /// async fn execute(run: Run) -> Ending {
    ///     run.report(Report::default().with_cost("rate:llm-tokens", 900));
    ///     Ending::default()
    /// }
    /// ```
    pub fn report(&self, report: Report) {
        if report.retry == Some(false) {
            self.decline.request();
        }
        self.report.lock().merge(report);
    }

    /// Adds a line to the job's output, which `fermata job logs -f` follows. The completion stores the
    /// end of the output, followed by [`Ending::description`].
    pub fn log(&self, line: impl fmt::Display) {
        self.log.write_line(&line.to_string());
    }

    /// Returns a handle to the job's output, for other tasks and for text that is not in lines.
    #[must_use]
    pub fn output(&self) -> JobLog {
        self.log.clone()
    }

    /// Sets the progress that the job shows within two seconds.
    pub fn progress(&self, done: u64, total: u64) {
        *lock(&self.report.0.progress) = Some(Progress { done, total });
    }

    /// Lets the worker ask for the progress of work that reports elsewhere. The probe runs on the
    /// worker's task, so it must be quick.
    #[doc(hidden)]
    pub fn read_progress_with(&self, probe: impl Fn() -> Option<Progress> + Send + 'static) {
        *lock(&self.report.0.progress_probe) = Some(Box::new(probe));
    }

    /// Counts a stop as received: one from [`StopSignal::detached`], or one that reached the work in
    /// another way.
    #[doc(hidden)]
    pub fn mark_stopped(&self, stop: Stop) {
        *lock(&self.stop.received) = Some(stop);
    }

    /// The error through which the executor receives a stop.
    pub(super) fn stopped(&self, stop: Stop) -> RunError {
        self.mark_stopped(stop);
        RunError::Stopped(stop)
    }

    /// Returns the W3C `traceparent` of the job's submission, if it had one (S61).
    #[must_use]
    pub fn traceparent(&self) -> Option<&str> {
        self.traceparent.as_deref()
    }

    /// Returns when the worker's lease expires unless renewed. Work that continues past it may
    /// overlap with the job's next attempt. [`Stop::LeaseExpired`] is signalled shortly before.
    #[must_use]
    pub fn lease_ends(&self) -> Instant {
        self.lease().ends
    }

    /// Like [`Run::lease_ends`], with the time of the stop signal, for use by a watchdog.
    #[must_use]
    pub fn lease(&self) -> LeaseEnd {
        let none = || {
            let now = Instant::now();
            LeaseEnd {
                kills: now,
                ends: now,
            }
        };
        self.lease.borrow().unwrap_or_else(none)
    }

    /// Returns why the attempt must not begin, if there is a reason.
    pub(super) fn skip_reason(&self) -> Option<&'static str> {
        // The process may have been paused since the confirmation, and the slot reassigned.
        if Instant::now() >= self.lease_ends() {
            self.mark_stopped(Stop::LeaseExpired);
            return Some("the worker's lease expired before the job began");
        }
        let told = self.stop.sent().is_some();
        told.then_some("a stop was requested before the job began")
    }
}

impl RunControl {
    /// Sends a stop request to [`Run::stop`].
    pub fn stop(&self, stop: Stop) {
        request_stop(&self.stop, stop);
    }

    /// Returns what was passed to [`Run::report`].
    #[must_use]
    pub fn report(&self) -> Report {
        self.report.lock().clone()
    }

    /// Returns the end of what was passed to [`Run::log`].
    #[must_use]
    pub fn output(&self) -> String {
        self.log.tail()
    }

    /// Returns what was last passed to [`Run::progress`].
    #[must_use]
    pub fn progress(&self) -> Option<Progress> {
        self.report.progress()
    }

    /// Sets the time that [`Run::lease_ends`] returns.
    pub fn set_lease_end(&self, ends: Instant) {
        self.lease
            .send_replace(Some(LeaseEnd { kills: ends, ends }));
    }
}

/// The result of an execution.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Ending {
    /// The exit code; 0 is success.
    pub code: i32,
    /// A description of the result, which follows the job's output. The last 4 KiB of both are stored,
    /// or 16 KiB if the code is not 0.
    pub description: Option<String>,
}

impl Ending {
    pub(super) fn killed(description: &str) -> Self {
        Self {
            code: CODE_KILLED,
            description: Some(description.to_owned()),
        }
    }
}

/// Why an execution must stop. Without grace ([`Stop::has_grace`]), the executor is dropped after
/// [`STOP_TIME_MAX`] and the attempt ends with [`CODE_KILLED`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stop {
    /// The job was cancelled (S48).
    Cancelled,
    /// The job exceeded its time limit (S50).
    TimeLimit,
    /// The attempt is no longer current (S14). Its slot may already be reassigned.
    Stale,
    /// The worker's lease is about to end (S41).
    LeaseExpired,
    /// The worker was superseded or is unknown, or its API key was rejected.
    Dismissed,
    /// The drain timed out or the worker is stopping. The result is reported.
    DrainEnded,
    /// The worker must exit immediately. The result is reported.
    Shutdown,
}

impl Stop {
    /// Whether the executor may stop gracefully instead of immediately.
    #[must_use]
    pub fn has_grace(self) -> bool {
        matches!(self, Self::Cancelled | Self::TimeLimit | Self::DrainEnded)
    }

    /// The code to report for an executor that received this stop and returned `code`.
    ///
    /// The cluster does not know of a stop that the worker decided on, and would take 0 for a
    /// success. It therefore becomes [`CODE_INTERRUPTED`].
    #[must_use]
    pub fn exit_code(self, code: i32) -> i32 {
        match self {
            Self::LeaseExpired | Self::DrainEnded | Self::Shutdown if code == 0 => {
                CODE_INTERRUPTED.into()
            }
            _ => code,
        }
    }
}

/// Tells an executor when to stop.
#[derive(Clone, Debug)]
pub struct StopSignal {
    signal: watch::Receiver<Option<Stop>>,
    received: Arc<Mutex<Option<Stop>>>,
}

impl StopSignal {
    pub(super) fn new(signal: watch::Receiver<Option<Stop>>) -> Self {
        Self {
            signal,
            received: Arc::default(),
        }
    }

    /// The last stop that the executor received, through any clone.
    pub(super) fn received(&self) -> Option<Stop> {
        *lock(&self.received)
    }

    /// The stop that the worker has sent, received or not.
    pub(super) fn sent(&self) -> Option<Stop> {
        *self.signal.borrow()
    }

    /// Resolves on a stop without grace, which does not count as received. An attempt that has ended is stale.
    pub(super) async fn urgent(&self) -> Stop {
        let mut signal = self.signal.clone();
        let stop = signal.wait_for(|stop| stop.is_some_and(|stop| !stop.has_grace()));
        stop.await.ok().and_then(|it| *it).unwrap_or(Stop::Stale)
    }

    /// Returns a signal whose stops do not count as received, for work that may have ended already.
    #[doc(hidden)]
    #[must_use]
    pub fn detached(&self) -> Self {
        Self::new(self.signal.clone())
    }

    /// Resolves when the work must stop. Later calls resolve if a more urgent reason arises. Cancel
    /// safe.
    ///
    /// Once this has resolved, the attempt cannot succeed; see [`Stop::exit_code`].
    pub async fn requested(&mut self) -> Stop {
        // If the worker is gone, this executor is about to be dropped.
        let stop = notify::next(&mut self.signal).await;
        *lock(&self.received) = Some(stop);
        stop
    }
}

/// Publishes a stop reason. An urgent reason is never replaced.
pub(super) fn request_stop(signal: &watch::Sender<Option<Stop>>, stop: Stop) {
    signal.send_if_modified(|told| {
        let is_new = told.is_none_or(|told| told.has_grace() && told != stop);
        if is_new {
            *told = Some(stop);
        }
        is_new
    });
}

/// Resolves [`STOP_TIME_MAX`] after an urgent stop.
pub(super) async fn overdue(signal: StopSignal) {
    signal.urgent().await;
    sleep(STOP_TIME_MAX).await;
}
