//! Overrides, resets, backoffs and plans of a quota by its name.

use fermata_api::headers::RETURN_REPRESENTATION;
use fermata_api::named_quotas::{PlanAssignment, TenantUsage};
use fermata_api::quota_controls::{
    ClearLimitsRequest, QuotaBackoffRequest, QuotaOverrideRequest, QuotaOverrides,
    QuotaResetRequest, QuotaResetView,
};
use fermata_api::quotas::BackoffView;
use fermata_api::routes;
use http::Method;

use crate::error::ClientError;
use crate::transport::Client;
use crate::transport::request::ApiRequest;

/// Operating a quota.
impl Client {
    /// Returns the overrides of a quota and of its tenants.
    ///
    /// # Errors
    /// Codes include `unknown_pool`.
    pub async fn quota_overrides(&self, name: &str) -> Result<QuotaOverrides, ClientError> {
        self.get(routes::path(routes::QUOTA_OVERRIDES, name)).await
    }

    /// Overrides the named limits, and returns all overrides of that tenant, or the quota's own.
    ///
    /// # Errors
    /// Codes include `invalid_request` and `unknown_pool`.
    pub async fn override_quota(
        &self,
        name: &str,
        request: &QuotaOverrideRequest,
    ) -> Result<QuotaOverrides, ClientError> {
        let call = ApiRequest::new(Method::POST, routes::path(routes::QUOTA_OVERRIDES, name));
        self.send(&call.json(request)?).await?.value()
    }

    /// Clears the overrides of a tenant, or else the quota's own.
    ///
    /// # Errors
    /// Codes include `unknown_pool`.
    pub async fn clear_quota_overrides(
        &self,
        name: &str,
        tenant: Option<&str>,
    ) -> Result<(), ClientError> {
        self.clear(routes::path(routes::QUOTA_OVERRIDES, name), tenant)
            .await
    }

    /// Clears the overrides of the named limits, and returns the remaining ones of that tenant, or
    /// the quota's own.
    ///
    /// # Errors
    /// Codes include `invalid_request` and `unknown_pool`.
    pub async fn clear_quota_limits(
        &self,
        name: &str,
        request: &ClearLimitsRequest,
    ) -> Result<QuotaOverrides, ClientError> {
        let target = routes::path(routes::QUOTA_OVERRIDES_CLEAR, name);
        self.post(target, request).await
    }

    /// Stops the starts of a tenant, or else of the whole quota, for at least `for_s` seconds.
    ///
    /// # Errors
    /// Codes include `invalid_request` and `unknown_pool`.
    pub async fn back_off_quota(
        &self,
        name: &str,
        tenant: Option<&str>,
        for_s: u64,
    ) -> Result<BackoffView, ClientError> {
        let mut request = QuotaBackoffRequest::default();
        (request.for_s, request.tenant) = (for_s, tenant.map(str::to_owned));
        self.post(routes::path(routes::QUOTA_BACKOFF, name), &request)
            .await
    }

    /// Ends the backoff of a tenant, or else the quota's own.
    ///
    /// # Errors
    /// Codes include `unknown_pool`.
    pub async fn clear_quota_backoff(
        &self,
        name: &str,
        tenant: Option<&str>,
    ) -> Result<(), ClientError> {
        self.clear(routes::path(routes::QUOTA_BACKOFF, name), tenant)
            .await
    }

    /// Assigns a tenant to one of the quota's plans, or with `None` ends its assignment, which
    /// includes its billing day.
    ///
    /// # Errors
    /// Codes include `invalid_request` and `unknown_pool`.
    pub async fn assign_plan(
        &self,
        name: &str,
        tenant: &str,
        plan: Option<&str>,
    ) -> Result<(), ClientError> {
        let target = tenant_path(name, tenant);
        match plan {
            Some(plan) => {
                let mut request = PlanAssignment::default();
                request.plan = plan.to_owned();
                self.put(target, &request).await.map(|_: TenantUsage| ())
            }
            None => self.delete(target).await,
        }
    }

    /// Sets a tenant's plan, its billing day or both; a field that is unset keeps its value. The
    /// response lists the overrides that take precedence over the plan.
    ///
    /// # Errors
    /// Codes include `invalid_request` and `unknown_pool`.
    pub async fn assign_tenant(
        &self,
        name: &str,
        tenant: &str,
        assignment: &PlanAssignment,
    ) -> Result<TenantUsage, ClientError> {
        self.put(tenant_path(name, tenant), assignment).await
    }

    /// Removes a tenant's plan and billing day. Returns the tenant with its warnings.
    ///
    /// # Errors
    /// Codes include `unknown_pool`.
    pub async fn unassign_tenant(
        &self,
        name: &str,
        tenant: &str,
    ) -> Result<TenantUsage, ClientError> {
        let call = ApiRequest::new(Method::DELETE, tenant_path(name, tenant));
        self.send(&call.prefer(RETURN_REPRESENTATION))
            .await?
            .value()
    }

    async fn clear(&self, mut target: String, tenant: Option<&str>) -> Result<(), ClientError> {
        if let Some(tenant) = tenant {
            target = format!("{target}?tenant={}", routes::encode(tenant));
        }
        self.delete(target).await
    }

    /// Discards what the selected rates have counted, or predicts the result.
    ///
    /// # Errors
    /// Codes include `invalid_request` and `unknown_pool`. Not retried after an unknown outcome,
    /// because a second reset would allow extra starts.
    pub async fn reset_quota(
        &self,
        name: &str,
        request: &QuotaResetRequest,
    ) -> Result<QuotaResetView, ClientError> {
        let call =
            ApiRequest::new(Method::POST, routes::path(routes::QUOTA_RESET, name)).json(request)?;
        let call = if request.dry_run {
            call.read_only()
        } else {
            call.once_only()
        };
        self.send(&call).await?.value()
    }
}

pub(super) fn tenant_path(quota: &str, tenant: &str) -> String {
    routes::path(routes::QUOTA_TENANT, quota).replace("{tenant}", &routes::encode(tenant))
}
