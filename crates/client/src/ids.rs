//! Generates job ids, and recognizes them later.
//!
//! The cluster holds an id for longer if the caller chose it (S220). A generated one can pass through
//! the caller's hands, as in [`crate::split_batches`], so the id itself carries the mark: the last 32
//! random bits of its UUID are a keyed hash of the rest. The key is private to the process.

use std::hash::{BuildHasher, RandomState};
use std::sync::LazyLock;

use fermata_api::jobs::Launch;
use uuid::Uuid;

const MARK_MASK: u128 = 0xffff_ffff;

/// Assigns an id if there is none, so that retries are idempotent.
pub(crate) fn with_id(mut launch: Launch) -> Launch {
    launch.id.get_or_insert_with(new_id);
    launch
}

pub(crate) fn new_id() -> String {
    marked(Uuid::now_v7()).to_string()
}

pub(crate) fn has_generated_id(launch: &Launch) -> bool {
    let uuid = launch.id.as_deref().and_then(|id| Uuid::try_parse(id).ok());
    uuid.is_some_and(|uuid| uuid == marked(uuid))
}

fn marked(uuid: Uuid) -> Uuid {
    static KEY: LazyLock<RandomState> = LazyLock::new(RandomState::new);
    let rest = uuid.as_u128() & !MARK_MASK;
    Uuid::from_u128(rest | (u128::from(KEY.hash_one(rest)) & MARK_MASK))
}
