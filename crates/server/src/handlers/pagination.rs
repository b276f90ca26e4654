//! Cursor-based pagination.

use std::str::FromStr;

use fermata_api::bounds::PAGE_ITEMS_DEFAULT;
use fermata_api::excerpt::excerpt;
use fermata_api::problem::{ErrorCode, ProblemDetails};
use fermata_api::query::{Page, PageQuery};
use fermata_pool::ClusterState;

use crate::state::AppState;

pub(crate) fn items_max(limit: Option<u32>) -> usize {
    limit.unwrap_or(PAGE_ITEMS_DEFAULT) as usize
}

/// A cursor of the form `NUMBER/REST`, for a list that is sorted by a number first.
pub(crate) struct Numbered<T>(pub(crate) u64, pub(crate) T);

impl<T: FromStr> FromStr for Numbered<T> {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        let (number, rest) = text.split_once('/').ok_or(())?;
        Ok(Self(
            number.parse().map_err(drop)?,
            rest.parse().map_err(drop)?,
        ))
    }
}

/// Parses a cursor that is not an id.
pub(crate) fn after<T: FromStr>(given: Option<&str>) -> Result<Option<T>, ProblemDetails> {
    let number = given.map(str::parse).transpose();
    number.map_err(|_| {
        let given = excerpt(given.unwrap_or_default());
        let detail = format!("invalid after: got \"{given}\", expected the previous page's cursor");
        ProblemDetails::new(ErrorCode::InvalidRequest, detail).with_field("after")
    })
}

impl AppState {
    /// Returns one page in id order. `take` receives the cursor and the maximum number of items.
    pub(crate) fn page<T>(
        &self,
        query: &PageQuery,
        take: impl FnOnce(&ClusterState, &str, usize) -> Vec<T>,
        id: impl FnOnce(&T) -> String,
    ) -> Page<T> {
        let items_max = items_max(query.limit);
        let after = query.after.as_deref().unwrap_or_default();
        // Fetch one extra item to learn whether another page follows.
        let mut items = self.replica.read(|state| take(state, after, items_max + 1));
        let has_more = items.len() > items_max;
        items.truncate(items_max);
        let after = items.last().filter(|_| has_more).map(id);
        Page { items, after }
    }
}
