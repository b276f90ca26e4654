//! What a job returns (S239). Stored since format 8.

use alloc::sync::Arc;

use serde::{Deserialize, Serialize};

/// Maximum size of a value, in bytes.
pub const VALUE_BYTES_MAX: usize = 64 << 10;

/// The value of an attempt that succeeded, or why it is missing. Stored by position: only append variants.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum JobValue {
    /// Raw JSON.
    Json(Arc<str>),
    /// Why the executor's value cannot be stored.
    Error(Arc<str>),
    /// The memory budget had no room for a child's value beside those of its siblings.
    NoRoom,
}

impl JobValue {
    /// The length of its text.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        match self {
            Self::Json(text) | Self::Error(text) => text.len() as u64,
            Self::NoRoom => 0,
        }
    }
}
