//! Released methods and types, as deprecated wrappers around the current API.
//!
//! A wrapper converts its arguments, its result and its error, and fails like its replacement.

#![allow(deprecated, reason = "this module defines the deprecated API")]

mod jobs;
mod permit_error;
mod permits;
mod resources;

use fermata_api::query::Page;

pub use self::jobs::{batches, batches_extended};
pub use self::permit_error::PermitError;
pub use self::permits::PermitOutcome;
use crate::error::ClientError;

fn released<T: Into<U>, U>(result: Result<T, ClientError>) -> Result<U, ClientError> {
    result.map(Into::into).map_err(released_error)
}

fn released_page<T: Into<U>, U>(
    result: Result<Page<T>, ClientError>,
) -> Result<Page<U>, ClientError> {
    let Page { items, after } = result.map_err(released_error)?;
    let items = convert(items);
    Ok(Page { items, after })
}

/// Released code expects every rejection as `Refused`.
fn released_error(error: ClientError) -> ClientError {
    match error {
        ClientError::JobRefused(problem) => ClientError::Refused(reboxed(*problem)),
        error => error,
    }
}

fn convert<T: Into<U>, U>(items: Vec<T>) -> Vec<U> {
    items.into_iter().map(Into::into).collect()
}

fn reboxed<T: Into<U>, U>(value: T) -> Box<U> {
    Box::new(value.into())
}
