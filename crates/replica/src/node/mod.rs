//! Node startup and the public [`Replica`](replica::Replica) handle.

pub(crate) mod backup;
mod calendars;
mod disk_watch;
mod monitoring;
mod open;
pub(crate) mod renewals;
pub(crate) mod replica;
mod shutdown;
mod snapshots;
mod threads;
