//! A reconnecting channel to one peer. It carries one request at a time, or a few appends.
//!
//! A task owns the connection, so a caller's timeout cancels neither a dial nor a request that was
//! sent. The task reads a late response and discards it. If a response is long overdue, the task
//! dials a replacement while it waits, and keeps the connection that works first.

use super::addresses::Addresses;
use super::connection::{Connection, Dialer, PeerError};
use crate::format::raft::NodeId;
use crate::format::wire::{Answer, Purpose, Request};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use std::collections::VecDeque;
use std::io;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep, sleep_until};

/// The time between dials while no request is waiting.
const REDIAL_INTERVAL: Duration = Duration::from_secs(1);
/// Concurrent attempts of one dial.
const ATTEMPTS_MAX: u32 = 8;
/// Unanswered requests on a connection for appends.
pub(super) const APPENDS_IN_FLIGHT_MAX: usize = 4;
/// Below this round trip, sharing a sync gains more than overlapping appends.
const SLOW_ROUND_TRIP_MIN: Duration = Duration::from_millis(4);
const SAMPLES_MAX: usize = 5;
const SAMPLE_AGE_MAX: Duration = Duration::from_secs(10);

/// Recent round trips of status requests, each with the time at which it was sent.
type Samples = Arc<Mutex<VecDeque<(Instant, Duration)>>>;

/// What a channel connects to.
pub(super) struct Endpoint {
    pub(super) dialer: Dialer,
    pub(super) to: NodeId,
    pub(super) purpose: Purpose,
    pub(super) addresses: Addresses,
    /// Used while `addresses` does not list the peer.
    pub(super) fallback: String,
}

/// Dropping the channel closes its connection.
pub(super) struct Channel {
    calls: mpsc::Sender<Call>,
    samples: Samples,
    task: AbortHandle,
}

pub(super) struct Reply {
    pub(super) answer: Answer,
    /// Excludes dialling and queueing.
    pub(super) round_trip: Duration,
}

/// The response to a request that the channel has accepted.
pub(super) struct PendingReply(oneshot::Receiver<Result<Reply, PeerError>>);

impl PendingReply {
    /// Cancel safe.
    pub(super) async fn receive(&mut self) -> Result<Reply, PeerError> {
        (&mut self.0).await.map_err(|_| aborted())?
    }
}

fn aborted() -> PeerError {
    PeerError::Broken(io::ErrorKind::ConnectionAborted.into())
}

struct Call {
    request: Request,
    tail: Vec<u8>,
    reply: oneshot::Sender<Result<Reply, PeerError>>,
}

impl Channel {
    /// Starts connecting in the background.
    pub(super) fn open(endpoint: Endpoint) -> Channel {
        // Further callers wait in `send`, where a timeout frees their request.
        let (calls, queued) = mpsc::channel(1);
        let samples = Samples::default();
        let worker = Worker {
            endpoint,
            queued,
            samples: Arc::clone(&samples),
        };
        let task = tokio::spawn(worker.run()).abort_handle();
        Channel {
            calls,
            samples,
            task,
        }
    }

    /// Sends a request at most once. The caller sets the timeout.
    pub(super) async fn ask(&self, request: Request, tail: Vec<u8>) -> Result<Reply, PeerError> {
        self.send(request, tail).await?.receive().await
    }

    /// Queues a request behind the earlier ones.
    pub(super) async fn send(
        &self,
        request: Request,
        tail: Vec<u8>,
    ) -> Result<PendingReply, PeerError> {
        let (reply, replied) = oneshot::channel();
        let call = Call {
            request,
            tail,
            reply,
        };
        self.calls.send(call).await.map_err(|_| aborted())?;
        Ok(PendingReply(replied))
    }

    /// The median round trip of recent status requests, including late ones.
    pub(super) fn round_trip(&self) -> Option<Duration> {
        let times = self.sorted_round_trips();
        Some(times[times.len().checked_sub(1)? / 2])
    }

    /// The shortest recent round trip, if even that is slow. A busy machine inflates the others.
    pub(super) fn slow_round_trip(&self) -> Option<Duration> {
        let shortest = *self.sorted_round_trips().first()?;
        (shortest >= SLOW_ROUND_TRIP_MIN).then_some(shortest)
    }

    fn sorted_round_trips(&self) -> Vec<Duration> {
        let samples = self.samples.lock().unwrap_or_else(PoisonError::into_inner);
        let recent = samples
            .iter()
            .filter(|(at, _)| at.elapsed() < SAMPLE_AGE_MAX);
        let mut times: Vec<Duration> = recent.map(|(_, time)| *time).collect();
        times.sort_unstable();
        times
    }
}

impl Drop for Channel {
    fn drop(&mut self) {
        self.task.abort();
    }
}

struct Worker {
    endpoint: Endpoint,
    queued: mpsc::Receiver<Call>,
    samples: Samples,
}

impl Worker {
    async fn run(mut self) {
        let mut waiting = None;
        loop {
            let next_dial = Instant::now() + REDIAL_INTERVAL;
            match self.endpoint.dial().await {
                Ok(connection) => self.serve(connection, waiting).await,
                Err(error) => {
                    if let Some(call) = waiting.or_else(|| self.queued.try_recv().ok()) {
                        // The caller may have timed out.
                        let _ = call.reply.send(Err(error));
                    }
                }
            }
            waiting = tokio::select! {
                Some(call) = self.queued.recv() => Some(call),
                () = sleep_until(next_dial) => None,
            };
        }
    }

    /// Sends requests until the connection is lost.
    async fn serve(&mut self, mut connection: Connection, mut waiting: Option<Call>) {
        let settled = Instant::now() + self.endpoint.dialer.timers.heartbeat() * 2;
        loop {
            // Whatever broke the last connection may have broken the leader's too. Let its first
            // heartbeat arrive before this node campaigns.
            if let Some(call) = &waiting
                && matches!(call.request, Request::PreVote(_))
                && Instant::now() < settled
            {
                sleep_until(settled).await;
            }
            if let Some(call) = waiting.filter(|call| !call.reply.is_closed()) {
                match self.exchange(connection, call).await {
                    Some(usable) => connection = usable,
                    None => return,
                }
            }
            waiting = tokio::select! {
                biased;
                () = connection.reader.readable() => return,
                Some(call) = self.queued.recv() => Some(call),
            };
        }
    }

    /// Sends `call`, and any appends that follow while a response is outstanding. Returns the
    /// connection for the next request, if one is usable.
    async fn exchange(&mut self, mut connection: Connection, call: Call) -> Option<Connection> {
        let overlaps = self.endpoint.purpose == Purpose::Appends;
        let mut unsent = Some((call.request, call.tail));
        let mut outstanding = VecDeque::from([(Instant::now(), call.reply)]);
        while let Some((sent, mut reply)) = outstanding.pop_front() {
            let answer = async {
                loop {
                    if let Some((request, tail)) = unsent.take() {
                        connection.writer.send(&request, &tail).await?;
                    }
                    let has_room = overlaps && outstanding.len() + 1 < APPENDS_IN_FLIGHT_MAX;
                    tokio::select! {
                        biased;
                        () = connection.reader.readable() => break,
                        Some(call) = self.queued.recv(), if has_room => if !call.reply.is_closed() {
                            unsent = Some((call.request, call.tail));
                            outstanding.push_back((Instant::now(), call.reply));
                        },
                    }
                }
                let (answer, _) = connection.reader.next::<Answer>().await?;
                Ok::<_, PeerError>(answer)
            };
            let replacement = async {
                reply.closed().await;
                self.endpoint.replace_if_overdue(sent).await
            };
            let answer = tokio::select! {
                biased;
                answer = answer => answer,
                replacement = replacement => return Some(replacement),
            };
            let round_trip = sent.elapsed();
            // Other requests may wait for the peer's disk.
            if matches!(answer, Ok(Answer::Status(_))) {
                let mut samples = self.samples.lock().unwrap_or_else(PoisonError::into_inner);
                samples.push_front((sent, round_trip));
                samples.truncate(SAMPLES_MAX);
            }
            let is_broken = answer.is_err();
            // The caller may have timed out.
            let _ = reply.send(answer.map(|answer| Reply { answer, round_trip }));
            if is_broken {
                return None;
            }
        }
        Some(connection)
    }
}

impl Endpoint {
    /// Dials once the response to a request that was `sent` is long overdue.
    async fn replace_if_overdue(&self, sent: Instant) -> Connection {
        let lease = self.dialer.timers.lease();
        let mut next_dial = sent + lease;
        // A failed dial, as in a DNS outage, is no reason to give up the old connection.
        loop {
            sleep_until(next_dial).await;
            next_dial = Instant::now() + lease;
            if let Ok(connection) = self.dial().await {
                return connection;
            }
        }
    }

    /// Starts staggered attempts until one ends, so that a lost packet or an outdated address does
    /// not cost a whole connect timeout.
    async fn dial(&self) -> Result<Connection, PeerError> {
        let timers = self.dialer.timers;
        let stagger = timers.lease().max(timers.connect_timeout() / ATTEMPTS_MAX);
        let mut attempts = FuturesUnordered::new();
        loop {
            attempts.push(self.attempt());
            tokio::select! {
                biased;
                Some(ended) = attempts.next() => return ended,
                () = sleep(stagger) => {}
            }
        }
    }

    async fn attempt(&self) -> Result<Connection, PeerError> {
        let addresses = self.addresses.with_fallback(self.to, &self.fallback);
        self.dialer
            .open_any(&addresses, self.to, self.purpose)
            .await
    }
}
