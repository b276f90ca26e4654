//! etcd over gRPC, with timers as close to the `fast` profile as it allows.

use std::net::SocketAddr;

use fermata_bench::{Etcd, EtcdClient};

use super::contender::{Backoff, Contender, PAYLOAD_BYTES, Submitter};
use super::switching::{Endpoint, Switching};

/// The heartbeat matches the `fast` profile. etcd needs five heartbeats per election timeout, and
/// campaigns after one to two timeouts.
const FLAGS: &[&str] = &[
    "--heartbeat-interval=50",
    "--election-timeout=250",
    "--pre-vote",
];

/// Starts etcd. Prints a note and returns `None` if it is not installed.
pub(crate) async fn start() -> Option<Etcd> {
    Etcd::start(FLAGS).await
}

impl Contender for Etcd {
    type Submitter = Switching<EtcdClient>;

    const NAME: &str = "etcd";

    fn submitter(&self) -> Self::Submitter {
        Switching::new(self.addresses().to_vec())
    }

    async fn wait_until_caught_up(&mut self) -> u64 {
        Etcd::wait_until_caught_up(self).await as u64
    }

    async fn kill(&mut self, member: u64) {
        Etcd::kill(self, member as usize).await;
    }

    async fn start(&mut self, member: u64) {
        self.start_member(member as usize);
    }
}

impl Endpoint for EtcdClient {
    async fn connect(address: SocketAddr) -> Option<Self> {
        EtcdClient::connect(address).await.ok()
    }

    async fn write(&mut self) -> bool {
        let status = self.put(b"launch", &[b'x'; PAYLOAD_BYTES]).await;
        matches!(status, Ok(Ok(())))
    }
}

impl Submitter for Switching<EtcdClient> {
    async fn submit_job(&mut self) {
        let mut backoff = Backoff::new();
        while !self.attempt().await {
            backoff.wait().await;
        }
    }
}
