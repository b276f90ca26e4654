//! The part of a poll that is never committed: output and progress.

use fermata_api::live::{OutputChunk, OutputRequest, ProgressReport};
use fermata_api::servers::JobOffer;
use fermata_pool::format::LIVE_OUTPUT;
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

    pub(super) fn time_to_ask(&self, poll: &Poll, now: Instant) -> Option<Instant> {
        let at = self.outputs.ask_at(&poll.worker, now);
        at.filter(|_| self.may_ask())
    }

    pub(super) fn ask_for_output(&self, poll: &Poll, offers: &[JobOffer]) -> Vec<OutputRequest> {
        if self.outputs.is_empty() || !self.may_ask() {
            return Vec::new();
        }
        self.replica.read(|state| {
            self.outputs
                .take_requests(state, &poll.worker, offers, Instant::now())
        })
    }

    /// The answer may reach another leader, and one from before that format would reject the whole poll.
    fn may_ask(&self) -> bool {
        self.replica.applied_format() >= LIVE_OUTPUT
    }
}
