//! Configuration, status and error types.

pub(crate) mod config;
pub mod error;
pub(crate) mod request_error;
pub(crate) mod status;
pub(crate) mod timers;
