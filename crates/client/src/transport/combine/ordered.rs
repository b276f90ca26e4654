//! Sends a list of requests in batches that keep its order, which combining concurrent requests does not.

use super::encoding::{join, split};
use crate::error::ClientError;
use crate::transport::attempt::retryable_error;
use crate::transport::request::ApiRequest;
use crate::transport::{ApiResponse, Client};

impl Client {
    /// Returns the response to each request. They must be safe to repeat, and few enough for one batch.
    ///
    /// # Errors
    /// The cluster cannot be reached.
    pub(crate) async fn send_in_order(
        &self,
        calls: &[ApiRequest],
    ) -> Result<Vec<ApiResponse>, ClientError> {
        calls.iter().try_for_each(ApiRequest::validate)?;
        let mut batched = Vec::new();
        if calls.len() > 1
            && let Some(batch) = join(calls.iter().map(|call| (call, None)))
        {
            // If a proxy or a bad key rejects the batch, each request gets the error that it has alone.
            batched = split(&self.send(&batch).await?, calls.len()).unwrap_or_default();
        }
        let (mut batched, mut responses) = (batched.into_iter(), Vec::with_capacity(calls.len()));
        for call in calls {
            responses.push(match batched.next() {
                Some(response) if retryable_error(&response).is_none() => response,
                _ => self.send(call).await?,
            });
        }
        Ok(responses)
    }
}
