//! Splits launches into batches that fit the API's limits.

use fermata_api::bounds::{BATCH_JOBS_MAX, BODY_BYTES_MAX};
use fermata_api::extended::ExtendedLaunch;
use fermata_api::jobs::LaunchRequest;
use uuid::Uuid;

use crate::size::take_batch;

/// The body limit, minus room for the enclosing JSON.
const JOBS_BYTES_MAX: usize = BODY_BYTES_MAX - 64;

/// Splits launches into batches for [`crate::Client::launch_batch`], by count and size, preserving
/// their order. Assigns an `id` to launches without one.
pub fn batches(
    launches: impl IntoIterator<Item = LaunchRequest>,
) -> impl Iterator<Item = Vec<LaunchRequest>> {
    let batches = batches_extended(launches.into_iter().map(ExtendedLaunch::from));
    batches.map(|batch| batch.into_iter().map(ExtendedLaunch::into_base).collect())
}

/// Like [`batches()`], for [`crate::Client::launch_batch_extended`].
pub fn batches_extended(
    launches: impl IntoIterator<Item = ExtendedLaunch>,
) -> impl Iterator<Item = Vec<ExtendedLaunch>> {
    let mut left = launches.into_iter().map(with_id).peekable();
    std::iter::from_fn(move || {
        let batch = take_batch(&mut left, BATCH_JOBS_MAX, JOBS_BYTES_MAX);
        (!batch.is_empty()).then_some(batch)
    })
}

/// Assigns an id if there is none, so that retries are idempotent.
pub(crate) fn with_id(launch: impl Into<ExtendedLaunch>) -> ExtendedLaunch {
    let mut launch = launch.into();
    launch.id.get_or_insert_with(|| Uuid::now_v7().to_string());
    launch
}
