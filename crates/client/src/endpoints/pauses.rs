//! Pauses of a quota, tenant, event, pool or bucket (S183).

use fermata_api::pauses::{PauseRequest, PauseView, ResumeView};
use fermata_api::query::{Page, PageQuery};
use fermata_api::routes;
use http::Method;

use crate::error::ClientError;
use crate::transport::Client;
use crate::transport::request::ApiRequest;

/// Pauses.
impl Client {
    /// Stops the starts of a quota, tenant, event, pool or bucket, given by its name or id. Returns
    /// the pause in effect, which may end later. Needs the admin role.
    ///
    /// # Errors
    /// Codes include `invalid_request` for an ambiguous name, and one of status 404 for an unknown
    /// name.
    pub async fn pause(&self, id: &str, request: &PauseRequest) -> Result<PauseView, ClientError> {
        self.put(routes::path(routes::PAUSE, id), request).await
    }

    /// Ends the pause, the backoff and an override of 0 at this name or id. Returns what ended, and
    /// what still holds the work. Safe to repeat. Needs the admin role.
    ///
    /// # Errors
    /// As [`Client::pause`].
    pub async fn resume(&self, id: &str, tenant: Option<&str>) -> Result<ResumeView, ClientError> {
        let mut target = routes::path(routes::PAUSE, id);
        target.extend(tenant.map(|tenant| format!("?tenant={}", routes::encode(tenant))));
        let call = ApiRequest::new(Method::DELETE, target);
        self.send(&call).await?.value()
    }

    /// Returns a page of the pauses in effect, by id.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn list_pauses(&self, query: &PageQuery) -> Result<Page<PauseView>, ClientError> {
        self.page(routes::PAUSES, query).await
    }
}
