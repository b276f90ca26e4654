//! Holds the jobs that come ahead, and begins or returns them (S253).

use std::collections::BTreeSet;
use std::time::Duration;

use fermata_api::servers::{AttemptRef, CompletedAttempt};

use super::Machine;
use crate::worker::protocol::ledger::State;
use crate::worker::protocol::{NEVER, Time};

/// A held job that has not begun by then goes back to its queue.
const HOLD: Duration = Duration::from_millis(250);
/// How long the success of a held job may wait to share a commit.
const REPORT_DELAY_MAX: Duration = Duration::from_millis(25);

impl Machine {
    /// An attempt that is not `confirmed` has been told to stop.
    pub(super) fn hold(&mut self, time: Time, key: &AttemptRef, is_confirmed: bool) {
        if let Some(entry) = self.ledger.get_mut(key) {
            entry.held_until = Some(time + HOLD);
        }
        let state = if is_confirmed {
            State::Held
        } else {
            State::Returned
        };
        self.ledger.move_to(key, state);
    }

    pub(super) fn begin_held(&mut self, time: Time) {
        let must_begin_by = self.ledger.held_until().min(self.lease().usable_until);
        if self.room.is_busy || time >= must_begin_by {
            self.ledger.return_held();
        }
        let mut started = BTreeSet::new();
        while started.len() < self.room.next_jobs
            && let Some(key) = self.ledger.next_held(self.places).cloned()
        {
            self.start(time, key, &mut started);
        }
        // While more are held, each start would put the report off again.
        if !started.is_empty() && self.ledger.count(State::Held) == 0 {
            (self.last_started, self.linger_ends) = (started, NEVER);
        }
    }

    pub(super) fn note_end(&mut self, time: Time, key: &AttemptRef, result: &mut CompletedAttempt) {
        if result.throttled.is_some() {
            // The vendor would refuse them too, and the backoff stops only jobs that are queued.
            self.ledger.return_held();
        }
        let Some(entry) = self.ledger.get_mut(key) else {
            return;
        };
        if self.places > 0 {
            let duration = time.saturating_sub(entry.began_at);
            result.duration_us = u64::try_from(duration.as_micros()).ok();
        }
        if entry.held_until.is_some() && result.code == 0 {
            entry.report_by = time + REPORT_DELAY_MAX;
        }
    }
}
