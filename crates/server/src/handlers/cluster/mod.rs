//! The cluster itself: its members and leader, its format, its time, and backups.

pub(crate) mod backup;
pub(crate) mod leader;
pub(crate) mod members;
pub(crate) mod time;
pub(crate) mod upgrade;
