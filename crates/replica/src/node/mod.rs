//! Node startup and the public [`Replica`](replica::Replica) handle.

mod open;
pub(crate) mod renewals;
pub(crate) mod replica;
mod threads;
