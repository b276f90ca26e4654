//! What the load generators for fermata and etcd have in common.

use std::cell::{Cell, OnceCell};
use std::io;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::sample::Sample;

/// Concurrent single requests.
pub(crate) const CLIENTS: usize = 256;
/// Load before a measurement, to fill caches and let Node compile its hot paths.
pub(crate) const WARM_UP: Duration = Duration::from_secs(1);

/// Sends one request at a time.
pub(crate) trait Client: 'static {
    /// Sends a request and reads the response. After an error, the client is unusable.
    async fn send(&mut self) -> io::Result<Outcome>;
}

pub(crate) struct Outcome {
    /// Jobs or puts that succeeded.
    pub(crate) accepted: u64,
    /// Why the request, or part of a batch, was rejected.
    pub(crate) rejection: Option<String>,
}

/// Counts the outcomes of all clients.
#[derive(Default)]
pub(crate) struct Tally {
    accepted: Cell<u64>,
    errors: Cell<u64>,
    first_error: OnceCell<String>,
}

impl Tally {
    /// Sends a request and counts it. Returns whether it succeeded, or `None` if the client broke.
    pub(crate) async fn send(&self, client: &mut impl Client) -> Option<bool> {
        let (error, result) = match client.send().await {
            Ok(outcome) => {
                self.accepted.set(self.accepted.get() + outcome.accepted);
                match outcome.rejection {
                    Some(rejection) => (rejection, Some(false)),
                    None => return Some(true),
                }
            }
            Err(error) => (format!("a client stopped: {error}"), None),
        };
        self.errors.set(self.errors.get() + 1);
        self.first_error.get_or_init(|| error);
        result
    }

    pub(crate) fn accepted(&self) -> u64 {
        self.accepted.get()
    }

    /// A sample with `values` and a note about the errors, if any.
    pub(crate) fn sample(&self, values: &[f64]) -> Sample {
        let mut sample = Sample::of(values);
        sample.note_errors(
            self.errors.get(),
            self.first_error.get().map(String::as_str),
        );
        sample
    }
}

/// Lets the tasks run for `duration`, or until all have ended.
pub(crate) async fn run_for(tasks: &mut JoinSet<()>, duration: Duration) {
    let all_ended = async { while tasks.join_next().await.is_some() {} };
    // The timeout is the normal case.
    let _ = timeout(duration, all_ended).await;
}
