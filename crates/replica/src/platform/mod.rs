//! Network, time and randomness: the inputs that a simulation replaces.

pub(crate) mod blocking;
mod dual_stack;
pub mod environment;
pub mod runtime;
pub(crate) mod time;
pub(crate) mod wakeups;
