//! Hedges slow writes.
//!
//! A slow commit looks like a lost request. Giving up on the attempt would restart the commit, and
//! only waiting would never reach another node. So the first request stays open until the deadline,
//! while copies go to the nodes in turn.

use std::pin::{Pin, pin};
use std::time::Duration;

use tokio::time::{Instant, timeout};

use super::combine::encoding::has_retryable_item;
use super::request::{ApiRequest, RetryPolicy};
use super::{ApiResponse, AttemptError, Bounds, Client};

/// The pause between copies, and the least time that one gets.
const PAUSE: Duration = Duration::from_millis(250);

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
        // Without copies, a node that is cut off must leave time for another.
        let stays_open = call.awaits_commit() && (may_copy || nodes.is_best_known(&url));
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
                break first.await;
            }
            let term = shared.leader_watch.term();
            url = shared.nodes.after(&url);
            let until = Instant::now() + shared.options.answer_timeout;
            let mut copy = pin!(self.send_to(&url, term, call, ends, until));
            tokio::select! {
                biased;
                outcome = &mut first => {
                    if !may_be_applied(&outcome) {
                        // Only the copy can tell whether nothing was done.
                        break copy.await;
                    }
                    is_copy_unknown = true;
                    break outcome;
                }
                outcome = &mut copy => {
                    is_copy_unknown |= may_be_applied(&outcome);
                    if outcome.as_ref().is_ok_and(|answer| is_conclusive(call, answer)) {
                        shared.nodes.overtaken(slow, &url);
                        break outcome;
                    }
                }
            }
            if let Ok(outcome) = timeout(PAUSE, &mut first).await {
                break outcome;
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
}

fn may_be_applied(outcome: &Outcome) -> bool {
    match outcome {
        Ok(answer) => !answer.is_unauthenticated(),
        Err(failure) => failure.is_unknown,
    }
}

/// Whether the response to a copy makes that to the first request needless.
fn is_conclusive(call: &ApiRequest, answer: &ApiResponse) -> bool {
    !answer.is_unauthenticated() && !has_retryable_item(call, answer)
}
