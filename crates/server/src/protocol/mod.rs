//! Request parsing and response building, shared by middleware and handlers.

pub(crate) mod actor;
pub(crate) mod deadline;
pub(crate) mod deferred;
pub(crate) mod extract;
pub(crate) mod header_names;
pub(crate) mod principal;
pub(crate) mod request;
pub(crate) mod response;
pub(crate) mod round_trip;
pub(crate) mod session;
mod visibility;
