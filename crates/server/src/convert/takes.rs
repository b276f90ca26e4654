//! Converts takes from a bucket (S72), and takes and charges of a named quota (S86).

use std::collections::BTreeMap;

use fermata_api::jobs::Job;
use fermata_api::problem::ProblemDetails;
use fermata_api::quotas::TakeRequest;
use fermata_pool::limits::RateLimit;
use fermata_pool::named_quota::QuotaUse;
use fermata_pool::quota::Take;

use super::costs::costs;
use super::from_api::{self, invalid};

pub(crate) fn rate_take(body: TakeRequest, key: Box<str>) -> Result<Take, ProblemDetails> {
    let take = Take {
        limit: RateLimit {
            key,
            count: body.count,
            per_seconds: body.per_seconds,
            style: body.style.map(from_api::style),
            burst: body.burst,
            mode: None,
        },
        cost: body.cost.unwrap_or(1),
    };
    take.check().map_err(invalid)?;
    Ok(take)
}

/// A take of priority 0 that does not wait. It is not validated.
pub(crate) fn quota_use(
    name: &str,
    cost: BTreeMap<String, u64>,
    tenant: Option<String>,
) -> QuotaUse {
    let mut request = QuotaUse::new(name);
    request.costs = costs(cost);
    request.tenant = tenant.map(Into::into);
    request
}

/// The request that a stored take stands for, without its id and timeout.
pub(crate) fn use_of_job(job: Job) -> QuotaUse {
    let mut request = quota_use(&job.quota.unwrap_or_default(), job.cost, job.tenant);
    request.priority = job.priority.get();
    request.id = Some(job.id.into());
    request.timeout_s = job.queue_timeout_s.unwrap_or(0);
    request
}
