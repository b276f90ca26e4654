//! The receipts, denials and headers of takes and charges.

use axum::response::Response;
use fermata_api::jobs::{AbortReason, Job, JobState};
use fermata_api::named_quotas::QuotaReceipt;
use fermata_api::problem::{ErrorCode, ProblemDetails};
use fermata_pool::ClusterState;
use fermata_pool::condition::Measure;
use fermata_pool::named_quota::{QuotaUse, pool_of};
use fermata_pool::time::Instant;
use http::StatusCode;

use super::rate::retry_delay_ms;
use crate::convert::full_queue;
use crate::convert::visibility::Visibility;
use crate::convert::{named_quotas, pools, reasons, takes, to_api};
use crate::handlers::rate_headers::{self, Rate, with_rate};
use crate::protocol::response::{self, json};
use crate::state::AppState;
use crate::warnings::costs::of_charge;

impl AppState {
    /// The response to a take that waited and has ended. The node itself cancels a take that times
    /// out, so only a cancellation before the timeout (`is_early`) is reported as one.
    pub(crate) fn ended_take_response(
        &self,
        job: Job,
        is_early: bool,
        visibility: &Visibility,
    ) -> Response {
        if is_early && job.reason == Some(AbortReason::Cancelled) {
            let detail = format!("take \"{}\" was cancelled while it waited", job.id);
            return response::problem(&ProblemDetails::new(ErrorCode::Final, detail));
        }
        let is_charged = job.state == JobState::Complete;
        let request = takes::use_of_job(job);
        if is_charged {
            return self.receipt_response(&request, None);
        }
        let denial = response::problem(&self.deny_use(&request, visibility));
        self.with_quota_headers(&request, denial)
    }

    /// A lower bound on the wait until the take succeeds, or `None` if time alone does not help.
    fn quota_wait_ms(&self, request: &QuotaUse) -> Option<u64> {
        let now = self.replica.now();
        self.replica.read(|state| {
            let at = now.max(state.stamp().at);
            let opens_at = state.quota_use_opens_at(request, at, &self.calendar())?;
            Some(to_api::millis_until(opens_at, at))
        })
    }

    pub(in crate::handlers) fn receipt_response(
        &self,
        request: &QuotaUse,
        granted: Option<u32>,
    ) -> Response {
        let at = self.replica.now();
        let (receipt, rate) = self.replica.read(|state| {
            let rate = self.tightest_rate_of_use(state, request, at);
            (receipt(state, request, granted, at), rate)
        });
        with_rate(rate, json(StatusCode::OK, &receipt))
    }

    pub(in crate::handlers) fn receipt(
        &self,
        request: &QuotaUse,
        granted: Option<u32>,
    ) -> QuotaReceipt {
        let at = self.replica.now();
        self.replica
            .read(|state| receipt(state, request, granted, at))
    }

    pub(in crate::handlers) fn cost_warnings(&self, request: &QuotaUse) -> Vec<String> {
        if !request.is_charge {
            return Vec::new();
        }
        self.replica.read(|state| of_charge(state, request))
    }

    /// A take with a timeout is denied at once only if it cannot queue. With a `queue` of 0, the
    /// blocked gate is the cause (S80).
    pub(super) fn deny_wait(&self, request: &QuotaUse, visibility: &Visibility) -> ProblemDetails {
        let name = pool_of(&request.quota);
        let cause = self.replica.read(|state| {
            state.quota_of_pool(&name)?;
            let has_queue = state
                .limits(&request.quota, None, state.stamp().at)
                .iter()
                .all(|limit| limit.measure != Measure::Queue || limit.usage.limit > 0);
            has_queue
                .then(|| full_queue::cause(state, &name, request.tenant.as_deref(), visibility))
        });
        let Some(cause) = cause else {
            return self.deny_use(request, visibility);
        };
        let mut problem = self.denial(request, ErrorCode::QueueFull, &cause.detail);
        problem.field = cause.field;
        problem
    }

    pub(super) fn deny_use(&self, request: &QuotaUse, visibility: &Visibility) -> ProblemDetails {
        let (name, at) = (pool_of(&request.quota), self.replica.now());
        let cause = self.replica.read(|state| {
            let needs = state.quota_use_rates(request, at);
            let overridden = || {
                let mut lineage = state.quota_lineage(&request.quota);
                lineage.find_map(|quota| pools::explain_overrides(state, &pool_of(&quota.name)))
            };
            let denial = state.denial(
                &needs,
                (&name, request.tenant.as_deref()),
                at,
                &self.calendar(),
            );
            denial
                .map(|reason| reasons::denial(state, &reason, visibility))
                .or_else(overridden)
        });
        let mut cause = cause.unwrap_or_else(|| {
            format!(
                "quota \"{}\" is in use by waiting jobs or other takes",
                request.quota
            )
        });
        let usage =
            |state: &ClusterState| Some(state.quota_usage(&request.quota, None, at)?.queued);
        if request.timeout_s == 0 && self.replica.read(usage) > Some(0) {
            cause.push_str(
                ". Other work is waiting and goes first; set timeout_s to wait in the queue",
            );
        }
        self.denial(request, ErrorCode::RateLimited, &cause)
    }

    fn denial(&self, request: &QuotaUse, code: ErrorCode, cause: &str) -> ProblemDetails {
        let mut problem = ProblemDetails::new(code, format!("take denied; {cause}"));
        problem.retry_after_ms = self.quota_wait_ms(request).map(retry_delay_ms);
        problem
    }

    pub(in crate::handlers) fn with_quota_headers(
        &self,
        request: &QuotaUse,
        response: Response,
    ) -> Response {
        let at = self.replica.now();
        let rate = |state: &ClusterState| self.tightest_rate_of_use(state, request, at);
        with_rate(self.replica.read(rate), response)
    }

    fn tightest_rate_of_use(
        &self,
        state: &ClusterState,
        request: &QuotaUse,
        at: Instant,
    ) -> Option<Rate> {
        let needs = state.quota_use_rates(request, at);
        rate_headers::tightest_of(state, needs, at, &self.calendar())
    }
}

fn receipt(
    state: &ClusterState,
    request: &QuotaUse,
    granted: Option<u32>,
    at: Instant,
) -> QuotaReceipt {
    let mut receipt = QuotaReceipt::default();
    receipt.quota = request.quota.to_string();
    // The quota may have been deleted since, but the take has succeeded.
    receipt.usage = named_quotas::usage(state, &request.quota, at).unwrap_or_default();
    receipt.granted = granted;
    if request.is_charge {
        receipt.warnings = of_charge(state, request);
    }
    receipt
}
