//! Handlers for incoming peer requests. [`crate::peer`] is the sending side.

mod forward;
pub(crate) mod listener;
mod lost_writes;
mod raft;
mod rollback;
mod snapshot;
