//! Sends concurrent takes from a quota as one request, which the cluster applies as one command.
//!
//! A list has one idempotency key, so unlike a batch it is formed before the first attempt, and
//! repeated as a whole.

use std::collections::HashMap;
use std::mem;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use fermata_api::jobs::Priority;
use fermata_api::named_quotas::{QuotaReceipt, QuotaTake, TakeResults};
use http::StatusCode;
use tokio::runtime::{self, Handle};
use tokio::sync::{Notify, oneshot};
use tokio::time::timeout;

use super::LONE_MAX;
use crate::error::ClientError;
use crate::transport::request::ApiRequest;
use crate::transport::{ApiResponse, Client, final_error};

/// A list stays open until another request of its lane ends, or for this long.
const LINGER: Duration = Duration::from_millis(5);
/// Short enough for a burst to keep the client and the cluster busy at the same time.
const LIST_TAKES_MAX: usize = 128;

type TakeResult = Result<QuotaReceipt, ClientError>;

/// Has only the lanes with a request in flight.
#[derive(Default)]
pub(super) struct TakeLists(Mutex<HashMap<LaneKey, Lane>>);

/// What the takes of a list have in common.
#[derive(Clone, PartialEq, Eq, Hash)]
struct LaneKey {
    /// No caller may depend on a task of another runtime, which may be idle or shut down.
    runtime: runtime::Id,
    pinned_epoch: Option<u64>,
    target: String,
    priority: Option<i8>,
    units: Vec<String>,
}

#[derive(Default)]
struct Lane {
    /// Single takes and lists, including the open one.
    requests: usize,
    open: Option<Arc<List>>,
}

#[derive(Default)]
struct List {
    waiters: Mutex<Vec<Waiter>>,
    is_due: Notify,
}

struct Waiter {
    take: QuotaTake,
    /// `None` tells the take to send its own request.
    reply: oneshot::Sender<Option<TakeResult>>,
}

/// Counts a request in its lane until it is dropped.
struct LaneGuard(Client, LaneKey);

enum Admission {
    Alone(LaneGuard),
    Listed(oneshot::Receiver<Option<TakeResult>>),
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Lane {
    fn close_list(&mut self) {
        if let Some(list) = self.open.take() {
            list.is_due.notify_one();
        }
    }
}

impl Client {
    /// Adds a take to a list if several are in flight, and otherwise runs `alone`, which sends `call`.
    pub(crate) async fn combined_take(
        &self,
        call: &ApiRequest,
        take: QuotaTake,
        alone: impl Future<Output = TakeResult>,
    ) -> TakeResult {
        // The mark would apply to every take of a list.
        let has_lists = self.shared.combiner.support.is_likely() && !take.tenant_inherited;
        let _guard = match has_lists.then(|| self.admit_take(call, take)) {
            Some(Admission::Listed(result)) => match result.await {
                Ok(Some(result)) => return result,
                Ok(None) => None,
                Err(_) => {
                    return Err(final_error(
                        call,
                        self.runtime_shut_down(),
                        true,
                        Duration::ZERO,
                    ));
                }
            },
            Some(Admission::Alone(guard)) => Some(guard),
            None => None,
        };
        alone.await
    }

    fn take_lanes(&self) -> MutexGuard<'_, HashMap<LaneKey, Lane>> {
        lock(&self.shared.combiner.take_lists.0)
    }

    fn admit_take(&self, call: &ApiRequest, take: QuotaTake) -> Admission {
        let key = LaneKey {
            runtime: Handle::current().id(),
            pinned_epoch: self.pinned_epoch,
            target: call.target.clone(),
            priority: take.priority.map(Priority::get),
            units: take.cost.keys().cloned().collect(),
        };
        let mut lanes = self.take_lanes();
        let lane = lanes.entry(key.clone()).or_default();
        let is_new = lane.open.is_none();
        lane.requests += usize::from(is_new);
        if is_new && lane.requests <= LONE_MAX {
            return Admission::Alone(LaneGuard(self.clone(), key));
        }
        let (list, (reply, result)) = (
            Arc::clone(lane.open.get_or_insert_default()),
            oneshot::channel(),
        );
        lock(&list.waiters).push(Waiter { take, reply });
        if lock(&list.waiters).len() == LIST_TAKES_MAX {
            lane.close_list();
        }
        // A runtime that is shutting down drops the guard at once, which takes the lock.
        drop(lanes);
        if is_new {
            tokio::spawn(LaneGuard(self.clone(), key).send_list(list, call.clone()));
        }
        Admission::Listed(result)
    }
}

impl LaneGuard {
    /// The list takes the route and the idempotency key of `call`, the request of its first take.
    async fn send_list(self, list: Arc<List>, call: ApiRequest) {
        let Self(client, key) = &self;
        if timeout(LINGER, list.is_due.notified()).await.is_err()
            && let Some(lane) = client.take_lanes().get_mut(key)
        {
            lane.open.take_if(|open| Arc::ptr_eq(open, &list));
        }
        let mut waiters = mem::take(&mut *lock(&list.waiters));
        waiters.retain(|waiter| !waiter.reply.is_closed());
        let (body, count) = (body_of(&mut waiters), waiters.len());
        let request = async {
            let mut call = call.json(&body)?;
            call.weight = count;
            client.send(&call).await
        };
        let abandoned = async {
            for waiter in &mut waiters {
                waiter.reply.closed().await;
            }
        };
        let results = tokio::select! {
            biased;
            () = abandoned => return,
            response = request => match response {
                Ok(response) => results_of(&response, count),
                Err(error) => Vec::from_iter((0..count).map(|_| duplicate(&error).map(Err))),
            },
        };
        for (waiter, result) in waiters.into_iter().zip(results) {
            // The caller may be gone.
            let _ = waiter.reply.send(result);
        }
    }
}

impl Drop for LaneGuard {
    fn drop(&mut self) {
        let mut lanes = self.0.take_lanes();
        if let Some(lane) = lanes.get_mut(&self.1) {
            lane.requests -= 1;
            lane.close_list();
            if lane.requests == 0 {
                lanes.remove(&self.1);
            }
        }
    }
}

fn body_of(waiters: &mut [Waiter]) -> QuotaTake {
    let mut body = QuotaTake::default();
    for take in waiters.iter_mut().map(|waiter| mem::take(&mut waiter.take)) {
        body.priority = take.priority;
        body.tenants.get_or_insert_default().push(take.tenant);
        for (unit, amount) in take.cost {
            body.costs.entry(unit).or_default().push(amount);
        }
    }
    body
}

fn results_of(response: &ApiResponse, count: usize) -> Vec<Option<TakeResult>> {
    let each =
        |result: &dyn Fn() -> Option<TakeResult>| Vec::from_iter((0..count).map(|_| result()));
    let failures = match serde_json::from_slice::<TakeResults>(&response.body) {
        Ok(results) => results.failures,
        Err(error) => {
            return each(&|| match response.status {
                // One unreadable take, or a proxy's size limit, must not fail the others.
                StatusCode::BAD_REQUEST | StatusCode::PAYLOAD_TOO_LARGE => None,
                status if status.is_success() => Some(Err(response.unexpected(&error))),
                _ => Some(Err(response.error())),
            });
        }
    };
    let mut receipt = response.value::<QuotaReceipt>();
    if let Ok(receipt) = &mut receipt {
        receipt.granted = None;
    }
    let mut failures = failures.into_iter().peekable();
    let results = (0..count).map(|index| {
        let Some(failure) = failures.next_if(|failure| failure.index == index) else {
            return receipt
                .as_ref()
                .cloned()
                .map_err(|error| response.unexpected(error));
        };
        let own = ApiResponse {
            url: response.url.clone(),
            status: StatusCode::from_u16(failure.status)
                .map_err(|error| response.unexpected(&error))?,
            body: failure.body.to_string().into(),
            stream: None,
            is_copy_unknown: false,
        };
        Err(own.error())
    });
    results.map(Some).collect()
}

/// `None` for the errors that come before anything was applied, which each take then gets by itself.
fn duplicate(error: &ClientError) -> Option<ClientError> {
    match error {
        ClientError::Unavailable { waited, cause } => Some(ClientError::Unavailable {
            waited: *waited,
            cause: cause.duplicate(),
        }),
        ClientError::Unknown { waited, cause, .. } => Some(ClientError::Unknown {
            launched: Vec::new(),
            waited: *waited,
            cause: cause.duplicate(),
        }),
        _ => None,
    }
}
