//! Reports readiness and shutdown to systemd. Does nothing without `NOTIFY_SOCKET`.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use sd_notify::NotifyState;
use tracing::warn;

/// Long enough for `systemctl start` to report an error in the settings or the data directory.
const START_TIME_MAX: Duration = Duration::from_secs(2);

static IS_STARTING: AtomicBool = AtomicBool::new(true);

/// Completes the start after a short time, even if [`ready`] was not called. The boot waits for the
/// unit, and must not depend on other machines. Requires a Tokio runtime.
pub(crate) fn limit_start(status: &'static str) {
    tokio::spawn(async move {
        tokio::time::sleep(START_TIME_MAX).await;
        if IS_STARTING.load(Ordering::Relaxed) {
            ready(status);
        }
    });
}

/// Completes the start of a `Type=notify` unit. `systemctl status` shows `status`.
pub(crate) fn ready(status: &str) {
    if IS_STARTING.swap(false, Ordering::Relaxed) {
        send(&[NotifyState::Ready, NotifyState::Status(status)]);
    } else {
        send(&[NotifyState::Status(status)]);
    }
}

pub(crate) fn stopping() {
    IS_STARTING.store(false, Ordering::Relaxed);
    send(&[NotifyState::Stopping, NotifyState::Status("shutting down")]);
}

fn send(states: &[NotifyState<'_>]) {
    if let Err(error) = sd_notify::notify(states) {
        warn!(%error, "cannot notify the service manager at NOTIFY_SOCKET");
    }
}
