//! The parameters and the value of a job: any JSON, stored verbatim (S11, S239).

use std::fmt;

use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::value::RawValue;

use crate::bounds::{PARAMS_DEPTH_MAX, VALUE_BYTES_MAX};

/// The original text of a JSON value, without surrounding whitespace.
///
/// Nesting beyond [`PARAMS_DEPTH_MAX`] is rejected, because a worker or the idempotency check (S40)
/// might fail to parse it. The pool limits the size.
#[derive(Clone, Serialize)]
#[serde(transparent)]
pub struct Params(Box<RawValue>);

impl Params {
    /// Parses JSON text.
    ///
    /// # Errors
    /// The text is not valid JSON or is nested too deeply.
    pub fn from_json(text: &str) -> Result<Self, serde_json::Error> {
        serde_json::from_str(text)
    }

    /// Serializes a value.
    ///
    /// # Errors
    /// The value is nested too deeply or has no JSON form, such as a map with non-string keys.
    pub fn from_value<T: Serialize>(value: &T) -> Result<Self, serde_json::Error> {
        Self::from_json(&serde_json::to_string(value)?)
    }

    /// The JSON text.
    #[must_use]
    pub fn as_json(&self) -> &str {
        self.0.get()
    }

    /// Like [`Self::as_json`], without a copy for a caller that keeps the text.
    #[must_use]
    pub fn into_json(self) -> Box<str> {
        self.0.into()
    }
}

impl fmt::Debug for Params {
    /// Prints only the length, because parameters may contain secrets (F39).
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "Params({} bytes)", self.as_json().len())
    }
}

impl PartialEq for Params {
    fn eq(&self, other: &Self) -> bool {
        self.as_json() == other.as_json()
    }
}

impl Eq for Params {}

impl<'de> Deserialize<'de> for Params {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let raw = Box::<RawValue>::deserialize(deserializer)?;
        if is_too_deep(raw.get()) {
            return Err(D::Error::custom(format_args!(
                "nested too deeply, expected at most {PARAMS_DEPTH_MAX} levels"
            )));
        }
        Ok(Self(raw))
    }
}

/// A value as an executor reports it. Any JSON parses, so that no value can get its completion rejected.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(transparent)]
pub struct ReportedValue(Params);

impl ReportedValue {
    /// The JSON text.
    #[must_use]
    pub fn as_json(&self) -> &str {
        self.0.as_json()
    }

    /// Checks that a cluster would store it.
    ///
    /// # Errors
    /// Says that it is too large or nested too deeply.
    pub fn check(&self) -> Result<(), String> {
        let json = self.as_json();
        if json.len() > VALUE_BYTES_MAX {
            let bytes = json.len();
            return Err(format!(
                "it has {bytes} bytes of JSON, and the limit is {VALUE_BYTES_MAX}"
            ));
        }
        if is_too_deep(json) {
            return Err(format!(
                "it is nested more than {PARAMS_DEPTH_MAX} levels deep"
            ));
        }
        Ok(())
    }
}

impl From<Params> for ReportedValue {
    fn from(value: Params) -> Self {
        Self(value)
    }
}

impl<'de> Deserialize<'de> for ReportedValue {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Box::<RawValue>::deserialize(deserializer).map(|raw| Self(Params(raw)))
    }
}

/// Counts brackets outside of strings. The text is known to be one JSON value.
fn is_too_deep(json: &str) -> bool {
    if json.len() <= 2 * PARAMS_DEPTH_MAX || !json.starts_with(['[', '{']) {
        return false;
    }
    // Most values have too few brackets to need the slow scan. This sum is vectorized.
    let brackets = |chunk: &[u8]| -> u8 {
        chunk
            .iter()
            .map(|it| u8::from(matches!(it, b'[' | b'{')))
            .fold(0, u8::wrapping_add)
    };
    let chunks = json.as_bytes().chunks(128);
    if chunks.map(|it| usize::from(brackets(it))).sum::<usize>() <= PARAMS_DEPTH_MAX {
        return false;
    }
    let (mut depth, mut in_string, mut escaped) = (0_usize, false, false);
    for byte in json.bytes() {
        match byte {
            _ if escaped => escaped = false,
            b'\\' => escaped = in_string,
            b'"' => in_string = !in_string,
            _ if in_string => {}
            b'[' | b'{' if depth == PARAMS_DEPTH_MAX => return true,
            b'[' | b'{' => depth += 1,
            b']' | b'}' => depth -= 1,
            _ => {}
        }
    }
    false
}
