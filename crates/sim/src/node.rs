//! One node: the real member over a simulated disk, network and clock, with a small edge.

use crate::clock::Wall;
use crate::disk::Disk;
use crate::edge;
use crate::invariants::Seen;
use crate::network::Network;
use crate::peers::Peers;
use crate::trace::Kind;
use fermata_replica::environment::Environment;
use fermata_replica::{
    Config, CopyEvent, FORMAT_LATEST, Options, Replica, Start, Timers, Timing, Zone,
};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

/// The zones of the nodes, by their numbers: whoever leads stamps by its own, and all must have the
/// same state all the same (F17).
const ZONES: [&str; 4] = [
    "Europe/Berlin",
    "Asia/Kolkata",
    "America/Los_Angeles",
    "Australia/Lord_Howe",
];

/// A node, through all its lives.
#[derive(Clone)]
pub(crate) struct Node {
    pub(crate) number: u64,
    pub(crate) disk: Disk,
    pub(crate) wall: Wall,
    pub(crate) network: Network,
    pub(crate) peers: Peers,
    pub(crate) timers: Timers,
    pub(crate) seen: Seen,
    pub(crate) program: Program,
}

/// The program that a node runs from its next start on; a clone is the same.
#[derive(Clone, Debug)]
pub(crate) struct Program {
    initial: u32,
    current: Arc<AtomicU32>,
}

impl Program {
    /// Even seeds start on the previous format, so that their upgrades cross a real format change.
    pub(crate) fn for_seed(seed: u64) -> Program {
        let initial = FORMAT_LATEST - u32::from(seed.is_multiple_of(2));
        Program {
            initial,
            current: Arc::new(AtomicU32::new(initial)),
        }
    }

    /// Installs a binary that supports one more format than the initial one.
    pub(crate) fn replace(&self) {
        self.current.store(self.initial + 1, Ordering::Relaxed);
    }

    /// The newest format that it knows.
    pub(crate) fn format_max(&self) -> u32 {
        self.current.load(Ordering::Relaxed)
    }
}

impl Node {
    fn config(&self) -> Option<Config> {
        let join = |last| Start::Join {
            peers: (1..=last).map(|node| self.peers.address(node)).collect(),
        };
        let start = if self.peers.addresses_changed() {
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
            timing: Timing::Fast,
            start,
            format_max: self.program.format_max(),
        })
    }

    /// One life, from start to crash.
    pub(crate) async fn live(self) -> turmoil::Result {
        let config = self.config().ok_or("time zone not found")?;
        let environment = Environment {
            transport: self.peers.transport(self.network.clone()),
            wall: Arc::new(self.wall.clone()),
        };
        let options = Options::default().with_timers(self.timers);
        let opening = Replica::open_in_with(config, options, environment, self.disk.clone());
        let replica = match opening.await {
            Ok(replica) => replica,
            Err(error) => {
                tracing::warn!(node = self.number, %error, "node failed to start");
                self.seen.stopped(self.number, &error.to_string());
                return std::future::pending().await;
            }
        };
        tokio::spawn(watch(replica.clone(), self.clone()));
        tokio::spawn(edge::serve(replica.clone(), self.network.clone()));
        let error = replica.failed().await;
        self.seen.stopped(self.number, &error.to_string());
        // It serves no more; what is left of it goes when it is started again.
        std::future::pending().await
    }
}

/// Notes the state after every entry.
async fn watch(replica: Replica, node: Node) {
    let mut applied = replica.applied();
    let mut events = replica.events();
    loop {
        let status = replica.status();
        node.seen
            .format(node.number, status.format, node.program.format_max());
        let stamp = replica.read(|pool| pool.stamp().at.us());
        if let Some(index) = status.applied {
            let told = format!("{index} {:016x} {stamp}", status.digest);
            node.network
                .trace
                .note(Kind::Entry, &node.network.host, told.as_bytes());
            node.seen.state(node.number, index, status.digest, stamp);
        }
        node.seen.status(status);
        while let Ok(event) = events.try_recv() {
            if let CopyEvent::Applied(entry) = event {
                node.seen.entry(node.number, &entry);
            }
        }
        let claim = replica.leadership();
        node.seen.leads(node.number, &claim.borrow());
        if applied.changed().await.is_err() {
            return;
        }
    }
}
