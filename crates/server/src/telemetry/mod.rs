//! Health probes, metrics and trace context. Probes and metrics bypass load shedding, because an
//! overloaded node is still alive.

pub(crate) mod audit_log;
pub(crate) mod health;
pub(crate) mod metrics;
pub(crate) mod trace_context;
pub(crate) mod violations;
