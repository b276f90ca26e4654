//! Records which variants of [`Command`] and [`Attribute`] a run has committed.
//!
//! The names come from the types' `Deserialize` implementations, so a new variant is missing until
//! a workload generates it.

use std::collections::BTreeMap;

use fermata_pool::attribute::Attribute;
use fermata_pool::command::Command;
use serde::de::value::Error;
use serde::de::{DeserializeOwned, Error as _, Visitor};
use serde::{Deserializer, Serialize, forward_to_deserialize_any};

/// Only old logs have these. Attributes have replaced them (S74).
const FORMAT_2_COMMANDS: [&str; 5] = [
    "SubmitWith",
    "SubmitWithOptions",
    "CompletedWithReport",
    "PutEventWith",
    "PutLargeOverride",
];

/// The best result that a variant has had.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Seen {
    Never,
    Rejected,
    Accepted,
}

/// Every variant, by the names of its type and of itself.
#[derive(Debug)]
pub(crate) struct Variants(BTreeMap<(&'static str, &'static str), Seen>);

impl Default for Variants {
    fn default() -> Self {
        let all = names::<Command>().chain(names::<Attribute>());
        let all = all.filter(|(_, variant)| !FORMAT_2_COMMANDS.contains(variant));
        Variants(all.map(|name| (name, Seen::Never)).collect())
    }
}

impl Variants {
    /// Records a committed command, with the command and attributes that it wraps.
    pub(crate) fn add_command(&mut self, command: &Command, is_accepted: bool) {
        self.add(command, is_accepted);
        if let Command::With { attributes, .. } = command {
            for attribute in attributes {
                self.add(attribute, is_accepted);
            }
        }
        if let Command::By { command, .. } | Command::With { command, .. } = command {
            self.add_command(command, is_accepted);
        }
    }

    /// Records a job's attributes. Some of them occur in no command.
    pub(crate) fn add_stored(&mut self, attributes: &[Attribute]) {
        for attribute in attributes {
            self.add(attribute, true);
        }
    }

    fn add<T: Serialize + DeserializeOwned>(&mut self, value: &T, is_accepted: bool) {
        // bincode begins an enum with the position of its variant.
        let encoded = bincode::serialize(value).unwrap_or_default();
        let position = bincode::deserialize::<u32>(&encoded).ok();
        let name = position.and_then(|position| names::<T>().nth(position as usize));
        if let Some(seen) = name.and_then(|name| self.0.get_mut(&name)) {
            let result = if is_accepted {
                Seen::Accepted
            } else {
                Seen::Rejected
            };
            *seen = result.max(*seen);
        }
    }

    pub(crate) fn accepted(&self) -> usize {
        let all = self.0.values();
        all.filter(|seen| **seen == Seen::Accepted).count()
    }

    /// Describes each variant that was never accepted.
    pub(crate) fn missing(&self) -> impl Iterator<Item = String> {
        self.0.iter().filter_map(|((kind, name), seen)| match seen {
            Seen::Never => Some(format!("{kind}::{name} was never generated")),
            Seen::Rejected => Some(format!("{kind}::{name} was always rejected")),
            Seen::Accepted => None,
        })
    }
}

/// The name of an enum with that of each variant, in order.
fn names<T: DeserializeOwned>() -> impl Iterator<Item = (&'static str, &'static str)> {
    let mut probe = Probe::default();
    // The probe always fails, after it has received the names.
    let _ = T::deserialize(&mut probe);
    assert!(!probe.variants.is_empty(), "the type must be an enum");
    probe.variants.iter().map(move |name| (probe.kind, *name))
}

/// A deserializer that only notes which enum is asked for.
#[derive(Default)]
struct Probe {
    kind: &'static str,
    variants: &'static [&'static str],
}

impl<'de> Deserializer<'de> for &mut Probe {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Error> {
        Err(Error::custom("a probe has no data"))
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        kind: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        *self = Probe { kind, variants };
        self.deserialize_any(visitor)
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf option unit
        unit_struct newtype_struct seq tuple tuple_struct map struct identifier ignored_any
    }
}
