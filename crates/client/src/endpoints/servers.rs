//! Workers' definitions and polls.

use std::time::Duration;

use fermata_api::query::{Page, PageQuery};
use fermata_api::routes;
use fermata_api::servers::{LeaveRequest, PollResponse, Server, ServerDefinition, WorkerPoll};
use fermata_api::trace::PollTraces;
use http::Method;

use crate::error::ClientError;
use crate::transport::Client;
use crate::transport::request::ApiRequest;

/// Workers.
impl Client {
    /// Creates or replaces a worker. If `revision` is set, it must match the stored one.
    ///
    /// # Errors
    /// Codes include `invalid_request` and `revision_conflict`.
    pub async fn save_server(
        &self,
        id: &str,
        server: &ServerDefinition,
    ) -> Result<Server, ClientError> {
        self.put(routes::path(routes::SERVER, id), server).await
    }

    /// Returns a worker.
    ///
    /// # Errors
    /// Codes include `unknown_server`.
    pub async fn get_server(&self, id: &str) -> Result<Server, ClientError> {
        self.get(routes::path(routes::SERVER, id)).await
    }

    /// Returns a page of workers, by id.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn list_servers(&self, query: &PageQuery) -> Result<Page<Server>, ClientError> {
        self.page(routes::SERVERS, query).await
    }

    /// Deletes the worker.
    ///
    /// # Errors
    /// Codes include `unknown_server`, and `in_use` while a job runs on it.
    pub async fn delete_server(&self, id: &str) -> Result<(), ClientError> {
        self.delete(routes::path(routes::SERVER, id)).await
    }

    /// Sends one poll without retries, because the lease counts from the time of sending.
    ///
    /// The timeout is the poll's `wait_ms` plus `answer_timeout`. After a failure, the next poll
    /// goes to another node. Polls do not count toward [`crate::ClientOptions::connections_max`].
    ///
    /// # Errors
    /// Codes include `unknown_server` and `superseded`.
    pub async fn poll(
        &self,
        server: &str,
        poll: &WorkerPoll,
        answer_timeout: Duration,
    ) -> Result<PollResponse, ClientError> {
        let (answer, _) = self.poll_with_traces(server, poll, answer_timeout).await?;
        Ok(answer)
    }

    /// Like [`Client::poll`], with the trace contexts of the confirmed jobs.
    pub(crate) async fn poll_with_traces(
        &self,
        server: &str,
        poll: &WorkerPoll,
        answer_timeout: Duration,
    ) -> Result<(PollResponse, PollTraces), ClientError> {
        let hold = Duration::from_millis(poll.wait_ms.unwrap_or(0));
        let call = ApiRequest::new(Method::POST, routes::path(routes::SERVER_POLL, server))
            .long_poll(hold)
            .unlimited()
            .json(poll)?;
        let response = self.send_once(&call, answer_timeout).await?;
        let body: PollResponse = response.value()?;
        // Decoded separately, because `flatten` cannot keep the raw bytes of job parameters.
        let traces = if body.started.is_empty() && !body.launches.iter().any(|it| it.confirmed) {
            PollTraces::default()
        } else {
            response.value().unwrap_or_default()
        };
        Ok((body, traces))
    }

    /// Disables a worker and asks it to finish the running jobs and leave.
    ///
    /// # Errors
    /// Codes include `unknown_server`.
    pub async fn drain_server(&self, id: &str) -> Result<Server, ClientError> {
        let nothing = serde_json::Map::new();
        self.post(routes::path(routes::SERVER_DRAIN, id), &nothing)
            .await
    }

    /// Reports that a worker is leaving. It goes offline immediately, and its remaining
    /// attempts are requeued or lost.
    ///
    /// # Errors
    /// Codes include `unknown_server` and `superseded`.
    pub async fn leave_server(&self, id: &str, incarnation: u64) -> Result<Server, ClientError> {
        self.leave(id, &LeaveRequest::new(incarnation)).await
    }

    pub(crate) async fn leave(
        &self,
        id: &str,
        request: &LeaveRequest,
    ) -> Result<Server, ClientError> {
        self.post(routes::path(routes::SERVER_LEAVE, id), request)
            .await
    }
}
