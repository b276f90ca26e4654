//! Leader tasks: proposing entries, expiring leases and confirming leadership.

mod calendars;
pub(crate) mod driver;
mod handover;
mod lease_expiry;
mod pipeline;
mod quorum_loss;
pub(crate) mod read_index;
mod sweep;
