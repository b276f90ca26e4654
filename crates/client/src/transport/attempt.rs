//! Sends one HTTP request to one node, and records what the response says about the cluster.

use bytes::Bytes;
use fermata_api::headers as names;
use fermata_api::problem::ErrorCode;
use fermata_api::trace::TRACEPARENT;
use http::{Request, StatusCode};
use http_body_util::{BodyExt, Full, Limited};
use tokio::sync::SemaphorePermit;
use tokio::time::{Instant, timeout, timeout_at};
use tracing::warn;

use super::connect::{Handshake, classify};
use super::download::{STALL_MAX, StreamedResponse};
use super::request::{ApiRequest, RequestClass, request};
use super::url::is_same_node;
use super::{ApiResponse, AttemptError, Bounds, Client};
use crate::error::Cause;
use crate::response::{decode_problem, exact_code};

/// Maximum size of a response body: room for a full batch of jobs with the largest params.
const RESPONSE_BYTES_MAX: usize = 128 * 1024 * 1024;

impl Client {
    /// Waits for a connection slot, and sends the request on its own route.
    pub(super) async fn lone_attempt(
        &self,
        call: &ApiRequest,
        ends: Bounds,
    ) -> Result<ApiResponse, AttemptError> {
        let Ok(_slot) = timeout_at(ends.all, self.slot(call.class)).await else {
            return Err(AttemptError::BUSY);
        };
        self.attempt_in_slot(call, ends).await
    }

    /// Waits for a free slot, if the class has a limit.
    pub(super) async fn slot(&self, class: RequestClass) -> Option<SemaphorePermit<'_>> {
        let slots = match class {
            RequestClass::Ordinary => &self.shared.slots,
            RequestClass::LongPoll => &self.shared.long_poll_slots,
            RequestClass::Renewal => &self.shared.renewal_slots,
            RequestClass::Unlimited => return None,
        };
        // The semaphores are never closed.
        slots.acquire().await.ok()
    }

    /// Sends the request to `url`, and waits for the response up to the deadline `until`. `term` is
    /// the latest Raft term that was known when `url` was chosen.
    pub(super) async fn send_to(
        &self,
        url: &str,
        term: Option<u64>,
        call: &ApiRequest,
        ends: Bounds,
        until: Instant,
    ) -> Result<ApiResponse, AttemptError> {
        let shared = &*self.shared;
        // Read before the epoch, so that an old request cannot get a new cluster's id.
        let cluster = shared.nodes.cluster();
        if shared.nodes.epoch() != ends.epoch {
            return Err(other_cluster(url, false));
        }
        let now = Instant::now();
        let hold = ends.held.saturating_duration_since(now);
        let left = ends.all.saturating_duration_since(now);
        let time = match call.is_streamed {
            true => left + STALL_MAX,
            false => left.min(until.saturating_duration_since(now)),
        };
        let key = shared.api_key.header();
        let mut request = request(call, url, key.as_ref(), hold, time);
        if let Some(value) = self.traceparent_of(call) {
            request.headers_mut().insert(TRACEPARENT, value.clone());
        }
        // Keep other clusters from applying the request.
        if let Some(cluster) = cluster {
            request.headers_mut().insert(names::CLUSTER, cluster);
        }
        let handshake = Handshake::watch(&mut request);
        // TCP and TLS get one connect timeout each.
        let connected_by = now + time.min(2 * shared.options.connect_timeout);
        let result = tokio::select! {
            biased;
            failure = handshake.timed_out(url, connected_by) => Ok(Err(failure)),
            result = timeout(time, self.exchange(request, url, call.is_streamed)) => result,
            leader = shared.leader_watch.while_slow(url, term, call.is_replayable()) => {
                shared.nodes.failed(url);
                shared.leader_watch.probe(shared.nodes.set_leader_hint(&leader));
                let cause = Cause::LeaderChanged { url: url.to_owned() };
                return Err(AttemptError { cause, is_unknown: true });
            }
        };
        let result = match result {
            Ok(Ok(answer))
                if answer.is_unauthenticated() && shared.api_key.replace(key.as_ref()) =>
            {
                Err(AttemptError {
                    cause: answer.into_cause(),
                    // A revocation also ends a long poll whose write was applied.
                    is_unknown: !call.hold.is_zero(),
                })
            }
            Ok(result) => result,
            Err(_) => Err(AttemptError {
                cause: Cause::Timeout {
                    url: url.to_owned(),
                    timeout: time,
                },
                is_unknown: true,
            }),
        };
        // `exchange` has already recorded the failure and leader hint of an error response.
        if let Err(failure) = &result
            && !matches!(failure.cause, Cause::Answered { .. })
        {
            match failure.cause {
                Cause::Connect { .. } | Cause::Tls { .. } | Cause::OtherCluster { .. } => {
                    shared.nodes.unreachable(url);
                }
                _ => shared.nodes.doubt(url),
            }
            shared.nodes.failed(url);
        }
        if result
            .as_ref()
            .map_or(true, ApiResponse::is_unauthenticated)
        {
            shared.leader_watch.probe(shared.nodes.due_probes());
        }
        result
    }

    async fn exchange(
        &self,
        request: Request<Full<Bytes>>,
        url: &str,
        is_streamed: bool,
    ) -> Result<ApiResponse, AttemptError> {
        let shared = &*self.shared;
        let response = shared.http.request(request).await;
        let response = response.map_err(|error| classify(url, error))?;
        let header = |name| response.headers().get(name)?.to_str().ok();
        let status = response.status();
        // Only a 421 shows that another cluster did not apply the request.
        let is_refused = status == StatusCode::MISDIRECTED_REQUEST;
        let named = response.headers().get(names::CLUSTER);
        if !shared.nodes.is_ours(url, named) || is_refused {
            if named.is_some_and(|named| shared.nodes.adopt(url, named)) {
                warn!(url, "the cluster was replaced; its permits are lost");
                shared.leader_watch.reset();
            }
            return Err(other_cluster(url, !is_refused));
        }
        shared.nodes.responded(url);
        if let Some(members) = header(names::MEMBERS) {
            shared.nodes.set_members(members);
            self.record_format(header(names::FORMAT));
        }
        let leader = header(names::LEADER).map(str::to_owned);
        if is_streamed && status.is_success() {
            let stream: StreamedResponse = response.map(|body| body.map_err(Into::into).boxed());
            return Ok(ApiResponse {
                url: url.to_owned(),
                status,
                body: Bytes::new(),
                stream: Some(Box::new(stream)),
                is_copy_unknown: false,
            });
        }
        let body = Limited::new(response.into_body(), RESPONSE_BYTES_MAX)
            .collect()
            .await
            .map_err(|source| AttemptError {
                cause: Cause::Broken {
                    url: url.to_owned(),
                    source,
                },
                is_unknown: true,
            })?
            .to_bytes();
        let answer = ApiResponse {
            url: url.to_owned(),
            status,
            body,
            stream: None,
            is_copy_unknown: false,
        };
        let failure = retryable_error(&answer);
        // Another node may accept the key, for example while the bootstrap key is being replaced.
        let has_failed = failure.is_some() || answer.is_unauthenticated();
        if has_failed {
            shared.nodes.failed(url);
        }
        match leader {
            // Ignore a hint that points to the node that just failed.
            Some(leader) if !has_failed || !is_same_node(&leader, url) => {
                shared
                    .leader_watch
                    .probe(shared.nodes.set_leader_hint(&leader));
            }
            _ => {}
        }
        failure.map_or(Ok(answer), Err)
    }
}

fn other_cluster(url: &str, is_unknown: bool) -> AttemptError {
    let url = url.to_owned();
    let cause = Cause::OtherCluster { url };
    AttemptError { cause, is_unknown }
}

/// Returns an error if the request may succeed later or on another node.
pub(super) fn retryable_error(answer: &ApiResponse) -> Option<AttemptError> {
    if !answer.status.is_server_error() {
        return None;
    }
    let problem = decode_problem(answer.status, &answer.body).ok();
    let code = problem.as_ref().and(exact_code(&answer.body).ok());
    let is_unknown = match code {
        Some(
            ErrorCode::NotLeader
            | ErrorCode::NoLeader
            | ErrorCode::Overloaded
            | ErrorCode::StartActionPending,
        ) => answer.is_copy_unknown,
        // An unknown or internal error may have occurred after the commit.
        Some(ErrorCode::UnknownOutcome | ErrorCode::Internal) | None => true,
        // A definite rejection, such as `no_server` or `cluster_full`.
        Some(_) => return None,
    };
    let cause = Cause::Answered {
        url: answer.url.to_owned(),
        status: answer.status.as_u16(),
        code,
        detail: problem.map_or_else(String::new, |problem| problem.to_string()),
    };
    Some(AttemptError { cause, is_unknown })
}
