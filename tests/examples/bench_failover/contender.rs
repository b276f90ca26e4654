//! What is asked of every cluster that is measured.

use std::time::Duration;

use tokio::time::sleep;

/// The size of a job's params as JSON, and of an etcd value.
pub(crate) const PAYLOAD_BYTES: usize = 200;

/// The first pause before a repetition, and the longest, to which it doubles: those of
/// `fermata_client`, so that all clusters have clients that are as patient.
const PAUSE_MIN: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_millis(250);

/// A string that takes [`PAYLOAD_BYTES`] as JSON, including its quotes.
pub(crate) fn params() -> serde_json::Value {
    "x".repeat(PAYLOAD_BYTES - 2).into()
}

/// Three members, one of whom leads and is killed.
pub(crate) trait Contender {
    /// Who launches on it.
    type Launcher: Launcher;

    /// Its name in what is printed.
    const NAME: &str;

    /// One more client, with connections of its own.
    fn launcher(&self) -> Self::Launcher;

    /// Waits until all members follow one leader and have its entries; answers who leads.
    async fn settled(&mut self) -> u64;

    /// SIGKILL.
    async fn kill(&mut self, member: u64);

    /// Starts a member that was killed.
    async fn start(&mut self, member: u64);
}

/// A client that has one launch done after the other.
pub(crate) trait Launcher: Send + 'static {
    /// Has one launch done (a put, an addition), however often it must be repeated.
    fn launch(&mut self) -> impl Future<Output = ()> + Send;
}

/// The pauses between the repetitions of one launch.
pub(crate) struct Pauses(Duration);

impl Pauses {
    pub(crate) fn new() -> Self {
        Self(PAUSE_MIN)
    }

    /// Between the half and the whole of it, so that clients do not come back together.
    pub(crate) async fn pass(&mut self) {
        sleep(self.0.mul_f64(rand::random_range(0.5..=1.0))).await;
        self.0 = (self.0 * 2).min(PAUSE_MAX);
    }
}
