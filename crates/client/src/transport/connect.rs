//! Tells connection failures, which cannot have applied a request, from later ones.

use std::future::pending;

use http::Request;
use hyper_util::client::legacy::Error;
use hyper_util::client::legacy::connect::{CaptureConnection, capture_connection};
use tokio::time::{Instant, sleep_until};

use super::AttemptError;
use crate::error::Cause;

/// Bounds a TLS handshake. The connector's timeout covers only TCP, and a frozen node's kernel
/// still accepts connections.
pub(super) struct Handshake(Option<CaptureConnection>);

impl Handshake {
    pub(super) fn watch<B>(request: &mut Request<B>) -> Self {
        let is_tls = request.uri().scheme_str() == Some("https");
        Self(is_tls.then(|| capture_connection(request)))
    }

    /// Resolves only if the request still has no connection at the deadline.
    pub(super) async fn timed_out(self, url: &str, deadline: Instant) -> AttemptError {
        let Some(connection) = self.0 else {
            return pending().await;
        };
        sleep_until(deadline).await;
        let is_connected = connection.connection_metadata().is_some();
        if is_connected {
            return pending().await;
        }
        AttemptError {
            cause: Cause::Connect {
                url: url.to_owned(),
                source: "timed out before the TLS handshake finished".into(),
            },
            is_unknown: false,
        }
    }
}

/// Classifies a request that got no response.
pub(super) fn classify(url: &str, error: Error) -> AttemptError {
    let url = url.to_owned();
    let is_unknown = !error.is_connect();
    let tls_failure = fermata_tls::handshake_failure(&error);
    let source = error.into();
    let cause = match tls_failure {
        _ if is_unknown => Cause::Broken { url, source },
        Some(detail) => Cause::Tls { url, detail },
        None => Cause::Connect { url, source },
    };
    AttemptError { cause, is_unknown }
}
