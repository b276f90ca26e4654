//! Network, time and randomness: the inputs that a simulation replaces.

pub mod environment;
pub mod runtime;
pub(crate) mod time;
