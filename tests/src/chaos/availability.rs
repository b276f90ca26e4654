//! Scenarios that check availability as well as safety: a healthy, reachable leader keeps its term,
//! and every node serves linearizable reads.
//!
//! Peer traffic passes through a [`Proxy`] in front of each node. A starved process looks like a
//! failed one, so these scenarios need an otherwise idle machine.

use std::fmt;
use std::time::{Duration, Instant};

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::proxy::{Delays, Proxy};
use super::testbed::{NODES, Testbed};
use super::{ChaosOptions, ChaosReport};
use crate::{Cluster, ClusterOptions, DEADLINE, free_addresses, wait_for};

const CONNECT_DELAY: Duration = Duration::from_millis(500);
/// Long enough for a request that a follower forwards over a new connection.
const TIMEOUT_S: u64 = 4;
const READ_PATH: &str = "/v1/settings";

/// A network condition under which the cluster must stay available.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum NetworkScenario {
    /// The `standard` profile at a 50 ms round trip.
    SlowNetwork,
    /// The `wan` profile at a 200 ms round trip.
    Wan,
    /// All nodes restart at new peer addresses.
    NewAddresses,
}

impl NetworkScenario {
    /// Every scenario.
    pub const ALL: &[Self] = &[Self::SlowNetwork, Self::Wan, Self::NewAddresses];

    /// The name of its script in `scripts/chaos`.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::SlowNetwork => "slow-network",
            Self::Wan => "wan",
            Self::NewAddresses => "new-addresses",
        }
    }

    /// Looks a scenario up by name.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|it| it.name() == name)
    }

    fn delays(self) -> Delays {
        let round_trip = match self {
            Self::SlowNetwork => Duration::from_millis(50),
            Self::Wan => Duration::from_millis(200),
            Self::NewAddresses => return Delays::default(),
        };
        Delays {
            round_trip,
            connect: CONNECT_DELAY,
        }
    }

    fn profile(self) -> &'static str {
        if self == Self::Wan { "wan" } else { "standard" }
    }

    /// How long to watch after a fault: longer than a failover takes in this profile.
    fn window(self) -> Duration {
        Duration::from_secs(if self == Self::Wan { 6 } else { 2 })
    }

    /// Runs the scenario under load and checks the history.
    ///
    /// # Panics
    /// The cluster is unavailable or holds an unnecessary election.
    pub async fn run(self, options: ChaosOptions) -> ChaosReport<Self> {
        let mut run = Run::start(self, options.seed).await;
        run.expect_available("startup", &[]).await;
        let start = Instant::now();
        let mut rounds = 0;
        while rounds < options.rounds_min || start.elapsed() < options.duration {
            match self {
                Self::SlowNetwork | Self::Wan => run.reconnect().await,
                Self::NewAddresses => run.change_addresses().await,
            }
            rounds += 1;
        }
        run.testbed.finish(self).await
    }

    async fn start_proxies(self, random: &mut StdRng) -> Vec<Proxy> {
        let mut proxies = Vec::new();
        for pair in free_addresses(2 * usize::from(NODES)).chunks(2) {
            proxies.push(Proxy::start(pair[0], pair[1], self.delays(), random.random()).await);
        }
        proxies
    }
}

impl fmt::Display for NetworkScenario {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.name())
    }
}

struct Run {
    scenario: NetworkScenario,
    testbed: Testbed,
    /// Ordered by node id.
    proxies: Vec<Proxy>,
    leader: u64,
    term: u64,
}

impl Run {
    async fn start(scenario: NetworkScenario, seed: u64) -> Self {
        let proxies = scenario
            .start_proxies(&mut StdRng::seed_from_u64(seed))
            .await;
        let mut cluster = Cluster::stopped(ClusterOptions {
            flags: vec!["--profile".to_owned(), scenario.profile().to_owned()],
            ..ClusterOptions::default()
        });
        assign_addresses(&mut cluster, &proxies);
        cluster.bootstrap().await;
        let (leader, term) = wait_for_cluster(&cluster, &proxies).await;
        let testbed = Testbed::start(cluster, TIMEOUT_S, None, seed).await;
        Self {
            scenario,
            testbed,
            proxies,
            leader,
            term,
        }
    }

    async fn reconnect(&mut self) {
        let followers = self.testbed.others(self.leader);
        let follower = followers[self.testbed.random.random_range(0..followers.len())];

        self.proxies[follower as usize - 1].reset();
        self.check("connections to a follower were reset", &[follower])
            .await;

        self.proxies.iter().for_each(Proxy::reset);
        let all: Vec<u64> = node_ids().collect();
        self.check("all peer connections were reset", &all).await;

        self.testbed.cluster.kill(follower).await;
        self.testbed.cluster.start_node(follower).await;
        self.check("a follower was restarted", &[follower]).await;
    }

    async fn change_addresses(&mut self) {
        self.proxies = self.scenario.start_proxies(&mut self.testbed.random).await;
        self.restart_all().await;
        self.check("all nodes moved to new addresses", &[]).await;

        self.proxies.rotate_left(1);
        self.restart_all().await;
        self.check("the nodes swapped addresses", &[]).await;
    }

    async fn restart_all(&mut self) {
        let cluster = &mut self.testbed.cluster;
        for node in node_ids() {
            cluster.kill(node).await;
        }
        assign_addresses(cluster, &self.proxies);
        let peers = addresses(&self.proxies).join(",");
        for node in node_ids() {
            let mut command = cluster.command_of(node);
            command.args(["--join", &peers]);
            cluster.start_node_with(node, command).await;
        }
        (self.leader, self.term) = wait_for_cluster(cluster, &self.proxies).await;
    }

    async fn check(&mut self, fault: &str, reconnecting: &[u64]) {
        self.testbed.count_fault(fault);
        self.expect_available(fault, reconnecting).await;
        self.testbed.wait_for_progress().await;
    }

    /// Reads from every node without retries. A read may fail only on a node that lost its
    /// connections, and only if it was sent in the first half of the window.
    async fn expect_available(&self, fault: &str, reconnecting: &[u64]) {
        let cluster = &self.testbed.cluster;
        let (start, window) = (Instant::now(), self.scenario.window());
        let read_from = async |node| {
            while start.elapsed() < window {
                let may_fail = reconnecting.contains(&node) && start.elapsed() < window / 2;
                let response = cluster.api(node).get(READ_PATH).await;
                assert!(
                    response.status.is_success() || may_fail,
                    "read failed on node {node}, {:?} after {fault}: {}",
                    start.elapsed(),
                    response.json
                );
            }
        };
        tokio::join!(read_from(1), read_from(2), read_from(3));
        for node in node_ids() {
            let view = cluster.view(node).await.expect("cluster status");
            assert_eq!(
                (view.leader, view.term),
                (Some(self.leader), self.term),
                "unnecessary election after {fault}: leader and term on node {node}"
            );
        }
    }
}

fn node_ids() -> impl Iterator<Item = u64> {
    1..=u64::from(NODES)
}

fn addresses(proxies: &[Proxy]) -> Vec<String> {
    proxies.iter().map(|it| it.address.to_string()).collect()
}

fn assign_addresses(cluster: &mut Cluster, proxies: &[Proxy]) {
    for (node, proxy) in node_ids().zip(proxies) {
        cluster.set_peer_address(node, proxy.target, proxy.address);
    }
}

/// Waits until every node lists the current addresses. Returns the leader and its term.
async fn wait_for_cluster(cluster: &Cluster, proxies: &[Proxy]) -> (u64, u64) {
    let expected = addresses(proxies);
    for node in node_ids() {
        let condition = format!("node {node} lists the voters {expected:?}");
        wait_for(&condition, DEADLINE, async || {
            let view = cluster.view(node).await?;
            let voters = view.nodes.iter().filter(|it| it.voter);
            voters
                .map(|it| &it.peer_address)
                .eq(&expected)
                .then_some(())
        })
        .await;
    }
    let leader = cluster.leader().await;
    let view = cluster.view(leader).await.expect("cluster status");
    (leader, view.term)
}
