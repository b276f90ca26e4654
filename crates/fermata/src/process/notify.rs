//! Reports readiness and shutdown to systemd. Does nothing without `NOTIFY_SOCKET`.

use sd_notify::NotifyState;
use tracing::warn;

/// Completes the start of a `Type=notify` unit. `systemctl status` shows `status`.
pub(crate) fn ready(status: &str) {
    send(&[NotifyState::Ready, NotifyState::Status(status)]);
}

pub(crate) fn stopping() {
    send(&[NotifyState::Stopping, NotifyState::Status("shutting down")]);
}

fn send(states: &[NotifyState<'_>]) {
    if let Err(error) = sd_notify::notify(states) {
        warn!(%error, "cannot notify the service manager at NOTIFY_SOCKET");
    }
}
