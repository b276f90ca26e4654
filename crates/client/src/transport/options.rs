//! Client timeouts and connection limits.

use std::time::Duration;

use fermata_api::bounds::DURATION_S_MAX;

/// Longer durations are clamped to this (S3).
pub(super) const TIME_MAX: Duration = Duration::from_secs(DURATION_S_MAX);

/// Client configuration. Durations are capped at 366 days.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClientOptions {
    /// The total timeout of a request, including retries. A wait for a job consists of 10 s long
    /// polls, and fails if no node responds for 10 s plus this deadline.
    pub deadline: Duration,
    /// How long to wait for one node's response before trying another node. A write's first
    /// request stays open meanwhile, so it has until the deadline to commit.
    pub answer_timeout: Duration,
    /// The timeout for connecting to one node. A TLS handshake gets the same time again.
    pub connect_timeout: Duration,
    /// Maximum concurrent requests, at least 1. Each uses its own connection; further ones queue.
    ///
    /// Long polls for jobs and permits have a separate limit of the same size, so they never block
    /// other requests. Beyond it they take one-second turns and see updates slightly later. Permit
    /// renewals (up to 32 at a time), a worker's two polls and the two of the shared watch are not
    /// counted. A batch of [concurrent calls](crate#concurrent-calls) counts as one request, and
    /// so does a slow write with its copy.
    pub connections_max: usize,
}

impl Default for ClientOptions {
    fn default() -> Self {
        Self {
            deadline: Duration::from_secs(10),
            answer_timeout: Duration::from_secs(3),
            connect_timeout: Duration::from_secs(1),
            connections_max: 256,
        }
    }
}
