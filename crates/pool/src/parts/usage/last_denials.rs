//! What the last refused request needed from each rate that had too little (S163).
//!
//! Costs rarely fit exactly, so a budget refuses work long before nothing is left. Only conditions read
//! this, so it is in neither the snapshot nor the digest, and a node that restores one starts over.

use alloc::collections::BTreeMap;
use alloc::string::String;

use crate::model::time::Instant;

/// The windows in each of two generations. The older one is dropped when the newer is full.
const GENERATION_MAX: usize = 5_000;

#[derive(Clone, Copy, Debug)]
pub(crate) struct LastDenial {
    pub(crate) cost: u64,
    /// The rate's count at that time.
    pub(crate) used: u64,
    pub(crate) at: Instant,
}

#[derive(Debug, Default)]
pub(crate) struct LastDenials {
    newer: BTreeMap<String, LastDenial>,
    older: BTreeMap<String, LastDenial>,
}

impl LastDenials {
    pub(crate) fn insert(&mut self, window: String, denial: LastDenial) {
        if self.newer.len() == GENERATION_MAX {
            self.older = core::mem::take(&mut self.newer);
        }
        self.newer.insert(window, denial);
    }

    pub(crate) fn get(&self, window: &str) -> Option<LastDenial> {
        self.newer.get(window).or(self.older.get(window)).copied()
    }
}
