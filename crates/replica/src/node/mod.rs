//! Node startup and the public [`Replica`](replica::Replica) handle.

pub(crate) mod backup;
mod calendars;
mod monitoring;
mod open;
pub(crate) mod renewals;
pub(crate) mod replica;
mod snapshots;
mod threads;
