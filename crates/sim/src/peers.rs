//! The network between nodes: addresses that change, slow or refused connects, and resets.

use crate::faults::name;
use crate::network::Network;
use fermata_replica::environment::{Accept, Later, Stream, Transport};
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::io;
use tokio::task::AbortHandle;

const FIRST_PORT: u16 = 7401;
const RELAY_BUFFER_BYTES: usize = 64 << 10;

/// Shared by all nodes of a run.
#[derive(Clone, Debug, Default)]
pub(crate) struct Peers(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    address_changes: u16,
    connect_delay: Option<Duration>,
    old_addresses_hang: bool,
    connections: Vec<Connection>,
    /// Hosts that are up while their node is not running.
    refusing: BTreeSet<String>,
    /// A host that can connect to others, while connects to it hang.
    unreachable: Option<String>,
}

#[derive(Debug)]
struct Connection {
    hosts: [String; 2],
    relay: AbortHandle,
}

impl Peers {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn port(&self) -> u16 {
        FIRST_PORT + self.lock().address_changes
    }

    pub(crate) fn address(&self, node: u64) -> String {
        format!("{}:{}", name(node), self.port())
    }

    pub(crate) fn addresses_changed(&self) -> bool {
        self.lock().address_changes > 0
    }

    /// Gives every node a new address from its next start. Connects to an old one hang or are refused.
    pub(crate) fn change_addresses(&self, old_addresses_hang: bool) {
        let mut state = self.lock();
        state.address_changes += 1;
        state.old_addresses_hang = old_addresses_hang;
    }

    /// Delays the connects of nodes that start from now on, and lets [`Peers::reset`] close them.
    pub(crate) fn set_connect_delay(&self, delay: Duration) {
        self.lock().connect_delay = Some(delay);
    }

    /// Closes every connection to or from a node.
    pub(crate) fn reset(&self, node: u64) {
        for connection in &self.lock().connections {
            if connection.hosts.contains(&name(node)) {
                connection.relay.abort();
            }
        }
    }

    /// Lets new connections to a node hang.
    pub(crate) fn set_unreachable(&self, node: Option<u64>) {
        self.lock().unreachable = node.map(name);
    }

    /// Refuses connects to a node until its next start. Those to a crashed host would hang.
    pub(crate) fn refuse(&self, node: u64) {
        self.lock().refusing.insert(name(node));
    }

    /// The transport of a node that is starting.
    pub(crate) fn transport(&self, network: Network) -> Arc<dyn Transport> {
        let mut state = self.lock();
        state.refusing.remove(&network.host);
        Arc::new(PeerTransport {
            network,
            peers: self.clone(),
            connect_delay: state.connect_delay,
        })
    }

    /// Copies a stream through a task, so that aborting the task closes both ends.
    fn relay(&self, hosts: [String; 2], stream: Stream) -> Stream {
        let (near, mut far) = io::duplex(RELAY_BUFFER_BYTES);
        let mut socket = io::join(stream.read, stream.write);
        let task = tokio::spawn(async move { io::copy_bidirectional(&mut far, &mut socket).await });
        let relay = task.abort_handle();
        let connections = &mut self.lock().connections;
        connections.retain(|connection| !connection.relay.is_finished());
        connections.push(Connection { hosts, relay });
        let (read, write) = io::split(near);
        Stream {
            read: Box::new(read),
            write: Box::new(write),
        }
    }
}

#[derive(Debug)]
struct PeerTransport {
    network: Network,
    peers: Peers,
    connect_delay: Option<Duration>,
}

impl Transport for PeerTransport {
    fn connect<'a>(&'a self, address: &'a str) -> Later<'a, Stream> {
        Box::pin(async move {
            let (host, port) = address.split_once(':').ok_or(io::ErrorKind::InvalidInput)?;
            if self.peers.lock().refusing.contains(host) {
                return Err(io::ErrorKind::ConnectionRefused.into());
            }
            if self.peers.lock().unreachable.as_deref() == Some(host) {
                return std::future::pending().await;
            }
            let Some(connect_delay) = self.connect_delay else {
                return self.network.connect(address).await;
            };
            let is_old = port.parse() != Ok(self.peers.port());
            if is_old && self.peers.lock().old_addresses_hang {
                return std::future::pending().await;
            }
            tokio::time::sleep(connect_delay).await;
            let stream = self.network.connect(address).await?;
            let hosts = [self.network.host.clone(), host.to_owned()];
            Ok(self.peers.relay(hosts, stream))
        })
    }

    fn listen(&self, address: SocketAddr) -> Later<'_, Box<dyn Accept>> {
        self.network.listen(address)
    }
}
