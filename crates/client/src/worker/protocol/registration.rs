//! Registers a worker.

use fermata_api::registration::{Registered, Registration};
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
    /// does not replace groups that an admin set (S108). The leader's warnings, as about those, are logged.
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
        let call = ApiRequest::new(Method::POST, routes::path(routes::SERVER_REGISTER, server))
            // Users watch a worker's first log lines.
            .warn_on_failure()
            .json(&Registration::from(body.clone()))?;
        let registered: Registered = loop {
            match self.send(&call).await {
                Err(error) if error.cause().is_some() && !error.is_tls() => {
                    warn!(%error, "server not registered yet; retrying");
                }
                response => break response?.value()?,
            }
        };
        for warning in &registered.warnings {
            warn!("{warning}");
        }
        Ok(registered.server)
    }
}
