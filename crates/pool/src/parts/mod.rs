//! The parts of the state machine. Each owns its tables and keeps its own indexes up to date, except
//! `gates`, which only reads the others.
//!
//! No part knows `ClusterState`. A part that needs the time, the format or a sequence number is given the
//! header, and it returns whatever another part must hear of. `ARCHITECTURE.md` shows who calls whom.

pub(super) mod access;
pub(super) mod definitions;
#[cfg(test)]
mod fixtures;
pub(super) mod fleet;
pub(super) mod gates;
pub(super) mod jobs;
pub(super) mod ledger;
pub(super) mod receipts;
pub(super) mod triggers;
pub(super) mod usage;
pub(super) mod waiters;
pub(super) mod windows;
