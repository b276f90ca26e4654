//! What the ledger does only for released formats.

mod format_5;
mod migration;

pub(super) use format_5::{adopted_since, post_reset};
pub(in crate::engine) use migration::begin_migration;
pub(super) use migration::{can_migrate, continue_migration};
