//! Commands that stand for several, and have an outcome for each (S167, S168). Stored since format 5.
//!
//! Every node decodes and applies each command, so many calls are cheaper as one. A batch of takes lists
//! tenants and costs under one idempotency key. A permit is a job with its own id, so clients send those as
//! ordinary items, and the leader combines similar consecutive ones.

mod permits;
mod takes;

pub use self::permits::PermitBatch;
pub use self::takes::TakeBatch;
use crate::model::command::{COMMANDS_PER_ENTRY_MAX, Command};
use crate::model::limits::{InvalidField, within};

impl Command {
    /// How many outcomes it has, and how much it counts toward the size of an entry: 1 unless it is a batch.
    #[must_use]
    pub fn items(&self) -> usize {
        let items = match self {
            Command::By { command, .. } | Command::With { command, .. } => command.items(),
            Command::TakeBatch(batch) => batch.tenants.len(),
            Command::PermitBatch(batch) => batch.items.len(),
            _ => 1,
        };
        items.clamp(1, COMMANDS_PER_ENTRY_MAX)
    }
}

/// Checks that a batch fits an entry, and has `width` amounts for each item.
fn check_shape(items: usize, width: usize, amounts: &[u64]) -> Result<(), InvalidField> {
    within("items", items as u64, 1, COMMANDS_PER_ENTRY_MAX as u64)?;
    let expected = (items * width) as u64;
    within("amounts", amounts.len() as u64, expected, expected)
}
