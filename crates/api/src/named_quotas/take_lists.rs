//! The lists of a request with many takes, and their results (S167).

use std::collections::BTreeMap;

use serde::de::MapAccess;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

use crate::bounds::{self, TAKE_COUNT_MAX};
use crate::costs::{CostValue, by_window};

const TAKES_MAX: usize = TAKE_COUNT_MAX as usize;

/// What a take with `tenants` adds to its receipt, or to its problem if no take passed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct TakeResults {
    /// The takes that did not pass, in order. All others were granted.
    pub failures: Vec<FailedTake>,
    /// The rate that each take would use up first if it were repeated.
    pub rates: RateLists,
}

/// The response that one take would have had alone.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct FailedTake {
    /// Its position in `tenants`, from 0.
    pub index: usize,
    /// The HTTP status.
    pub status: u16,
    /// The problem.
    #[schema(value_type = Object)]
    pub body: Value,
}

/// The fields of a `TightestRate` as lists with one item for each take, which is `null` if it has no such value.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct RateLists {
    /// What the rate counts.
    pub unit: Vec<Option<String>>,
    /// The capacity in effect.
    pub limit: Vec<Option<u64>>,
    /// The units that are left.
    pub remaining: Vec<Option<u64>>,
    /// Milliseconds until the whole limit is available again.
    pub resets_in_ms: Vec<Option<u64>>,
}

#[derive(Deserialize)]
#[serde(transparent, bound = "T: Deserialize<'de>")]
struct List<T>(#[serde(deserialize_with = "bounds::list::<_, _, TAKES_MAX>")] Vec<T>);

/// An amount that is out of range fails only its own take, so the server checks that.
impl CostValue for List<u64> {
    type Output = Vec<u64>;

    fn read<'de, A: MapAccess<'de>>(map: &mut A, _: &str) -> Result<Vec<u64>, A::Error> {
        Ok(map.next_value::<Self>()?.0)
    }
}

pub(super) fn tenants<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<Vec<Option<String>>>, D::Error> {
    Ok(Option::<List<_>>::deserialize(deserializer)?.map(|list| list.0))
}

pub(super) fn costs<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<BTreeMap<String, Vec<u64>>, D::Error> {
    by_window::<_, List<u64>>(deserializer)
}
