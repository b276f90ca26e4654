//! The output of running jobs.

use std::time::Duration;

use fermata_api::live::{JobOutput, OutputQuery};
use fermata_api::routes;
use http::Method;

use super::query_string;
use crate::error::ClientError;
use crate::transport::Client;
use crate::transport::request::ApiRequest;

/// A node that fails silently delays a reader by at most this, and the response timeout.
const WAIT_MS_DEFAULT: u64 = 2_000;

/// Live output.
impl Client {
    /// Returns the next part of a job's output, which is empty if the wait ends first. Begin with the
    /// default query, and go on with [`JobOutput::next`] until a part has `ended`.
    ///
    /// # Errors
    /// Codes include `unknown_job`.
    pub async fn job_output(
        &self,
        id: &str,
        mut query: OutputQuery,
    ) -> Result<JobOutput, ClientError> {
        let wait = Duration::from_millis(*query.wait_ms.get_or_insert(WAIT_MS_DEFAULT));
        let target = routes::path(routes::JOB_OUTPUT, id) + &query_string(&query)?;
        let call = ApiRequest::new(Method::GET, target)
            .long_poll(wait)
            .unlimited();
        self.send(&call).await?.value()
    }
}
