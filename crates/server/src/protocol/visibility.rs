//! Gives handlers the [`Visibility`] of a request's sender.

use axum::extract::FromRequestParts;
use fermata_api::auth::Denial;
use http::Extensions;
use http::request::Parts;

use crate::convert::visibility::Visibility;
use crate::protocol::principal::Principal;
use crate::protocol::response::ApiError;

impl Principal {
    pub(crate) fn visibility(&self) -> Visibility {
        Visibility::of(
            self.key.as_ref(),
            self.restrictions.as_ref(),
            self.reads_bound,
            self.reads_tenants,
        )
    }
}

impl Visibility {
    pub(crate) fn of_request(extensions: &Extensions) -> Result<Self, ApiError> {
        let principal = extensions.get().ok_or_else(ApiError::missing_key)?;
        Ok(Principal::visibility(principal))
    }

    /// Denies a key with `read: "own"` something that cannot be limited to one owner.
    pub(crate) fn require_all(&self, what: &str) -> Result<(), ApiError> {
        self.key().map_or(Ok(()), |key| {
            let detail = format!(
                "API key \"{}\" reads only its own work, but {what} covers all owners; that needs a key with read \"all\"",
                key.id
            );
            Err(ApiError::denied(Denial::Forbidden, detail))
        })
    }
}

impl<S: Sync> FromRequestParts<S> for Visibility {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, ApiError> {
        Self::of_request(&parts.extensions)
    }
}
