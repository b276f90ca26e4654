//! Why an edit may not do what its author expects (S166). Responses carry these, so that the CLI, `apply` and
//! the dashboard say the same.

mod changes;
pub(crate) mod costs;
pub(crate) mod events;
pub(crate) mod keys;
pub(crate) mod limits;
pub(crate) mod overrides;
pub(crate) mod quotas;
pub(crate) mod replaced;
pub(crate) mod superseded;
pub(crate) mod tenants;
mod triggers;
