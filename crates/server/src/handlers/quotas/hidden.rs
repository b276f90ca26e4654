//! Rejects requests that name a quota or tenant which the sender does not see (S113).

use fermata_api::problem::{ErrorCode, ProblemDetails};

use crate::convert::visibility::Visibility;
use crate::state::AppState;

impl AppState {
    /// Checks that a quota exists, and that the sender sees it and the tenant.
    pub(in crate::handlers) fn require_visible(
        &self,
        quota: &str,
        tenant: Option<&str>,
        visibility: &Visibility,
    ) -> Result<(), ProblemDetails> {
        if !self
            .replica
            .read(|state| state.quota(quota).is_some() && visibility.sees_quota(state, quota))
        {
            return Err(self.unknown_quota(quota, visibility));
        }
        match tenant.filter(|tenant| !visibility.sees_tenant(tenant)) {
            Some(tenant) => Err(ProblemDetails::new(
                ErrorCode::UnknownPool,
                format!("tenant {tenant:?} is not one of the key's tenants"),
            )),
            None => Ok(()),
        }
    }
}
