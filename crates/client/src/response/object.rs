//! Edits one JSON object of a response and logs the unknown values that it removes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, PoisonError};

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::value::{RawValue, to_raw_value};
use serde_json::{Error, Result};
use tracing::warn;

use super::lenient;

/// Most distinct warnings that are remembered in order not to repeat them.
const WARNINGS_MAX: usize = 256;
/// Most characters of a warning, which quotes the server.
const WARNING_CHARS_MAX: usize = 512;
/// How serde's error for an unknown enum value begins. The value follows, up to a backtick.
const UNKNOWN_VARIANT: &str = "unknown variant `";

pub(super) struct Object {
    /// The serde name of the type that it is decoded into.
    pub(super) name: &'static str,
    pub(super) fields: BTreeMap<String, Box<RawValue>>,
}

impl Object {
    pub(super) fn parse(name: &'static str, json: &RawValue) -> Result<Self> {
        let fields = serde_json::from_str(json.get())?;
        Ok(Self { name, fields })
    }

    pub(super) fn decode<T: DeserializeOwned>(&self) -> Result<T> {
        lenient::decode(&to_raw_value(&self.fields)?)
    }

    /// The field, if it is present and a valid `T`.
    pub(super) fn get<T: DeserializeOwned>(&self, field: &str) -> Option<T> {
        serde_json::from_str(self.fields.get(field)?.get()).ok()
    }

    pub(super) fn set(&mut self, field: &str, value: &impl Serialize) -> Result<()> {
        self.fields.insert(field.to_owned(), to_raw_value(value)?);
        Ok(())
    }

    /// The field's string, if it is not a value of the enum `T`.
    pub(super) fn unknown<T: DeserializeOwned>(&self, field: &str) -> Option<String> {
        self.get(field).filter(|_| self.get::<T>(field).is_none())
    }

    /// Replaces an unknown enum value with `fallback`.
    pub(super) fn replace<T: DeserializeOwned + Serialize>(
        &mut self,
        field: &str,
        fallback: &T,
    ) -> Result<()> {
        if let Some(value) = self.unknown::<T>(field) {
            self.warn(
                field,
                &value,
                &format!("read as {}", to_raw_value(fallback)?),
            );
            self.set(field, fallback)?;
        }
        Ok(())
    }

    /// As [`Object::replace`], for each item of a list without duplicates.
    pub(super) fn replace_in_set<T: Copy + PartialEq + DeserializeOwned + Serialize>(
        &mut self,
        field: &str,
        fallback: T,
    ) -> Result<()> {
        let Some(names) = self.get::<Vec<String>>(field) else {
            return Ok(());
        };
        let outcome = format!("read as {}", to_raw_value(&fallback)?);
        let mut values = Vec::new();
        for name in names {
            let value = serde_json::from_value(name.as_str().into()).unwrap_or_else(|_| {
                self.warn(field, &name, &outcome);
                fallback
            });
            if !values.contains(&value) {
                values.push(value);
            }
        }
        self.set(field, &values)
    }

    /// Rewrites an optional field as a plain `T`, or omits it if an unknown value prevents that.
    pub(super) fn optional<T: DeserializeOwned + Serialize>(&mut self, field: &str) -> Result<()> {
        if let Some(json) = self.fields.remove(field)
            && let Some(value) = self.omit_unknown(field, lenient::decode::<Option<T>>(&json))?
        {
            self.set(field, &value)?;
        }
        Ok(())
    }

    /// As [`Object::optional`], for each item of a list.
    pub(super) fn list<T: DeserializeOwned + Serialize>(&mut self, field: &str) -> Result<()> {
        self.filter_list(field, lenient::decode::<T>)
    }

    /// As [`Object::list`], with a custom decoder.
    pub(super) fn filter_list<T: Serialize>(
        &mut self,
        field: &str,
        decode: impl Fn(&RawValue) -> Result<T>,
    ) -> Result<()> {
        let Some(json) = self.fields.get(field) else {
            return Ok(());
        };
        let mut kept = Vec::new();
        for item in serde_json::from_str::<Vec<&RawValue>>(json.get())? {
            kept.extend(self.omit_unknown(field, decode(item))?);
        }
        self.set(field, &kept)
    }

    /// Omits the entries of a map whose keys are not values of the enum `K`.
    pub(super) fn keys<K: DeserializeOwned>(&mut self, field: &str) -> Result<()> {
        let Some(json) = self.fields.get(field) else {
            return Ok(());
        };
        let mut kept = BTreeMap::new();
        for (key, value) in Self::parse(self.name, json)?.fields {
            let decoded = serde_json::from_value::<K>(key.as_str().into());
            if self.omit_unknown(field, decoded)?.is_some() {
                kept.insert(key, value);
            }
        }
        self.set(field, &kept)
    }

    /// Turns an unknown enum value into `None`. Malformed data stays an error.
    fn omit_unknown<T>(&self, field: &str, decoded: Result<T>) -> Result<Option<T>> {
        decoded.map(Some).or_else(|error| {
            let value = unknown_value(&error).ok_or(error)?;
            self.warn(field, &value, "entry omitted");
            Ok(None)
        })
    }

    /// Logs each distinct warning once, since a worker may get the same value in every poll.
    pub(super) fn warn(&self, field: &str, value: &str, outcome: &str) {
        static LOGGED: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());

        let text = format!(
            "unknown value {value:?} in {}.{field}: {outcome}",
            self.name
        );
        let text: String = text.chars().take(WARNING_CHARS_MAX).collect();
        let mut logged = LOGGED.lock().unwrap_or_else(PoisonError::into_inner);
        if logged.len() == WARNINGS_MAX {
            logged.clear();
        }
        let is_new = logged.insert(text.clone());
        drop(logged);
        if is_new {
            warn!(target: "fermata_client::response", "{text}; upgrade this client");
        }
    }
}

pub(super) fn is_unknown_value(error: &Error) -> bool {
    unknown_value(error).is_some()
}

fn unknown_value(error: &Error) -> Option<String> {
    let message = error.to_string();
    let (value, _) = message.strip_prefix(UNKNOWN_VARIANT)?.split_once('`')?;
    Some(value.to_owned())
}
