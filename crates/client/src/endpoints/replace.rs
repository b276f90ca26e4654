//! Keeps a read-modify-write from erasing the parts of a definition that the read skipped.

use http::Method;
use serde::de::DeserializeOwned;

use crate::error::ClientError;
use crate::transport::Client;
use crate::transport::request::ApiRequest;

impl Client {
    /// Fails if the strict type `T` cannot hold the whole definition at `target`. Returns that
    /// definition if it was read.
    ///
    /// A `revision` marks a write as based on a read, possibly by another process. It also makes
    /// the server refuse the write if the definition changes after this check.
    pub(crate) async fn check_replace<T: DeserializeOwned>(
        &self,
        target: &str,
        revision: Option<u64>,
    ) -> Result<Option<T>, ClientError> {
        if matches!(revision, None | Some(0)) {
            return Ok(None);
        }
        let stored = match self.send(&ApiRequest::new(Method::GET, target)).await {
            // Only a read was sent, so the write certainly did not happen.
            Err(ClientError::Unknown { waited, cause, .. }) => {
                return Err(ClientError::Unavailable { waited, cause });
            }
            stored => stored?,
        };
        match stored.value::<T>() {
            Ok(_) => {}
            // There is nothing to erase, and the server reports the conflict.
            Err(error) if error.code().is_some_and(|code| code.status() == 404) => return Ok(None),
            Err(error) => return Err(error),
        }
        match serde_json::from_slice::<T>(&stored.body) {
            Ok(stored) => Ok(Some(stored)),
            Err(error) => Err(ClientError::InvalidRequest(format!(
                "it would erase data in {target} that this client does not understand; upgrade \
                 the client, or omit `revision` to replace it anyway ({error})"
            ))),
        }
    }
}
