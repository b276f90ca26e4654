//! Code that exists only for released formats.

pub(crate) mod commands;
mod escaped;
pub(crate) mod quote;
pub(crate) mod vendor;
