//! Injects faults drawn from the seed. A few are active at a time, and all are repaired before the
//! run ends.

use crate::clock::{EPOCH_US, SimClock};
use crate::disk::Disk;
use crate::invariants::Observer;
use crate::node::Binary;
use crate::peers::Peers;
use crate::scenario::Scenario;
use crate::trace::{EventKind, Trace};
use crate::worker::Worker;
use fermata_audit::{Disturbed, Record};
use fermata_pool::format::FORMAT_LATEST;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use std::collections::BTreeMap;
use std::time::Duration;
use turmoil::Sim;

/// The largest skew of a healthy clock.
pub(crate) const SKEW_US_MAX: i64 = 2_500_000;
const JUMP_S_MAX: i64 = 86_400;
pub(crate) const YEAR_S: i64 = 365 * 86_400;
/// How long a fault lasts.
const DURATION_MS: std::ops::Range<u64> = 200..5_000;
/// The pause between faults.
const PAUSE_MS: std::ops::Range<u64> = 300..2_500;
/// Both of the above in the `quotas` and `commands` scenarios, in milliseconds.
const BRIEF_MS: std::ops::Range<u64> = 400..1_600;
/// Both in the `formation` scenario. An undisturbed cluster forms within a second.
const FORMATION_MS: std::ops::Range<u64> = 10..600;
/// Enough for an election, and for a node to get the writes that it has lost.
const CATCH_UP_TIME: Duration = Duration::from_secs(2);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    /// A node's power fails.
    Crash(u64),
    /// Every node's power fails.
    CrashAll,
    /// A node is partitioned from the other nodes.
    Cut(u64),
    /// A node's outgoing peer messages are lost.
    Mute(u64),
    /// A node's incoming peer messages are lost.
    Deaf(u64),
    /// A node's peer links have high latency.
    Lag(u64),
    /// A node's disk is slow.
    SlowDisk(u64),
    /// A node's syncs fail until it is restarted.
    BadDisk(u64),
    /// A node's clock jumps.
    Jump(u64, i64),
    /// Leadership is transferred.
    Transfer,
    /// The leader transfers leadership while its incoming messages are lost. The others need not
    /// wait for its lease, so two nodes believe that they lead.
    LostTransfer(u64),
    /// A node takes a snapshot and purges its log.
    Snapshot(u64),
    /// The last node is removed permanently.
    Remove(u64),
    /// A node restarts with a newer binary.
    Upgrade(u64),
    /// A worker is killed.
    Kill(usize),
    /// A worker is partitioned from every node.
    CutWorker(usize),
    /// Every sync of every node takes this long.
    SlowDisks(Duration),
    /// A node's syncs do not complete.
    HungDisk(u64),
    /// No peer can connect to a node, but it can connect to them.
    Unreachable(u64),
    /// All clocks jump by this many seconds.
    JumpAll(i64),
    /// A node is partitioned until every node's power fails. One of the others then loses its last synced write,
    /// and the third restarts last.
    LostWrite { lagging: u64 },
}

/// The parts of a run that faults can affect.
pub(crate) struct Cluster {
    pub(crate) disks: Vec<Disk>,
    pub(crate) clocks: Vec<SimClock>,
    pub(crate) skews: Vec<i64>,
    pub(crate) binaries: Vec<Binary>,
    pub(crate) workers: Vec<Worker>,
    pub(crate) peers: Peers,
    pub(crate) trace: Trace,
    pub(crate) observer: Observer,
}

/// Schedules faults and their repairs.
pub(crate) struct Faults {
    random: StdRng,
    next: Duration,
    until: Duration,
    /// Active faults, by time of repair.
    active: BTreeMap<Duration, Vec<Fault>>,
    /// Faults that need an admin request.
    admin_requests: tokio::sync::mpsc::Sender<Fault>,
    scenario: Scenario,
    pub(crate) count: u64,
}

impl Faults {
    pub(crate) fn new(
        scenario: Scenario,
        seed: u64,
        from: Duration,
        until: Duration,
        admin_requests: tokio::sync::mpsc::Sender<Fault>,
    ) -> Faults {
        Faults {
            random: StdRng::seed_from_u64(seed),
            next: from,
            until,
            active: BTreeMap::new(),
            admin_requests,
            scenario,
            count: 0,
        }
    }

    /// Injects and repairs the faults that are due.
    pub(crate) fn step(&mut self, sim: &mut Sim<'_>, cluster: &Cluster) {
        let now = sim.elapsed();
        for node in cluster.observer.take_stopped() {
            kill(sim, cluster, node);
        }
        while let Some(entry) = self
            .active
            .first_entry()
            .filter(|entry| *entry.key() <= now)
        {
            for fault in entry.remove() {
                self.repair(sim, cluster, &fault);
            }
        }
        if now >= self.next && now < self.until {
            self.next = now + self.draw_duration(PAUSE_MS);
            let fault = match self.scenario {
                Scenario::Quotas | Scenario::Commands | Scenario::Schedules => {
                    self.draw_failover(cluster)
                }
                Scenario::Formation => self.draw_interruption(),
                _ => self.draw(cluster.observer.leader()),
            };
            if !self
                .active
                .values()
                .flatten()
                .any(|active| conflict(active, &fault))
            {
                self.inject(sim, cluster, fault);
            }
        }
        let isolated = self.active.values().flatten().filter_map(isolated_node);
        cluster.observer.set_isolated(&isolated.collect(), now);
    }

    fn draw_duration(&mut self, usual_ms: std::ops::Range<u64>) -> Duration {
        let range_ms = match self.scenario {
            Scenario::Quotas | Scenario::Commands | Scenario::Schedules => BRIEF_MS,
            Scenario::Formation => FORMATION_MS,
            _ => usual_ms,
        };
        Duration::from_millis(self.random.random_range(range_ms))
    }

    /// Upgrades the nodes that lack the newest format, and then mostly replaces the leader.
    fn draw_failover(&mut self, cluster: &Cluster) -> Fault {
        let format_max = |node: &u64| cluster.binaries[index_of(*node)].format_max();
        let oldest = (1..=crate::NODES).min_by_key(format_max);
        if let Some(node) = oldest.filter(|node| format_max(node) < FORMAT_LATEST) {
            return Fault::Upgrade(node);
        }
        let leader = cluster.observer.leader().unwrap_or(1);
        match self.random.random_range(0..12) {
            0 => Fault::CrashAll,
            1 => Fault::Crash(leader),
            2 => Fault::Cut(leader),
            3..=5 => Fault::Snapshot(leader),
            _ => Fault::Transfer,
        }
    }

    /// Interrupts formation, most often at the founder.
    fn draw_interruption(&mut self) -> Fault {
        let node = self.random.random_range(0..=crate::NODES).max(1);
        match self.random.random_range(0..8) {
            0..=3 => Fault::Crash(node),
            4 => Fault::CrashAll,
            5 => Fault::Cut(node),
            6 => Fault::Mute(node),
            _ => Fault::Deaf(node),
        }
    }

    fn draw(&mut self, leader: Option<u64>) -> Fault {
        let node = self.random.random_range(1..=crate::NODES);
        if self.scenario == Scenario::StaleLeader {
            return Fault::LostTransfer(leader.unwrap_or(node));
        }
        if self.scenario == Scenario::LostWrite {
            // Among four voters, a write has a third copy.
            if self.count == 0 {
                return Fault::Remove(crate::NODES);
            }
            let lagging = self.random.random_range(1..crate::NODES);
            return Fault::LostWrite { lagging };
        }
        let worker = self.random.random_range(0..crate::WORKERS as usize);
        match self.random.random_range(0..31) {
            0..=3 => Fault::Crash(node),
            4 => Fault::CrashAll,
            5 | 6 => Fault::Cut(node),
            7 => Fault::Mute(node),
            8 => Fault::Deaf(node),
            9 => Fault::Lag(node),
            10 => Fault::SlowDisk(node),
            11 => Fault::BadDisk(node),
            12 | 13 => {
                let sizes = [-JUMP_S_MAX, -3_600, -60, -5, 5, 60, 3_600, JUMP_S_MAX];
                let seconds = sizes.choose(&mut self.random).copied().unwrap_or(60);
                Fault::Jump(node, seconds)
            }
            14 | 15 => Fault::Transfer,
            16 | 17 => Fault::Snapshot(node),
            18 => Fault::Remove(crate::NODES),
            19 | 20 => Fault::Kill(worker),
            21..=23 => Fault::Upgrade(node),
            24 | 25 => Fault::LostTransfer(leader.unwrap_or(node)),
            26 => Fault::SlowDisks(Duration::from_millis(self.random.random_range(100..=2_000))),
            27 => Fault::HungDisk(node),
            28 => Fault::Unreachable(leader.unwrap_or(node)),
            29 => Fault::JumpAll(YEAR_S),
            _ => Fault::CutWorker(worker),
        }
    }

    fn inject(&mut self, sim: &mut Sim<'_>, cluster: &Cluster, fault: Fault) {
        let now = sim.elapsed();
        self.count += 1;
        let message = format!("{fault:?}");
        cluster
            .trace
            .record_at(now, EventKind::Fault, "faults", message.as_bytes());
        match &fault {
            Fault::Crash(node) => crash(sim, cluster, *node),
            Fault::CrashAll => (1..=crate::NODES).for_each(|node| crash(sim, cluster, node)),
            Fault::Cut(node) | Fault::LostWrite { lagging: node } => {
                links(*node, |one, other| sim.partition(one, other));
            }
            Fault::Mute(node) => links(*node, |one, other| sim.partition_oneway(one, other)),
            Fault::Deaf(node) => links(*node, |one, other| sim.partition_oneway(other, one)),
            Fault::LostTransfer(node) => {
                links(*node, |one, other| sim.partition_oneway(other, one));
                let _ = self.admin_requests.try_send(fault.clone());
            }
            Fault::Lag(node) => {
                let lag = Duration::from_millis(self.random.random_range(20..300));
                links(*node, |one, other| {
                    sim.set_link_max_message_latency(one, other, lag);
                });
            }
            Fault::SlowDisk(node) => {
                let slow = Duration::from_millis(self.random.random_range(10..400));
                disk(cluster, *node).set_sync_delay(slow);
            }
            Fault::SlowDisks(_)
            | Fault::HungDisk(_)
            | Fault::Unreachable(_)
            | Fault::JumpAll(_) => set_partial(cluster, &fault, true),
            Fault::BadDisk(node) => disk(cluster, *node).fail(),
            Fault::Jump(node, seconds) => {
                let skew = cluster.skews[index_of(*node)];
                cluster.clocks[index_of(*node)].set_ahead_us(skew + seconds * 1_000_000);
            }
            Fault::Transfer | Fault::Snapshot(_) | Fault::Remove(_) => {
                // The request is dropped if the queue is full.
                let _ = self.admin_requests.try_send(fault.clone());
                return;
            }
            Fault::Upgrade(node) => {
                kill(sim, cluster, *node);
                cluster.binaries[index_of(*node)].upgrade();
            }
            Fault::Kill(worker) => {
                let worker = &cluster.workers[*worker];
                record_disturbance(worker);
                sim.crash(worker.worker.as_str());
                worker.killed(EPOCH_US + now.as_micros() as i64);
            }
            Fault::CutWorker(worker) => {
                let worker = &cluster.workers[*worker];
                for node in 1..=crate::NODES {
                    sim.partition(worker.worker.as_str(), name(node).as_str());
                }
            }
        }
        let duration = match fault {
            // Longer than the lease, so that the worker must stop its jobs.
            Fault::CutWorker(_) => Duration::from_secs(6),
            _ => self.draw_duration(DURATION_MS),
        };
        self.active.entry(now + duration).or_default().push(fault);
    }

    fn repair(&mut self, sim: &mut Sim<'_>, cluster: &Cluster, fault: &Fault) {
        let message = format!("repair {fault:?}");
        cluster.trace.record_at(
            sim.elapsed(),
            EventKind::Fault,
            "faults",
            message.as_bytes(),
        );
        match fault {
            Fault::Crash(node) | Fault::Upgrade(node) => sim.bounce(name(*node).as_str()),
            Fault::CrashAll => (1..=crate::NODES).for_each(|node| sim.bounce(name(node).as_str())),
            Fault::Cut(node) => links(*node, |one, other| sim.repair(one, other)),
            Fault::Mute(node) => links(*node, |one, other| sim.repair_oneway(one, other)),
            Fault::Deaf(node) | Fault::LostTransfer(node) => {
                links(*node, |one, other| sim.repair_oneway(other, one));
            }
            Fault::Lag(node) => {
                links(*node, |one, other| {
                    sim.set_link_max_message_latency(one, other, crate::LATENCY_MAX);
                });
            }
            Fault::SlowDisk(node) => disk(cluster, *node).set_sync_delay(Duration::ZERO),
            Fault::SlowDisks(_)
            | Fault::HungDisk(_)
            | Fault::Unreachable(_)
            | Fault::JumpAll(_) => set_partial(cluster, fault, false),
            Fault::BadDisk(node) => {
                crash(sim, cluster, *node);
                sim.bounce(name(*node).as_str());
            }
            Fault::Jump(node, _) => {
                cluster.clocks[index_of(*node)].set_ahead_us(cluster.skews[index_of(*node)]);
            }
            Fault::Kill(worker) => sim.bounce(cluster.workers[*worker].worker.as_str()),
            Fault::CutWorker(worker) => {
                for node in 1..=crate::NODES {
                    let worker_id = cluster.workers[*worker].worker.as_str();
                    sim.repair(worker_id, name(node).as_str());
                }
            }
            Fault::LostWrite { lagging } => self.lose_write(sim, cluster, *lagging),
            Fault::Transfer | Fault::Snapshot(_) | Fault::Remove(_) => {}
        }
    }

    fn lose_write(&mut self, sim: &mut Sim<'_>, cluster: &Cluster, lagging: u64) {
        (1..=crate::NODES).for_each(|node| crash(sim, cluster, node));
        links(lagging, |one, other| sim.repair(one, other));
        let after = |steps| (lagging - 1 + steps) % (crate::NODES - 1) + 1;
        let steps = self.random.random_range(1..=2);
        let (faulty, intact) = (after(steps), after(3 - steps));
        disk(cluster, faulty).lose_last_sync();
        for node in [faulty, lagging, crate::NODES] {
            sim.bounce(name(node).as_str());
        }
        let returns_at = sim.elapsed() + self.draw_duration(DURATION_MS);
        let returning = self.active.entry(returns_at).or_default();
        returning.push(Fault::Crash(intact));
        // Only one disk is faulty at a time.
        self.next = returns_at + CATCH_UP_TIME;
    }
}

/// Injects or repairs a fault under which all nodes keep running and responding.
pub(crate) fn set_partial(cluster: &Cluster, fault: &Fault, is_active: bool) {
    match *fault {
        Fault::SlowDisks(delay) => {
            for disk in &cluster.disks {
                disk.set_sync_delay(delay * u32::from(is_active));
            }
        }
        Fault::HungDisk(node) => disk(cluster, node).set_hung(is_active),
        Fault::Unreachable(node) => cluster.peers.set_unreachable(is_active.then_some(node)),
        Fault::JumpAll(seconds) => {
            for (clock, skew) in cluster.clocks.iter().zip(&cluster.skews) {
                clock.set_ahead_us(skew + seconds * 1_000_000 * i64::from(is_active));
            }
        }
        _ => unreachable!("{fault:?} is not partial"),
    }
}

/// The node that a fault keeps from completing any request to or from a peer.
fn isolated_node(fault: &Fault) -> Option<u64> {
    use Fault::{Crash, Cut, Deaf, LostTransfer, Mute, Upgrade};
    match fault {
        Crash(node) | Upgrade(node) | Cut(node) | Mute(node) | Deaf(node) | LostTransfer(node) => {
            Some(*node)
        }
        _ => None,
    }
}

/// Whether two faults must not overlap, because repairing one would repair the other.
fn conflict(one: &Fault, other: &Fault) -> bool {
    use Fault::{
        BadDisk, Crash, CrashAll, Cut, CutWorker, Deaf, HungDisk, Jump, JumpAll, Kill, Lag,
        LostTransfer, Mute, SlowDisk, SlowDisks, Unreachable, Upgrade,
    };
    match (one, other) {
        (
            Crash(_) | CrashAll | BadDisk(_) | Upgrade(_),
            Crash(_) | CrashAll | BadDisk(_) | Upgrade(_),
        )
        | (
            Cut(_) | Mute(_) | Deaf(_) | LostTransfer(_),
            Cut(_) | Mute(_) | Deaf(_) | LostTransfer(_),
        )
        | (Jump(..) | JumpAll(_), Jump(..) | JumpAll(_))
        | (SlowDisks(_), SlowDisk(_) | SlowDisks(_))
        | (SlowDisk(_), SlowDisks(_))
        | (Unreachable(_), Unreachable(_))
        | (Lag(_), Lag(_))
        | (Fault::LostWrite { .. }, _)
        | (Kill(_) | CutWorker(_), Kill(_) | CutWorker(_)) => true,
        (SlowDisk(one), SlowDisk(other)) | (HungDisk(one), HungDisk(other)) => one == other,
        _ => false,
    }
}

pub(crate) fn crash(sim: &mut Sim<'_>, cluster: &Cluster, node: u64) {
    if sim.is_host_running(name(node).as_str()) {
        sim.crash(name(node).as_str());
        disk(cluster, node).crash();
    }
}

/// Ends a node's process. Unlike after a power failure, its host refuses connections.
pub(crate) fn kill(sim: &mut Sim<'_>, cluster: &Cluster, node: u64) {
    crash(sim, cluster, node);
    cluster.peers.refuse(node);
}

fn disk(cluster: &Cluster, node: u64) -> &Disk {
    &cluster.disks[index_of(node)]
}

fn index_of(node: u64) -> usize {
    usize::try_from(node).map_or(0, |node| node - 1)
}

/// The host of a node.
pub(crate) fn name(node: u64) -> String {
    format!("n{node}")
}

/// Calls `act` for the link between `node` and each other node.
pub(crate) fn links(node: u64, act: impl Fn(&str, &str)) {
    for other in (1..=crate::NODES).filter(|other| *other != node) {
        act(&name(node), &name(other));
    }
}

/// Tells the history checker that this worker's executions may overlap with their retries.
fn record_disturbance(worker: &Worker) {
    worker.observer.record(Record::Disturbed(Disturbed {
        worker: worker.worker.clone(),
        incarnation: worker.incarnation(),
        // `Worker::killed` records the ends of its executions.
        killed_us: None,
    }));
}
