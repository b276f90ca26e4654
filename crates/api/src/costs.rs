//! Deserializes the `cost` field of submissions, takes and reports.

use std::collections::BTreeMap;
use std::fmt;
use std::marker::PhantomData;

use serde::de::{Error, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};

use crate::bounds::{COSTS_MAX, COUNT_MAX};
use crate::excerpt::excerpt;
use crate::integer;

const EXPECTED: &str = "an object with a cost for each unit or window id";

/// Deserializes at most [`COSTS_MAX`] costs of up to [`COUNT_MAX`]. The cost of a window id is at
/// least `MIN`, and that of a unit may be 0 (S81).
pub(crate) fn costs<'de, D: Deserializer<'de>, const MIN: u64>(
    deserializer: D,
) -> Result<BTreeMap<String, u64>, D::Error> {
    struct Amount<const MIN: u64>(u64);

    impl<'de, const MIN: u64> Deserialize<'de> for Amount<MIN> {
        fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
            integer::number::<_, _, MIN, COUNT_MAX>(deserializer).map(Self)
        }
    }

    impl<const MIN: u64> CostValue for Amount<MIN> {
        type Output = u64;

        fn read<'de, A: MapAccess<'de>>(map: &mut A, name: &str) -> Result<u64, A::Error> {
            Ok(if name.contains(':') {
                map.next_value::<Self>()?.0
            } else {
                map.next_value::<Amount<0>>()?.0
            })
        }
    }

    by_window::<_, Amount<MIN>>(deserializer)
}

/// Deserializes a completion's costs, but leaves their bounds to the leader, which may drop the invalid ones.
pub(crate) fn reported_costs<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<BTreeMap<String, u64>, D::Error> {
    /// Further costs are skipped. This many are enough to be rejected, or to have a warning.
    const READ_MAX: usize = 4 * COSTS_MAX;

    #[derive(Deserialize)]
    struct Amount(#[serde(deserialize_with = "integer::number::<_, _, 0, { u64::MAX }>")] u64);

    struct Costs;

    impl<'de> Visitor<'de> for Costs {
        type Value = BTreeMap<String, u64>;

        fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
            formatter.write_str(EXPECTED)
        }

        fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
            let mut costs = BTreeMap::new();
            while let Some((window, Amount(amount))) = map.next_entry::<String, _>()? {
                reject_duplicate(&costs, &window)?;
                if costs.len() < READ_MAX {
                    costs.insert(window, amount);
                }
            }
            Ok(costs)
        }
    }

    deserializer.deserialize_map(Costs)
}

fn reject_duplicate<V, E: Error>(costs: &BTreeMap<String, V>, window: &str) -> Result<(), E> {
    if costs.contains_key(window) {
        let window = excerpt(window);
        return Err(E::custom(format_args!("duplicate window \"{window}\"")));
    }
    Ok(())
}

/// Reads the value of a unit or window id.
pub(crate) trait CostValue {
    type Output;

    fn read<'de, A: MapAccess<'de>>(map: &mut A, name: &str) -> Result<Self::Output, A::Error>;
}

/// Reads a bounded number of distinct units or window ids.
pub(crate) fn by_window<'de, D: Deserializer<'de>, V: CostValue>(
    deserializer: D,
) -> Result<BTreeMap<String, V::Output>, D::Error> {
    struct Costs<V>(PhantomData<V>);

    impl<'de, V: CostValue> Visitor<'de> for Costs<V> {
        type Value = BTreeMap<String, V::Output>;

        fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
            formatter.write_str(EXPECTED)
        }

        fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
            let mut costs = BTreeMap::new();
            while let Some(window) = map.next_key::<String>()? {
                let amount = V::read(&mut map, &window)?;
                reject_duplicate(&costs, &window)?;
                if costs.len() == COSTS_MAX {
                    return Err(Error::custom(format_args!(
                        "too many windows, expected at most {COSTS_MAX}"
                    )));
                }
                costs.insert(window, amount);
            }
            Ok(costs)
        }
    }

    deserializer.deserialize_map(Costs::<V>(PhantomData))
}
