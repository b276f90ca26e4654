//! Raft and peer timers. Timeouts that depend on the network are derived from them.

use crate::format::wire::APPEND_ENTRIES_MAX;
use std::ops::RangeInclusive;
use std::time::Duration;

/// Entries retained behind a snapshot for lagging followers; at most 128 MiB of full entries.
const LOG_ENTRIES_TO_KEEP: u64 = 128;
const HEARTBEAT_MS: RangeInclusive<u64> = 10..=1_000;
/// Lets the leader keep its lease when one heartbeat is lost and the next is slow.
const HEARTBEATS_PER_ELECTION_MIN: u64 = 4;
const ELECTION_MS_MAX: u64 = 10_000;
/// Connecting and the handshake take a round trip each.
const HEARTBEATS_PER_CONNECT_MIN: u64 = 2;
const CONNECT_MS_MAX: u64 = 30_000;
const REQUEST_TIMEOUT_MIN: Duration = Duration::from_millis(500);

/// Validated timers, in whole milliseconds. Use the same on every node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timers {
    heartbeat_ms: u64,
    election_ms: u64,
    connect_ms: u64,
}

/// One of the [`Timers`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Timer {
    /// The heartbeat interval.
    Heartbeat,
    /// The election timeout.
    Election,
    /// The connect timeout.
    Connect,
}

impl Timer {
    const fn name(self) -> &'static str {
        match self {
            Timer::Heartbeat => "heartbeat interval",
            Timer::Election => "election timeout",
            Timer::Connect => "connect timeout",
        }
    }
}

/// A timer that is out of range.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "invalid {}: got {given_ms} ms, expected {} to {} ms",
    .timer.name(), .allowed_ms.start(), .allowed_ms.end()
)]
pub struct TimersError {
    /// The rejected timer.
    pub timer: Timer,
    /// Its value.
    pub given_ms: u64,
    /// The allowed values. For the timeouts, they depend on the heartbeat interval.
    pub allowed_ms: RangeInclusive<u64>,
}

impl Timers {
    /// For one machine or rack.
    pub const FAST: Timers = Timers {
        heartbeat_ms: 50,
        election_ms: 250,
        connect_ms: 2_000,
    };
    /// For one region.
    pub const STANDARD: Timers = Timers {
        heartbeat_ms: 100,
        election_ms: 400,
        connect_ms: 2_000,
    };
    /// For several regions.
    pub const WAN: Timers = Timers {
        heartbeat_ms: 400,
        election_ms: 2_000,
        connect_ms: 5_000,
    };

    /// Validates custom timers.
    ///
    /// # Errors
    /// The heartbeat interval must be 10 ms to 1 s, the election timeout four heartbeats to 10 s,
    /// and the connect timeout two heartbeats to 30 s.
    pub fn new(
        heartbeat: Duration,
        election_timeout: Duration,
        connect_timeout: Duration,
    ) -> Result<Timers, TimersError> {
        let check = |timer, given: Duration, allowed_ms: RangeInclusive<u64>| {
            let given_ms = u64::try_from(given.as_millis()).unwrap_or(u64::MAX);
            if allowed_ms.contains(&given_ms) {
                return Ok(given_ms);
            }
            Err(TimersError {
                timer,
                given_ms,
                allowed_ms,
            })
        };
        let heartbeat_ms = check(Timer::Heartbeat, heartbeat, HEARTBEAT_MS)?;
        let election_ms = heartbeat_ms * HEARTBEATS_PER_ELECTION_MIN..=ELECTION_MS_MAX;
        let connect_ms = heartbeat_ms * HEARTBEATS_PER_CONNECT_MIN..=CONNECT_MS_MAX;
        Ok(Timers {
            heartbeat_ms,
            election_ms: check(Timer::Election, election_timeout, election_ms)?,
            connect_ms: check(Timer::Connect, connect_timeout, connect_ms)?,
        })
    }

    /// The heartbeat interval. openraft ignores a response that takes longer.
    #[must_use]
    pub const fn heartbeat(self) -> Duration {
        Duration::from_millis(self.heartbeat_ms)
    }

    /// The silence after which followers replace their leader. Also the upper end of the random
    /// timeout between further attempts.
    #[must_use]
    pub const fn election_timeout(self) -> Duration {
        Duration::from_millis(self.election_ms)
    }

    /// The time allowed for resolving a peer's name, connecting and the handshake.
    #[must_use]
    pub const fn connect_timeout(self) -> Duration {
        Duration::from_millis(self.connect_ms)
    }

    /// The longest round trip that leaves a heartbeat some room for jitter.
    #[must_use]
    pub fn round_trip_max(self) -> Duration {
        self.heartbeat() * 3 / 4
    }

    /// The timeout of a status request or quorum check, which may have to wait for an earlier one.
    #[must_use]
    pub fn request_timeout(self) -> Duration {
        REQUEST_TIMEOUT_MIN.max(self.heartbeat() * 3)
    }

    /// How long a leader is trusted after a quorum acknowledged it.
    pub(crate) const fn lease(self) -> Duration {
        self.election_timeout()
    }

    /// openraft's configuration for these timers.
    #[must_use]
    pub fn raft_config(self, cluster: u128) -> openraft::Config {
        let spread_ms = self.heartbeat_ms.max(self.election_ms / 5);
        openraft::Config {
            cluster_name: format!("{cluster:032x}"),
            heartbeat_interval: self.heartbeat_ms,
            election_timeout_min: self.election_ms - spread_ms,
            election_timeout_max: self.election_ms,
            enable_pre_vote: Some(true),
            // A restarted leader has lost its leases and needs a new takeover.
            enable_leader_restore: Some(false),
            // Replaced by leader/quorum_loss.rs.
            quorum_loss_probe_interval: None,
            install_snapshot_timeout: 60_000,
            // Replaced by node/snapshots.rs.
            snapshot_policy: openraft::SnapshotPolicy::Never,
            max_in_snapshot_log_to_keep: LOG_ENTRIES_TO_KEEP,
            max_append_entries: Some(APPEND_ENTRIES_MAX),
            ..openraft::Config::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn timers(ms: [u64; 3]) -> Result<Timers, TimersError> {
        let [heartbeat, election, connect] = ms.map(Duration::from_millis);
        Timers::new(heartbeat, election, connect)
    }

    #[test]
    fn profiles_have_the_documented_election_timeouts() {
        for (profile, expected) in [
            (Timers::FAST, 200..250),
            (Timers::STANDARD, 300..400),
            (Timers::WAN, 1_600..2_000),
        ] {
            let config = profile.raft_config(0);
            assert_eq!(
                config.election_timeout_min..config.election_timeout_max,
                expected
            );
        }
    }

    #[test]
    fn openraft_accepts_the_ends_of_the_ranges() {
        for ms in [[10, 40, 20], [10, 10_000, 30_000], [1_000, 4_000, 2_000]] {
            timers(ms).unwrap().raft_config(0).validate().unwrap();
        }
    }

    #[test]
    fn a_timer_out_of_range_is_named() {
        for (ms, timer) in [
            ([9, 400, 2_000], Timer::Heartbeat),
            ([u64::MAX, 400, 2_000], Timer::Heartbeat),
            ([100, 399, 2_000], Timer::Election),
            ([100, 10_001, 2_000], Timer::Election),
            ([100, 400, 199], Timer::Connect),
            ([100, 400, 30_001], Timer::Connect),
        ] {
            assert_eq!(timers(ms).unwrap_err().timer, timer, "{ms:?}");
        }
    }
}
