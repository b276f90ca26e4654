//! Everything written to stdout and stderr.

pub(crate) mod errors;
pub(crate) mod flow;
pub(crate) mod limits;
pub(crate) mod logging;
mod otlp;
pub(crate) mod pauses;
pub(crate) mod printer;
pub(crate) mod table;
