//! Node startup and the public [`Replica`](replica::Replica) handle.

pub(crate) mod backup;
mod calendars;
mod disk_watch;
mod monitoring;
mod open;
pub(crate) mod renewals;
pub(crate) mod replica;
pub(crate) mod schedules;
mod shutdown;
mod snapshots;
mod threads;
pub(crate) mod triggers;
