//! Impact checks and bulk cancellation.

use fermata_api::incidents::{CancelProgress, CancelRequest, ImpactView};
use fermata_api::routes;

use crate::error::ClientError;
use crate::transport::Client;

impl Client {
    /// Reports what an override or reset of a pool or bucket would affect.
    ///
    /// # Errors
    /// Codes include `not_found` if the leader is too old for this request.
    pub async fn impact(&self, id: &str) -> Result<ImpactView, ClientError> {
        self.get(routes::path(routes::POOL_IMPACT, id)).await
    }

    /// Cancels up to 1,000 matching jobs, newest first. Repeat with the returned cursor until there
    /// is none. The count omits jobs cancelled by a request whose response was lost.
    ///
    /// # Errors
    /// Codes include `invalid_request`.
    pub async fn cancel_matching(
        &self,
        request: &CancelRequest,
    ) -> Result<CancelProgress, ClientError> {
        self.post(routes::CANCEL.to_owned(), request).await
    }
}
