//! Limits on concurrent requests, long polls, queued commands and buffered bytes.
//!
//! Except for the bytes that batches reserve, each is a [`Budget`], so one owner's load leaves room for others.

use std::sync::{Arc, Mutex, PoisonError};

use axum::body::{Body, Bytes};
use axum::response::Response;
use fermata_api::bounds::BODY_BYTES_MAX;
use fermata_api::problem::{ErrorCode, ProblemDetails};
use fermata_replica::{QUEUED_BYTES_MAX, QUEUED_COMMANDS_MAX};
use http_body_util::BodyExt;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout_at};

use crate::config::Options;
use crate::protocol::principal::Principal;
use crate::protocol::response::ApiError;
use crate::state::budget::{Budget, Share};
use crate::state::unread::{Counted, UnreadResponses, keep_until_freed};

/// Maximum bytes of parameters in all batch responses that are being built or sent.
const RESPONSE_BYTES_MAX: u32 = 128 << 20;
/// Smaller responses reserve nothing, so that large ones cannot hold them up.
const RESERVED_BYTES_MIN: usize = 256 << 10;
/// Maximum bytes of all other responses that are being sent.
const UNREAD_BYTES_MAX: usize = 128 << 20;
/// The same for `/metrics`, which needs no key and must work while the node is overloaded.
const UNREAD_SCRAPE_BYTES_MAX: usize = 32 << 20;
/// The bytes that take as large a part of the proposal queue as one command does.
const BYTES_PER_COMMAND: usize = (QUEUED_BYTES_MAX / QUEUED_COMMANDS_MAX) as usize;

pub(crate) struct Capacity {
    calls: Arc<Budget>,
    held: Arc<Budget>,
    /// The connections that long polls occupy. The open file limit can make them the scarcer one.
    held_connections: Arc<Budget>,
    body_bytes: Arc<Budget>,
    commands: Arc<Budget>,
    response_bytes: Arc<Semaphore>,
    pub(crate) unread: UnreadResponses,
    pub(crate) unread_scrapes: UnreadResponses,
}

/// The capacity that one request and its body use.
#[derive(Debug)]
pub(crate) struct RequestSlot {
    owner: Option<Arc<str>>,
    taken: Mutex<Permits>,
    held: Arc<Budget>,
    /// `None` for a forwarded request, which has no connection of its own.
    held_connections: Option<Arc<Budget>>,
}

/// Released on drop.
#[derive(Debug)]
struct Permits {
    _slot: Share,
    _connection: Option<Share>,
    body: Option<Share>,
    is_long_poll: bool,
}

impl Capacity {
    pub(crate) fn new(options: &Options) -> Self {
        Self {
            calls: Budget::new(options.calls_max),
            held: Budget::new(options.held_max),
            held_connections: Budget::new(options.connections_max),
            body_bytes: Budget::new(options.body_bytes_max),
            commands: Budget::new(QUEUED_COMMANDS_MAX as usize),
            response_bytes: Arc::new(Semaphore::new(RESPONSE_BYTES_MAX as usize)),
            unread: UnreadResponses::new(UNREAD_BYTES_MAX),
            unread_scrapes: UnreadResponses::new(UNREAD_SCRAPE_BYTES_MAX),
        }
    }

    /// Returns the number of requests in progress and of open long polls.
    pub(crate) fn taken(&self) -> (usize, usize) {
        (self.calls.used(), self.held.used())
    }

    pub(crate) fn admit(
        &self,
        owner: Option<&Arc<str>>,
        is_forwarded: bool,
    ) -> Result<Arc<RequestSlot>, ApiError> {
        let slot = self.calls.take(owner, 1);
        let taken = Permits {
            _slot: slot.ok_or_else(|| too_many("concurrent requests"))?,
            _connection: None,
            body: None,
            is_long_poll: false,
        };
        Ok(Arc::new(RequestSlot {
            owner: owner.cloned(),
            taken: Mutex::new(taken),
            held: Arc::clone(&self.held),
            held_connections: (!is_forwarded).then(|| Arc::clone(&self.held_connections)),
        }))
    }

    /// Takes room in the proposal queue. One small command needs none, because there are far fewer
    /// request slots than the queue holds.
    pub(crate) fn reserve_commands(
        &self,
        principal: &Principal,
        commands: usize,
        bytes: usize,
    ) -> Result<Option<Share>, ApiError> {
        let amount = commands + bytes / BYTES_PER_COMMAND;
        let Some(key) = principal.key.as_ref().filter(|_| amount > 1) else {
            return Ok(None);
        };
        // The largest request must fit while the queue is empty.
        let amount = amount.min(QUEUED_COMMANDS_MAX as usize / 2);
        let share = self.commands.take(Some(&key.owner), amount);
        share.map(Some).ok_or_else(|| too_many("queued commands"))
    }

    /// Waits for capacity for a response. Call it before proposing, while failing is still safe.
    pub(crate) async fn reserve_response(
        &self,
        bytes: usize,
        until: Instant,
    ) -> Result<Reservation, ApiError> {
        if bytes < RESERVED_BYTES_MIN {
            return Ok(Reservation::default());
        }
        let bytes = u32::try_from(bytes)
            .unwrap_or(u32::MAX)
            .min(RESPONSE_BYTES_MAX);
        match timeout_at(
            until,
            Arc::clone(&self.response_bytes).acquire_many_owned(bytes),
        )
        .await
        {
            Ok(Ok(permit)) => Ok(Reservation {
                bytes: permit.num_permits(),
                permit: Some(permit),
            }),
            _ => Err(ApiError::overloaded(
                "too many response bytes buffered on this node",
            )),
        }
    }

    /// Reads a body, reserving buffer capacity as it arrives.
    pub(crate) async fn read(
        &self,
        body: &mut Body,
        slot: &RequestSlot,
    ) -> Result<Bytes, ApiError> {
        let mut read = Vec::new();
        while let Some(frame) = body.frame().await {
            let frame = frame.map_err(|error| {
                let detail = format!("cannot read the request body: {error}");
                ProblemDetails::new(ErrorCode::InvalidRequest, detail)
            })?;
            let Ok(data) = frame.into_data() else {
                continue;
            };
            if read.len() + data.len() > BODY_BYTES_MAX {
                return Err(too_large().into());
            }
            if !slot.add_body(&self.body_bytes, data.len()) {
                return Err(too_many("request bytes buffered"));
            }
            read.extend_from_slice(&data);
        }
        Ok(read.into())
    }
}

/// Capacity for one response.
#[derive(Default)]
pub(crate) struct Reservation {
    permit: Option<OwnedSemaphorePermit>,
    /// The rest of a longer response counts as unread.
    bytes: usize,
}

impl Reservation {
    /// For a response that deliberately reserves less than its size.
    pub(crate) fn covering(self, bytes: usize) -> Self {
        Self { bytes, ..self }
    }

    /// Keeps the capacity until the response's bytes are freed, which a slow client delays.
    pub(crate) async fn attach(self, mut response: Response) -> Result<Response, ApiError> {
        let Some(permit) = self.permit else {
            return Ok(response);
        };
        response.extensions_mut().insert(Counted(self.bytes));
        keep_until_freed(response, permit).await
    }
}

impl RequestSlot {
    /// Switches to a long-poll slot and releases the request slot and body capacity.
    pub(crate) fn hold(&self) -> Result<(), ApiError> {
        self.hold_with_body()?;
        self.lock().body = None;
        Ok(())
    }

    /// Like [`Self::hold`], for a poll whose body stays in memory while it waits.
    pub(crate) fn hold_with_body(&self) -> Result<(), ApiError> {
        let mut taken = self.lock();
        if taken.is_long_poll {
            return Ok(());
        }
        let take = |budget: &Arc<Budget>| {
            let share = budget.take(self.owner.as_ref(), 1);
            share.ok_or_else(|| too_many("long polls"))
        };
        *taken = Permits {
            _slot: take(&self.held)?,
            _connection: self.held_connections.as_ref().map(take).transpose()?,
            body: taken.body.take(),
            is_long_poll: true,
        };
        Ok(())
    }

    fn add_body(&self, budget: &Arc<Budget>, bytes: usize) -> bool {
        let owner = self.owner.as_ref();
        match &mut self.lock().body {
            Some(body) => body.grow(owner, bytes),
            none => {
                *none = budget.take(owner, bytes);
                none.is_some()
            }
        }
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Permits> {
        // Each update is a single assignment, so a poisoned lock is still consistent.
        self.taken.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn too_many(what: &str) -> ApiError {
    ApiError::overloaded(&format!("too many {what} on this node"))
}

pub(crate) fn too_large() -> ProblemDetails {
    let detail = format!("the request body exceeds the limit of {BODY_BYTES_MAX} bytes");
    ProblemDetails::new(ErrorCode::BodyTooLarge, detail)
}

#[cfg(test)]
mod tests {
    use fermata_pool::access::ApiKey;

    use super::*;

    fn sender(owner: &str) -> Principal {
        Principal::of(Arc::new(ApiKey {
            owner: owner.into(),
            ..ApiKey::default()
        }))
    }

    #[test]
    fn one_owners_batches_leave_room_in_the_proposal_queue() {
        let options = Options::default();
        let capacity = Capacity::new(&options);
        for (commands, bytes) in [(1_000, 50_000), (1, 64 << 10)] {
            let reserve = |owner| capacity.reserve_commands(&sender(owner), commands, bytes);
            let held = Vec::from_iter(std::iter::from_fn(|| reserve("a").ok()));
            // The owner's other requests add one small command each.
            let queued = (held.len() + 1) * commands + options.calls_max;
            assert!(queued as u64 <= QUEUED_COMMANDS_MAX);
            let queued = (held.len() + 1) * bytes + options.calls_max * BYTES_PER_COMMAND;
            assert!(queued as u64 <= QUEUED_BYTES_MAX);
            assert!(reserve("b").is_ok());
        }
    }

    #[test]
    fn one_owners_long_polls_leave_connections_free() {
        let capacity = Capacity::new(&Options {
            connections_max: 32,
            ..Options::default()
        });
        let hold = |owner: &str, is_forwarded| {
            let slot = capacity.admit(Some(&owner.into()), is_forwarded).unwrap();
            slot.hold().is_ok().then_some(slot)
        };
        let held = Vec::from_iter(std::iter::from_fn(|| hold("a", false)));
        assert_eq!((held.len(), capacity.taken()), (29, (0, 29)));
        assert!(hold("b", false).is_some());
        assert!(hold("a", true).is_some());
    }

    #[test]
    fn a_poll_that_keeps_its_body_keeps_the_capacity() {
        let capacity = Capacity::new(&Options::default());
        let slot = capacity.admit(None, false).unwrap();
        assert!(slot.add_body(&capacity.body_bytes, 100));
        slot.hold_with_body().unwrap();
        assert_eq!(capacity.body_bytes.used(), 100);
        slot.hold().unwrap();
        assert_eq!(capacity.body_bytes.used(), 0);
    }

    #[tokio::test]
    async fn a_response_holds_its_capacity_until_its_bytes_are_freed() {
        let capacity = Capacity::new(&Options::default());
        let reserve = |bytes| capacity.reserve_response(bytes, Instant::now());
        let all = reserve(usize::MAX).await.unwrap();
        let response = all.attach(Response::new("{}".into())).await.unwrap();
        let bytes = response.into_body().collect().await.unwrap().to_bytes();
        assert!(reserve(RESERVED_BYTES_MIN).await.is_err());
        assert!(reserve(RESERVED_BYTES_MIN - 1).await.is_ok());
        drop(bytes);
        assert!(reserve(usize::MAX).await.is_ok());
    }
}
