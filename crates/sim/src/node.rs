//! A node: the real replica on a simulated disk, network and clock.

use crate::clock::SimClock;
use crate::disk::Disk;
use crate::invariants::Observer;
use crate::network::Network;
use crate::peers::Peers;
use crate::protocol;
use crate::scenario::Scenario;
use crate::trace::EventKind;
use fermata_pool::format::FORMAT_SERVED_MIN;
use fermata_replica::environment::Environment;
use fermata_replica::{Config, CopyEvent, FORMAT_LATEST, Replica, Start, UpgradePolicy, Zone};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

const HEALTH_INTERVAL: Duration = Duration::from_millis(200);

/// Each node has another time zone. Leaders use their own, and the states must still agree (F17).
const ZONES: [&str; 4] = [
    "Europe/Berlin",
    "Asia/Kolkata",
    "America/Los_Angeles",
    "Australia/Lord_Howe",
];

/// The parts of a node that survive its restarts.
#[derive(Clone)]
pub(crate) struct Node {
    pub(crate) number: u64,
    pub(crate) disk: Disk,
    pub(crate) clock: SimClock,
    pub(crate) network: Network,
    pub(crate) peers: Peers,
    pub(crate) scenario: Scenario,
    pub(crate) observer: Observer,
    pub(crate) binary: Binary,
}

/// The binary that a node runs from its next start. Clones share their state.
#[derive(Clone, Debug)]
pub(crate) struct Binary {
    initial: u32,
    current: Arc<AtomicU32>,
}

impl Binary {
    /// Most seeds start on the previous release's format, so that their upgrades cross a real format change.
    pub(crate) fn for_seed(scenario: Scenario, seed: u64) -> Binary {
        let initial = match scenario {
            // These scenarios never upgrade.
            Scenario::PartialFailures | Scenario::Schedules => FORMAT_LATEST,
            Scenario::Commands => FORMAT_SERVED_MIN,
            _ if seed % 4 == 1 => FORMAT_LATEST,
            _ => FORMAT_SERVED_MIN,
        };
        Binary {
            initial,
            current: Arc::new(AtomicU32::new(initial)),
        }
    }

    /// Installs the next binary, which is a simulated future one if the node began with the current
    /// one.
    pub(crate) fn upgrade(&self) {
        let format_max = FORMAT_LATEST.max(self.initial + 1);
        self.current.store(format_max, Ordering::Relaxed);
    }

    /// The newest format that it supports.
    pub(crate) fn format_max(&self) -> u32 {
        self.current.load(Ordering::Relaxed)
    }
}

impl Node {
    fn config(&self) -> Option<Config> {
        let join = |last| Start::Join {
            peers: (1..=last).map(|node| self.peers.address(node)).collect(),
        };
        let start = if self.peers.addresses_changed() || self.scenario == Scenario::Formation {
            join(crate::NODES)
        } else if self.number == 1 {
            Start::Bootstrap
        } else {
            join(self.number - 1)
        };
        let zone = ZONES.iter().cycle().nth(self.number as usize - 1)?;
        Some(Config {
            node: self.number,
            data: PathBuf::new(),
            peer_listen: ([0, 0, 0, 0], self.peers.port()).into(),
            peer_advertise: self.peers.address(self.number),
            client_url: String::new(),
            time_zone: Zone::built_in(zone).ok()?,
            timers: self.scenario.timers(),
            start,
            bootstrap_expect: (self.scenario == Scenario::Formation)
                .then_some(crate::NODES as usize),
            upgrade: UpgradePolicy::Automatic,
            format_max: self.binary.format_max(),
        })
    }

    /// Runs the node from startup until it crashes.
    pub(crate) async fn run(self) -> turmoil::Result {
        let config = self.config().ok_or("time zone not found")?;
        let environment = Environment {
            transport: self.peers.transport(self.network.clone()),
            wall: Arc::new(self.clock.clone()),
        };
        let opening = Replica::open_in(config, environment, self.disk.clone());
        let replica = match opening.await {
            Ok(replica) => replica,
            Err(error) => {
                tracing::warn!(node = self.number, %error, "node failed to start");
                self.observer.stopped(self.number, &error.to_string());
                return std::future::pending().await;
            }
        };
        tokio::spawn(watch(replica.clone(), self.clone()));
        if self.scenario.round_trip().is_some() {
            tokio::spawn(watch_elections(replica.clone(), self.observer.clone()));
        }
        tokio::spawn(protocol::serve(replica.clone(), self.network.clone()));
        if self.scenario.has_schedules() {
            tokio::spawn(fermata_server::submit_triggered_jobs(replica.clone()));
        }
        if self.scenario.checks_health() {
            tokio::spawn(check_health(replica.clone(), self.observer.clone()));
        }
        let error = replica.failed().await;
        self.observer.stopped(self.number, &error.to_string());
        // The host's tasks are dropped at the restart.
        std::future::pending().await
    }
}

async fn check_health(replica: Replica, observer: Observer) {
    loop {
        let isolated = observer.isolated();
        let health = replica.health().await;
        observer.health(&replica.status(), health, &isolated);
        tokio::time::sleep(HEALTH_INTERVAL).await;
    }
}

/// Reports a new leader as soon as the node knows it, which is before its first entry commits.
async fn watch_elections(replica: Replica, observer: Observer) {
    let mut leadership = replica.leadership();
    while leadership.changed().await.is_ok() {
        let status = replica.status();
        if status.leader.is_some() {
            observer.elected(status.term);
        }
    }
}

/// Reports the node's state after every entry.
async fn watch(replica: Replica, node: Node) {
    let mut applied = replica.applied();
    let mut events = replica.events();
    loop {
        // The entries come first, because a timeline counts the grants that precede each state.
        while let Ok(event) = events.try_recv() {
            if let CopyEvent::Applied(entry) = event {
                node.observer.entry(node.number, &entry);
            }
        }
        let status = replica.status();
        let stamp = replica.read(|state| state.stamp().at.us());
        node.observer
            .format(node.number, status.format, node.binary.format_max());
        if let Some(index) = status.applied {
            let message = format!("{index} {:016x} {stamp}", status.digest);
            node.network
                .trace
                .record(EventKind::Entry, &node.network.host, message.as_bytes());
            node.disk
                .read(|log| node.observer.log(log, index, status.digest));
            node.observer
                .state(node.number, index, status.digest, stamp);
            replica.read(|state| node.observer.queues(index, state));
        }
        node.observer.status(status);
        let leadership = replica.leadership();
        node.observer.leads(node.number, &leadership.borrow());
        if applied.changed().await.is_err() {
            return;
        }
    }
}
