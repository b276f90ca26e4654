//! The actual cost or throttle that accompanies a completion (S65, S67).
//!
//! Invariant: a report never keeps its completion from being recorded. Invalid parts are removed
//! before it is sent, and a report that the cluster rejects is reduced until nothing is left.

use std::collections::BTreeMap;

use fermata_api::bounds::{BACKOFF_S_MAX, COSTS_MAX, COUNT_MAX, ID_BYTES_MAX, KEY_BYTES_MAX};
use fermata_api::excerpt::excerpt;
use fermata_api::problem::ErrorCode;
use fermata_api::quotas::{CODE_THROTTLED, Throttled};
use fermata_api::servers::CompletedAttempt;
use serde::{Deserialize, Deserializer, Serialize};
use tracing::warn;

/// What an attempt actually cost, and whether a vendor throttled it.
///
/// Pass it to [`FinishBuilder::report`](crate::FinishBuilder::report) or
/// [`Run::report`](crate::worker::Run::report). Numbers are clamped to the API's ranges. Whatever
/// the cluster cannot accept is logged and left out, so the completion is never lost.
///
/// ```
/// use fermata_client::Report;
/// use fermata_client::api::quotas::Throttled;
///
/// let settled = Report::default().with_cost("rate:llm-tokens", 900);
/// let throttled = Report::default().with_throttle(Throttled::new(30));
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(
    deny_unknown_fields,
    expecting = "an object with `cost` or `throttled`"
)]
#[non_exhaustive]
pub struct Report {
    /// The actual cost, by window id. Other windows keep the cost that was charged.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub cost: BTreeMap<String, u64>,
    /// Makes the job's windows back off, and requeues the job without using a retry.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "any_throttle"
    )]
    pub throttled: Option<Throttled>,
}

impl Report {
    /// Sets the actual cost for a window, such as `rate:KEY` or `cap:KEY`.
    #[must_use]
    pub fn with_cost(mut self, window: impl Into<String>, amount: u64) -> Self {
        self.cost.insert(window.into(), amount);
        self
    }

    /// Reports that the attempt was throttled.
    #[must_use]
    pub fn with_throttle(mut self, throttled: Throttled) -> Self {
        self.throttled = Some(throttled);
        self
    }

    /// Adds a later report, whose values replace those for the same window or throttle.
    pub fn merge(&mut self, later: Self) {
        self.cost.extend(later.cost);
        self.throttled = later.throttled.or(self.throttled.take());
    }

    /// Removes or clamps what would make the cluster reject the whole request.
    pub(crate) fn sanitized(mut self, job: &str) -> Self {
        let is_valid = |window: &str| {
            let is_valid = is_window_id(window);
            if !is_valid {
                warn!(job, window = %excerpt(window), "ignoring an invalid window id in a report");
            }
            is_valid
        };
        self.cost.retain(|window, _| is_valid(window));
        if self.cost.len() > COSTS_MAX {
            warn!(
                job,
                "a report has more than {COSTS_MAX} costs; ignoring the rest"
            );
        }
        let costs = self.cost.into_iter().take(COSTS_MAX);
        self.cost = costs
            .map(|(window, amount)| (window, amount.min(COUNT_MAX)))
            .collect();
        if let Some(throttled) = &mut self.throttled {
            throttled.retry_after_s = throttled.retry_after_s.clamp(1, BACKOFF_S_MAX);
            throttled.window.take_if(|window| !is_valid(window));
        }
        self
    }
}

/// Accepts any time, unlike [`Throttled`] itself. Vendors do send `Retry-After: 0`, and dropping
/// that throttle would let the job succeed.
fn any_throttle<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Throttled>, D::Error> {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields, expecting = "an object with `retry_after_s`")]
    struct Fields {
        retry_after_s: u64,
        window: Option<String>,
    }

    Ok(Option::<Fields>::deserialize(deserializer)?.map(|fields| {
        let mut throttled = Throttled::new(fields.retry_after_s);
        throttled.window = fields.window;
        throttled
    }))
}

pub(crate) fn has_report(completion: &CompletedAttempt) -> bool {
    !completion.cost.is_empty() || completion.throttled.is_some() || completion.requeue
}

/// Whether a completion may have been rejected for its report: by a node that predates reports, a
/// cluster on format 1, or for an unknown window.
pub(crate) fn may_reject_report(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::InvalidRequest | ErrorCode::UnknownField | ErrorCode::MembershipConflict
    )
}

/// Reduces a rejected report: first to a throttle that names no window, then to nothing. Returns
/// false if it was empty.
pub(crate) fn reduce(
    cost: &mut BTreeMap<String, u64>,
    throttled: &mut Option<Throttled>,
    code: &mut i32,
) -> bool {
    let had_costs = !std::mem::take(cost).is_empty();
    let had_window = throttled.as_mut().and_then(|it| it.window.take()).is_some();
    if had_costs || had_window {
        return true;
    }
    let was_throttled = throttled.take().is_some();
    if was_throttled && *code == 0 {
        // The work was not done, so the job must not succeed.
        *code = CODE_THROTTLED.into();
    }
    was_throttled
}

/// Whether the text can name a pool or bucket (S11).
fn is_window_id(text: &str) -> bool {
    let is_id = |id: &str| {
        let is_part = |byte: u8| byte.is_ascii_alphanumeric() || b"._:-".contains(&byte);
        (1..=ID_BYTES_MAX).contains(&id.len()) && id.bytes().all(is_part)
    };
    match text.split_once(':') {
        Some(("cap" | "rate", key)) => {
            (1..=KEY_BYTES_MAX).contains(&key.len()) && !key.contains(char::is_control)
        }
        Some(("event" | "job", id)) => is_id(id),
        Some(("node", name)) => name
            .split_once('@')
            .is_some_and(|(node, job)| is_id(node) && is_id(job)),
        _ => false,
    }
}
