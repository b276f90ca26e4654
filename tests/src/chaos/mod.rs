//! Injects one kind of fault into a real cluster under load, and checks the recorded history.
//!
//! Each round of a [`FaultScenario`] injects the fault, waits for progress if a quorum remains, and
//! removes the fault. At the end every accepted job must finish, and [`fermata_audit`] checks the
//! records of clients and workers. One pool is also checked for linearizability.
//!
//! The tests run one round of each scenario, and `scripts/chaos` runs them for longer. A seed
//! repeats the random choices but not the timing.

mod availability;
mod budget;
mod clocks;
mod delayed_peers;
mod disks;
mod health;
mod linearizability;
mod load;
mod network;
mod power;
mod processes;
mod proxy;
mod resets;
mod schedules;
mod testbed;
mod workers;

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use fermata_audit::Report;

pub use availability::NetworkScenario;
pub use delayed_peers::DelayedPeers;
use testbed::Testbed;

/// One kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FaultScenario {
    /// Kill the leader (SIGKILL) and restart it.
    KillLeader,
    /// Kill a follower (SIGKILL) and restart it.
    KillFollower,
    /// Kill all nodes (SIGKILL) and restart them.
    KillAll,
    /// Pause the leader (SIGSTOP) until another node leads.
    PauseLeader,
    /// Partition the leader until another node leads.
    CutLeader,
    /// Partition a follower.
    CutFollower,
    /// Drop the leader's peer traffic in one direction.
    CutOneWay,
    /// Step a node's wall clock by an hour or a day, then restore it.
    ClockSteps,
    /// Delay every fsync by up to 2 s, on all nodes or both followers.
    SlowDisk,
    /// Fill a node's disk until it exits, then free space and restart it.
    FullDisk,
    /// Replace each disk in turn, waiting only for `/readyz`.
    ReplaceDisks,
    /// Stop (SIGTERM) and restart each node in turn.
    RollingRestart,
    /// Transfer leadership once a second.
    MoveLeadership,
    /// Kill a host's workers (SIGKILL) and restart them.
    KillWorker,
    /// Partition the leader together with its host's workers.
    CutWorker,
    /// Pause a host's workers (SIGSTOP) until their leases expire.
    PauseWorker,
    /// Drop all connections to the leader, but not its own.
    CutInbound,
    /// Set all clocks a year ahead, change the leader, then restore them.
    WrongDate,
    /// Block every fsync on the leader, then on a follower.
    HungDisk,
    /// Delay every fsync on the leader by 100 ms, then kill a follower.
    SlowLeaderDisk,
    /// Shrink all disks until new work is refused.
    AllDisksFull,
    /// Kill all nodes, and leave a torn write in each log.
    PowerCut,
    /// Kill the leader (SIGKILL) at the due time of many schedules.
    KillAtDueTime,
}

impl FaultScenario {
    /// Every scenario, in run order.
    pub const ALL: [Self; 23] = [
        Self::KillLeader,
        Self::KillFollower,
        Self::KillAll,
        Self::PauseLeader,
        Self::CutLeader,
        Self::CutFollower,
        Self::CutOneWay,
        Self::CutInbound,
        Self::ClockSteps,
        Self::WrongDate,
        Self::SlowDisk,
        Self::SlowLeaderDisk,
        Self::HungDisk,
        Self::FullDisk,
        Self::AllDisksFull,
        Self::PowerCut,
        Self::ReplaceDisks,
        Self::RollingRestart,
        Self::MoveLeadership,
        Self::KillWorker,
        Self::CutWorker,
        Self::PauseWorker,
        Self::KillAtDueTime,
    ];

    /// The name of its script in `scripts/chaos`.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::KillLeader => "kill-leader",
            Self::KillFollower => "kill-follower",
            Self::KillAll => "kill-all",
            Self::PauseLeader => "pause-leader",
            Self::CutLeader => "cut-leader",
            Self::CutFollower => "cut-follower",
            Self::CutOneWay => "cut-one-way",
            Self::ClockSteps => "clock-steps",
            Self::SlowDisk => "slow-disk",
            Self::FullDisk => "full-disk",
            Self::ReplaceDisks => "replace-disks",
            Self::RollingRestart => "rolling-restart",
            Self::MoveLeadership => "move-leadership",
            Self::KillWorker => "kill-worker",
            Self::CutWorker => "cut-worker",
            Self::PauseWorker => "pause-worker",
            Self::CutInbound => "cut-inbound",
            Self::WrongDate => "wrong-date",
            Self::HungDisk => "hung-disk",
            Self::SlowLeaderDisk => "slow-leader-disk",
            Self::AllDisksFull => "all-disks-full",
            Self::PowerCut => "power-cut",
            Self::KillAtDueTime => "kill-at-due-time",
        }
    }

    /// Looks a scenario up by name.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL
            .into_iter()
            .find(|scenario| scenario.name() == name)
    }

    /// The privileges and tools that it needs, or an empty string.
    #[must_use]
    pub const fn needs(self) -> &'static str {
        match self {
            Self::CutLeader
            | Self::CutFollower
            | Self::CutOneWay
            | Self::CutInbound
            | Self::CutWorker => "root and ip (iproute2)",
            Self::ClockSteps | Self::WrongDate => "libfaketime (faketime)",
            Self::SlowDisk | Self::SlowLeaderDisk | Self::HungDisk => {
                "strace and ptrace permission"
            }
            Self::FullDisk | Self::AllDisksFull => "root and mount",
            Self::KillLeader
            | Self::KillFollower
            | Self::KillAll
            | Self::PowerCut
            | Self::KillAtDueTime
            | Self::PauseLeader
            | Self::ReplaceDisks
            | Self::RollingRestart
            | Self::MoveLeadership
            | Self::KillWorker
            | Self::PauseWorker => "",
        }
    }

    async fn round(self, testbed: &mut Testbed) {
        match self {
            Self::KillLeader => processes::kill_leader(testbed).await,
            Self::KillFollower => processes::kill_follower(testbed).await,
            Self::KillAll => processes::kill_all(testbed).await,
            Self::PauseLeader => processes::pause_leader(testbed).await,
            Self::RollingRestart => processes::rolling_restart(testbed).await,
            Self::MoveLeadership => processes::move_leadership(testbed).await,
            Self::CutLeader => network::cut_leader(testbed).await,
            Self::CutFollower => network::cut_follower(testbed).await,
            Self::CutOneWay => network::cut_one_way(testbed).await,
            Self::ClockSteps => clocks::step(testbed).await,
            Self::SlowDisk => disks::slow(testbed).await,
            Self::FullDisk => disks::full(testbed).await,
            Self::ReplaceDisks => disks::replace_all(testbed).await,
            Self::KillWorker => workers::kill(testbed).await,
            Self::CutWorker => workers::cut(testbed).await,
            Self::PauseWorker => workers::pause(testbed).await,
            Self::CutInbound => network::cut_inbound(testbed).await,
            Self::WrongDate => clocks::wrong_date(testbed).await,
            Self::HungDisk => disks::hung(testbed).await,
            Self::SlowLeaderDisk => disks::slow_leader(testbed).await,
            Self::AllDisksFull => disks::all_full(testbed).await,
            Self::PowerCut => power::cut(testbed).await,
            Self::KillAtDueTime => schedules::kill_at_due_time(testbed).await,
        }
    }
}

impl fmt::Display for FaultScenario {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.name())
    }
}

/// The length and seed of a run.
#[derive(Clone, Copy, Debug)]
pub struct ChaosOptions {
    /// The minimum number of rounds.
    pub rounds_min: u32,
    /// No further round starts after this time.
    pub duration: Duration,
    /// The seed of the random choices.
    pub seed: u64,
}

/// The result of a run.
#[derive(Debug)]
pub struct ChaosReport<S = FaultScenario> {
    /// The scenario.
    pub scenario: S,
    /// The result of the history check.
    pub audit: Report,
    /// What was injected, and how often.
    pub injected: BTreeMap<String, u64>,
    /// Cancellations sent.
    pub cancels: u64,
    /// Windows that were reset.
    pub resets: u64,
    /// Failures found by checks other than the audit.
    pub failures: Vec<String>,
    /// The directory with logs, journals and node data. It is kept only after a failure.
    pub kept: Option<PathBuf>,
}

impl<S> ChaosReport<S> {
    /// Whether every check passed.
    #[must_use]
    pub fn holds(&self) -> bool {
        self.audit.holds() && self.failures.is_empty()
    }
}

impl<S: fmt::Display> fmt::Display for ChaosReport<S> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (what, count) in &self.injected {
            writeln!(formatter, "fault   {what}: {count}")?;
        }
        writeln!(
            formatter,
            "load    {} submissions, {} cancels, {} resets",
            self.audit.counts.submissions, self.cancels, self.resets
        )?;
        writeln!(formatter, "{}", self.audit)?;
        for fault in &self.failures {
            writeln!(formatter, "FAILED  {fault}")?;
        }
        match &self.kept {
            None => write!(formatter, "result  {} passed", self.scenario),
            Some(directory) => write!(
                formatter,
                "result  {} FAILED\nlogs, history and node data are in {}",
                self.scenario,
                directory.display()
            ),
        }
    }
}

/// Runs a scenario. Panics if a wait times out.
pub async fn chaos(scenario: FaultScenario, options: ChaosOptions) -> ChaosReport {
    let started_at = Instant::now();
    let testbed = Testbed::for_scenario(scenario, options.seed).await;
    Box::pin(run(scenario, testbed, options, started_at)).await
}

/// Like [`chaos`], with API keys and TLS.
///
/// # Panics
/// A wait times out, or the scenario has requirements ([`FaultScenario::needs`]).
pub async fn secure_chaos(scenario: FaultScenario, options: ChaosOptions) -> ChaosReport {
    assert_eq!(
        scenario.needs(),
        "",
        "{scenario} needs its own cluster layout"
    );
    let started_at = Instant::now();
    let testbed = Testbed::secured(scenario, options.seed).await;
    Box::pin(run(scenario, testbed, options, started_at)).await
}

async fn run(
    scenario: FaultScenario,
    mut testbed: Testbed,
    options: ChaosOptions,
    started_at: Instant,
) -> ChaosReport {
    let mut rounds = 0;
    while rounds < options.rounds_min || started_at.elapsed() < options.duration {
        testbed.wait_for_recovery().await;
        scenario.round(&mut testbed).await;
        rounds += 1;
    }
    testbed.wait_for_recovery().await;
    testbed.finish(scenario).await
}
