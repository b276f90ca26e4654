//! API keys.

use fermata_api::auth::{CreatedKey, KeyRequest, KeyView, Secret, SessionView};
use fermata_api::query::{Page, PageQuery};
use fermata_api::routes;

use crate::error::ClientError;
use crate::transport::Client;

impl Client {
    /// Creates an API key. The secret is generated here unless the request has one, which makes
    /// retries safe. It cannot be read again later.
    ///
    /// # Errors
    /// Codes include `id_conflict`. After an unknown outcome, revoke the id and create it again.
    pub async fn create_key(&self, mut key: KeyRequest) -> Result<CreatedKey, ClientError> {
        // The thread's generator is cryptographically secure.
        key.secret
            .get_or_insert_with(|| Secret::from_random(rand::random()));
        self.post(routes::KEYS.to_owned(), &key).await
    }

    /// Lists API keys, without their secrets.
    ///
    /// # Errors
    /// The client's key is not an admin's.
    pub async fn keys(&self, query: &PageQuery) -> Result<Page<KeyView>, ClientError> {
        self.page(routes::KEYS, query).await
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
