//! Everything written to stdout and stderr.

mod errors;
pub(crate) mod limits;
pub(crate) mod logging;
mod otlp;
pub(crate) mod printer;
pub(crate) mod table;
