//! Converts job filters, and the results that they select by (S98, S99).

use fermata_api::jobs::{self, AbortReason, JobSearch};
use fermata_api::problem::ProblemDetails;
use fermata_api::time::Timestamp;
use fermata_pool::id::check_key;
use fermata_pool::job::Job;
use fermata_pool::limits::InvalidField;
use fermata_pool::outcome::Reason;
use fermata_pool::query::{JobResult, JobSelector};
use fermata_pool::time::Instant;

use super::from_api::{self, invalid};
use super::rejections;

const RESULTS: [(JobResult, jobs::JobResult); 4] = [
    (JobResult::Succeeded, jobs::JobResult::Succeeded),
    (JobResult::Failed, jobs::JobResult::Failed),
    (JobResult::Cancelled, jobs::JobResult::Cancelled),
    (JobResult::Rejected, jobs::JobResult::Rejected),
];

pub(super) fn result_of(job: &Job) -> Option<jobs::JobResult> {
    let result = JobResult::of(job)?;
    let pair = RESULTS.into_iter().find(|(stored, _)| *stored == result);
    pair.map(|(_, shown)| shown)
}

fn result(given: jobs::JobResult) -> Option<JobResult> {
    let pair = RESULTS.into_iter().find(|(_, shown)| *shown == given);
    pair.map(|(stored, _)| stored)
}

fn reason(given: AbortReason) -> Option<Reason> {
    let mut reasons = Reason::ALL.into_iter();
    reasons.find(|it| rejections::reason(*it) == given)
}

/// The first instant that is displayed as this time, since displayed times round up (S30).
fn instant(at: Timestamp) -> Instant {
    Instant::from_us(at.unix_us() - 999)
}

pub(crate) fn selector(search: &JobSearch) -> Result<JobSelector, ProblemDetails> {
    if let (Some(since), Some(until)) = (search.since, search.until)
        && until < since
    {
        let allowed = format!("a time that is not before since, {since}");
        return Err(invalid(InvalidField::new("until", until, allowed)));
    }
    if let Some(tenant) = &search.tenant {
        check_key("tenant", tenant).map_err(invalid)?;
    }
    let id = |field, id: Option<&str>| id.map(|id| from_api::id(field, id)).transpose();
    let pool = search.pool.as_deref();
    let selector = JobSelector {
        state: search.state.map(from_api::state),
        pool: pool.map(|it| from_api::scope("pool", it)).transpose()?,
        event: id("event", search.event.as_deref())?,
        worker: id("server", search.server.as_deref())?,
        owner: id("owner", search.owner.as_deref())?,
        short_id: id("short_id", search.short_id.as_deref())?,
        tenant: search.tenant.as_deref().map(Box::from),
        result: search.result.and_then(result),
        reason: search.reason.and_then(reason),
        retried: search.retried,
        dismissed: search.dismissed,
        error_group: search.error_group.as_deref().map(error_group).transpose()?,
        since: search.since.map(instant),
        until: search.until.map(instant),
        ..JobSelector::default()
    };
    Ok(selector)
}

pub(crate) fn group_id(group: u32) -> String {
    format!("{group:08x}")
}

fn error_group(id: &str) -> Result<u32, ProblemDetails> {
    let group = u32::from_str_radix(id, 16).ok().filter(|_| id.len() == 8);
    group.ok_or_else(|| {
        invalid(InvalidField::new(
            "error_group",
            format!("{id:?}"),
            "the 8 hexadecimal digits of a group of failures",
        ))
    })
}
