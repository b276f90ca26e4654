//! Credits, which add to a budget for its current period only (S151).

use fermata_api::credits::{ClearCreditsRequest, CreditRequest, CreditView};
use fermata_api::quota_controls::RateCount;
use fermata_api::routes;

use super::quota_use::keyed;
use crate::error::ClientError;
use crate::transport::Client;

/// A credit, from [`Client::credit_quota`].
///
/// ```no_run
/// use fermata_client::api::named_quotas::{Period, QuotaRate};
///
/// # async fn example(client: fermata_client::Client) -> Result<(), fermata_client::ClientError> {
/// let amount = QuotaRate::per_period(5_000_000, Period::Month).with_unit("microusd");
/// let credit = client.credit_quota("org").rate(amount).tenant("acme");
/// let view = credit.idempotency_key("order-1041").send().await?;
/// println!("{} left", view.rates[0].remaining);
/// # Ok(()) }
/// ```
#[derive(Clone, Debug)]
#[must_use = "a request does nothing until it is sent"]
#[non_exhaustive]
pub struct CreditBuilder {
    client: Client,
    quota: String,
    request: CreditRequest,
    key: Option<String>,
}

/// Credits.
impl Client {
    /// Prepares to add to budgets of a quota until their current periods end.
    pub fn credit_quota(&self, name: impl Into<String>) -> CreditBuilder {
        CreditBuilder {
            client: self.clone(),
            quota: name.into(),
            request: CreditRequest::default(),
            key: None,
        }
    }

    /// Withdraws all credits that the named budgets have in their current periods.
    ///
    /// # Errors
    /// Codes include `invalid_request` and `unknown_pool`.
    pub async fn clear_quota_credits(
        &self,
        name: &str,
        request: &ClearCreditsRequest,
    ) -> Result<CreditView, ClientError> {
        let target = routes::path(routes::QUOTA_CREDITS_CLEAR, name);
        self.post(target, request).await
    }
}

impl CreditBuilder {
    /// Adds the rate's count to the budget with the same unit and period. Call it for each budget.
    pub fn rate(mut self, rate: impl Into<RateCount>) -> Self {
        self.request.rates.push(rate.into());
        self
    }

    /// Credits this tenant's budgets instead of the shared ones.
    pub fn tenant(mut self, tenant: impl Into<String>) -> Self {
        self.request.tenant = Some(tenant.into());
        self
    }

    /// Sets the reason, for the audit log.
    pub fn note(mut self, note: impl Into<String>) -> Self {
        self.request.note = Some(note.into());
        self
    }

    /// Makes it safe to repeat the credit after a crash. Defaults to a new UUID, which covers the
    /// client's own retries.
    pub fn idempotency_key(mut self, key: impl Into<String>) -> Self {
        self.key = Some(key.into());
        self
    }

    /// Adds the credit, and returns the budgets as they are afterwards.
    ///
    /// # Errors
    /// Codes include `unknown_pool`, `invalid_request`, and `id_conflict` if the key was used for
    /// another request.
    pub async fn send(self) -> Result<CreditView, ClientError> {
        let call = keyed(routes::QUOTA_CREDITS, &self.quota, &self.request, self.key)?;
        self.client.send(&call).await?.value()
    }
}
