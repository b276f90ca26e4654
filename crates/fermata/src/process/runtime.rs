//! The async runtime of the main thread.

use std::future::Future;

use crate::error::CommandError;

/// Runs a future on a single-threaded runtime.
pub(crate) fn block_on<T>(
    calls: impl Future<Output = Result<T, CommandError>>,
) -> Result<T, CommandError> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(CommandError::cannot("start the runtime"))?;
    let done = runtime.block_on(calls);
    // Dropping the runtime would wait for abandoned DNS lookups.
    runtime.shutdown_background();
    done
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc;
    use std::time::{Duration, Instant};

    /// An abandoned DNS lookup can block its thread for a minute when the network is down.
    #[test]
    fn blocking_task_does_not_delay_exit() {
        const BLOCKED: Duration = Duration::from_secs(30);
        let (_sender, receiver) = mpsc::sync_channel::<()>(1);
        let (on_start, started) = tokio::sync::oneshot::channel();
        let since = Instant::now();
        let done = block_on(async {
            tokio::task::spawn_blocking(move || {
                let _ = on_start.send(());
                let _ = receiver.recv_timeout(BLOCKED);
            });
            started.await.expect("the task starts");
            Ok(())
        });
        assert!(done.is_ok());
        assert!(since.elapsed() < BLOCKED / 2);
    }
}
