//! Job priorities and their JSON form.

use std::fmt;

use serde::de::{Error, Unexpected, Visitor};
use serde::{Deserialize, Deserializer, Serialize};
use utoipa::ToSchema;

/// A queue priority from -100 to 100; higher goes first (S19). JSON input also accepts `true` as 1
/// and `false` as 0.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, ToSchema,
)]
#[serde(transparent)]
pub struct Priority(i8);

impl Priority {
    /// The lowest priority.
    pub const MIN: Self = Self(-100);
    /// The highest priority.
    pub const MAX: Self = Self(100);

    /// Returns `None` outside the range -100 to 100.
    #[must_use]
    pub fn new(priority: i64) -> Option<Self> {
        let priority = Self(i8::try_from(priority).ok()?);
        (Self::MIN..=Self::MAX)
            .contains(&priority)
            .then_some(priority)
    }

    /// Returns the numeric value.
    #[must_use]
    pub fn get(self) -> i8 {
        self.0
    }
}

impl<'de> Deserialize<'de> for Priority {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct NumberOrBool;

        impl Visitor<'_> for NumberOrBool {
            type Value = Priority;

            fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
                formatter.write_str("an integer from -100 to 100, true or false")
            }

            fn visit_bool<E: Error>(self, is_raised: bool) -> Result<Priority, E> {
                Ok(Priority(i8::from(is_raised)))
            }

            fn visit_i64<E: Error>(self, number: i64) -> Result<Priority, E> {
                Priority::new(number)
                    .ok_or_else(|| E::invalid_value(Unexpected::Signed(number), &self))
            }

            fn visit_u64<E: Error>(self, number: u64) -> Result<Priority, E> {
                i64::try_from(number)
                    .ok()
                    .and_then(Priority::new)
                    .ok_or_else(|| E::invalid_value(Unexpected::Unsigned(number), &self))
            }
        }

        deserializer.deserialize_any(NumberOrBool)
    }
}
