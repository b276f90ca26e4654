//! A network namespace for each node, for testing partitions.
//!
//! Each namespace has a veth link to a bridge, and so has the test. A process in a node's namespace
//! can reach that node even when its link is down.

use std::net::{IpAddr, Ipv4Addr, UdpSocket};
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::process::Command;
use std::sync::atomic::{AtomicU8, Ordering};

use crate::cluster::Host;

/// The test's address in the network's subnet.
const OWN_HOST: u8 = 254;
/// A locally administered MAC address that no interface has.
const UNUSED_MAC_ADDRESS: &str = "02:00:00:00:de:ad";

/// A set of connected namespaces, deleted on drop.
#[derive(Debug)]
pub struct Network {
    name: String,
    subnet: [u8; 3],
    nodes: u8,
    _subnet_lock: UnixDatagram,
}

impl Network {
    /// Creates a host for each node, numbered from 1. Needs root and `ip`.
    #[must_use]
    pub fn new(nodes: u8) -> Self {
        static NETWORKS: AtomicU8 = AtomicU8::new(0);
        let count = NETWORKS.fetch_add(1, Ordering::Relaxed);
        let (subnet, lock) = reserve_subnet();
        let network = Self {
            // Also an interface name, which is limited to 15 bytes.
            name: format!("fm{}-{count}", std::process::id()),
            subnet,
            _subnet_lock: lock,
            nodes,
        };
        let bridge = network.bridge();
        ip(&["netns", "add", &bridge]);
        ip(&["-n", &bridge, "link", "add", "bridge", "type", "bridge"]);
        ip(&["-n", &bridge, "link", "set", "bridge", "up"]);
        for node in 1..=nodes {
            let namespace = network.namespace(node);
            ip(&["netns", "add", &namespace]);
            ip(&["-n", &namespace, "link", "set", "lo", "up"]);
            network.connect(&namespace, "eth0", &format!("node{node}"));
            let subnet = network.in_subnet(node);
            ip(&["-n", &namespace, "addr", "add", &subnet, "dev", "eth0"]);
            ip(&["-n", &namespace, "link", "set", "eth0", "up"]);
        }
        network.connect_test();
        network
    }

    /// The host of a node.
    #[must_use]
    pub fn host(&self, node: u8) -> Host {
        let [a, b, c] = self.subnet;
        Host {
            address: IpAddr::V4(Ipv4Addr::new(a, b, c, node)),
            namespace: Some(self.namespace(node)),
            environment: Vec::new(),
        }
    }

    /// All hosts, in node order.
    #[must_use]
    pub fn hosts(&self) -> Vec<Host> {
        (1..=self.nodes).map(|node| self.host(node)).collect()
    }

    /// Takes the node's link down.
    pub fn cut(&self, node: u8) {
        let end = format!("node{node}");
        ip(&["-n", &self.bridge(), "link", "set", &end, "down"]);
    }

    /// Brings the node's link up.
    pub fn heal(&self, node: u8) {
        let end = format!("node{node}");
        ip(&["-n", &self.bridge(), "link", "set", &end, "up"]);
    }

    /// Drops the packets from one node to another, by giving the sender a wrong MAC address for it.
    pub fn cut_one_way(&self, from: u8, to: u8) {
        let to = self.host(to).address.to_string();
        ip(&[
            "-n",
            &self.namespace(from),
            "neigh",
            "replace",
            &to,
            "lladdr",
            UNUSED_MAC_ADDRESS,
            "dev",
            "eth0",
            "nud",
            "permanent",
        ]);
    }

    /// Undoes [`Network::cut_one_way`].
    pub fn heal_one_way(&self, from: u8, to: u8) {
        let to = self.host(to).address.to_string();
        let from = self.namespace(from);
        ip(&["-n", &from, "neigh", "delete", &to, "dev", "eth0"]);
    }

    /// Drops what a node sends from these TCP ports, or stops doing so. Connections to them then
    /// hang, while the node's own still work.
    pub(crate) fn silence_ports(&self, node: u8, ports: &[u16], is_silent: bool) {
        let (namespace, verb) = (
            self.namespace(node),
            if is_silent { "add" } else { "delete" },
        );
        for port in ports {
            let rule = format!("-n {namespace} rule {verb} ipproto tcp sport {port} blackhole");
            ip(&Vec::from_iter(rule.split(' ')));
        }
    }

    fn bridge(&self) -> String {
        format!("{}-bridge", self.name)
    }

    fn namespace(&self, node: u8) -> String {
        format!("{}-node{node}", self.name)
    }

    fn in_subnet(&self, host: u8) -> String {
        let [a, b, c] = self.subnet;
        format!("{a}.{b}.{c}.{host}/24")
    }

    /// Connects a namespace to the bridge.
    fn connect(&self, namespace: &str, end: &str, bridge_end: &str) {
        let bridge = self.bridge();
        ip(&[
            "link", "add", end, "netns", namespace, "type", "veth", "peer", "name", bridge_end,
            "netns", &bridge,
        ]);
        self.join(bridge_end);
    }

    /// Connects the test's own namespace to the bridge.
    fn connect_test(&self) {
        let bridge = self.bridge();
        ip(&[
            "link", "add", &self.name, "type", "veth", "peer", "name", "test", "netns", &bridge,
        ]);
        self.join("test");
        let subnet = self.in_subnet(OWN_HOST);
        ip(&["addr", "add", &subnet, "dev", &self.name]);
        ip(&["link", "set", &self.name, "up"]);
    }

    fn join(&self, bridge_end: &str) {
        let bridge = self.bridge();
        ip(&[
            "-n", &bridge, "link", "set", bridge_end, "master", "bridge", "up",
        ]);
    }
}

impl Drop for Network {
    /// Ignores errors, because the setup may have failed halfway.
    fn drop(&mut self) {
        let _ = run(&["link", "delete", &self.name]);
        for node in 1..=self.nodes {
            let _ = run(&["netns", "delete", &self.namespace(node)]);
        }
        let _ = run(&["netns", "delete", &self.bridge()]);
    }
}

/// Reserves a /24 in 198.18.0.0/15, the range for network tests. The lock is an abstract socket
/// name, which works across processes and is released when its owner dies.
fn reserve_subnet() -> ([u8; 3], UnixDatagram) {
    let free = (0..512).find_map(|offset| {
        let [_, _, high, low] = (std::process::id() + offset).to_be_bytes();
        let second = 18 + (high & 1);
        let name = SocketAddr::from_abstract_name(format!("fermata-test-198.{second}.{low}"));
        let lock = UnixDatagram::bind_addr(&name.ok()?).ok()?;
        // A killed test leaves its interface behind.
        let is_assigned = UdpSocket::bind((Ipv4Addr::new(198, second, low, OWN_HOST), 0)).is_ok();
        (!is_assigned).then_some(([198, second, low], lock))
    });
    free.expect("no free subnet in 198.18.0.0/15")
}

fn ip(arguments: &[&str]) {
    if let Err(what) = run(arguments) {
        panic!(
            "ip {}: {what}\nThis test needs root and `ip` (Debian: iproute2).",
            arguments.join(" ")
        );
    }
}

fn run(arguments: &[&str]) -> Result<(), String> {
    let output = Command::new("ip").args(arguments).output();
    match output {
        Ok(output) if output.status.success() => Ok(()),
        Ok(output) => Err(String::from_utf8_lossy(&output.stderr).trim().to_owned()),
        Err(error) => Err(error.to_string()),
    }
}
