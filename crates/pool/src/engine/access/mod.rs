//! Decides what an API key may do.

mod authorization;
pub(super) mod derived_ids;
mod ownership;
mod restrictions;
mod servers;
