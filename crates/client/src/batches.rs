//! Splits submissions into batches that fit the API's limits.

use fermata_api::bounds::{BATCH_JOBS_MAX, BODY_BYTES_MAX};
use fermata_api::jobs::Launch;

use crate::ids::with_id;
use crate::size::take_batch;

/// The body limit, minus room for the enclosing JSON.
const JOBS_BYTES_MAX: usize = BODY_BYTES_MAX - 64;

/// Splits submissions into batches for [`crate::Client::submit_batch`], by count and size, preserving
/// their order. Assigns an `id` to submissions without one.
pub fn split_batches(
    launches: impl IntoIterator<Item = Launch>,
) -> impl Iterator<Item = Vec<Launch>> {
    let mut left = launches.into_iter().map(with_id).peekable();
    std::iter::from_fn(move || {
        let batch = take_batch(&mut left, BATCH_JOBS_MAX, JOBS_BYTES_MAX);
        (!batch.is_empty()).then_some(batch)
    })
}
