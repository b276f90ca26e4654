//! The value, actual cost, throttle or refusal to retry that accompanies a completion (S65, S67, S188, S239).
//!
//! Invariant: a report never keeps its completion from being recorded. Malformed parts are removed
//! before it is sent, and the leader ignores a window that the job does not use.

use std::collections::BTreeMap;
use std::time::Duration;

use fermata_api::bounds::{COSTS_MAX, COUNT_MAX, LONG_BACKOFF_S_MAX};
use fermata_api::excerpt::{excerpt, sanitize};
use fermata_api::params::ReportedValue;
use fermata_api::quotas::Throttled;
use fermata_ids::{is_scope, is_unit};
use serde::{Deserialize, Serialize};
use tracing::warn;

use crate::transport::request::seconds_rounded_up;

/// The cluster keeps no more.
const VALUE_ERROR_BYTES_MAX: usize = 256;

/// What an attempt returned and actually cost, whether a vendor throttled it, and whether to retry it.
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
/// let returned = Report::default().with_value(&[1, 2, 3]);
/// let throttled = Report::default().with_throttle(Throttled::new(30));
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(
    deny_unknown_fields,
    expecting = "an object with `value`, `cost`, `throttled` or `retry`"
)]
#[non_exhaustive]
pub struct Report {
    /// The actual cost, by unit or window id. Other windows keep the cost that was charged.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub cost: BTreeMap<String, u64>,
    /// Makes the job's windows back off, and requeues the job without using a retry.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub throttled: Option<Throttled>,
    /// False ends the job with this attempt: it is neither retried nor requeued.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retry: Option<bool>,
    /// The job's value, which is stored if the attempt succeeds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value: Option<ReportedValue>,
    /// Why the value cannot be stored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value_error: Option<String>,
}

impl Report {
    /// Sets the job's value. One that is too large or has no JSON form becomes a `value_error`, and
    /// never fails the job.
    #[must_use]
    pub fn with_value(mut self, value: &impl Serialize) -> Self {
        let json = serde_json::to_string(value);
        (self.value, self.value_error) = match json.and_then(|it| serde_json::from_str(&it)) {
            Ok(value) => (Some(value), None),
            Err(error) => (None, Some(error.to_string())),
        };
        self.check_value();
        self
    }

    fn check_value(&mut self) {
        if let Some(Err(cause)) = self.value.as_ref().map(ReportedValue::check) {
            (self.value, self.value_error) = (None, Some(cause));
        }
    }

    /// Sets the actual cost for a quota's unit, or a window such as `rate:KEY`.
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

    /// Reports that the vendor asked for a pause of this length, which is rounded up to seconds.
    #[must_use]
    pub fn with_throttle_for(self, pause: Duration) -> Self {
        self.with_throttle(Throttled::new(seconds_rounded_up(pause)))
    }

    /// Reports that another attempt would be useless.
    #[must_use]
    pub fn without_retry(mut self) -> Self {
        self.retry = Some(false);
        self
    }

    /// Adds a later report, whose values replace those for the same window or throttle.
    pub fn merge(&mut self, later: Self) {
        self.cost.extend(later.cost);
        self.throttled = later.throttled.or(self.throttled.take());
        self.retry = later.retry.or(self.retry);
        if later.value.is_some() || later.value_error.is_some() {
            (self.value, self.value_error) = (later.value, later.value_error);
        }
    }

    /// Removes or clamps what the cluster cannot use, which also limits the size of the request.
    pub(crate) fn sanitized(mut self, job: &str, code: i32) -> Self {
        self.check_value();
        self.value.take_if(|value| value.as_json() == "null");
        let cause = self.value_error.filter(|_| self.value.is_none());
        self.value_error = cause.map(|cause| sanitize(&cause, VALUE_ERROR_BYTES_MAX));
        let is_success = code == 0 && self.throttled.is_none();
        if !is_success {
            (self.value, self.value_error) = (None, None);
        }
        let is_valid = |window: &str| {
            let is_valid = is_scope(window);
            if !is_valid {
                warn!(job, window = %excerpt(window), "ignoring an invalid window id in a report");
            }
            is_valid
        };
        self.cost.retain(|key, _| is_unit(key) || is_valid(key));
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
            throttled.retry_after_s = throttled.retry_after_s.clamp(1, LONG_BACKOFF_S_MAX);
            throttled.window.take_if(|window| !is_valid(window));
        }
        // True is the default.
        self.retry.take_if(|retries| *retries);
        self
    }
}
