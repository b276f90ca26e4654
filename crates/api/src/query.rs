//! Common query parameters and pagination.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::integer;

/// The query of `GET /v1/events` and of other lists without a filter.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct PageQuery {
    /// The page size, 1 to [`crate::bounds::PAGE_ITEMS_MAX`].
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "integer::optional_text::<_, _, 1, { crate::bounds::PAGE_ITEMS_MAX as u64 }>"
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
}

/// The query of routes without parameters of their own.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CallQuery {
    /// The read consistency. Applies to reads only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub consistency: Option<Consistency>,
    /// Makes a follower redirect to the leader with 307 instead of forwarding.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub redirect: Option<bool>,
}

/// The query of `DELETE /v1/windows`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ResetQuery {
    /// May only be true, because a quota's rates of a day or longer are reset only by name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keep_budgets: Option<bool>,
    /// Has no effect on this route.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub consistency: Option<Consistency>,
    /// Makes a follower redirect to the leader with 307 instead of forwarding.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub redirect: Option<bool>,
}

/// The read consistency.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Consistency {
    /// Reads from the leader, confirmed by a quorum.
    #[default]
    Linearizable,
    /// Reads from the local replica. A response header reports its staleness.
    Stale,
}

/// One page of a list.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Page<T> {
    /// The items, in the list's order.
    pub items: Vec<T>,
    /// The cursor for the next page; absent only on the last page. With a selective filter, a short
    /// or empty page may not be the last.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after: Option<String>,
}
