//! A worker's lease, which counts from when a poll was sent (S41, S42). Part of the state machine.

use std::time::Duration;

use fermata_api::bounds::DURATION_S_MAX;
use fermata_api::servers::PollResponse;

use super::{NEVER, Time};

/// Longer leases are clamped to this (S3).
const LEASE_MAX: Duration = Duration::from_secs(DURATION_S_MAX);

/// A time before the end of the lease: the lease divided by `divisor`, and at most `max`.
#[derive(Clone, Copy)]
pub(super) struct Margin {
    pub(super) max: Duration,
    pub(super) divisor: u32,
}

impl Margin {
    fn of(self, length: Duration) -> Duration {
        self.max.min(length / self.divisor)
    }
}

pub(super) struct Lease {
    pub(super) renewed_at: Option<Time>,
    /// When handlers are told that the lease is ending.
    pub(super) usable_until: Time,
    /// When no handler may run any more.
    pub(super) exit_at: Time,
    pub(super) ends: Time,
    /// The silence after which the worker is offline. It is 0 until the first response.
    pub(super) worker_timeout: Duration,
    stop_margin: Margin,
    exit_margin: Margin,
}

impl Lease {
    pub(super) fn new(stop_margin: Margin, exit_margin: Margin) -> Self {
        Self {
            renewed_at: None,
            usable_until: NEVER,
            exit_at: NEVER,
            ends: NEVER,
            worker_timeout: Duration::ZERO,
            stop_margin,
            exit_margin,
        }
    }

    /// Returns false if the response is so late, as in a paused process, that no job may start.
    pub(super) fn renew(&mut self, time: Time, sent_at: Time, response: &PollResponse) -> bool {
        let length = Duration::from_millis(response.lease_ms).min(LEASE_MAX);
        let ends = sent_at + length;
        let usable_until = ends - self.stop_margin.of(length);
        if time >= usable_until {
            return false;
        }
        if Some(sent_at) > self.renewed_at {
            (self.renewed_at, self.usable_until, self.ends) = (Some(sent_at), usable_until, ends);
            self.exit_at = ends - self.exit_margin.of(length);
            self.worker_timeout = Duration::from_millis(response.server_timeout_ms);
        }
        true
    }

    pub(super) fn length(&self) -> Option<Duration> {
        self.renewed_at.map(|at| self.ends - at)
    }

    pub(super) fn is_offline(&self, time: Time) -> bool {
        self.renewed_at
            .is_none_or(|at| time >= at + self.worker_timeout)
    }
}
