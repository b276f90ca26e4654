//! Ports for processes that cannot pick their own.

use std::net::{SocketAddr, TcpListener};

use crate::cluster::Host;

/// Free ports on a unique loopback address, so that nothing else takes them.
#[must_use]
pub fn free_addresses(count: usize) -> Vec<SocketAddr> {
    let own = SocketAddr::new(Host::loopback().address, 0);
    let listeners: Vec<TcpListener> = (0..count)
        .map(|_| TcpListener::bind(own).expect("a free port"))
        .collect();
    let addresses = listeners.iter().map(TcpListener::local_addr);
    addresses
        .map(|address| address.expect("an address"))
        .collect()
}
