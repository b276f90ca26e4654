//! Decodes responses, including those of newer servers. See `docs/reference/upgrades.md`.
//!
//! The API types are strict because the server reads requests with them. A response is decoded with
//! them directly first. Only if that fails does a second pass skip unknown fields ([`lenient`]) and
//! replace unknown enum values ([`fallbacks`]).

mod fallbacks;
mod lenient;
mod object;

use std::collections::BTreeMap;

use fermata_api::problem::{ErrorCode, ProblemDetails};
use http::StatusCode;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Result;
use serde_json::value::{RawValue, to_raw_value};

use self::object::{Object, is_unknown_value};

/// Decodes the body of a successful response.
pub(crate) fn decode<T: DeserializeOwned>(body: &[u8]) -> Result<T> {
    match serde_json::from_slice(body) {
        Err(error) if error.is_data() => {}
        decoded => return decoded,
    }
    let json = serde_json::from_slice(body)?;
    match lenient::decode(json) {
        Err(error) if is_unknown_value(&error) => decode_partial_page(json),
        decoded => decoded,
    }
}

/// Omits the items of a page that cannot be represented. Any other response fails again.
fn decode_partial_page<T: DeserializeOwned>(json: &RawValue) -> Result<T> {
    let mut page = Object::parse("Page", json)?;
    page.filter_list("items", |item| {
        // The item type has no name here, so each item is tried as a page of one.
        lenient::decode::<T>(&to_raw_value(&BTreeMap::from([("items", [item])]))?)?;
        Ok(item.to_owned())
    })?;
    page.decode()
}

/// Decodes the body of an error response. `status` selects the fallback for an unknown code.
pub(crate) fn decode_problem(status: StatusCode, body: &[u8]) -> Result<ProblemDetails> {
    serde_json::from_slice(body).or_else(|_| {
        let mut problem = Object::parse("Problem", serde_json::from_slice(body)?)?;
        problem.set("status", &status.as_u16())?;
        problem.decode()
    })
}

/// The code of an error response, without a fallback.
pub(crate) fn exact_code(body: &[u8]) -> Result<ErrorCode> {
    #[derive(Deserialize)]
    struct Coded {
        code: ErrorCode,
    }

    serde_json::from_slice(body).map(|Coded { code }| code)
}
