//! Workers, which the API calls servers: their definitions and drains, and the poll that delivers
//! jobs to them.

pub(crate) mod definitions;
mod event_filters;
pub(crate) mod poll;
pub(crate) mod registration;
