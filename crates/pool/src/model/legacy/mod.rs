//! Code that exists only for formats 1 and 2.

pub(crate) mod commands;
mod escaped;
pub(crate) mod quote;
