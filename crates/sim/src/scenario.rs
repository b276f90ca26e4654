//! The kinds of run that the simulator offers.

use clap::ValueEnum;
use fermata_replica::Timers;
use std::time::Duration;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Scenario {
    /// Safety under random crashes, partitions, disk faults and clock steps.
    Faults,
    /// Safety when leaders repeatedly miss the election of their successor.
    StaleLeader,
    /// Safety when a disk loses a synced write, and the only other copy returns last.
    LostWrite,
    /// Safety of costs, settlement, backoff, tenants and named quotas under frequent failovers.
    Quotas,
    /// Every command and attribute, during an upgrade and frequent failovers.
    Commands,
    /// Schedules and notifications under frequent failovers, across two due times.
    Schedules,
    /// Safety and progress when empty nodes form a cluster under crashes and partitions.
    Formation,
    /// Availability of the standard profile at a 50 ms round trip.
    Standard,
    /// Availability of the wan profile at a 200 ms round trip.
    Wan,
    /// Overlapping entries at a 20 ms round trip, and the time to replace a silent leader.
    Latency,
    /// Liveness and health with slow or hung disks, unreachable nodes and a wrong date.
    PartialFailures,
}

impl Scenario {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Scenario::Faults => "faults",
            Scenario::StaleLeader => "stale-leader",
            Scenario::LostWrite => "lost-write",
            Scenario::Quotas => "quotas",
            Scenario::Commands => "commands",
            Scenario::Schedules => "schedules",
            Scenario::Formation => "formation",
            Scenario::Standard => "standard",
            Scenario::Wan => "wan",
            Scenario::Latency => "latency",
            Scenario::PartialFailures => "partial-failures",
        }
    }

    pub(crate) fn timers(self) -> Timers {
        match self {
            Scenario::Faults
            | Scenario::StaleLeader
            | Scenario::LostWrite
            | Scenario::Quotas
            | Scenario::Commands
            | Scenario::Schedules
            | Scenario::Formation
            | Scenario::Latency => Timers::FAST,
            Scenario::Standard | Scenario::PartialFailures => Timers::STANDARD,
            Scenario::Wan => Timers::WAN,
        }
    }

    /// The shortest round trip between nodes, in the availability scenarios.
    pub(crate) fn round_trip(self) -> Option<Duration> {
        match self {
            Scenario::Faults
            | Scenario::StaleLeader
            | Scenario::LostWrite
            | Scenario::Quotas
            | Scenario::Commands
            | Scenario::Schedules
            | Scenario::Formation
            | Scenario::Latency
            | Scenario::PartialFailures => None,
            Scenario::Standard => Some(Duration::from_millis(50)),
            Scenario::Wan => Some(Duration::from_millis(200)),
        }
    }

    /// Whether it runs the workload of costs, backoffs and tenants.
    pub(crate) fn has_quotas(self) -> bool {
        matches!(self, Scenario::Faults | Scenario::Quotas)
    }

    /// Whether it has scheduled events. The observer then replays the log.
    pub(crate) fn has_schedules(self) -> bool {
        matches!(self, Scenario::Commands | Scenario::Schedules)
    }

    /// Whether every node checks its health continuously.
    pub(crate) fn checks_health(self) -> bool {
        matches!(self, Scenario::Faults | Scenario::Formation)
    }

    /// The command that replays a seed.
    pub(crate) fn command(self, seed: u64) -> String {
        let name = self.name();
        format!("cargo run -p fermata-sim -- --scenario {name} --seed {seed}")
    }
}
