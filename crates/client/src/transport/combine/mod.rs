//! Combines concurrent requests into `POST /v1/batch`.
//!
//! This works on single attempts: each caller gets back an ordinary response or failure, and retries
//! by itself. The first few attempts go alone. Further ones queue in a *lane*, from which a few
//! tasks send batches until it is empty.
//!
//! Invariant: a queued attempt never waits for another caller's future, which may not be polled.

pub(crate) mod alignment;
pub(super) mod encoding;
mod ordered;
mod take_lists;

use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use fermata_api::batch::REQUESTS_MAX;
use http::{HeaderValue, StatusCode};
use tokio::runtime::{self, Handle};
use tokio::sync::oneshot;
use tokio::task::yield_now;
use tokio::time::{Instant, timeout, timeout_at};
use tracing::debug;

use self::alignment::Alignment;
use self::take_lists::TakeLists;
use super::attempt::retryable_error;
use super::request::{ApiRequest, RequestClass};
use super::support::Support;
use super::{ApiResponse, AttemptError, Bounds, Client};
use crate::error::Cause;

/// Maximum attempts of a lane that are in flight on their own routes.
const LONE_MAX: usize = 4;
/// Maximum batches of a lane in flight. Several let the client, the leader and the disks overlap.
const BATCHES_MAX: usize = 3;
/// A batch stops counting toward [`BATCHES_MAX`] after the response timeout divided by this, so
/// that a queued call has time for a slow commit of its own.
const SLOW_SHARE: u32 = 3;
/// Stays below 1 MiB, the default body limit of common proxies.
const BATCH_BYTES_MAX: usize = 1_000_000;

pub(super) struct Combiner {
    support: Support,
    alignment: Alignment,
    lanes: Mutex<Lanes>,
    take_lists: TakeLists,
}

#[derive(Default)]
struct Lanes {
    /// Only lanes with a request in flight.
    by_key: HashMap<LaneKey, Lane>,
    last_ticket: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct LaneKey {
    /// No caller may depend on a task of another runtime, which may be idle or shut down.
    runtime: runtime::Id,
    /// Renewals do not queue behind submissions.
    class: RequestClass,
    /// A short lease cannot wait for a longer one's request to time out.
    timeout: Duration,
    epoch: u64,
}

#[derive(Default)]
struct Lane {
    lone: usize,
    senders: usize,
    /// By ticket. A caller removes its attempt when it stops waiting.
    queue: BTreeMap<u64, Queued>,
}

struct Queued {
    call: ApiRequest,
    traceparent: Option<HeaderValue>,
    bytes: usize,
    ends: Instant,
    reply: oneshot::Sender<Outcome>,
}

/// `None` tells the caller to send its request alone.
type Outcome = Option<Result<ApiResponse, AttemptError>>;

/// Counts an attempt that goes alone.
struct LoneTurn<'a>(&'a Combiner, LaneKey);

/// A queued attempt. Dropping it before it is sent withdraws it.
struct Ticket<'a> {
    client: &'a Client,
    key: LaneKey,
    number: u64,
    outcome: oneshot::Receiver<Outcome>,
}

enum Admission<'a> {
    Lone(LoneTurn<'a>),
    Queued(Ticket<'a>),
}

/// Sends the batches of one lane.
struct Sender {
    client: Client,
    key: LaneKey,
}

impl Combiner {
    pub(super) fn new(is_enabled: bool) -> Self {
        Self {
            support: Support::new(is_enabled),
            alignment: Alignment::new(),
            lanes: Mutex::default(),
            take_lists: TakeLists::default(),
        }
    }

    /// Changes a lane if it exists, and removes it if nothing is left in flight.
    fn update<T>(&self, key: LaneKey, change: impl FnOnce(&mut Lane) -> T) -> Option<T> {
        let mut lanes = self.lock();
        let lane = lanes.by_key.get_mut(&key)?;
        let result = change(lane);
        if lane.lone == 0 && lane.senders == 0 {
            lanes.by_key.remove(&key);
        }
        Some(result)
    }

    fn lock(&self) -> MutexGuard<'_, Lanes> {
        self.lanes.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Omits the queued requests, which hold users' data.
impl fmt::Debug for Combiner {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Combiner").finish_non_exhaustive()
    }
}

impl Lane {
    /// Takes the oldest attempts that fit one batch.
    fn take_batch(&mut self) -> Vec<Queued> {
        let (mut batch, mut bytes, now) = (Vec::new(), 0, Instant::now());
        let mut items = 0;
        while items < REQUESTS_MAX
            && let Some(first) = self.queue.first_entry()
            && bytes + first.get().bytes <= BATCH_BYTES_MAX
        {
            let queued = first.remove();
            if queued.ends <= now {
                queued.resolve(Some(Err(AttemptError::BUSY)));
                continue;
            }
            bytes += queued.bytes;
            items += queued.call.weight;
            batch.push(queued);
        }
        batch
    }
}

impl Queued {
    fn resolve(self, outcome: Outcome) {
        // The caller may be gone.
        let _ = self.reply.send(outcome);
    }
}

impl Client {
    /// Sends the request once, in a batch if several are in flight.
    pub(super) async fn combined_attempt(
        &self,
        call: &ApiRequest,
        ends: Bounds,
    ) -> Result<ApiResponse, AttemptError> {
        let _turn = match self.admit(call, ends) {
            Some(Admission::Queued(ticket)) => match ticket.wait(ends.all).await {
                Some(result) => return result,
                None => None,
            },
            Some(Admission::Lone(turn)) => Some(turn),
            None => None,
        };
        self.lone_attempt(call, ends).await
    }

    fn runtime_shut_down(&self) -> Cause {
        Cause::Broken {
            url: self.shared.nodes.target(),
            source: "the runtime shut down".into(),
        }
    }

    /// Returns `None` if the attempt cannot be part of a batch.
    fn admit(&self, call: &ApiRequest, ends: Bounds) -> Option<Admission<'_>> {
        let combiner = &self.shared.combiner;
        if !call.is_combinable || !combiner.support.is_likely() {
            return None;
        }
        let (deadline, timeout) = (ends.all - ends.held, self.shared.options.answer_timeout);
        // A batch could outlast a late retry, and turn a definite `no_leader` into a timeout.
        if ends.all - Instant::now() < timeout.min(deadline / 2) {
            return None;
        }
        let traceparent = self.traceparent_of(call);
        let bytes = encoding::item_bytes(call, traceparent)?;
        let key = LaneKey {
            runtime: Handle::current().id(),
            class: call.class,
            timeout: timeout.min(deadline),
            epoch: ends.epoch,
        };
        let mut lanes = combiner.lock();
        lanes.last_ticket += 1;
        let number = lanes.last_ticket;
        let lane = lanes.by_key.entry(key).or_default();
        if lane.senders == 0 && lane.lone < LONE_MAX {
            lane.lone += 1;
            return Some(Admission::Lone(LoneTurn(combiner, key)));
        }
        let (reply, outcome) = oneshot::channel();
        let queued = Queued {
            call: call.clone(),
            traceparent: traceparent.cloned(),
            bytes,
            ends: ends.all,
            reply,
        };
        lane.queue.insert(number, queued);
        if lane.senders < BATCHES_MAX {
            lane.senders += 1;
            // A runtime that is shutting down drops the sender at once, which takes the lock.
            drop(lanes);
            let client = self.clone();
            Sender { client, key }.spawn();
        }
        Some(Admission::Queued(Ticket {
            client: self,
            key,
            number,
            outcome,
        }))
    }
}

impl Drop for LoneTurn<'_> {
    fn drop(&mut self) {
        self.0.update(self.1, |lane| lane.lone -= 1);
    }
}

impl Ticket<'_> {
    async fn wait(mut self, ends: Instant) -> Outcome {
        let began = Instant::now();
        let waited = timeout_at(ends, &mut self.outcome).await;
        let cause = match waited {
            Ok(Ok(outcome)) => return outcome,
            Ok(Err(_)) => self.client.runtime_shut_down(),
            Err(_) if self.withdraw() => return Some(Err(AttemptError::BUSY)),
            // A sender may have just found it expired.
            Err(_) => match self.outcome.try_recv() {
                Ok(outcome) => return outcome,
                Err(_) => Cause::Timeout {
                    url: self.client.shared.nodes.target(),
                    timeout: ends - began,
                },
            },
        };
        let is_unknown = true;
        Some(Err(AttemptError { cause, is_unknown }))
    }

    /// Returns whether the attempt was still unsent.
    fn withdraw(&self) -> bool {
        let remove = |lane: &mut Lane| lane.queue.remove(&self.number);
        let removed = self.client.shared.combiner.update(self.key, remove);
        removed.flatten().is_some()
    }
}

impl Drop for Ticket<'_> {
    fn drop(&mut self) {
        if !self.outcome.is_terminated() {
            self.withdraw();
        }
    }
}

impl Sender {
    async fn run(self) {
        let (client, key) = (self.client.clone(), self.key);
        let combiner = &client.shared.combiner;
        loop {
            // Lets the callers that are ready to run join this batch.
            yield_now().await;
            // Taken first, so that callers can withdraw until the batch leaves.
            let _slot = client.slot(key.class).await;
            let batch = combiner.update(key, Lane::take_batch).unwrap_or_default();
            if batch.is_empty() {
                return;
            }
            let mut sending = std::pin::pin!(client.send_queued(key, batch));
            if timeout(key.timeout / SLOW_SHARE, &mut sending)
                .await
                .is_err()
            {
                self.spawn();
                return sending.await;
            }
        }
    }

    fn spawn(self) {
        tokio::spawn(self.run());
    }
}

impl Client {
    async fn send_queued(&self, key: LaneKey, batch: Vec<Queued>) {
        let nodes = &self.shared.nodes;
        match self.exchange_batch(key, &batch).await {
            Ok(Some(responses)) => {
                for (queued, response) in batch.into_iter().zip(responses) {
                    let failure = retryable_error(&response);
                    if failure.is_some() {
                        nodes.failed(&response.url);
                        self.shared.leader_watch.probe(nodes.due_probes());
                    }
                    // The take is already queued. A batch cannot withdraw it, so the caller resends
                    // it alone.
                    let is_waiting = response.status == StatusCode::ACCEPTED;
                    queued.resolve((!is_waiting).then(|| failure.map_or(Ok(response), Err)));
                }
            }
            Ok(None) => batch.into_iter().for_each(|queued| queued.resolve(None)),
            Err(AttemptError { cause, is_unknown }) => {
                for queued in batch {
                    let cause = cause.duplicate();
                    queued.resolve(Some(Err(AttemptError { cause, is_unknown })));
                }
            }
        }
    }

    /// Returns `None` if nothing was applied, and the requests must go alone.
    async fn exchange_batch(
        &self,
        key: LaneKey,
        batch: &[Queued],
    ) -> Result<Option<Vec<ApiResponse>>, AttemptError> {
        let support = &self.shared.combiner.support;
        if !support.is_likely() {
            return Ok(None);
        }
        let calls = batch.iter().map(|it| (&it.call, it.traceparent.as_ref()));
        let Some(mut call) = encoding::join(calls) else {
            return Ok(None);
        };
        call.class = key.class;
        let (held, epoch) = (Instant::now(), key.epoch);
        // No caller's deadline ends the request for the others.
        let all = batch.iter().map(|it| it.ends).fold(held, Instant::max);
        let attempt = self.attempt_in_slot(&call, Bounds { held, all, epoch });
        let response = attempt
            .await
            .inspect_err(|failure| support.record_failure(&failure.cause))?;
        if !response.status.is_success() {
            // A proxy or a bad key. Each request then gets the error that it has alone.
            let status = response.status.as_u16();
            debug!(status, "a batch was rejected; sending requests separately");
            support.record_rejection();
            if response.is_copy_unknown {
                let (cause, is_unknown) = (response.into_cause(), true);
                return Err(AttemptError { cause, is_unknown });
            }
            return Ok(None);
        }
        let Some(responses) = encoding::split(&response, batch.len()) else {
            support.record_rejection();
            let cause = Cause::Answered {
                url: response.url,
                status: response.status.as_u16(),
                code: None,
                detail: "the body does not match the batch".to_owned(),
            };
            let is_unknown = true;
            return Err(AttemptError { cause, is_unknown });
        };
        support.record_success();
        Ok(Some(responses))
    }
}

impl Drop for Sender {
    fn drop(&mut self) {
        self.client.shared.combiner.update(self.key, |lane| {
            lane.senders -= 1;
            // Attempts are left if the runtime shuts down, or if they came as the last sender quit.
            while lane.senders == 0
                && let Some((_, queued)) = lane.queue.pop_first()
            {
                queued.resolve(None);
            }
        });
    }
}
