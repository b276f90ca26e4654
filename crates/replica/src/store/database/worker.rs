//! The thread that owns the database and serves snapshot requests.

use super::compaction::{Compaction, discard_copy};
use super::{Database, key_number};
use crate::model::error::ReplicaError;
use crate::store::snapshot::{Request, Responder};
use std::sync::mpsc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

impl Database {
    /// Moves the database to its own thread, which ends when all handles are dropped.
    pub(in crate::store) fn serve(
        self,
        requests: mpsc::Receiver<Request>,
    ) -> Result<JoinHandle<()>, ReplicaError> {
        let directory = self.directory.clone();
        let removals = self.leftovers()?;
        let run = move || {
            let directory = self.directory.clone();
            if let Err(error) = self.run(&requests, removals) {
                tracing::error!(%error, "cannot reclaim space in the snapshot database");
            }
            discard_copy(&directory);
        };
        std::thread::Builder::new()
            .name("snapshots".to_owned())
            .spawn(run)
            .map_err(ReplicaError::io(
                "starting the database thread for",
                &directory,
            ))
    }

    /// Serves requests. Between them, it deletes old generations and then compacts.
    fn run(
        mut self,
        requests: &mpsc::Receiver<Request>,
        mut removals: Vec<u64>,
    ) -> Result<(), ReplicaError> {
        let mut compaction = if self.has_abandoned(&removals)? {
            Compaction::Abandoned
        } else {
            Compaction::Due(Instant::now())
        };
        // Pause for as long as the last step took, to leave the disk to the log.
        let mut pause = Duration::ZERO;
        loop {
            let wait = if removals.is_empty() {
                compaction.wait(pause)
            } else {
                compaction.schedule();
                pause
            };
            match requests.recv_timeout(wait) {
                Ok(request) => {
                    if !self.handle(request, &mut removals) {
                        return Ok(());
                    }
                }
                Err(mpsc::RecvTimeoutError::Disconnected) => return Ok(()),
                Err(mpsc::RecvTimeoutError::Timeout) => {
                    let begun = Instant::now();
                    if let Some(&generation) = removals.last() {
                        if !self.remove_step(generation)? {
                            removals.pop();
                        }
                    } else {
                        self = compaction.step(self, &mut removals)?;
                    }
                    pause = begun.elapsed();
                }
            }
        }
    }

    /// Whether a leftover is newer than every snapshot. Older ones were only being deleted.
    fn has_abandoned(&self, leftovers: &[u64]) -> Result<bool, ReplicaError> {
        let newest = self.manifests.last().map_err(|cause| self.failed(cause))?;
        Ok(leftovers.iter().copied().max() > newest.map(|(key, _)| key_number(&key)))
    }

    /// Returns false after a disk failure.
    fn handle(&mut self, request: Request, removals: &mut Vec<u64>) -> bool {
        match request {
            Request::Begin {
                arriving,
                responder,
            } => respond(responder, self.begin(arriving, removals)),
            Request::Held {
                generation,
                responder,
            } => {
                let _ = responder.send(self.held(generation));
                true
            }
            Request::Write {
                generation,
                first,
                stream,
                responder,
            } => respond(responder, self.write(generation, first, &stream)),
            Request::Complete {
                generation,
                manifest,
                responder,
            } => respond(responder, self.complete(generation, &manifest)),
            Request::Read {
                generation,
                offset,
                bytes_max,
                responder,
            } => {
                let _ = responder.send(self.read(generation, offset, bytes_max));
                true
            }
            Request::Remove(generation) => {
                let removed = self.remove(generation);
                if let Err(error) = &removed {
                    tracing::error!(%error, "cannot remove an old snapshot");
                }
                removals.extend(removed.is_ok().then_some(generation));
                removed.is_ok()
            }
            Request::MarkRolledBack { found, responder } => {
                respond(responder, self.mark_rolled_back(&found))
            }
        }
    }
}

/// Sends a write's result, if the requester still waits. Returns false after a disk failure.
fn respond<T>(responder: Responder<T>, done: Result<T, ReplicaError>) -> bool {
    let has_failed = matches!(
        done,
        Err(ReplicaError::Io { .. } | ReplicaError::Sled { .. })
    );
    let _ = responder.send(done);
    !has_failed
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::database::SYNC_EVERY_BYTES;
    use std::fs::File;
    use tempfile::TempDir;
    use tokio::sync::oneshot;

    /// The kernel reports a failed sync only once, so a retry would falsely succeed.
    #[test]
    fn failed_sync_stops_all_writes() {
        let directory = TempDir::new().expect("a directory");
        let mut database = Database::open(directory.path()).expect("it opens");
        // Syncing /dev/null fails.
        database.file = File::open("/dev/null").expect("a device");
        let (requests, received) = mpsc::sync_channel(1);
        let thread = database.serve(received).expect("it is served");
        let write = |first| {
            let (responder, response) = oneshot::channel();
            let write = Request::Write {
                generation: 0,
                first,
                stream: vec![0; SYNC_EVERY_BYTES],
                responder,
            };
            // Fails once the thread has ended.
            let _ = requests.send(write);
            response.blocking_recv().ok()
        };
        assert!(matches!(write(0), Some(Err(ReplicaError::Io { .. }))));
        assert!(write(1).is_none());
        thread.join().expect("no panic");
    }
}
