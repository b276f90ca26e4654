//! A cluster with latency between its nodes, for benchmarks.

use std::time::Duration;

use super::proxy::{Delays, Proxy};
use crate::cluster::{Cluster, ClusterOptions};
use crate::ports::free_addresses;

/// The proxies in front of a cluster's peer ports. Dropping this disconnects the nodes.
pub struct DelayedPeers {
    _proxies: Vec<Proxy>,
}

impl DelayedPeers {
    /// Starts a cluster whose peer round trip is `round_trip`, plus up to a fifth of jitter.
    pub async fn start(options: ClusterOptions, round_trip: Duration) -> (Cluster, Self) {
        let delays = Delays {
            round_trip,
            ..Delays::default()
        };
        let mut cluster = Cluster::stopped(options);
        let mut proxies = Vec::new();
        for (id, pair) in (1..).zip(free_addresses(2 * cluster.nodes().len()).chunks(2)) {
            let proxy = Proxy::start(pair[0], pair[1], delays, id).await;
            cluster.set_peer_address(id, proxy.target, proxy.address);
            proxies.push(proxy);
        }
        cluster.bootstrap().await;
        (cluster, Self { _proxies: proxies })
    }
}
