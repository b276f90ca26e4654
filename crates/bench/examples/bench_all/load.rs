//! Selects closed-loop or open-loop load.

use std::time::Duration;

use crate::client::Client;
use crate::sample::Sample;
use crate::{closed_loop, open_loop};

#[derive(Clone, Copy, Debug)]
pub(crate) enum Load {
    /// Every client sends its next request when it has the response. Yields items per second.
    Closed(Duration),
    /// Requests are sent on a schedule. Yields the p50 and p99 latency in milliseconds.
    Open { per_second: u32, duration: Duration },
}

impl Load {
    pub(crate) async fn run(self, clients: Vec<impl Client>) -> Sample {
        match self {
            Load::Closed(duration) => closed_loop::run(clients, duration).await,
            Load::Open {
                per_second,
                duration,
            } => open_loop::run(clients, per_second, duration).await,
        }
    }
}
