//! What the end of the lease, of a drain and of a grace period does.

use std::mem::{replace, take};

use fermata_api::servers::CODE_INTERRUPTED;

use super::Machine;
use crate::worker::protocol::ledger::State;
use crate::worker::protocol::orders::{ExitCause, Failure, Order, StopReason, Topic};
use crate::worker::protocol::{NEVER, Time};

impl Machine {
    pub(super) fn enforce_deadlines(&mut self, time: Time) {
        if time >= self.lease().usable_until {
            // No grace applies, because a handler may go on if the lease is renewed after all.
            for key in self.ledger.list(State::Running) {
                self.tell(&key, StopReason::Lease);
            }
        }
        if time >= self.lease().ends && !self.polls.report.is_sent() {
            // By the end of the outage, another job may have the same ID.
            self.ledger.drop_offers();
            self.ledger.drop_all(State::Confirming);
        }
        if time >= self.drain_ends {
            self.on_stop(time, &"the drain timeout expired");
        }
        if time >= self.uploads_end {
            self.interrupt_uploads();
        }
        if self.is_rejected {
            for key in take(&mut self.ledger.declining) {
                let is_stored = false;
                self.orders.push(Order::DeclineResult { key, is_stored });
            }
        }
    }

    pub(super) fn interrupt_uploads(&mut self) {
        for key in self.ledger.list(State::Uploading) {
            self.fail_upload(&key, CODE_INTERRUPTED.into());
            self.interrupt(&key);
        }
    }

    pub(super) fn next_deadline(&self, time: Time) -> Time {
        let lease = self.lease();
        let times = [
            lease.usable_until,
            lease.exit_at,
            self.drain_ends,
            self.uploads_end,
            self.reports_end,
        ];
        let times = times.into_iter().chain(self.grace_ends.values().copied());
        times.filter(|due| *due > time).min().unwrap_or(NEVER)
    }

    /// Kills the handlers that have outlasted the lease or their grace period, or orders the exit.
    pub(super) fn must_exit(&mut self, time: Time) -> bool {
        let is_expired = time >= self.lease().exit_at;
        let overdue = if is_expired {
            self.ledger.list(State::Running)
        } else {
            let overdue = self.grace_ends.iter().filter(|(_, ends)| time >= **ends);
            overdue.map(|(key, _)| key.clone()).collect()
        };
        if self.settings.can_kill || overdue.is_empty() {
            for key in overdue {
                let entry = self.ledger.get_mut(&key);
                if entry.is_some_and(|entry| !replace(&mut entry.is_killed, true)) {
                    self.orders.push(Order::Kill(key));
                }
            }
            return false;
        }
        if is_expired {
            self.orders.push(Order::Exit(ExitCause::Lease, overdue));
            return true;
        }
        if self.failure.is_none() {
            let message = "jobs did not stop within the grace period; draining".to_owned();
            self.orders.push(Order::Warn(Topic::Overdue, message));
            self.on_drain(time, Some(Failure::Handlers));
        }
        // The exit waits for the other jobs, unless they cannot finish either.
        let is_blocked = !self.room.blocked.is_zero() && self.room.blocked >= self.settings.grace;
        let unfinished = self.ledger.count(State::Running) + self.ledger.count(State::Uploading);
        if !is_blocked && overdue.len() < unfinished {
            return false;
        }
        self.orders.push(Order::Exit(ExitCause::Overdue, overdue));
        true
    }
}
