//! Describes an API request and builds the HTTP request for each attempt.

use std::time::Duration;

use bytes::Bytes;
use fermata_api::headers as names;
use http::{HeaderValue, Method, Request, header};
use http_body_util::Full;
use serde::Serialize;

use crate::error::ClientError;
use crate::transport::options::TIME_MAX;
use crate::transport::url::URL_BYTES_MAX;

/// Maximum size of the path and query. With the node's URL, it must fit the `http` crate's limit of
/// 65,534 bytes.
const TARGET_BYTES_MAX: usize = 60 * 1024;
const _: () = assert!(URL_BYTES_MAX + TARGET_BYTES_MAX < 65_000);

/// Whether a request may be retried after an unknown outcome.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RetryPolicy {
    /// A duplicate has no further effect.
    Idempotent,
    /// A duplicate could affect changes made in between.
    OnceOnly,
}

/// Selects the concurrency limit that applies to a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum RequestClass {
    Ordinary,
    LongPoll,
    Renewal,
    /// The sender enforces its own limit.
    Unlimited,
}

/// A request that can be sent to any node.
#[derive(Clone, Debug)]
pub(crate) struct ApiRequest {
    pub(crate) method: Method,
    /// Path and query.
    pub(crate) target: String,
    pub(crate) body: Option<Bytes>,
    /// An idempotency key or a precondition.
    pub(crate) header: Option<(&'static str, HeaderValue)>,
    /// Whether the request changes nothing, so that its outcome cannot be unknown.
    pub(super) is_read: bool,
    pub(crate) repeat: RetryPolicy,
    /// The long-poll duration, or zero.
    pub(crate) hold: Duration,
    /// The rest of a long poll's query, which may be empty. Each attempt adds its own `timeout_s`.
    pub(crate) waits_for: Option<String>,
    pub(super) class: RequestClass,
    /// Whether to log a warning for the first failed attempt.
    pub(crate) warns_on_failure: bool,
    /// Whether to leave the body of a successful response unread.
    pub(super) is_streamed: bool,
    /// Whether the request may be an item of `POST /v1/batch`.
    pub(super) is_combinable: bool,
    /// How many items of a batch it counts as: one for each take of a list.
    pub(super) weight: usize,
    /// The value of the `Prefer` header.
    pub(super) preference: Option<&'static str>,
    /// Whether it has a job id or a charge's key that the caller chose.
    pub(super) has_chosen_id: bool,
}

impl ApiRequest {
    pub(crate) fn new(method: Method, target: impl Into<String>) -> Self {
        Self {
            is_read: method == Method::GET,
            method,
            target: target.into(),
            body: None,
            header: None,
            repeat: RetryPolicy::Idempotent,
            hold: Duration::ZERO,
            waits_for: None,
            class: RequestClass::Ordinary,
            warns_on_failure: false,
            is_streamed: false,
            is_combinable: false,
            weight: 1,
            preference: None,
            has_chosen_id: false,
        }
    }

    pub(crate) fn json<T: Serialize>(mut self, body: &T) -> Result<Self, ClientError> {
        let json = serde_json::to_vec(body)
            .map_err(|error| ClientError::InvalidRequest(error.to_string()))?;
        self.body = Some(Bytes::from(json));
        Ok(self)
    }

    pub(crate) fn prefer(mut self, preference: &'static str) -> Self {
        self.preference = Some(preference);
        self
    }

    /// Says whether the client generated all of its job ids and charge keys (S220).
    pub(crate) fn with_ids(mut self, are_generated: bool) -> Self {
        self.has_chosen_id = !are_generated;
        self.preference = are_generated.then_some(names::GENERATED_IDS);
        self
    }

    pub(crate) fn once_only(mut self) -> Self {
        self.repeat = RetryPolicy::OnceOnly;
        self
    }

    pub(crate) fn read_only(mut self) -> Self {
        self.is_read = true;
        self
    }

    /// Lets the request share a batch with concurrent ones. It must not wait on the server, and must
    /// have no header but an idempotency key and that of [`Self::with_ids`].
    pub(crate) fn combinable(mut self) -> Self {
        self.is_combinable = true;
        self
    }

    pub(crate) fn renewal(mut self) -> Self {
        self.class = RequestClass::Renewal;
        self
    }

    /// Exempts the request from the concurrency limits.
    pub(crate) fn unlimited(mut self) -> Self {
        self.class = RequestClass::Unlimited;
        self
    }

    pub(crate) fn warn_on_failure(mut self) -> Self {
        self.warns_on_failure = true;
        self
    }

    pub(crate) fn long_poll(mut self, hold: Duration) -> Self {
        self.hold = hold.min(TIME_MAX);
        if !hold.is_zero() {
            self.class = RequestClass::LongPoll;
        }
        self
    }

    /// Whether a duplicate gets the same response, so that nothing is lost by giving up on an
    /// attempt early. A repeated `PUT` can conflict with itself, and a `DELETE` finds nothing.
    pub(super) fn is_replayable(&self) -> bool {
        self.repeat == RetryPolicy::Idempotent && matches!(self.method, Method::GET | Method::POST)
    }

    /// Whether slow disks delay the response. A poll with its wait in the body does not count,
    /// because a copy of it would wait all over again.
    pub(super) fn awaits_commit(&self) -> bool {
        let is_poll = !self.hold.is_zero() && self.waits_for.is_none();
        !self.is_read && !is_poll && self.class != RequestClass::Renewal
    }

    /// Rejects an id or cursor that is too long for a URL.
    pub(super) fn validate(&self) -> Result<(), ClientError> {
        let bytes = self.target.len();
        if bytes <= TARGET_BYTES_MAX {
            return Ok(());
        }
        let what = format!(
            "its path and query have {bytes} bytes, at most {TARGET_BYTES_MAX} are allowed"
        );
        Err(ClientError::InvalidRequest(what))
    }
}

pub(super) fn request(
    call: &ApiRequest,
    url: &str,
    authorization: Option<&HeaderValue>,
    hold: Duration,
    time: Duration,
) -> Request<Full<Bytes>> {
    let mut request = Request::new(Full::new(call.body.clone().unwrap_or_default()));
    *request.method_mut() = call.method.clone();
    let mut uri = format!("{url}{}", call.target);
    if let Some(waits_for) = &call.waits_for {
        let timeout_s = rounded_seconds(hold);
        let separator = if waits_for.is_empty() { "" } else { "&" };
        uri = format!("{uri}?timeout_s={timeout_s}{separator}{waits_for}");
    }
    #[expect(
        clippy::expect_used,
        reason = "the base URL was parsed, the path percent-encoded, and their lengths are bounded"
    )]
    let uri = uri.parse().expect("a checked base and an encoded path");
    *request.uri_mut() = uri;
    let headers = request.headers_mut();
    let time_ms = u32::try_from(time.as_millis()).unwrap_or(u32::MAX);
    headers.insert(names::TIMEOUT_MS, time_ms.into());
    if let Some(authorization) = authorization {
        headers.insert(header::AUTHORIZATION, authorization.clone());
    }
    if let Some(preference) = call.preference {
        headers.insert(names::PREFER, HeaderValue::from_static(preference));
    }
    if let Some((name, value)) = &call.header {
        headers.insert(*name, value.clone());
    }
    if call.body.is_some() {
        let json = HeaderValue::from_static(names::JSON);
        headers.insert(header::CONTENT_TYPE, json);
    }
    request
}

/// Rounds to the nearest second, the unit of `timeout_s`.
pub(crate) fn rounded_seconds(hold: Duration) -> u64 {
    (hold + Duration::from_millis(500)).as_secs()
}

pub(crate) fn seconds_rounded_up(time: Duration) -> u64 {
    let fraction = u64::from(time.subsec_nanos() != 0);
    time.as_secs().saturating_add(fraction)
}
