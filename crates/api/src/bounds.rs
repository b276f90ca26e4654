//! Size and range limits of the API.
//!
//! List lengths are checked during parsing. An 8 MiB body can hold millions of empty objects, which
//! would take gigabytes if they were counted afterwards.

use std::fmt;
use std::marker::PhantomData;

use serde::de::{Deserialize, Deserializer, Error, SeqAccess, Visitor};

use crate::object::Object;

/// Maximum size of a request body. A larger one gets 413 `body_too_large`.
pub const BODY_BYTES_MAX: usize = 8 * 1024 * 1024;
/// Maximum jobs in one `POST /v1/jobs`.
pub const BATCH_JOBS_MAX: usize = 1_000;
/// Maximum number of jobs that a bulk cancellation leaves out. They must fit its audit record.
pub const EXCEPTED_JOBS_MAX: usize = 100;
/// Maximum bytes of the id of an event, category, node, job or worker (S11).
pub const ID_BYTES_MAX: usize = 64;
/// Maximum bytes of a capacity key, rate key or idempotency key (S11).
pub const KEY_BYTES_MAX: usize = 128;
/// Hard limit on the size of a job's parameters (S11).
pub const PARAMS_BYTES_MAX: usize = 64 * 1024;
/// Maximum nesting depth of a job's parameters. Most JSON parsers allow at least 128 levels, which
/// leaves room to wrap the parameters.
pub const PARAMS_DEPTH_MAX: usize = 64;
/// Maximum bytes of a job's value (S239).
pub const VALUE_BYTES_MAX: usize = 64 * 1024;
/// Maximum children of one job (S240).
pub const CHILDREN_MAX: usize = 100_000;
/// Maximum bytes of a description (S11).
pub const DESCRIPTION_BYTES_MAX: usize = 4 * 1024;
/// The same if the code is not 0.
pub const FAILED_DESCRIPTION_BYTES_MAX: usize = 16 * 1024;
/// How much of a running attempt's output is kept for its readers.
pub const LIVE_OUTPUT_BYTES_MAX: usize = 256 * 1024;
/// Maximum number of limits on a job, event, node or category, or in a universal list (S3).
pub const LIMITS_MAX: usize = 16;
/// Maximum targets of a job or event (S3).
pub const TARGETS_MAX: usize = 32;
/// Maximum groups of a worker (S3).
pub const GROUPS_MAX: usize = 16;
/// Maximum events in the filter of a worker (S184), and tasks in one declaration.
pub const SERVER_EVENTS_MAX: usize = 1_024;
/// Upper bound of an event's `max` (S182).
pub const EVENT_JOBS_MAX: u64 = 100_000;
/// Maximum cron expressions of an event (S198).
pub const SCHEDULES_MAX: usize = 8;
/// Maximum `timeout_s` of a start action.
pub const ACTION_TIMEOUT_S_MAX: u64 = 300;
/// Maximum nodes of a workflow.
pub const NODES_MAX: usize = 256;
/// Maximum entries in each list of a poll; also the upper bound of `max_jobs` (S3).
pub const POLL_ENTRIES_MAX: usize = 100_000;
/// Maximum wait of a worker poll, in milliseconds. `server_timeout_s` can shorten it (S42).
pub const POLL_WAIT_MS_MAX: u64 = 30_000;
/// Maximum `timeout_s` of a long poll for a job.
pub const WAIT_S_MAX: u64 = 3_600;
/// Maximum `amount` of a concurrency or queue limit (S3).
pub const AMOUNT_MAX: u64 = 10_000_000;
/// Maximum units per window, capacity of a token bucket, and cost (S3, S62).
pub const COUNT_MAX: u64 = 1_000_000_000_000;
/// Maximum units and windows in the `cost` of a submission or completion (S62).
pub const COSTS_MAX: usize = 16;
/// Longest backoff of a pool or bucket, in seconds (S83).
pub const LONG_BACKOFF_S_MAX: u64 = 32 * 86_400;
/// Maximum rates of a quota, and of its per-tenant limits (S78).
pub const QUOTA_RATES_MAX: usize = 8;
/// Maximum `count` of a take.
pub const TAKE_COUNT_MAX: u64 = 1_000;
/// Maximum `reserve_percent` of a quota (S78).
pub const RESERVE_PERCENT_MAX: u64 = 99;
/// Longest window, in seconds (S3).
pub const WINDOW_S_MAX: u64 = 604_800;
/// Maximum job weight and worker capacity (S3).
pub const WEIGHT_MAX: u64 = 100_000;
/// Longest duration of any kind, in seconds (S3).
pub const DURATION_S_MAX: u64 = 366 * 86_400;
/// Maximum retries of a job (S49).
pub const RETRIES_MAX: u64 = 10_000;
/// Maximum backoff factor of a retry (S49).
pub const BACKOFF_MAX: u64 = 10;
/// Upper bound of the `finished_max` and `unfinished_max` settings (S47).
pub const JOBS_KEPT_MAX: u64 = 10_000_000;
/// A node closes a connection that sends no request for this long.
pub const SERVER_IDLE_MS_MAX: u64 = 30_000;
/// How long clients keep an unused connection. A request that races with the node's close would
/// have an unknown outcome, so the client closes first.
pub const CLIENT_IDLE_MS_MAX: u64 = SERVER_IDLE_MS_MAX - 10_000;
/// The smallest memory budget (S57).
pub const BUDGET_BYTES_MIN: u64 = 1 << 20;
/// The largest memory budget (S57).
pub const BUDGET_BYTES_MAX: u64 = 1 << 40;
/// Upper bound of the `max_start_attempts` setting (S15).
pub const START_ATTEMPTS_MAX: u64 = 1_000;
/// Maximum page size.
pub const PAGE_ITEMS_MAX: u32 = 1_000;
/// Default page size.
pub const PAGE_ITEMS_DEFAULT: u32 = 100;

/// Deserializes a list, and fails as soon as it exceeds `MAX` items.
pub(crate) fn list<'de, D, T, const MAX: usize>(deserializer: D) -> Result<Vec<T>, D::Error>
where
    D: Deserializer<'de>,
    T: Deserialize<'de>,
{
    struct Items<T, const MAX: usize>(PhantomData<T>);

    impl<'de, T: Deserialize<'de>, const MAX: usize> Visitor<'de> for Items<T, MAX> {
        type Value = Vec<T>;

        fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
            write!(formatter, "a list of at most {MAX} items")
        }

        fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Vec<T>, A::Error> {
            // Do not allocate from the untrusted size hint.
            let mut list = Vec::new();
            while list.len() < MAX {
                match items.next_element()? {
                    Some(Object(item)) => list.push(item),
                    None => return Ok(list),
                }
            }
            match items.next_element::<serde::de::IgnoredAny>()? {
                None => Ok(list),
                Some(_) => Err(A::Error::custom(format_args!(
                    "too many items, expected at most {MAX}"
                ))),
            }
        }
    }

    deserializer.deserialize_seq(Items::<T, MAX>(PhantomData))
}
