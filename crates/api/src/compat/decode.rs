//! The released parsing functions.

use serde::Deserialize;

use super::problem::Problem;
use crate::decode::{field_error, parse};

/// Like [`parse`], with the released error type.
///
/// # Errors
/// See [`parse`].
pub fn decode<'de, T: Deserialize<'de>>(body: &'de [u8]) -> Result<T, Problem> {
    parse(body).map_err(Into::into)
}

/// Like [`field_error`], with the released error type.
#[must_use]
pub fn fault(path: &str, message: String) -> Problem {
    field_error(path, message).into()
}
