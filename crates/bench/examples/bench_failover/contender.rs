//! The interface of a measured cluster.

use std::time::Duration;

use tokio::time::sleep;

/// The size of a job's params as JSON, and of an etcd value.
pub(crate) const PAYLOAD_BYTES: usize = 200;

/// The bounds of the retry backoff. They match `fermata_client`, so all clients retry alike.
const BACKOFF_MIN: Duration = Duration::from_millis(10);
const BACKOFF_MAX: Duration = Duration::from_millis(250);

/// A string that takes [`PAYLOAD_BYTES`] as JSON, including its quotes.
pub(crate) fn params() -> serde_json::Value {
    "x".repeat(PAYLOAD_BYTES - 2).into()
}

/// A cluster of three members whose leader is killed.
pub(crate) trait Contender {
    /// The cluster's client.
    type Submitter: Submitter;

    /// The name in the report.
    const NAME: &str;

    /// A new client with its own connections.
    fn submitter(&self) -> Self::Submitter;

    /// Waits until all members have caught up with one leader, and returns its id.
    async fn wait_until_caught_up(&mut self) -> u64;

    /// Sends SIGKILL.
    async fn kill(&mut self, member: u64);

    /// Restarts a killed member.
    async fn start(&mut self, member: u64);
}

/// A client that sends one write at a time.
pub(crate) trait Submitter: Send + 'static {
    /// Sends one write, and retries until it succeeds.
    fn submit_job(&mut self) -> impl Future<Output = ()> + Send;
}

/// Exponential backoff between retries.
pub(crate) struct Backoff(Duration);

impl Backoff {
    pub(crate) fn new() -> Self {
        Self(BACKOFF_MIN)
    }

    /// Sleeps with jitter, so that clients do not retry together.
    pub(crate) async fn wait(&mut self) {
        sleep(self.0.mul_f64(rand::random_range(0.5..=1.0))).await;
        self.0 = (self.0 * 2).min(BACKOFF_MAX);
    }
}
