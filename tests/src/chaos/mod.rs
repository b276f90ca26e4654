//! A real cluster under load while one kind of thing goes wrong, again and again; then an audit.
//!
//! A [`Story`] is one kind of fault. A round of it waits until the load goes on, brings the fault in,
//! waits until the load goes on in spite of it (where a majority is left), and takes it out again.
//! When the time is over the load ends, every job that was accepted must come to its end, and the
//! one checker is given what clients and workers recorded ([`fermata_audit`]). Some of the clients
//! only launch, cancel, reset and count on one pool: an order of all their answers must be found.
//!
//! The tests run one round of each; `scripts/chaos` runs them for longer.
//!
//! # Caveats
//!
//! - The same seed makes the same choices, not the same timing.
//! - Network, clocks, disks and traced processes need what [`Story::needs`] says.

mod availability;
mod clocks;
mod disks;
mod load;
mod network;
mod processes;
mod proxy;
mod ration;
mod resets;
mod stage;
mod workers;

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use fermata_audit::Report;

pub use availability::NetworkScenario;
use stage::Stage;

/// One kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Story {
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
    /// Delay every fsync on one node by 150 ms.
    SlowDisk,
    /// Fill a node's disk until it exits, then free space and restart it.
    FullDisk,
    /// Stop (SIGTERM) and restart each node in turn.
    RollingRestart,
    /// Transfer leadership once a second.
    MoveLeadership,
    /// Partition the leader together with one worker.
    CutWorker,
    /// Pause a worker (SIGSTOP) until its lease expires.
    PauseWorker,
}

impl Story {
    /// All of them, in the order in which they are run.
    pub const ALL: [Self; 14] = [
        Self::KillLeader,
        Self::KillFollower,
        Self::KillAll,
        Self::PauseLeader,
        Self::CutLeader,
        Self::CutFollower,
        Self::CutOneWay,
        Self::ClockSteps,
        Self::SlowDisk,
        Self::FullDisk,
        Self::RollingRestart,
        Self::MoveLeadership,
        Self::CutWorker,
        Self::PauseWorker,
    ];

    /// Its name: that of its script in `scripts/chaos`.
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
            Self::RollingRestart => "rolling-restart",
            Self::MoveLeadership => "move-leadership",
            Self::CutWorker => "cut-worker",
            Self::PauseWorker => "pause-worker",
        }
    }

    /// The story of that name.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|story| story.name() == name)
    }

    /// What goes wrong in it.
    #[must_use]
    pub const fn injects(self) -> &'static str {
        match self {
            Self::KillLeader => "kill the leader (SIGKILL) and restart it",
            Self::KillFollower => "kill a follower (SIGKILL) and restart it",
            Self::KillAll => "kill all nodes (SIGKILL) and restart them",
            Self::PauseLeader => "pause the leader (SIGSTOP) until another node leads",
            Self::CutLeader => "partition the leader until another node leads",
            Self::CutFollower => "partition a follower",
            Self::CutOneWay => "drop the leader's peer traffic in one direction",
            Self::ClockSteps => "step a node's wall clock by an hour or a day, then restore it",
            Self::SlowDisk => "delay every fsync on one node by 150 ms",
            Self::FullDisk => "fill a node's disk until it exits, then free space and restart it",
            Self::RollingRestart => "stop (SIGTERM) and restart each node in turn",
            Self::MoveLeadership => "transfer leadership once a second",
            Self::CutWorker => "partition the leader together with one worker",
            Self::PauseWorker => "pause a worker (SIGSTOP) until its lease expires",
        }
    }

    /// What it needs of the machine, beside Linux; nothing: a user's processes are enough.
    #[must_use]
    pub const fn needs(self) -> &'static str {
        match self {
            Self::CutLeader | Self::CutFollower | Self::CutOneWay | Self::CutWorker => {
                "root and ip (iproute2)"
            }
            Self::ClockSteps => "libfaketime (faketime)",
            Self::SlowDisk => "strace and ptrace permission",
            Self::FullDisk => "root and mount",
            Self::KillLeader
            | Self::KillFollower
            | Self::KillAll
            | Self::PauseLeader
            | Self::RollingRestart
            | Self::MoveLeadership
            | Self::PauseWorker => "",
        }
    }

    async fn round(self, stage: &mut Stage) {
        match self {
            Self::KillLeader => processes::kill_leader(stage).await,
            Self::KillFollower => processes::kill_follower(stage).await,
            Self::KillAll => processes::kill_all(stage).await,
            Self::PauseLeader => processes::pause_leader(stage).await,
            Self::RollingRestart => processes::rolling_restart(stage).await,
            Self::MoveLeadership => processes::move_leadership(stage).await,
            Self::CutLeader => network::cut_leader(stage).await,
            Self::CutFollower => network::cut_follower(stage).await,
            Self::CutOneWay => network::cut_one_way(stage).await,
            Self::ClockSteps => clocks::step(stage).await,
            Self::SlowDisk => disks::slow(stage).await,
            Self::FullDisk => disks::full(stage).await,
            Self::CutWorker => workers::cut(stage).await,
            Self::PauseWorker => workers::pause(stage).await,
        }
    }
}

impl fmt::Display for Story {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.name())
    }
}

/// The length and seed of a run.
#[derive(Clone, Copy, Debug)]
pub struct ChaosOptions {
    /// Rounds at least.
    pub rounds_min: u32,
    /// No round is begun after so long.
    pub duration: Duration,
    /// What the random choices come from.
    pub seed: u64,
}

/// What came of it.
#[derive(Debug)]
pub struct ChaosReport<S = Story> {
    /// Which story.
    pub story: S,
    /// The audit.
    pub audit: Report,
    /// What was injected, and how often.
    pub injected: BTreeMap<String, u64>,
    /// Jobs that were told to be cancelled.
    pub cancels: u64,
    /// Windows that were reset.
    pub resets: u64,
    /// What is wrong beside the audit, each in a sentence.
    pub faults: Vec<String>,
    /// Where logs, journals and the nodes' state are; absent where all is well.
    pub kept: Option<PathBuf>,
}

impl<S> ChaosReport<S> {
    /// Whether nothing is wrong.
    #[must_use]
    pub fn holds(&self) -> bool {
        self.audit.holds() && self.faults.is_empty()
    }
}

impl<S: fmt::Display> fmt::Display for ChaosReport<S> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (what, count) in &self.injected {
            writeln!(formatter, "fault   {what}: {count}")?;
        }
        writeln!(
            formatter,
            "load    {} launches, {} cancels, {} resets",
            self.audit.counts.launches, self.cancels, self.resets
        )?;
        writeln!(formatter, "{}", self.audit)?;
        for fault in &self.faults {
            writeln!(formatter, "FAILED  {fault}")?;
        }
        match &self.kept {
            None => write!(formatter, "result  {} passed", self.story),
            Some(folder) => write!(
                formatter,
                "result  {} FAILED\nlogs, history and node data are in {}",
                self.story,
                folder.display()
            ),
        }
    }
}

/// Runs a story whole.
///
/// # Panics
/// Something does not come to pass in time.
pub async fn chaos(story: Story, options: ChaosOptions) -> ChaosReport {
    let begun = Instant::now();
    let stage = Stage::set(story, options.seed).await;
    Box::pin(run(story, stage, options, begun)).await
}

/// Like [`chaos`], with API keys and TLS.
///
/// # Panics
/// A wait times out, or the scenario has requirements ([`Story::needs`]).
pub async fn secure_chaos(story: Story, options: ChaosOptions) -> ChaosReport {
    assert_eq!(story.needs(), "", "{story} needs its own cluster layout");
    let begun = Instant::now();
    let stage = Stage::secured(options.seed).await;
    Box::pin(run(story, stage, options, begun)).await
}

async fn run(story: Story, mut stage: Stage, options: ChaosOptions, begun: Instant) -> ChaosReport {
    let mut rounds = 0;
    while rounds < options.rounds_min || begun.elapsed() < options.duration {
        stage.calm().await;
        story.round(&mut stage).await;
        rounds += 1;
    }
    stage.calm().await;
    stage.clear(story).await
}
