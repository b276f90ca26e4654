//! Workers, which the API calls servers: their definitions and drains, and the poll that delivers
//! jobs to them.

mod event_filters;
pub(crate) mod poll;
pub(crate) mod servers;
