//! Takes from a named quota, and charges to it (S86).
//!
//! Each has an idempotency key before it is first sent, so a retry charges nothing more and keeps
//! the take's place. A repeat without a timeout ends the wait, which is how a caller gives up.

use std::future::{Future, pending};
use std::time::Duration;

use fermata_api::bounds::WAIT_S_MAX;
use fermata_api::headers::IDEMPOTENCY_KEY;
use fermata_api::jobs::Priority;
use fermata_api::named_quotas::{QuotaCharge, QuotaReceipt, QuotaTake};
use fermata_api::problem::{ErrorCode, ProblemDetails};
use fermata_api::routes;
use http::{HeaderValue, Method};
use serde::Serialize;
use tokio::runtime::Handle;
use tracing::debug;
use uuid::Uuid;

use crate::error::ClientError;
use crate::transport::Client;
use crate::transport::request::{ApiRequest, seconds_rounded_up};

/// A take from a quota, from [`Client::take_quota`].
///
/// ```no_run
/// use std::time::Duration;
///
/// # async fn example(client: fermata_client::Client) -> Result<(), fermata_client::ClientError> {
/// let take = client.take_quota("llm").cost("tokens", 1_200).tenant("acme");
/// let outcome = take.timeout(Duration::from_secs(30)).send().await?;
/// if !outcome.is_granted() {
///     println!("try again in {:?}", outcome.retry_after());
/// }
/// # Ok(()) }
/// ```
#[derive(Clone, Debug)]
#[must_use = "a request does nothing until it is sent"]
pub struct TakeBuilder {
    client: Client,
    quota: String,
    take: QuotaTake,
    timeout: Duration,
    key: Option<String>,
}

/// Usage to record, from [`Client::charge_quota`].
#[derive(Clone, Debug)]
#[must_use = "a request does nothing until it is sent"]
pub struct ChargeBuilder {
    client: Client,
    quota: String,
    charge: QuotaCharge,
    key: Option<String>,
}

/// The result of [`TakeBuilder::send`].
#[derive(Clone, Debug, PartialEq)]
#[must_use = "a take may be denied"]
#[expect(clippy::large_enum_variant, reason = "a grant is the usual result")]
pub enum TakeOutcome {
    /// All rates were charged, and the caller may proceed.
    Granted(QuotaReceipt),
    /// Nothing was charged, and the caller must not proceed.
    #[non_exhaustive]
    Denied {
        /// The earliest time to try again. `None` if time alone does not help.
        retry_after: Option<Duration>,
        /// The cluster's explanation.
        problem: Box<ProblemDetails>,
    },
}

/// Using a named quota without a job.
impl Client {
    /// Prepares to take units from all rates of a quota, or from none. It needs no slot.
    pub fn take_quota(&self, name: impl Into<String>) -> TakeBuilder {
        TakeBuilder {
            client: self.clone(),
            quota: name.into(),
            take: QuotaTake::default(),
            timeout: Duration::ZERO,
            key: None,
        }
    }

    /// Prepares to record usage that has already happened, even beyond the limit.
    pub fn charge_quota(&self, name: impl Into<String>) -> ChargeBuilder {
        ChargeBuilder {
            client: self.clone(),
            quota: name.into(),
            charge: QuotaCharge::default(),
            key: None,
        }
    }

    async fn use_quota(&self, call: &ApiRequest) -> Result<QuotaReceipt, ClientError> {
        self.send(call).await?.value()
    }
}

impl TakeBuilder {
    /// Sets the cost for a unit or window. Defaults to 1 (S81).
    pub fn cost(mut self, unit: impl Into<String>, amount: u64) -> Self {
        self.take.cost.insert(unit.into(), amount);
        self
    }

    /// Sets the tenant, whose own rates also apply (S84).
    pub fn tenant(mut self, tenant: impl Into<String>) -> Self {
        (self.take.tenant, self.take.tenant_inherited) = (Some(tenant.into()), false);
        self
    }

    /// Sets the tenant of the enclosing job, which is ignored if the key may not name it (S224).
    pub fn inherited_tenant(mut self, tenant: impl Into<String>) -> Self {
        (self.take.tenant, self.take.tenant_inherited) = (Some(tenant.into()), true);
        self
    }

    /// Sets the priority. A negative one leaves the reserve unused (S85).
    pub fn priority(mut self, priority: Priority) -> Self {
        self.take.priority = Some(priority);
        self
    }

    /// Lets the take wait its turn. Rounded up to seconds, and at most an hour.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = Duration::from_secs(seconds_rounded_up(timeout).min(WAIT_S_MAX));
        self
    }

    /// Makes it safe to repeat the take after a crash. Defaults to a new UUID.
    pub fn idempotency_key(mut self, key: impl Into<String>) -> Self {
        self.key = Some(key.into());
        self
    }

    /// Sends the take and waits for its outcome.
    ///
    /// Dropping the future withdraws a waiting take in the background, unless it has its own
    /// idempotency key. It may be charged all the same.
    ///
    /// # Errors
    /// Codes include `unknown_pool`, `invalid_request`, and `id_conflict` if the key was used for
    /// another request. A denial or timeout is a successful result.
    pub async fn send(self) -> Result<TakeOutcome, ClientError> {
        self.send_until(pending()).await
    }

    /// Like [`TakeBuilder::send`], but stops waiting when `cancelled` resolves. The take may still
    /// be granted.
    ///
    /// # Errors
    /// As [`TakeBuilder::send`].
    pub async fn send_until(
        self,
        cancelled: impl Future<Output = ()>,
    ) -> Result<TakeOutcome, ClientError> {
        let (client, has_own_key) = (&self.client, self.key.is_some());
        let at_once = keyed(routes::QUOTA_TAKE, &self.quota, &self.take, self.key)?;
        if self.timeout.is_zero() {
            let call = at_once.combinable();
            let alone = client.use_quota(&call);
            return TakeOutcome::of(if has_own_key {
                alone.await
            } else {
                client.combined_take(&call, self.take, alone).await
            });
        }
        let mut waiting = at_once.clone().long_poll(self.timeout);
        waiting.waits_for = Some(String::new());
        // Another cluster would read a withdrawal as a new take.
        let pinned = client.pinned();
        let mut withdrawal = Withdrawal((!has_own_key).then(|| (pinned.clone(), at_once.clone())));
        let waited = tokio::select! {
            biased;
            response = client.use_quota(&waiting) => Some(response),
            () = cancelled => None,
        };
        let response = match waited {
            Some(response) => response,
            None => pinned.use_quota(&at_once).await.map_err(after_unanswered),
        };
        withdrawal.0 = None;
        TakeOutcome::of(response)
    }
}

/// An earlier request is unanswered, so the error must not claim that nothing happened.
fn after_unanswered(error: ClientError) -> ClientError {
    match error {
        ClientError::Unavailable { waited, cause } => ClientError::Unknown {
            launched: Vec::new(),
            waited,
            cause,
        },
        error => error,
    }
}

/// Sends its request when dropped, so that an abandoned take leaves the queue.
struct Withdrawal(Option<(Client, ApiRequest)>);

impl Drop for Withdrawal {
    fn drop(&mut self) {
        if let Some((client, call)) = self.0.take()
            && let Ok(runtime) = Handle::try_current()
        {
            runtime.spawn(async move {
                if let Err(error) = client.send(&call).await {
                    debug!(%error, "cannot withdraw the take");
                }
            });
        }
    }
}

impl ChargeBuilder {
    /// Sets the cost for a unit or window. Defaults to 1 (S81).
    pub fn cost(mut self, unit: impl Into<String>, amount: u64) -> Self {
        self.charge.cost.insert(unit.into(), amount);
        self
    }

    /// Sets the tenant, whose own rates are also charged (S84).
    pub fn tenant(mut self, tenant: impl Into<String>) -> Self {
        (self.charge.tenant, self.charge.tenant_inherited) = (Some(tenant.into()), false);
        self
    }

    /// Sets the tenant of the enclosing job, which is ignored if the key may not name it (S224).
    pub fn inherited_tenant(mut self, tenant: impl Into<String>) -> Self {
        (self.charge.tenant, self.charge.tenant_inherited) = (Some(tenant.into()), true);
        self
    }

    /// Makes it safe to repeat the charge after a crash, for 20 hours (S220). Defaults to a new UUID.
    pub fn idempotency_key(mut self, key: impl Into<String>) -> Self {
        self.key = Some(key.into());
        self
    }

    /// Records the usage.
    ///
    /// # Errors
    /// Codes include `unknown_pool`, `invalid_request`, and `id_conflict` if the key was used for
    /// another request.
    pub async fn send(self) -> Result<QuotaReceipt, ClientError> {
        let is_generated = self.key.is_none();
        let call = keyed(routes::QUOTA_CHARGE, &self.quota, &self.charge, self.key)?;
        self.client
            .use_quota(&call.with_ids(is_generated).combinable())
            .await
    }
}

impl TakeOutcome {
    fn of(response: Result<QuotaReceipt, ClientError>) -> Result<Self, ClientError> {
        match response {
            Err(error)
                if matches!(
                    error.code(),
                    Some(ErrorCode::RateLimited | ErrorCode::QueueFull)
                ) =>
            {
                Ok(Self::Denied {
                    retry_after: error.retry_after(),
                    problem: error.into_problem()?,
                })
            }
            response => response.map(Self::Granted),
        }
    }

    /// Whether the caller may proceed.
    #[must_use]
    pub fn is_granted(&self) -> bool {
        matches!(self, Self::Granted(_))
    }

    /// Returns the earliest time to try again after a denial, if there is one.
    #[must_use]
    pub fn retry_after(&self) -> Option<Duration> {
        match self {
            Self::Granted(_) => None,
            Self::Denied { retry_after, .. } => *retry_after,
        }
    }
}

/// A `POST` to a route of the quota, with this idempotency key or a new one.
pub(super) fn keyed(
    route: &str,
    quota: &str,
    body: &impl Serialize,
    key: Option<String>,
) -> Result<ApiRequest, ClientError> {
    let key = key.unwrap_or_else(|| Uuid::now_v7().to_string());
    let key = HeaderValue::try_from(key.into_bytes()).map_err(|_| {
        ClientError::InvalidRequest("the idempotency key must have no control characters".into())
    })?;
    let mut call = ApiRequest::new(Method::POST, routes::path(route, quota)).json(body)?;
    call.header = Some((IDEMPOTENCY_KEY, key));
    Ok(call)
}
