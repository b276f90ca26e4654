//! Tells the cluster of running attempts that have declined a retry (S188).

use fermata_api::problem::ErrorCode;
use fermata_api::servers::{AttemptRef, AttemptResult, StopReason};

use super::EventLoop;
use super::polling::attempt_of;
use crate::size::take_batch;
use crate::worker::run::{Ending, Run};

/// Enough for two thousand attempts. The rest go in the next poll.
const DECLINES_BYTES_MAX: usize = 128 * 1024;

impl<F, E> EventLoop<F>
where
    F: Fn(Run) -> E + Send + Sync + 'static,
    E: Future<Output = Ending> + Send + 'static,
{
    pub(super) fn find_declines(&mut self) {
        let pending = self.executors.iter().filter(|it| it.1.decline.is_pending());
        self.declines = pending.map(|(attempt, _)| attempt.clone()).collect();
    }

    pub(super) fn declines_to_send(&self) -> Vec<AttemptRef> {
        let mut attempts = self.declines.iter().cloned().peekable();
        take_batch(&mut attempts, usize::MAX, DECLINES_BYTES_MAX)
    }

    /// Returns whether the result is definite.
    pub(super) fn on_decline_result(&mut self, result: &AttemptResult) -> bool {
        let attempt = attempt_of(result);
        // The completion of an attempt that has ended meanwhile declines too.
        let Some(executor) = self.executors.get(&attempt) else {
            return true;
        };
        match result.error {
            None => executor.decline.mark_stored(),
            Some(
                ErrorCode::StaleAttempt
                | ErrorCode::Final
                | ErrorCode::UnknownJob
                | ErrorCode::NotActive,
            ) => _ = self.ordered_to_stop(&attempt, StopReason::Stale),
            Some(_) => return false,
        }
        self.declines.remove(&attempt);
        true
    }
}
