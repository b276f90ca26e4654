//! Drives the state machine: feeds it the events of polls, executors and handles, and performs its orders.

use std::collections::HashMap;
use std::mem::{replace, take};
use std::sync::Arc;
use std::time::Duration;

use fermata_api::problem::ErrorCode;
use fermata_api::servers::{AttemptRef, JobOffer, LeaveRequest, PollResponse};
use fermata_api::trace::PollTraces;
use tokio::sync::{Notify, watch};
use tokio::task::{Id, JoinError, JoinSet};
use tokio::time::{Instant, sleep_until, timeout};
use tracing::{debug, error, info, warn};

use super::lease::Margin;
use super::ledger::key_of;
use super::live::{Live, Running};
use super::machine::{Ended, Machine, Phase, Settings};
use super::orders::{Failure, Finish, Order, Outcome, Poll, PollKind, StopReason, Topic};
use super::polls::Timeouts;
use super::{NEVER, Time};
use crate::error::ClientError;
use crate::size::json_bytes;
use crate::transport::Client;
use crate::worker::decline::Decline;
use crate::worker::execution::Execution;
use crate::worker::handle::{Departure, LeaseEnd, Recovery, WorkerError, WorkerOptions};
use crate::worker::log::JobLog;
use crate::worker::run::{Ending, Run, Stop, StopSignal};
use crate::worker::shutdown::{self, REPORT_TIME_MAX, Shutdown};

const LEAVE_TIME_MAX: Duration = Duration::from_secs(3);
const LINGER: Duration = Duration::from_millis(1);
/// Keeps the time of a wakeup within the range of an `Instant`.
const SLEEP_MAX: Duration = Duration::from_secs(3_600);

pub(in crate::worker) struct WorkerLoop<F> {
    machine: Machine,
    client: Client,
    options: WorkerOptions,
    recovery: Recovery,
    execute: Arc<F>,
    /// The zero of the machine's time.
    origin: Instant,
    requests: JoinSet<(PollKind, Result<Reply, ClientError>)>,
    executors: JoinSet<Ending>,
    /// The attempt of each task in `executors`.
    attempts: HashMap<Id, AttemptRef>,
    running: Running,
    live: Live,
    /// Notified when an executor declines a retry.
    declined: Arc<Notify>,
    lease: watch::Sender<Option<LeaseEnd>>,
    /// How executors are told of a shutdown.
    shutdown_stop: Stop,
    /// When the stop timeout expires.
    kill_at: Time,
    is_unreachable: bool,
    /// Why no further poll can succeed.
    error: Option<WorkerError>,
    finish: Option<Finish>,
}

enum Reply {
    Polled(Box<PollResponse>, PollTraces),
    Registered,
}

fn settings(client: &Client, options: &WorkerOptions, recovery: &Recovery) -> Settings {
    let events = recovery.registration.iter().flat_map(|it| &it.events);
    let response = client.options().answer_timeout;
    let margin = |max| Margin { max, divisor: 4 };
    Settings {
        events: events.flatten().cloned().collect(),
        // An executor's task limits the time after a stop, which depends on the reason.
        grace: NEVER,
        drain_timeout: options.drain_timeout.unwrap_or(NEVER),
        requeue: recovery.requeues_interrupted,
        linger: LINGER,
        can_kill: true,
        stop_margin: margin(options.kill_margin),
        exit_margin: margin(Duration::ZERO),
        timeouts: Timeouts {
            response,
            commit: client.options().deadline.max(response),
        },
    }
}

impl<F, E> WorkerLoop<F>
where
    F: Fn(Run) -> E + Send + Sync + 'static,
    E: Future<Output = Ending> + Send + 'static,
{
    pub(in crate::worker) fn new(
        client: &Client,
        options: WorkerOptions,
        recovery: Recovery,
        execute: F,
        lease: watch::Sender<Option<LeaseEnd>>,
    ) -> Self {
        Self {
            machine: Machine::new(settings(client, &options, &recovery)),
            // The worker's jobs belong to this cluster, so it must not follow a replacement.
            client: client.pinned(),
            options,
            recovery,
            execute: Arc::new(execute),
            origin: Instant::now(),
            requests: JoinSet::new(),
            executors: JoinSet::new(),
            attempts: HashMap::new(),
            running: Running::new(),
            live: Live::default(),
            declined: Arc::default(),
            lease,
            shutdown_stop: Stop::DrainEnded,
            kill_at: NEVER,
            is_unreachable: false,
            error: None,
            finish: None,
        }
    }

    pub(in crate::worker) async fn run(
        &mut self,
        mut shutdowns: watch::Receiver<Shutdown>,
    ) -> Result<Departure, WorkerError> {
        let (mut shutdown, mut phase) = (Shutdown::None, Phase::Working);
        loop {
            // Read once, or a deadline that passes meanwhile would be neither due nor awaited.
            let time = self.origin.elapsed();
            self.tick(time);
            if replace(&mut phase, self.machine.phase) != phase {
                self.note_phase(time);
            } else if let Some(finish) = self.finish.take() {
                return self.leave(finish).await;
            } else {
                let wake_at = self.wake_at().min(time + SLEEP_MAX);
                tokio::select! {
                    // A shutdown goes before new work.
                    biased;
                    next = shutdown::after(&mut shutdowns, shutdown) => {
                        shutdown = next;
                        self.on_shutdown(next);
                    }
                    Some(joined) = self.executors.join_next_with_id() => {
                        self.on_return(joined);
                        // Those that have ended together share a report.
                        while let Some(joined) = self.executors.try_join_next_with_id() {
                            self.on_return(joined);
                        }
                    }
                    // A request is never aborted, and does not panic.
                    Some(Ok((kind, reply))) = self.requests.join_next() => self.on_reply(kind, reply),
                    () = self.declined.notified() => self.find_declines(),
                    () = sleep_until(self.origin + wake_at) => {}
                }
                self.perform();
            }
        }
    }

    fn tick(&mut self, time: Time) {
        if self.live.has_new_progress(time, &self.running) {
            self.machine.on_progress();
        }
        if time >= self.kill_at {
            warn!("the stop timeout expired");
            self.stop_at_once(Stop::Shutdown);
        }
        if self.machine.phase == Phase::Stopping && self.running.is_empty() {
            // The time for reports counts from the end of the last executor.
            let why = &"no job runs";
            self.machine
                .on_stop_within(time, why, Duration::ZERO, REPORT_TIME_MAX);
        }
        self.machine.tick(time, rand::random_range(0.5..=1.0));
        self.perform();
    }

    fn wake_at(&self) -> Time {
        if self.running.is_empty() {
            return self.machine.wake_at;
        }
        let own = self.kill_at.min(self.live.next_progress_check);
        self.machine.wake_at.min(own)
    }

    fn note_phase(&mut self, time: Time) {
        if self.machine.phase == Phase::Draining {
            info!(running = self.running.len(), "draining");
        } else if self.shutdown_stop.has_grace() {
            self.kill_at = time.saturating_add(self.options.stop_timeout.unwrap_or(NEVER));
        }
    }

    fn on_shutdown(&mut self, shutdown: Shutdown) {
        let time = self.origin.elapsed();
        self.machine.on_shut_down(time);
        if shutdown == Shutdown::Kill {
            self.stop_at_once(Stop::Shutdown);
        }
        if shutdown >= Shutdown::Stop {
            self.machine.on_stop(time, &"the worker is shutting down");
        }
    }

    /// Ends the grace of a shutdown.
    fn stop_at_once(&mut self, stop: Stop) {
        (self.shutdown_stop, self.kill_at) = (stop, NEVER);
        for execution in self.running.values() {
            execution.stop(stop);
        }
    }

    fn perform(&mut self) {
        let mut expiring = 0;
        for order in take(&mut self.machine.orders) {
            match order {
                Order::Poll(poll) => self.poll(*poll),
                Order::Register(kind) => self.register(kind),
                Order::Start { offer, traceparent } => self.start(*offer, traceparent),
                Order::Stop(key, reason) => {
                    expiring += usize::from(reason == StopReason::Lease);
                    self.running[&key].stop(match reason {
                        StopReason::Cancelled => Stop::Cancelled,
                        StopReason::TimeLimit => Stop::TimeLimit,
                        StopReason::Stale => Stop::Stale,
                        StopReason::Lease => Stop::LeaseExpired,
                        StopReason::Shutdown => self.shutdown_stop,
                    });
                }
                Order::Kill(key) => self.running[&key].task.abort(),
                // Otherwise a stop has ended its wait.
                Order::DeclineResult { key, is_stored } => {
                    if is_stored {
                        self.running[&key].decline.mark_stored();
                    }
                }
                // An executor has sent its children before it returns.
                Order::Upload(key) => self.machine.on_uploaded(&key, false),
                Order::Forget(key) => _ = self.live.ended.remove(&key),
                Order::Warn(topic, message) => {
                    self.is_unreachable |= topic == Topic::Unreachable;
                    warn!("{message}");
                }
                Order::Finish(finish) => self.finish = Some(finish),
                Order::FailUpload(key, code) => {
                    unreachable!("no upload lasts, but that of {key:?} has ended with {code}")
                }
                Order::Exit(cause, keys) => {
                    unreachable!("executors can be dropped, but {keys:?} cause an exit: {cause:?}")
                }
            }
        }
        if expiring > 0 {
            error!(running = expiring, "lease expiring; killing running jobs");
        }
    }

    fn poll(&mut self, mut poll: Poll) {
        poll.body.incarnation = self.options.incarnation;
        let time = self.origin.elapsed();
        self.live.complete(time, &mut poll, &mut self.running);
        let (client, server) = (self.client.clone(), self.options.server.clone());
        self.requests.spawn(async move {
            let polled = client.poll_with_traces(&server, &poll.body, poll.timeout);
            let reply = |(response, traces)| Reply::Polled(Box::new(response), traces);
            (poll.kind, polled.await.map(reply))
        });
    }

    fn register(&mut self, kind: PollKind) {
        warn!("the server was removed while it was offline; registering it again");
        let (client, server) = (self.client.clone(), self.options.server.clone());
        // Without a definition, `unknown_server` is fatal and orders no registration.
        let definition = self.recovery.registration.clone().unwrap_or_default();
        self.requests.spawn(async move {
            let registered = client.register_worker(&server, &definition).await;
            (kind, registered.map(|_| Reply::Registered))
        });
    }

    fn on_reply(&mut self, kind: PollKind, reply: Result<Reply, ClientError>) {
        let time = self.origin.elapsed();
        match reply {
            // A late response must not extend the lease of a worker that was dismissed.
            _ if self.error.is_some() => {}
            Ok(Reply::Polled(response, traces)) => {
                self.log_response(&response);
                self.machine.on_response(time, kind, *response, traces);
                // Before the starts of this response, which read it.
                self.publish_lease();
            }
            Ok(Reply::Registered) => self.machine.on_registered(time, kind),
            Err(error) => self.on_error(time, kind, error),
        }
    }

    fn log_response(&mut self, response: &PollResponse) {
        if take(&mut self.is_unreachable) {
            info!("polling recovered");
        }
        if response.drain && self.machine.phase == Phase::Working {
            info!("the cluster requested a drain");
        }
        for result in response.started.iter().chain(&response.completed) {
            if let Some(code) = result.error {
                let (job, attempt) = (&result.job, result.attempt);
                info!(job, attempt, %code, "report rejected or already recorded");
            }
        }
    }

    fn publish_lease(&self) {
        let lease = self.machine.lease();
        let end = lease.renewed_at.map(|_| LeaseEnd {
            kills: self.origin + lease.usable_until,
            ends: self.origin + lease.ends,
        });
        self.lease.send_if_modified(|old| replace(old, end) != end);
    }

    fn on_error(&mut self, time: Time, kind: PollKind, error: ClientError) {
        debug!(%error, "poll failed");
        // Progress is only in the leader's memory, so a new one lacks it.
        for execution in self.running.values_mut() {
            execution.sent_progress = None;
        }
        if let Some(cause) = error.cause() {
            return self.machine.on_failed(time, kind, cause);
        }
        let lease = self.machine.lease();
        match error.code() {
            // Running jobs may finish while the lease lasts.
            Some(ErrorCode::WrongCluster) if lease.renewed_at.is_some() && time < lease.ends => {
                return self.machine.on_failed(time, kind, &error);
            }
            Some(ErrorCode::UnknownServer) if self.recovery.registration.is_none() => {
                self.machine.on_fatal(time, &error);
            }
            _ => {
                if self.machine.on_rejected(time, kind, &error) {
                    return;
                }
            }
        }
        self.stop_at_once(Stop::Dismissed);
        self.error = Some(WorkerError::of_poll(error));
    }

    fn start(&mut self, offer: JobOffer, traceparent: Option<String>) {
        let key = key_of(&offer.job, offer.attempt);
        // The order to stop follows, but the task may begin before it is performed.
        let told = (self.machine.phase == Phase::Stopping).then_some(self.shutdown_stop);
        let (stop, signal) = watch::channel(told);
        let mut run = Run::new(
            offer,
            self.options.incarnation,
            StopSignal::new(signal),
            self.lease.subscribe(),
            JobLog::new(self.live.logged.clone()),
        );
        (run.traceparent, run.client) = (traceparent, Some(self.client.clone()));
        run.decline = Decline::new(Arc::clone(&self.declined));
        let execute = Arc::clone(&self.execute);
        let execution = Execution::spawn(run, stop, execute, &mut self.executors);
        self.attempts.insert(execution.task.id(), key.clone());
        self.running.insert(key, execution);
    }

    fn find_declines(&mut self) {
        for (key, execution) in &self.running {
            if execution.decline.is_pending() {
                self.machine.on_declined(key);
            }
        }
    }

    fn on_return(&mut self, joined: Result<(Id, Ending), JoinError>) {
        let task = joined.as_ref().map_or_else(JoinError::id, |(id, _)| *id);
        let key = self.attempts.remove(&task);
        let Some((key, execution)) = key.and_then(|key| self.running.remove_entry(&key)) else {
            return;
        };
        let (completion, is_interrupted) = execution.complete(&key, joined.map(|it| it.1));
        let ended = Ended {
            result_bytes: json_bytes(&completion),
            completion,
            is_interrupted,
            ..Ended::default()
        };
        self.machine.on_ended(self.origin.elapsed(), &key, ended);
        self.live.ended.insert(key, execution.log);
    }

    /// The request has a timeout, so that an unreachable cluster cannot block the exit.
    async fn leave(&mut self, finish: Finish) -> Result<Departure, WorkerError> {
        if let Some(error) = self.error.take() {
            return Err(error);
        }
        let server = &self.options.server;
        let mut request = LeaveRequest::new(self.options.incarnation);
        request.holds = finish.holds;
        match timeout(LEAVE_TIME_MAX, self.client.leave(server, &request)).await {
            Ok(Ok(_)) => info!(server, "left the cluster"),
            // A refusal is expected, unless the standby ended after the last response.
            _ if finish.outcome == Outcome::Standby => {}
            Ok(Err(error)) => warn!(%error, server, "leave request failed"),
            Err(_) => warn!(server, "leave request timed out"),
        }
        if let Some(Failure::ForeignJob(job)) = finish.failure {
            return Err(WorkerError::ForeignJob(job));
        }
        Ok(Departure {
            stopped: finish.not_requeued + finish.awaiting_requeue,
            unreported: finish.unreported,
        })
    }
}
