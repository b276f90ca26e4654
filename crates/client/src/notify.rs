//! Notifications over `watch` channels, where only the latest value matters.

use tokio::sync::watch;

/// Publishes `to` if it is greater than the current value.
pub(crate) fn raise<T: Copy + Ord>(channel: &watch::Sender<T>, to: T) {
    channel.send_if_modified(|now| {
        let is_new = *now < to;
        *now = to.max(*now);
        is_new
    });
}

/// Waits for the next value. Never resolves once the sender is gone. Cancel safe.
pub(crate) async fn next<T: Copy>(channel: &mut watch::Receiver<Option<T>>) -> T {
    loop {
        if channel.changed().await.is_err() {
            std::future::pending::<()>().await;
        }
        if let Some(value) = *channel.borrow_and_update() {
            return value;
        }
    }
}
