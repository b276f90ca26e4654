//! Health probes and metrics. They bypass load shedding, because an overloaded node is still alive.

pub(crate) mod health;
pub(crate) mod metrics;
