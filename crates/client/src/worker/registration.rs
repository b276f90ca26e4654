//! Registers a worker.

use std::collections::BTreeSet;

use fermata_api::headers::EPHEMERAL;
use fermata_api::problem::ErrorCode;
use fermata_api::routes;
use fermata_api::servers::{Server, ServerDefinition};
use http::Method;
use tracing::warn;

use crate::error::ClientError;
use crate::transport::Client;
use crate::transport::request::ApiRequest;

impl Client {
    /// Creates or updates a worker regardless of its revision, retrying while the cluster is
    /// unreachable. A worker that an operator has disabled stays disabled, and a worker key
    /// does not replace groups that an admin set (S108).
    ///
    /// A worker that this creates is deleted after 24 hours offline, unless an operator edits it
    /// (S77). Use [`Client::save_server`] for one that must stay. An admin's event filter applies
    /// too, so the result has the one in effect (S184).
    ///
    /// # Errors
    /// The cluster rejected the definition, for example with `invalid_request`, or its certificates
    /// cannot be verified.
    pub async fn register_worker(
        &self,
        server: &str,
        body: &ServerDefinition,
    ) -> Result<Server, ClientError> {
        let mut body = body.clone();
        loop {
            // Warn immediately, since users watch a worker's first log lines.
            let call = ApiRequest::new(Method::GET, routes::path(routes::SERVER, server))
                .warn_on_failure();
            let known = self.send(&call).await;
            let known = known.and_then(|answer| answer.value::<Server>());
            let registered = match known {
                Ok(view) => {
                    (body.enabled, body.revision) = (view.enabled, Some(view.revision));
                    self.put_own_server(server, &body).await
                }
                Err(error) if error.code() == Some(ErrorCode::UnknownServer) => {
                    body.revision = Some(0);
                    self.put_own_server(server, &body).await
                }
                Err(error) => Err(error),
            };
            match registered {
                // A concurrent edit may have disabled the worker, so read it again.
                Err(error) if error.code() == Some(ErrorCode::RevisionConflict) => {}
                Err(error) if error.is_tls() => return Err(error),
                Err(error @ (ClientError::Unavailable { .. } | ClientError::Unknown { .. })) => {
                    warn!(%error, "server not registered yet; retrying");
                }
                registered => return registered.inspect(|view| warn_of_kept(&body, view)),
            }
        }
    }

    async fn put_own_server(
        &self,
        server: &str,
        body: &ServerDefinition,
    ) -> Result<Server, ClientError> {
        let call = ApiRequest::new(Method::PUT, routes::path(routes::SERVER, server));
        self.send(&call.prefer(EPHEMERAL).json(body)?)
            .await?
            .value()
    }
}

fn warn_of_kept(sent: &ServerDefinition, stored: &Server) {
    let server = &stored.id;
    if stored.groups != sent.groups {
        warn!(server, groups = ?stored.groups, "keeping the groups that an admin set");
    }
    if BTreeSet::from_iter(&stored.events) != BTreeSet::from_iter(sent.events.iter().flatten()) {
        warn!(server, events = ?stored.events, "an admin has limited the server's events; taking only these");
    }
}
