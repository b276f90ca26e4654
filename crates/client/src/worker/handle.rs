//! The worker's public interface: options, control handle and results.

use std::future::Future;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use fermata_api::problem::{ErrorCode, ProblemDetails};
use fermata_api::servers::ServerDefinition;
use thiserror::Error;
use tokio::sync::watch;
use tokio::time::Instant;
use tracing::info;

use super::protocol::WorkerLoop;
use super::run::{Ending, Run};
use super::shutdown::Shutdown;
use crate::error::ClientError;
use crate::notify;
use crate::transport::Client;

/// Worker configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WorkerOptions {
    /// The ID under which the worker is registered.
    pub server: String,
    /// Identifies this worker process. It must differ from all earlier incarnations.
    pub incarnation: u64,
    /// How long before the lease expires executors must stop. Capped at a quarter of the lease.
    /// Executors never get more than [`STOP_TIME_MAX`](super::STOP_TIME_MAX).
    pub kill_margin: Duration,
    /// The maximum duration of a drain, after which running jobs get
    /// [`Stop::DrainEnded`](super::Stop::DrainEnded). `None` waits for all jobs.
    pub drain_timeout: Option<Duration>,
    /// The grace period of that stop. Jobs then get [`Stop::Shutdown`](super::Stop::Shutdown) and
    /// are dropped after [`STOP_TIME_MAX`](super::STOP_TIME_MAX). `None` waits indefinitely.
    pub stop_timeout: Option<Duration>,
}

impl WorkerOptions {
    /// Returns the default options, with the current time in microseconds as the incarnation.
    #[must_use]
    pub fn new(server: impl Into<String>) -> Self {
        #[expect(
            clippy::disallowed_methods,
            reason = "an incarnation only has to be unique; no decision depends on the time"
        )]
        let since = SystemTime::now().duration_since(UNIX_EPOCH);
        let micros = since.unwrap_or_default().as_micros();
        Self {
            server: server.into(),
            incarnation: u64::try_from(micros).unwrap_or(u64::MAX),
            kill_margin: Duration::from_secs(1),
            drain_timeout: None,
            stop_timeout: Some(Duration::from_secs(30)),
        }
    }
}

/// When a worker's lease expires unless renewed. A watchdog can use it to stop jobs if the worker
/// itself is paused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaseEnd {
    /// When executors are asked to stop immediately.
    pub kills: Instant,
    /// When the cluster may reassign their slots.
    pub ends: Instant,
}

/// The summary of a worker's shutdown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Departure {
    /// The number of jobs that the shutdown stopped and the cluster did not requeue.
    pub stopped: usize,
    /// The number of results that could not be reported. The cluster ends these attempts when the
    /// lease expires.
    pub unreported: usize,
}

/// A fatal worker error. All executors have been stopped.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum WorkerError {
    /// A newer incarnation of the worker has taken over.
    #[error("a newer incarnation of this worker has taken over: {0}")]
    Superseded(Box<ProblemDetails>),
    /// The cluster rejected a poll, for example because the worker is unknown.
    #[error("the cluster rejected the poll: {0}")]
    Refused(Box<ProblemDetails>),
    /// The API key was revoked, has expired or does not allow polling for this worker.
    #[error(transparent)]
    Denied(ClientError),
    /// The polls cannot be sent.
    #[error("cannot send the poll: {0}")]
    Invalid(ClientError),
    /// The worker has drained, because it was offered this job of an event that it did not register for.
    #[error(
        "job {0} belongs to an event that this worker does not run; check its event filter with `fermata workers show`"
    )]
    ForeignJob(String),
}

impl WorkerError {
    pub(super) fn of_poll(error: ClientError) -> Self {
        match error.into_problem() {
            Ok(problem) if problem.code == ErrorCode::Superseded => Self::Superseded(problem),
            Ok(problem) => Self::Refused(problem),
            Err(error) if error.is_denial() => Self::Denied(error),
            Err(error) => Self::Invalid(error),
        }
    }

    /// Returns a copy of the error response if the cluster rejected a poll.
    #[must_use]
    pub fn problem(&self) -> Option<ProblemDetails> {
        match self {
            Self::Superseded(problem) | Self::Refused(problem) => {
                Some(ProblemDetails::clone(problem))
            }
            Self::Denied(_) | Self::Invalid(_) | Self::ForeignJob(_) => None,
        }
    }
}

/// A worker. Create it with [`Client::worker`] and start it with [`Worker::run`].
#[derive(Debug)]
#[must_use = "a worker does nothing until it is run"]
pub struct Worker {
    client: Client,
    options: WorkerOptions,
    recovery: Recovery,
    shutdown: watch::Sender<Shutdown>,
    lease: watch::Sender<Option<LeaseEnd>>,
}

/// What the worker does about interrupted jobs and an expired registration.
#[derive(Debug)]
pub(super) struct Recovery {
    pub(super) requeues_interrupted: bool,
    pub(super) registration: Option<ServerDefinition>,
}

/// Shuts a worker down and observes its lease. A shutdown can only become more urgent. Dropping the
/// handle has no effect.
#[derive(Clone, Debug)]
pub struct WorkerHandle {
    shutdown: watch::Sender<Shutdown>,
    lease: watch::Receiver<Option<LeaseEnd>>,
}

impl Client {
    /// Creates a worker; see [`Client::register_worker`]. It sends nothing until it is
    /// run.
    pub fn worker(&self, options: WorkerOptions) -> Worker {
        Worker {
            client: self.clone(),
            options,
            recovery: Recovery {
                requeues_interrupted: true,
                registration: None,
            },
            shutdown: watch::Sender::default(),
            lease: watch::Sender::default(),
        }
    }
}

impl Worker {
    /// Sets whether jobs are requeued without using their retries if a shutdown or the end of the lease
    /// stops them (S75), or if the process is killed (S248). Defaults to true. With false they fail, and
    /// are retried if they have a retry limit.
    pub fn requeue_interrupted(mut self, requeues: bool) -> Self {
        self.recovery.requeues_interrupted = requeues;
        self
    }

    /// Registers the worker again with this definition if it expired during an outage (S77).
    /// Otherwise the worker fails with `unknown_server`.
    pub fn reregister_as(mut self, server: ServerDefinition) -> Self {
        self.recovery.registration = Some(server);
        self
    }

    /// Returns a handle for shutting the worker down, for example on a signal.
    #[must_use]
    pub fn handle(&self) -> WorkerHandle {
        WorkerHandle {
            shutdown: self.shutdown.clone(),
            lease: self.lease.subscribe(),
        }
    }

    /// Executes the worker's jobs until a [`WorkerHandle`] or the cluster requests a shutdown and
    /// all attempts are reported. Needs a Tokio runtime.
    ///
    /// If the cluster is unreachable, a drain keeps trying until its timeout. A stop or kill waits
    /// at most [`REPORT_TIME_MAX`](super::REPORT_TIME_MAX) after the last executor ends, plus 3 s
    /// for the leave request.
    ///
    /// Dropping the future drops the executors.
    ///
    /// # Errors
    /// A newer incarnation took over, or the cluster rejected a poll. An unreachable cluster is not
    /// an error; the worker keeps retrying.
    pub async fn run<F, E>(self, execute: F) -> Result<Departure, WorkerError>
    where
        F: Fn(Run) -> E + Send + Sync + 'static,
        E: Future<Output = Ending> + Send + 'static,
    {
        let WorkerOptions {
            server,
            incarnation,
            ..
        } = &self.options;
        info!(server, incarnation, "worker started");
        let shutdowns = self.shutdown.subscribe();
        WorkerLoop::new(
            &self.client,
            self.options,
            self.recovery,
            execute,
            self.lease,
        )
        .run(shutdowns)
        .await
    }
}

impl WorkerHandle {
    /// Stops accepting jobs, finishes the confirmed ones within [`WorkerOptions::drain_timeout`],
    /// and leaves. Unconfirmed offers are requeued.
    pub fn drain(&self) {
        self.request(Shutdown::Drain);
    }

    /// Stops running jobs gracefully ([`Stop::DrainEnded`](super::Stop::DrainEnded)) within
    /// [`WorkerOptions::stop_timeout`], reports them and leaves. A drain timeout has the same
    /// effect.
    pub fn stop(&self) {
        self.request(Shutdown::Stop);
    }

    /// Stops running jobs immediately ([`Stop::Shutdown`](super::Stop::Shutdown)), reports them and
    /// leaves. Executors are dropped after [`STOP_TIME_MAX`](super::STOP_TIME_MAX).
    pub fn kill(&self) {
        self.request(Shutdown::Kill);
    }

    /// Resolves once a handle has requested a shutdown, even before the worker runs. Cancel safe.
    pub async fn told_to_end(&self) {
        let mut shutdowns = self.shutdown.subscribe();
        // The sender is borrowed, so the channel cannot close.
        let _ = shutdowns.wait_for(|it| *it > Shutdown::None).await;
    }

    /// Returns the lease's end after the next renewal that this handle has not seen. Never resolves
    /// once the worker is gone. Cancel safe.
    pub async fn lease_renewed(&mut self) -> LeaseEnd {
        notify::next(&mut self.lease).await
    }

    fn request(&self, shutdown: Shutdown) {
        notify::raise(&self.shutdown, shutdown);
    }
}
