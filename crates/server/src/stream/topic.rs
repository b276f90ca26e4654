//! Parses a stream's query into topics. Streams with equal topics share their events.

use std::fmt::Display;
use std::ops::RangeInclusive;
use std::str::FromStr;

use fermata_api::excerpt::excerpt;
use fermata_api::jobs::{AbortReason, JobResult, JobSearch, JobState};
use fermata_api::problem::ProblemDetails;
use fermata_api::time::Timestamp;
use fermata_pool::job::JobNumber;
use fermata_pool::limits::InvalidField;
use serde::Deserialize;

use super::jobs::JobSelection;
use super::table::{Order, ROWS_MAX, Selection, Sort};
use crate::convert::from_api;
use crate::convert::selector::selector;

const LIMIT_DEFAULT: usize = 100;
const LIMIT_MAX: usize = 500;
const SEARCH_BYTES_MAX: usize = 256;

#[derive(Clone, PartialEq, Eq)]
pub(super) enum Topic {
    Pools(Selection),
    Pool { id: Box<str>, limit: usize },
    Jobs(JobSelection),
    Stats,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct StreamQuery {
    topics: Option<String>,
    limit: Option<String>,
    search: String,
    sort: Sort,
    order: Order,
    offset: Option<String>,
    pool: Option<String>,
    state: Option<JobState>,
    event: Option<String>,
    server: Option<String>,
    tenant: Option<String>,
    result: Option<JobResult>,
    reason: Option<AbortReason>,
    retried: Option<bool>,
    dismissed: Option<bool>,
    error_group: Option<String>,
    since: Option<Timestamp>,
    until: Option<Timestamp>,
    before: Option<String>,
}

impl StreamQuery {
    pub(super) fn topics(self) -> Result<Vec<Topic>, ProblemDetails> {
        if self.search.len() > SEARCH_BYTES_MAX {
            let allowed = format!("at most {SEARCH_BYTES_MAX} bytes");
            return Err(invalid("search", &self.search, &allowed));
        }
        let limit = integer("limit", self.limit, &(1..=LIMIT_MAX))?.unwrap_or(LIMIT_DEFAULT);
        let pools = Selection {
            search: self.search.to_lowercase(),
            sort: self.sort,
            order: self.order,
            offset: integer("offset", self.offset, &(0..=ROWS_MAX))?.unwrap_or(0),
            limit,
        };
        let mut search = JobSearch::default();
        (search.pool, search.event) = (self.pool, self.event);
        (search.server, search.tenant) = (self.server, self.tenant);
        (search.dismissed, search.error_group) = (self.dismissed, self.error_group);
        (search.state, search.retried) = (self.state, self.retried);
        (search.result, search.reason) = (self.result, self.reason);
        (search.since, search.until) = (self.since, self.until);
        let jobs = JobSelection {
            filter: selector(&search)?,
            before: integer("before", self.before, &(0..=u64::MAX))?.map(JobNumber),
            limit,
        };
        let mut topics = Vec::new();
        for name in self.topics.as_deref().unwrap_or("pools").split(',') {
            let topic = match name {
                "pools" => Topic::Pools(pools.clone()),
                "pool" => match jobs.filter.pool.clone() {
                    Some(id) => Topic::Pool { id, limit },
                    None => return Err(invalid("pool", "", "a pool id for the topic `pool`")),
                },
                "jobs" => Topic::Jobs(jobs.clone()),
                "stats" => Topic::Stats,
                _ => return Err(invalid("topics", name, "pools, pool, jobs or stats")),
            };
            if !topics.contains(&topic) {
                topics.push(topic);
            }
        }
        Ok(topics)
    }
}

fn integer<T: FromStr + PartialOrd + Display>(
    field: &str,
    given: Option<String>,
    range: &RangeInclusive<T>,
) -> Result<Option<T>, ProblemDetails> {
    let Some(given) = given else {
        return Ok(None);
    };
    match given.parse::<T>() {
        Ok(number) if range.contains(&number) => Ok(Some(number)),
        _ => {
            let allowed = format!("an integer from {} to {}", range.start(), range.end());
            Err(invalid(field, &given, &allowed))
        }
    }
}

fn invalid(field: &str, given: &str, allowed: &str) -> ProblemDetails {
    let given = format!("\"{}\"", excerpt(given));
    from_api::invalid(InvalidField::new(field, given, allowed))
}
