//! Request deadlines, from the `fermata-timeout-ms` header or the default.

use std::time::Duration;

use fermata_api::excerpt::excerpt;
use fermata_api::headers::TIMEOUT_MS;
use fermata_api::problem::{ErrorCode, ProblemDetails};
use http::{Extensions, HeaderMap};
use tokio::time::Instant;

use crate::protocol::extract::header_text;
use crate::protocol::header_names;

/// Applies when the request has no timeout header.
const DEADLINE_MS_DEFAULT: u64 = 5_000;
/// The longest long poll plus a margin.
const DEADLINE_MS_MAX: u64 = 3_660_000;
/// A twentieth of the client's timeout, up to this much, is reserved for delivering the response.
const RESPONSE_MARGIN_MS_MAX: u64 = 100;

/// The time by which a request must get a response.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Deadline {
    pub(crate) at: Instant,
    /// Whether the client set it. The default deadline does not limit long polls.
    pub(crate) is_given: bool,
}

impl Deadline {
    pub(crate) fn default_from(now: Instant) -> Self {
        Self {
            at: now + Duration::from_millis(DEADLINE_MS_DEFAULT),
            is_given: false,
        }
    }

    pub(crate) fn of(headers: &HeaderMap, now: Instant) -> Result<Self, ProblemDetails> {
        let Some(given) = headers.get(header_names::TIMEOUT_MS) else {
            return Ok(Self::default_from(now));
        };
        let given = header_text(given);
        let given_ms: u64 = given.parse().map_err(|_| {
            let given = excerpt(&given);
            let detail = format!(
                "invalid {TIMEOUT_MS}: got {given}, expected milliseconds as an integer \
                from 0"
            );
            ProblemDetails::new(ErrorCode::InvalidRequest, detail).with_field(TIMEOUT_MS)
        })?;
        let time_ms = given_ms.min(DEADLINE_MS_MAX);
        let margin_ms = (time_ms / 20).min(RESPONSE_MARGIN_MS_MAX);
        Ok(Self {
            at: now + Duration::from_millis(time_ms - margin_ms),
            is_given: true,
        })
    }

    /// The deadline that load shedding attached.
    pub(crate) fn of_request(extensions: &Extensions) -> Result<Self, ProblemDetails> {
        let missing = || ProblemDetails::new(ErrorCode::Internal, "the request has no deadline");
        extensions.get().copied().ok_or_else(missing)
    }

    /// When a long poll that may wait until `until` must end.
    pub(crate) fn limit_wait(&self, until: Instant) -> Instant {
        if self.is_given {
            until.min(self.at)
        } else {
            until
        }
    }

    pub(crate) fn left(&self) -> Duration {
        self.at.saturating_duration_since(Instant::now())
    }
}
