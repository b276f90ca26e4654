//! Layers that wrap the handlers. `routes` sets their order.

pub(crate) mod auth;
pub(crate) mod format_gate;
pub(crate) mod launch_ids;
pub(crate) mod leader_forwarding;
pub(crate) mod load_shedding;
pub(crate) mod long_poll;
pub(crate) mod observe;
