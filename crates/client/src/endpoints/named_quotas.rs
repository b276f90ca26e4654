//! The definitions and usage of named quotas (S78).

use fermata_api::flow::{TenantSort, TenantsQuery};
use fermata_api::named_quotas::{Quota, TenantUsage};
use fermata_api::query::{Page, PageQuery};
use fermata_api::routes;
use fermata_api::warnings::{EditWarning, QuotaCheck, QuotaCheckResult};
use http::{HeaderValue, Method};

use super::quota_controls::tenant_path;
use crate::error::ClientError;
use crate::transport::Client;
use crate::transport::request::ApiRequest;

/// Named quotas.
impl Client {
    /// Creates or replaces a quota and returns it with its new revision. If `revision` is set, it
    /// must match the stored one.
    ///
    /// # Errors
    /// Codes include `invalid_request` and `revision_conflict`.
    pub async fn put_quota(&self, name: &str, quota: &Quota) -> Result<Quota, ClientError> {
        let target = routes::path(routes::QUOTA, name);
        self.check_replace::<Quota>(&target, quota.revision).await?;
        self.put(target, quota)
            .await
            .map(Quota::with_lifted_in_plans)
    }

    /// Returns a quota and its usage.
    ///
    /// # Errors
    /// Codes include `unknown_pool`.
    pub async fn get_quota(&self, name: &str) -> Result<Quota, ClientError> {
        let quota = self.get(routes::path(routes::QUOTA, name)).await;
        quota.map(Quota::with_lifted_in_plans)
    }

    /// Returns a page of quotas and their usage, by name.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn list_quotas(&self, query: &PageQuery) -> Result<Page<Quota>, ClientError> {
        let Page { items, after } = self.page(routes::QUOTAS, query).await?;
        let items = items.into_iter().map(Quota::with_lifted_in_plans).collect();
        Ok(Page { items, after })
    }

    /// Deletes a quota.
    ///
    /// # Errors
    /// Codes include `unknown_pool`, and `in_use` while events or unfinished jobs use it.
    pub async fn delete_quota(&self, name: &str) -> Result<(), ClientError> {
        self.delete(routes::path(routes::QUOTA, name)).await
    }

    /// Deletes a quota if it has this revision.
    ///
    /// # Errors
    /// As [`Client::delete_quota`], and `revision_conflict`.
    pub async fn delete_quota_if(&self, name: &str, revision: u64) -> Result<(), ClientError> {
        let tag = HeaderValue::try_from(format!("\"{revision}\""))
            .map_err(|error| ClientError::InvalidRequest(error.to_string()))?;
        let mut call = ApiRequest::new(Method::DELETE, routes::path(routes::QUOTA, name));
        call.header = Some(("if-match", tag));
        self.send(&call).await?.accepted()
    }

    /// Returns a page of the tenants with queued jobs or takes, the largest backlog first.
    ///
    /// # Errors
    /// Codes include `unknown_pool`.
    pub async fn quota_tenants_by_backlog(
        &self,
        name: &str,
        query: &PageQuery,
    ) -> Result<Page<TenantUsage>, ClientError> {
        let route = routes::path(routes::QUOTA_TENANTS, name);
        let query = TenantsQuery::new(TenantSort::Backlog, query.clone());
        self.page(&route, &query).await
    }

    /// Returns a page of the tenants that have a plan or a billing day, by name.
    ///
    /// # Errors
    /// Codes include `unknown_pool`.
    pub async fn assigned_tenants(
        &self,
        name: &str,
        query: &PageQuery,
    ) -> Result<Page<TenantUsage>, ClientError> {
        let query = TenantsQuery::new(TenantSort::Assigned, query.clone());
        self.page(&routes::path(routes::QUOTA_TENANTS, name), &query)
            .await
    }

    /// Returns a page of the tenants with unfinished work or an open window, by name (S84).
    ///
    /// # Errors
    /// Codes include `unknown_pool`.
    pub async fn quota_tenants(
        &self,
        name: &str,
        query: &PageQuery,
    ) -> Result<Page<TenantUsage>, ClientError> {
        let route = routes::path(routes::QUOTA_TENANTS, name);
        self.page(&route, query).await
    }

    /// Returns a tenant's plan, limits, condition and spending. It charges nothing.
    ///
    /// # Errors
    /// Codes include `unknown_pool`.
    pub async fn quota_tenant(&self, name: &str, tenant: &str) -> Result<TenantUsage, ClientError> {
        self.get(tenant_path(name, tenant)).await
    }

    /// Returns the warnings of [`Client::put_quota`] without storing anything.
    ///
    /// # Errors
    /// Those of the `PUT`.
    pub async fn check_quota(
        &self,
        name: &str,
        check: &QuotaCheck,
    ) -> Result<Vec<EditWarning>, ClientError> {
        let call = ApiRequest::new(Method::POST, routes::path(routes::QUOTA_CHECK, name));
        let response = self.send(&call.json(check)?.read_only()).await?;
        Ok(response.value::<QuotaCheckResult>()?.warnings)
    }
}
