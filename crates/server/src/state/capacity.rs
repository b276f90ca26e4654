//! Limits on concurrent requests, long polls and buffered request and response bytes.

use std::sync::{Arc, Mutex, PoisonError};

use axum::body::{Body, Bytes};
use axum::response::Response;
use fermata_api::bounds::BODY_BYTES_MAX;
use fermata_api::problem::{ErrorCode, ProblemDetails};
use http_body_util::BodyExt;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout_at};

use crate::config::Config;
use crate::protocol::response::ApiError;

/// Maximum bytes of parameters in all batch responses that are being built or sent.
const RESPONSE_BYTES_MAX: u32 = 128 << 20;
/// Smaller responses reserve nothing, so that large ones cannot hold them up.
const RESERVED_BYTES_MIN: usize = 256 << 10;

pub(crate) struct Capacity {
    calls_max: usize,
    held_max: usize,
    calls: Arc<Semaphore>,
    held: Arc<Semaphore>,
    body_bytes: Arc<Semaphore>,
    response_bytes: Arc<Semaphore>,
}

/// The capacity that one request and its body use.
#[derive(Debug)]
pub(crate) struct RequestSlot {
    taken: Mutex<Permits>,
    held: Arc<Semaphore>,
}

/// Released on drop.
#[derive(Debug, Default)]
struct Permits {
    #[expect(dead_code, reason = "released on drop")]
    slot: Option<OwnedSemaphorePermit>,
    body: Option<OwnedSemaphorePermit>,
}

impl Capacity {
    pub(crate) fn new(config: &Config) -> Self {
        Self {
            calls_max: config.calls_max,
            held_max: config.held_max,
            calls: Arc::new(Semaphore::new(config.calls_max)),
            held: Arc::new(Semaphore::new(config.held_max)),
            body_bytes: Arc::new(Semaphore::new(config.body_bytes_max)),
            response_bytes: Arc::new(Semaphore::new(RESPONSE_BYTES_MAX as usize)),
        }
    }

    /// Returns the number of requests in progress and of open long polls.
    pub(crate) fn taken(&self) -> (usize, usize) {
        let calls = self.calls_max - self.calls.available_permits();
        (calls, self.held_max - self.held.available_permits())
    }

    pub(crate) fn admit(&self) -> Result<Arc<RequestSlot>, ApiError> {
        let slot = Arc::clone(&self.calls)
            .try_acquire_owned()
            .map_err(|_| ApiError::overloaded("too many concurrent requests on this node"))?;
        let taken = Permits {
            slot: Some(slot),
            body: None,
        };
        Ok(Arc::new(RequestSlot {
            taken: Mutex::new(taken),
            held: Arc::clone(&self.held),
        }))
    }

    /// Waits for capacity for a response. Call it before proposing, while failing is still safe.
    pub(crate) async fn reserve_response(
        &self,
        bytes: usize,
        until: Instant,
    ) -> Result<Reservation, ApiError> {
        if bytes < RESERVED_BYTES_MIN {
            return Ok(Reservation(None));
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
            Ok(Ok(permit)) => Ok(Reservation(Some(permit))),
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
            let room = u32::try_from(data.len())
                .ok()
                .and_then(|bytes| {
                    Arc::clone(&self.body_bytes)
                        .try_acquire_many_owned(bytes)
                        .ok()
                })
                .ok_or_else(|| {
                    ApiError::overloaded("too many request bytes buffered on this node")
                })?;
            slot.add_body(room);
            read.extend_from_slice(&data);
        }
        Ok(read.into())
    }
}

/// Capacity for one response.
pub(crate) struct Reservation(Option<OwnedSemaphorePermit>);

impl Reservation {
    /// Keeps the capacity until the response's bytes are freed, which a slow client delays.
    pub(crate) async fn attach(self, response: Response) -> Result<Response, ApiError> {
        let Some(permit) = self.0 else {
            return Ok(response);
        };
        let (parts, body) = response.into_parts();
        let body = body.collect().await.map_err(|_| ApiError::unknown())?;
        let body = Bytes::from_owner(ReservedBytes {
            bytes: body.to_bytes(),
            _permit: permit,
        });
        Ok(Response::from_parts(parts, body.into()))
    }
}

struct ReservedBytes {
    bytes: Bytes,
    _permit: OwnedSemaphorePermit,
}

impl AsRef<[u8]> for ReservedBytes {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl RequestSlot {
    /// Switches to a long-poll slot and releases the request slot and body capacity.
    pub(crate) fn hold(&self) -> Result<(), ApiError> {
        let held = Arc::clone(&self.held)
            .try_acquire_owned()
            .map_err(|_| ApiError::overloaded("too many long polls on this node"))?;
        *self.lock() = Permits {
            slot: Some(held),
            body: None,
        };
        Ok(())
    }

    fn add_body(&self, room: OwnedSemaphorePermit) {
        match &mut self.lock().body {
            Some(body) => body.merge(room),
            none => *none = Some(room),
        }
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Permits> {
        // Each update is a single assignment, so a poisoned lock is still consistent.
        self.taken.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

pub(crate) fn too_large() -> ProblemDetails {
    let detail = format!("the request body exceeds the limit of {BODY_BYTES_MAX} bytes");
    ProblemDetails::new(ErrorCode::BodyTooLarge, detail)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_response_holds_its_capacity_until_its_bytes_are_freed() {
        let capacity = Capacity::new(&Config::default());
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
