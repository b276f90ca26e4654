//! Early elections after the leader's process has exited.

use crate::cluster::harness::{Cluster, eventually, is_leader, propose, submit};
use fermata_replica::environment::{Accept, Environment, Later, Stream, Transport};
use fermata_replica::format::wire::{FRAME_HEADER_BYTES, Header, Hello, Purpose, Request};
use fermata_replica::{NodeId, Timers};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::task::AbortHandle;

/// The longest allowed. With the leader lease, no election times out within 18 seconds.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(10);
const EARLY_ELECTION_DEADLINE: Duration = Duration::from_secs(15);
const RELAY_BUFFER_BYTES: usize = 64 << 10;

/// The connecting node and its target.
type Link = (NodeId, NodeId);

#[derive(Debug, Default)]
struct State {
    nodes: BTreeMap<String, NodeId>,
    refused: BTreeSet<Link>,
    /// Links that lose log entries but still carry heartbeats.
    lagging: BTreeSet<Link>,
    relays: Vec<(NodeId, String, AbortHandle)>,
    pre_votes: BTreeMap<Link, u32>,
    heartbeats: BTreeMap<Link, u32>,
}

/// Observes and blocks the links between nodes.
#[derive(Clone, Debug, Default)]
struct Firewall(Arc<Mutex<State>>);

impl Firewall {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("no panic")
    }

    /// Closes and refuses connections in both directions.
    fn reject(&self, one: NodeId, other: NodeId) {
        let mut state = self.lock();
        state.refused.extend([(one, other), (other, one)]);
        for (from, address, relay) in &state.relays {
            if state.refused.contains(&(*from, state.nodes[address])) {
                relay.abort();
            }
        }
    }

    /// A connection carries one request at a time, so the second proves that the first was handled.
    async fn wait_for_heartbeat(&self, link: Link) {
        self.lock().heartbeats.remove(&link);
        let handled = || self.lock().heartbeats.get(&link) >= Some(&2);
        eventually("a heartbeat is handled", handled).await;
    }

    async fn relay_requests(
        &self,
        mut read: impl AsyncRead + Unpin,
        mut write: impl AsyncWrite + Unpin,
    ) -> io::Result<()> {
        let (hello, frame) = read_frame::<Hello>(&mut read).await?;
        write.write_all(&frame).await?;
        let link = (hello.from, hello.to.unwrap_or_default());
        loop {
            let (request, frame) = read_frame::<Request>(&mut read).await?;
            match (hello.purpose, request) {
                (Purpose::Appends, _) if self.lock().lagging.contains(&link) => continue,
                (Purpose::Heartbeats, _) => *self.lock().heartbeats.entry(link).or_default() += 1,
                (_, Request::PreVote(_)) => *self.lock().pre_votes.entry(link).or_default() += 1,
                _ => {}
            }
            write.write_all(&frame).await?;
        }
    }
}

/// Returns the next message and its bytes.
async fn read_frame<T: serde::de::DeserializeOwned>(
    read: &mut (impl AsyncRead + Unpin),
) -> io::Result<(T, Vec<u8>)> {
    let mut bytes = [0; FRAME_HEADER_BYTES];
    read.read_exact(&mut bytes).await?;
    let (header, sum) = Header::parse(&bytes, u32::MAX).expect("a valid header");
    let mut body = vec![0; (header.head_bytes + header.tail_bytes) as usize];
    read.read_exact(&mut body).await?;
    let (head, tail) = body.split_at(header.head_bytes as usize);
    let message = header.decode(sum, head, tail).expect("a valid message");
    Ok((message, [&bytes[..], &body[..]].concat()))
}

#[derive(Debug)]
struct Filtered {
    node: NodeId,
    firewall: Firewall,
    tcp: Arc<dyn Transport>,
}

impl Transport for Filtered {
    fn connect<'a>(&'a self, address: &'a str) -> Later<'a, Stream> {
        Box::pin(async move {
            let Stream { mut read, write } = self.tcp.connect(address).await?;
            let mut state = self.firewall.lock();
            let target = state.nodes.get(address);
            if target.is_some_and(|&to| state.refused.contains(&(self.node, to))) {
                return Err(io::ErrorKind::ConnectionRefused.into());
            }
            let (near, far) = tokio::io::duplex(RELAY_BUFFER_BYTES);
            let (requests, mut responses) = tokio::io::split(far);
            let firewall = self.firewall.clone();
            let relay = tokio::spawn(async move {
                tokio::select! {
                    _ = firewall.relay_requests(requests, write) => {}
                    _ = tokio::io::copy(&mut read, &mut responses) => {}
                }
            });
            let relay = (self.node, address.to_owned(), relay.abort_handle());
            state.relays.push(relay);
            let (read, write) = tokio::io::split(near);
            Ok(Stream {
                read: Box::new(read),
                write: Box::new(write),
            })
        })
    }

    fn listen(&self, address: SocketAddr) -> Later<'_, Box<dyn Accept>> {
        self.tcp.listen(address)
    }
}

/// A cluster that node 1 leads.
async fn start(size: u64) -> (Cluster, Firewall) {
    let (mut cluster, firewall) = (Cluster::empty(), Firewall::default());
    let fast = Timers::FAST;
    let timers = Timers::new(fast.heartbeat(), ELECTION_TIMEOUT, fast.connect_timeout());
    cluster.timers = timers.expect("valid timers");
    for node in 1..=size {
        let transport = Filtered {
            node,
            firewall: firewall.clone(),
            tcp: Environment::machine().transport,
        };
        cluster.transports.insert(node, Arc::new(transport));
    }
    cluster.grow(size).await;
    cluster.wait_for_same_state().await;
    for (&node, replica) in &cluster.running {
        let address = replica.peer_address().to_string();
        firewall.lock().nodes.insert(address, node);
    }
    for node in 2..=size {
        firewall.wait_for_heartbeat((1, node)).await;
    }
    (cluster, firewall)
}

async fn kill_leader_and_submit(cluster: &mut Cluster) {
    let failover = async {
        cluster.kill(1).await;
        propose(cluster, &submit("after")).await;
    };
    tokio::time::timeout(EARLY_ELECTION_DEADLINE, failover)
        .await
        .expect("a leader is elected before the election timeout");
}

/// Cuts `follower` off from node 1, and checks that its pre-votes to `voter` change no term.
async fn expect_no_election(cluster: &Cluster, firewall: &Firewall, follower: u64, voter: u64) {
    let term = cluster.running[&1].status().term;
    firewall.reject(1, follower);
    let denied = || firewall.lock().pre_votes.get(&(follower, voter)) >= Some(&3);
    eventually("the follower repeats its pre-vote", denied).await;
    for replica in cluster.running.values() {
        assert_eq!(replica.status().term, term);
    }
    assert!(is_leader(&cluster.running[&1]));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_leader_is_replaced_before_the_election_timeout() {
    let (mut cluster, _) = start(3).await;
    kill_leader_and_submit(&mut cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_with_a_longer_log_wins_over_the_first_candidate() {
    let (mut cluster, firewall) = start(3).await;
    firewall.lock().lagging.insert((1, 3));
    propose(&cluster, &submit("before")).await;
    kill_leader_and_submit(&mut cluster).await;
    assert!(is_leader(&cluster.running[&2]));
}

#[tokio::test(flavor = "multi_thread")]
async fn one_refused_follower_causes_no_election() {
    let (cluster, firewall) = start(3).await;
    expect_no_election(&cluster, &firewall, 3, 2).await;
    propose(&cluster, &submit("after")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_that_was_refused_earlier_supports_its_leader_again() {
    let (cluster, firewall) = start(3).await;
    expect_no_election(&cluster, &firewall, 2, 3).await;
    firewall.lock().refused.clear();
    firewall.wait_for_heartbeat((1, 2)).await;
    // With equal logs, only the lease makes node 2 deny the pre-vote.
    cluster.wait_for_same_state().await;
    expect_no_election(&cluster, &firewall, 3, 2).await;
}
