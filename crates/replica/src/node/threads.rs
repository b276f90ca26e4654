//! The replica's dedicated runtime, which keeps HTTP load from starving Raft.

use crate::model::error::ReplicaError;
use crate::platform::blocking;
use std::sync::Arc;
use tokio::runtime;
use tokio::sync::oneshot;

/// Shuts the runtime down on drop.
///
/// A runtime cannot be dropped in an async context, so an extra thread owns it.
pub(crate) struct Threads {
    _end: oneshot::Sender<()>,
}

impl Threads {
    pub(crate) fn start() -> Result<(Threads, runtime::Handle), ReplicaError> {
        let failed = |cause| ReplicaError::Threads {
            cause: Arc::new(cause),
        };
        let runtime = runtime::Builder::new_multi_thread()
            // A second worker would be woken for most messages, and find nothing to do.
            .worker_threads(1)
            .on_thread_start(blocking::mark_thread)
            .thread_name("replica")
            .enable_all()
            .build()
            .map_err(failed)?;
        let handle = runtime.handle().clone();
        let (end, ended) = oneshot::channel();
        std::thread::Builder::new()
            .name("replica-main".to_owned())
            .spawn(move || {
                // Returns when the sender is dropped.
                let _ = ended.blocking_recv();
                drop(runtime);
            })
            .map_err(failed)?;
        Ok((Threads { _end: end }, handle))
    }
}
