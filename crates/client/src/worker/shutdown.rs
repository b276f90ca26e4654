//! The shutdowns that a handle can ask for.
//!
//! A drain that times out becomes a stop, and a stop that times out becomes a kill. Once the
//! stopped jobs have ended, the worker has a limited time to report them.

use std::time::Duration;

use tokio::sync::watch;

/// How long a worker tries to report results after a stop or kill.
pub const REPORT_TIME_MAX: Duration = Duration::from_secs(10);

/// In the order of their urgency.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Shutdown {
    #[default]
    None,
    Drain,
    Stop,
    Kill,
}

/// Waits for a more urgent one than `last`. Never resolves once all senders are gone. Cancel safe.
pub(super) async fn after(shutdowns: &mut watch::Receiver<Shutdown>, last: Shutdown) -> Shutdown {
    let next = shutdowns.wait_for(|next| *next > last).await;
    match next.map(|next| *next) {
        Ok(next) => next,
        Err(_) => std::future::pending().await,
    }
}
