//! The thread that serves snapshot requests, so that neither Raft nor the state machine blocks on the disk.
//!
//! A failed write or sync ends it. The kernel reports that only once, so a retry could falsely succeed.

use super::{Snapshots, mark_rolled_back};
use crate::model::error::ReplicaError;
use crate::store::snapshot::{Request, Responder};
use std::sync::mpsc;
use std::thread::JoinHandle;

impl Snapshots {
    /// Moves the snapshots to their own thread, which ends when all handles are dropped.
    pub(in crate::store) fn serve(
        mut self,
        requests: mpsc::Receiver<Request>,
    ) -> Result<JoinHandle<()>, ReplicaError> {
        let state = self.state.clone();
        let run = move || {
            for request in requests {
                if !self.handle(request) {
                    break;
                }
            }
        };
        let thread = std::thread::Builder::new().name("snapshots".to_owned());
        thread
            .spawn(run)
            .map_err(ReplicaError::io("starting the database thread for", &state))
    }

    /// Returns false after a disk failure.
    fn handle(&mut self, request: Request) -> bool {
        match request {
            Request::Begin {
                arriving,
                responder,
            } => respond(responder, self.begin(arriving)),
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
                removed.is_ok()
            }
            Request::MarkRolledBack { found, responder } => {
                respond(responder, mark_rolled_back(&self.state, &found))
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
