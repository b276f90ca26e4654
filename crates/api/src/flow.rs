//! The status of a pool, how fast jobs pass through it, and lists that put trouble first (S105).

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::bounds::PAGE_ITEMS_MAX;
use crate::integer;
use crate::query::{Consistency, PageQuery};
use crate::time::Timestamp;

/// The state of a pool or bucket in one word. The most severe one applies, and sorts first.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, ToSchema,
)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum PoolStatus {
    /// The next job's cost exceeds a rate's capacity, or its weight that of every worker.
    Blocked,
    /// No worker that could run the next job is available.
    NoServer,
    /// An override allows no starts.
    Paused,
    /// The pool, or a bucket that it waits for, is in a backoff.
    BackingOff,
    /// Jobs wait for a rate.
    Throttled,
    /// Jobs wait for a slot, or for room on a worker.
    Saturated,
    /// It has recent failures.
    Failing,
    /// No job waits, but the window is used up, or the quota's tenants nearly fill their memory.
    AtLimit,
    /// None of the others.
    Ok,
}

impl PoolStatus {
    /// Whether jobs wait, fail or cannot start.
    #[must_use]
    pub fn is_trouble(self) -> bool {
        self < Self::AtLimit
    }
}

/// The jobs that enter and leave a pool, as estimated by the responding node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct Flow {
    /// The arrivals that can be expected to continue. A single burst does not count.
    pub arrivals_per_s: f64,
    /// The recent starts. While jobs wait for a rate, at most what it allows in the long run.
    pub starts_per_s: f64,
    /// Whether the backlog is shrinking. Absent if no job waits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub drain: Option<Drain>,
    /// When no job is expected to wait any more. Present if `drain` is `draining`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub drains_at: Option<Timestamp>,
}

// JSON has no NaN.
impl Eq for Flow {}

/// Whether a backlog is shrinking.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Drain {
    /// It will be gone at about `drains_at`.
    Draining,
    /// Jobs arrive at least as fast as they start, or waiting alone cannot start the next.
    NotDraining,
    /// No job has started since the backlog formed behind slots or workers, or the jobs disagree on
    /// their limits.
    Unknown,
}

/// The order of `GET /v1/pools`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum PoolSort {
    /// By id.
    #[default]
    Id,
    /// The most severe status first, then the most queued jobs, then by id.
    Status,
}

/// The order of the tenants of a pool or quota.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum TenantSort {
    /// By name.
    #[default]
    Name,
    /// Only tenants with queued jobs or takes: the most first, then by name.
    Backlog,
    /// Only a quota's tenants that have a plan or a billing day, by name.
    Assigned,
}

macro_rules! sorted_query {
    ($(#[$doc:meta])* $name:ident, $sort:ident $(, #[$extra_doc:meta] $extra:ident)?) => {
        $(#[$doc])*
        #[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
        #[serde(deny_unknown_fields)]
        #[non_exhaustive]
        pub struct $name {
            /// The order. A cursor is valid only in the order that returned it.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            pub sort: Option<$sort>,
            /// The page size, 1 to [`PAGE_ITEMS_MAX`].
            #[serde(
                default,
                skip_serializing_if = "Option::is_none",
                deserialize_with = "page_size"
            )]
            pub limit: Option<u32>,
            /// Pagination cursor from the previous page.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            pub after: Option<String>,
            /// The read consistency.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            pub consistency: Option<Consistency>,
            /// Makes a follower redirect to the leader with 307 instead of forwarding.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            pub redirect: Option<bool>,
            $(
                #[$extra_doc]
                #[serde(default, skip_serializing_if = "Option::is_none")]
                pub $extra: Option<String>,
            )?
        }

        impl $name {
            /// Requests a page in this order.
            #[must_use]
            pub fn new(sort: $sort, page: PageQuery) -> Self {
                Self {
                    sort: Some(sort),
                    limit: page.limit,
                    after: page.after,
                    consistency: page.consistency,
                    redirect: page.redirect,
                    $($extra: None,)?
                }
            }

            /// Separates the order from the other parameters.
            #[must_use]
            pub fn into_parts(self) -> ($sort, PageQuery) {
                let page = PageQuery {
                    limit: self.limit,
                    after: self.after,
                    consistency: self.consistency,
                    redirect: self.redirect,
                };
                (self.sort.unwrap_or_default(), page)
            }
        }
    };
}

sorted_query!(
    /// The query of `GET /v1/pools`.
    PoolsQuery,
    PoolSort
);
sorted_query!(
    /// The query of `GET /v1/pools/{id}/tenants` and `GET /v1/quotas/{id}/tenants`.
    TenantsQuery,
    TenantSort,
    /// Only for a quota, by name: the tenants whose names contain this text, in any case.
    search
);

fn page_size<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<Option<u32>, D::Error> {
    integer::optional_text::<_, _, 1, { PAGE_ITEMS_MAX as u64 }>(deserializer)
}
