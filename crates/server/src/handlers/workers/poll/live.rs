//! The part of a poll that is never committed: output and progress.

use fermata_api::live::{OutputChunk, OutputRequest, ProgressReport};
use fermata_api::servers::JobOffer;
use tokio::time::Instant;

use crate::state::AppState;
use crate::state::polls::{Poll, attempt_ref};

impl AppState {
    /// Call this before committing the poll's completions, so that a reader who sees a job end has its last output.
    pub(super) fn receive_live(
        &self,
        poll: &Poll,
        output: &[OutputChunk],
        progress: &[ProgressReport],
    ) {
        if !progress.is_empty() {
            self.replica
                .read(|state| self.progress.record(state, &poll.worker, progress));
        }
        for chunk in output {
            let is_last = poll.ended.contains(&attempt_ref(&chunk.job, chunk.attempt));
            self.replica.read(|state| {
                if let Some(view) = state.job(&chunk.job) {
                    self.outputs
                        .receive(&view, &poll.worker, chunk, is_last, Instant::now());
                }
            });
            self.notifications.jobs.wake(&chunk.job);
        }
    }

    pub(super) fn ask_for_output(&self, poll: &Poll, offers: &[JobOffer]) -> Vec<OutputRequest> {
        if self.outputs.is_empty() {
            return Vec::new();
        }
        self.replica.read(|state| {
            self.outputs
                .take_requests(state, &poll.worker, offers, Instant::now())
        })
    }
}
