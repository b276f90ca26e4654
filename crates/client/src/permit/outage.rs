//! Decides whether a wait for a permit outlasts a failed request.

use tracing::{info, warn};

use crate::error::{Cause, ClientError};

/// What the requests of one wait have shown about the cluster.
#[derive(Default)]
pub(super) struct Outage {
    has_responded: bool,
    /// The error of the last request, if it failed.
    failure: Option<ClientError>,
}

impl Outage {
    pub(super) fn on_response(&mut self) {
        self.has_responded = true;
        if self.failure.take().is_some() {
            info!("the cluster is reachable again");
        }
    }

    /// Records a failed request, and returns its error unless it should be repeated.
    pub(super) fn on_error(&mut self, error: ClientError, gives_up: bool) -> Option<ClientError> {
        match error.cause() {
            // The client's own connections are busy, which is not a cluster failure.
            Some(Cause::Busy) if matches!(error, ClientError::Unavailable { .. }) => {}
            Some(cause) if cause.is_start_action_pending() => self.on_response(),
            Some(_) if !gives_up && self.is_outage(&error) => {
                if self.failure.is_none() {
                    warn!(%error, "cannot reach the cluster; retrying");
                }
                self.failure = Some(error);
            }
            _ => return Some(error),
        }
        None
    }

    /// A wrong CA is no outage: the caller must neither wait forever nor run unlimited.
    pub(super) fn is_outage(&self, error: &ClientError) -> bool {
        error.cause().is_some() && (self.has_responded || !error.is_tls())
    }

    pub(super) fn is_reachable(&self) -> bool {
        self.has_responded && self.failure.is_none()
    }

    pub(super) fn take_failure(&mut self) -> Option<ClientError> {
        self.failure.take()
    }
}
