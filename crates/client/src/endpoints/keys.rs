//! API keys.

use std::time::Duration;

use fermata_api::auth::{CreatedKey, KeyRequest, KeyView, Secret, SessionView};
use fermata_api::problem::ErrorCode;
use fermata_api::query::{Page, PageQuery};
use fermata_api::routes;
use tokio::time::{Instant, sleep};

use crate::error::ClientError;
use crate::transport::Client;

/// A new cluster takes a few seconds to raise its format, and its first request often creates a key.
const FORMAT_WAIT_MAX: Duration = Duration::from_secs(5);
const FORMAT_POLL_INTERVAL: Duration = Duration::from_millis(200);

impl Client {
    /// Creates an API key. The secret is generated here unless the request has one, which makes
    /// retries safe. It cannot be read again later.
    ///
    /// # Errors
    /// Codes include `id_conflict`, and `membership_conflict` on format 1, or on format 2 for a key
    /// with restrictions. After an unknown outcome, revoke the id and create it again.
    pub async fn create_key(&self, mut key: KeyRequest) -> Result<CreatedKey, ClientError> {
        // The thread's generator is cryptographically secure.
        key.secret
            .get_or_insert_with(|| Secret::from_random(rand::random()));
        let lists = [&key.targets, &key.groups, &key.tenants];
        let is_restricted = key.read.is_some_and(|it| !it.is_all())
            || lists.iter().any(|it| it.is_some())
            || key.priority_max.is_some()
            || key.unfinished_max.or(key.backoff_max_s).is_some();
        let format = if is_restricted { 3 } else { 2 };
        let ends = Instant::now() + self.options().deadline.min(FORMAT_WAIT_MAX);
        loop {
            let response = self.post(routes::KEYS.to_owned(), &key).await;
            let code = response.as_ref().err().and_then(ClientError::code);
            if code != Some(ErrorCode::MembershipConflict) || Instant::now() >= ends {
                return self.explain_old_nodes(format, response).await;
            }
            sleep(FORMAT_POLL_INTERVAL).await;
        }
    }

    /// Lists API keys, without their secrets.
    ///
    /// # Errors
    /// The client's key is not an admin's.
    pub async fn keys(&self, query: &PageQuery) -> Result<Page<KeyView>, ClientError> {
        let response = self.page(routes::KEYS, query).await;
        self.explain_old_nodes(2, response).await
    }

    /// Revokes an API key and ends its open requests.
    ///
    /// # Errors
    /// Codes include `not_found`, also if only the response to an earlier attempt was lost.
    pub async fn revoke_key(&self, id: &str) -> Result<(), ClientError> {
        self.delete(routes::path(routes::KEY, id)).await
    }

    /// Returns the identity and rights of this client's key.
    ///
    /// # Errors
    /// The key is not valid.
    pub async fn session(&self) -> Result<SessionView, ClientError> {
        self.get(routes::SESSION.to_owned()).await
    }
}
