//! The trace context that this process was started in.

use fermata_client::Client;

/// The environment variable that carries a W3C `traceparent` to a child process.
pub(crate) const TRACEPARENT: &str = "TRACEPARENT";

/// Makes the client submit jobs in the trace of this process, if there is one.
pub(crate) fn with_inherited_trace(client: Client) -> Client {
    match std::env::var(TRACEPARENT) {
        Ok(traceparent) => client.with_traceparent(&traceparent),
        Err(_) => client,
    }
}
