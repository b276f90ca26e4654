//! Decides what an API key may do.

mod authorization;
mod derived_ids;
mod ownership;
mod restrictions;
mod servers;
