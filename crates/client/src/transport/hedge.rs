//! Hedges slow writes.
//!
//! A slow commit looks like a lost request. Giving up on the attempt would restart the commit, and
//! only waiting would never reach another node. So the first request stays open until the deadline,
//! while copies go to the nodes in turn.
//!
//! A rejection stores nothing, so the other open request may still be applied. Its response then
//! decides.

use std::pin::{Pin, pin};
use std::time::Duration;

use bytes::Bytes;
use fermata_api::batch::Responses;
use fermata_api::routes;
use http::{Method, StatusCode};
use tokio::time::{Instant, sleep_until, timeout, timeout_at};

use super::attempt::retryable_error;
use super::combine::encoding::{batch_items, split};
use super::request::{ApiRequest, RetryPolicy};
use super::{ApiResponse, AttemptError, Bounds, Client};
use crate::error::Cause;

/// The pause between copies, and the least time that one gets.
const PAUSE: Duration = Duration::from_millis(250);
/// Replaces a rejection that the other request did not confirm.
const UNKNOWN: &str = r#"{"type":"about:blank","title":"Unknown outcome","status":503,
"code":"unknown_outcome","detail":"a copy of the rejected request may have been applied"}"#;

type Outcome = Result<ApiResponse, AttemptError>;

impl Client {
    pub(super) async fn attempt_in_slot(&self, call: &ApiRequest, ends: Bounds) -> Outcome {
        let (nodes, options) = (&self.shared.nodes, &self.shared.options);
        let term = self.shared.leader_watch.term();
        // Choose the node after queueing, since another request may have found the leader.
        let url = nodes.target();
        let now = Instant::now();
        let late_at = ends.held.max(now) + options.answer_timeout;
        let may_copy = call.repeat == RetryPolicy::Idempotent;
        let stays_open = call.awaits_commit();
        // Without copies, a node that is cut off would use up the deadline.
        if stays_open && !may_copy && !nodes.is_best_known(&url) {
            let probe = ApiRequest::new(Method::GET, routes::LEADER);
            let probed = Box::pin(self.send_to(&url, term, &probe, ends, late_at)).await;
            probed.map_err(|failure| AttemptError {
                is_unknown: false,
                ..failure
            })?;
        }
        let until = if stays_open { ends.all } else { late_at };
        let mut first = pin!(self.send_to(&url, term, call, ends, until));
        if !(stays_open && may_copy) {
            return first.await;
        }
        match timeout(late_at - now, &mut first).await {
            Ok(outcome) => outcome,
            // Boxed to keep the future small for requests that are not slow.
            Err(_) => Box::pin(self.hedge(first, &url, call, ends)).await,
        }
    }

    async fn hedge(
        &self,
        mut first: Pin<&mut impl Future<Output = Outcome>>,
        slow: &str,
        call: &ApiRequest,
        ends: Bounds,
    ) -> Outcome {
        let shared = &*self.shared;
        let mut url = slow.to_owned();
        let mut is_copy_unknown = false;
        let outcome = loop {
            if Instant::now() + PAUSE >= ends.all || shared.nodes.epoch() != ends.epoch {
                break without_open_copy(call, first.await, is_copy_unknown);
            }
            let term = shared.leader_watch.term();
            url = shared.nodes.after(&url);
            let until = Instant::now() + shared.options.answer_timeout;
            // The copy gets the full deadline, because it is awaited beyond `until` if the first
            // request is rejected.
            let mut copy = Box::pin(self.send_to(&url, term, call, ends, ends.all));
            tokio::select! {
                biased;
                outcome = &mut first => {
                    if !may_be_applied(&outcome) {
                        // Only the copy can tell whether nothing was done.
                        let outcome = timeout_at(until, copy).await;
                        break outcome.unwrap_or_else(|_| Err(self.abandon_copy(&url)));
                    }
                    is_copy_unknown = true;
                    break self.settle(call, ends, outcome, copy).await;
                }
                outcome = &mut copy => {
                    is_copy_unknown |= may_be_applied(&outcome);
                    if outcome.as_ref().is_ok_and(|answer| is_conclusive(call, answer)) {
                        shared.nodes.overtaken(slow, &url);
                        break self.settle(call, ends, outcome, first).await;
                    }
                }
                () = sleep_until(until) => is_copy_unknown |= self.abandon_copy(&url).is_unknown,
            }
            drop(copy);
            if let Ok(outcome) = timeout(PAUSE, &mut first).await {
                break without_open_copy(call, outcome, is_copy_unknown);
            }
        };
        match outcome {
            Ok(answer) => Ok(ApiResponse {
                is_copy_unknown,
                ..answer
            }),
            Err(AttemptError { cause, is_unknown }) => Err(AttemptError {
                cause,
                is_unknown: is_unknown || is_copy_unknown,
            }),
        }
    }

    fn abandon_copy(&self, url: &str) -> AttemptError {
        self.shared.nodes.doubt(url);
        self.shared.nodes.failed(url);
        let (url, timeout) = (url.to_owned(), self.shared.options.answer_timeout);
        AttemptError {
            cause: Cause::Timeout { url, timeout },
            is_unknown: true,
        }
    }

    /// If `outcome` has a rejection, waits for the other open request, which may still succeed.
    async fn settle(
        &self,
        call: &ApiRequest,
        ends: Bounds,
        outcome: Outcome,
        other: impl Future<Output = Outcome>,
    ) -> Outcome {
        let response = outcome?;
        if !any_result(call, &response, is_rejection) {
            return Ok(response);
        }
        // Outlasts a copy that is as slow as the original, and leaves time for a retry.
        let left = ends.all - Instant::now();
        let wait = 2 * self.shared.options.answer_timeout.min(left / 3);
        let other = timeout(wait, other).await.ok().and_then(Result::ok);
        replace_rejections(
            call,
            response,
            other.filter(|other| !other.is_unauthenticated()),
        )
    }
}

fn without_open_copy(call: &ApiRequest, outcome: Outcome, is_copy_unknown: bool) -> Outcome {
    let response = outcome?;
    if is_copy_unknown && any_result(call, &response, is_rejection) {
        return replace_rejections(call, response, None);
    }
    Ok(response)
}

fn replace_rejections(
    call: &ApiRequest,
    mut response: ApiResponse,
    other: Option<ApiResponse>,
) -> Outcome {
    if let Some(body) = merge_batches(call, &response, other.as_ref()) {
        return Ok(ApiResponse { body, ..response });
    }
    other.ok_or_else(|| {
        response.status = StatusCode::SERVICE_UNAVAILABLE;
        response.body = UNKNOWN.into();
        AttemptError {
            cause: response.into_cause(),
            is_unknown: true,
        }
    })
}

/// Returns `None` if `response` is not that of a batch.
fn merge_batches(
    call: &ApiRequest,
    response: &ApiResponse,
    other: Option<&ApiResponse>,
) -> Option<Bytes> {
    let items = batch_items(call, response)?;
    let others = other
        .and_then(|other| split(other, items.len()))
        .unwrap_or_default();
    let mut merged: Responses<'_> = serde_json::from_slice(&response.body).ok()?;
    for (at, item) in merged.responses.iter_mut().enumerate() {
        if is_rejection(&items[at]) {
            let (status, body) = match others.get(at) {
                Some(other) => (other.status, &other.body[..]),
                None => (StatusCode::SERVICE_UNAVAILABLE, UNKNOWN.as_bytes()),
            };
            item.status = status.as_u16();
            item.body = serde_json::from_slice(body).ok()?;
            item.rate = None;
        }
    }
    serde_json::to_vec(&merged).ok().map(Bytes::from)
}

/// A 400 does not count, because the copy is just as invalid.
fn is_rejection(result: &ApiResponse) -> bool {
    result.status > StatusCode::UNAUTHORIZED && retryable_error(result).is_none()
}

/// A batch has the status 200 even if all its items failed.
fn any_result(call: &ApiRequest, response: &ApiResponse, test: fn(&ApiResponse) -> bool) -> bool {
    batch_items(call, response).map_or_else(|| test(response), |items| items.iter().any(test))
}

fn may_be_applied(outcome: &Outcome) -> bool {
    match outcome {
        Ok(answer) => !answer.is_unauthenticated(),
        Err(failure) => failure.is_unknown,
    }
}

/// Whether the response to a copy makes further copies needless.
fn is_conclusive(call: &ApiRequest, answer: &ApiResponse) -> bool {
    !answer.is_unauthenticated()
        && !any_result(call, answer, |result| retryable_error(result).is_some())
}
