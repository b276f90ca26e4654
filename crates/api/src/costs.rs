//! Deserializes the `cost` field of launches, takes and reports.

use std::collections::BTreeMap;
use std::fmt;

use serde::de::{Error, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};

use crate::bounds::{COSTS_MAX, COUNT_MAX};
use crate::excerpt::excerpt;
use crate::integer;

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

    struct Costs<const MIN: u64>;

    impl<'de, const MIN: u64> Visitor<'de> for Costs<MIN> {
        type Value = BTreeMap<String, u64>;

        fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
            formatter.write_str("an object with a cost for each unit or window id")
        }

        fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
            let mut costs = BTreeMap::new();
            while let Some(window) = map.next_key::<String>()? {
                let amount = if window.contains(':') {
                    map.next_value::<Amount<MIN>>()?.0
                } else {
                    map.next_value::<Amount<0>>()?.0
                };
                if costs.contains_key(&window) {
                    let window = excerpt(&window);
                    return Err(Error::custom(format_args!("duplicate window \"{window}\"")));
                }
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

    deserializer.deserialize_map(Costs::<MIN>)
}
