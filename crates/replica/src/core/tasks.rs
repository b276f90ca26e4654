//! Ends a node's tasks before Raft stops. openraft logs an error for every call after that.

use tokio::sync::watch;

/// Each running task holds a receiver.
#[derive(Default)]
pub(crate) struct TaskGroup(watch::Sender<bool>);

impl TaskGroup {
    /// Runs `task` until it ends or the group is stopped.
    pub(crate) fn run<F: Future>(&self, task: F) -> impl Future<Output = ()> + use<F> {
        let (mut stopped, task) = (self.0.subscribe(), Box::pin(task));
        async move {
            tokio::select! {
                biased;
                _ = stopped.wait_for(|is_stopped| *is_stopped) => {}
                _ = task => {}
            }
        }
    }

    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        tokio::spawn(self.run(task));
    }

    /// Returns once every task has been dropped.
    pub(crate) async fn stop(&self) {
        self.0.send_replace(true);
        self.0.closed().await;
    }
}
