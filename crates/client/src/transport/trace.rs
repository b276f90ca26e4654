//! Sends the caller's trace context with submissions (S61).

use fermata_api::routes;
use http::{HeaderValue, Method};

use super::Client;
use super::request::ApiRequest;

/// Version 0 has 55 bytes, and later versions may append fields.
const TRACEPARENT_BYTES_MAX: usize = 512;

impl Client {
    /// Returns a clone that submits jobs and acquires permits with this W3C `traceparent`. An
    /// invalid value is ignored.
    #[must_use]
    pub fn with_traceparent(&self, traceparent: &str) -> Self {
        let value = HeaderValue::from_str(traceparent).ok();
        Self {
            traceparent: value.filter(|value| value.len() <= TRACEPARENT_BYTES_MAX),
            ..self.clone()
        }
    }

    /// Only submissions get the header. Lease renewals and long polls would flood the trace.
    pub(super) fn traceparent_of(&self, call: &ApiRequest) -> Option<&HeaderValue> {
        self.traceparent.as_ref().filter(|_| {
            call.method == Method::POST && call.target.split('?').next() == Some(routes::JOBS)
        })
    }
}
