//! Resource limits of the HTTP server.

/// Resource limits of the HTTP server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Config {
    /// Maximum open connections. Further ones wait to be accepted.
    pub connections_max: usize,
    /// Maximum requests in progress. Further ones get 503 `overloaded`.
    pub calls_max: usize,
    /// Maximum open long polls.
    pub held_max: usize,
    /// Maximum buffered body bytes across all requests.
    pub body_bytes_max: usize,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            connections_max: 20_000,
            calls_max: 2_048,
            held_max: 20_000,
            body_bytes_max: 128 * 1024 * 1024,
        }
    }
}
