//! Limits the part that a node takes in elections while it may lack writes that it has acknowledged (S176).
//!
//! [`crate::cluster::catch_up`] sets it.

use crate::format::log::LogId;
use std::sync::{Arc, Mutex, PoisonError};

/// The candidates that a node supports, including itself.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Support {
    /// Raft's own rules decide.
    #[default]
    Any,
    /// Some voter has not responded.
    Nobody,
    /// Those whose log reaches this entry.
    AtLeast(Option<LogId>),
}

/// Clones share their state.
#[derive(Clone, Debug, Default)]
pub(crate) struct RepairGuard(Arc<Mutex<Support>>);

impl RepairGuard {
    pub(crate) fn set(&self, support: Support) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = support;
    }

    /// Whether a candidate with this last entry may have this node's vote.
    pub(crate) fn supports(&self, last: Option<LogId>) -> bool {
        match *self.0.lock().unwrap_or_else(PoisonError::into_inner) {
            Support::Any => true,
            Support::Nobody => false,
            Support::AtLeast(newest) => last >= newest,
        }
    }
}
