//! Every node probes every peer, to find those that respond but cannot do their work (S140).
//!
//! A probe opens a new connection, because an old one says nothing about whether others can connect.
//! The peer reports its disk, its clocks and the nodes that its own probes fail to reach.
//!
//! Health, and a leader's decision to transfer leadership, both come from these probes.

use super::{hazards, upgrade};
use crate::core::Core;
use crate::format::raft::{Node, NodeId};
use crate::format::wire::{Answer, Purpose, Request, Vitals};
use crate::peer::connection::PeerError;
use crate::peer::elections::is_quorum;
use crate::platform::time::{from_us, to_us};
use crate::store::sync_tracker::STALL_TIME;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// Halves the age of a report without doubling the handshakes.
const REQUESTS_PER_PROBE: u32 = 2;

/// Runs until it is dropped.
pub(crate) async fn probe_peers(core: Arc<Core>) {
    let mut probes = tokio::task::JoinSet::new();
    loop {
        let members = core.members();
        let is_member = |node: &NodeId| members.membership().get_node(node).is_some();
        core.probes().retain(|node, _| is_member(node));
        for (&node, at) in members.nodes().filter(|(node, _)| **node != core.node) {
            let addresses = begin_probe(&core, node, at);
            let (core, at) = (Arc::clone(&core), at.clone());
            probes.spawn(async move {
                let limit = core.timers.connect_timeout() + PROBE_INTERVAL * 2;
                // A failure shows as an unanswered probe.
                let probed = timeout(limit, probe(&core, node, &addresses));
                let _ = tokio::join!(probed, ask_on_old_connection(&core, node, &at));
            });
        }
        update_slowest_peer(&core);
        sleep(PROBE_INTERVAL).await;
        while probes.try_join_next().is_some() {}
    }
}

/// Counts a probe, and returns the addresses that Raft would try. Those include the new address of a
/// peer that has moved, before a leader records it.
fn begin_probe(core: &Core, node: NodeId, at: &Node) -> Vec<String> {
    let addresses = core.network.addresses.with_fallback(node, &at.peer);
    let mut probes = core.probes();
    let probe = probes.entry(node).or_default();
    if !probe.has_tried(&addresses) {
        probe.unanswered = 0;
    }
    probe.unanswered += 1;
    probe.addresses.clone_from(&addresses);
    addresses
}

async fn probe(core: &Core, node: NodeId, addresses: &[String]) -> Result<(), PeerError> {
    let mut connection = core
        .dialer
        .open_any(addresses, node, Purpose::Votes)
        .await?;
    core.probes().entry(node).or_default().unanswered = 0;
    // The peer may run an old release, which closes the connection on a request that it does not know.
    if !upgrade::is_served(core) {
        return Ok(());
    }
    let demand = core.state.disk_demand();
    if let Answer::Hazards(reported) = connection.ask(&Request::Hazards, &[]).await? {
        hazards::record(core, node, reported, demand);
    }
    for request in 0..REQUESTS_PER_PROBE {
        if request > 0 {
            let pause = PROBE_INTERVAL / REQUESTS_PER_PROBE;
            core.network.wakeups.sleep_at_most(pause).await;
        }
        let sent = Instant::now();
        record(
            core,
            node,
            sent,
            connection.ask(&Request::Vitals, &[]).await?,
        );
    }
    Ok(())
}

/// A firewall may block only new connections. A response on an old one shows that the peer is running.
async fn ask_on_old_connection(core: &Core, node: NodeId, at: &Node) {
    let sent = Instant::now();
    let is_failing = core.probes().get(&node).is_some_and(|it| it.unanswered > 1);
    if is_failing
        && core.network.presence.is_connected(node)
        && upgrade::is_served(core)
        && let Ok(answer) = core.network.vitals(node, at).await
    {
        record(core, node, sent, answer);
    }
}

fn record(core: &Core, node: NodeId, sent: Instant, answer: Answer) {
    // A late response has outdated clocks.
    if let Answer::Vitals(vitals) = answer
        && sent.elapsed() <= core.timers.request_timeout()
    {
        let sampled_us = core.time.monotonic_us() - to_us(sent.elapsed()) / 2;
        core.record_clock(node, vitals.wall_us, sampled_us);
        if let Some(time) = vitals.cluster_time {
            core.record_cluster_time(node, time);
        }
        core.probes().entry(node).or_default().vitals = Some((Instant::now(), vitals));
        update_slowest_peer(core);
    }
}

/// For how long probes must fail. It also bounds the age of a report.
fn probe_timeout(core: &Core) -> Duration {
    core.timers.connect_timeout().max(PROBE_INTERVAL * 2)
}

fn update_slowest_peer(core: &Core) {
    let vitals = ClusterVitals::of(core);
    let peers = vitals
        .voters()
        .filter(|(node, _)| *node != core.node && !vitals.is_stalled(*node));
    let slowest_us = peers.map(|(_, it)| it.sync_us).max();
    core.network
        .disks
        .set_slowest_peer(from_us(slowest_us.unwrap_or(0)));
}

/// What this node reports.
pub(crate) fn own(core: &Core) -> Vitals {
    let (disk, limit) = (&core.network.disks.own, probe_timeout(core));
    // Counting probes instead of time keeps a pause of this node from looking like a peer's fault.
    let unreachable = Vec::from_iter(core.probes().iter().filter_map(|(node, probe)| {
        let is_failing = PROBE_INTERVAL * probe.unanswered > limit;
        (is_failing && probe.has_tried(&core.network.addresses.of(*node))).then_some(*node)
    }));
    Vitals {
        uptime_us: core.time.monotonic_us(),
        wall_us: core.time.wall_us(),
        cluster_time: core.cluster_time(),
        data_dir: core.data_dir.clone(),
        sync_us: to_us(disk.sync_time()),
        disk_wait_us: to_us(disk.waiting()),
        unreachable,
    }
}

/// The vitals of this node, and of the peers that reported recently.
pub(crate) struct ClusterVitals<'a> {
    core: &'a Core,
    pub(crate) nodes: BTreeMap<NodeId, Vitals>,
}

impl<'a> ClusterVitals<'a> {
    pub(crate) fn of(core: &'a Core) -> Self {
        let mut nodes = BTreeMap::from([(core.node, own(core))]);
        nodes.extend(core.probes().iter().filter_map(|(node, probe)| {
            let (at, vitals) = probe.vitals.as_ref()?;
            (at.elapsed() < probe_timeout(core)).then(|| (*node, vitals.clone()))
        }));
        Self { core, nodes }
    }

    pub(crate) fn voters(&self) -> impl Iterator<Item = (NodeId, &Vitals)> {
        let voters = Vec::from_iter(self.core.members().voter_ids());
        voters
            .into_iter()
            .filter_map(|node| Some((node, self.nodes.get(&node)?)))
    }

    pub(crate) fn is_stalled(&self, node: NodeId) -> bool {
        self.nodes
            .get(&node)
            .is_some_and(|it| from_us(it.disk_wait_us) >= STALL_TIME)
    }

    /// Whether `from` fails to connect to `to`, although both are running.
    pub(crate) fn cannot_connect(&self, from: NodeId, to: NodeId) -> bool {
        // A report about a node that has just started may describe its downtime.
        let settled = probe_timeout(self.core) + PROBE_INTERVAL;
        self.nodes
            .get(&from)
            .is_some_and(|it| it.unreachable.contains(&to))
            && self
                .nodes
                .get(&to)
                .is_some_and(|it| from_us(it.uptime_us) > settled)
    }

    /// Whether `node` is known to be in a quorum that has working disks and connects with it both ways.
    pub(crate) fn can_lead(&self, node: NodeId) -> bool {
        let supports = |other: &NodeId| {
            !self.is_stalled(*other)
                && !self.cannot_connect(*other, node)
                && !self.cannot_connect(node, *other)
        };
        let supporters = self.nodes.keys().copied().filter(supports).collect();
        is_quorum(self.core.members().membership(), &supporters) && supporters.contains(&node)
    }
}
