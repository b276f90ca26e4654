//! etcd over gRPC, with timers as close to the `fast` profile as it allows.

use std::error::Error;
use std::net::SocketAddr;
use std::time::Duration;

use fermata_e2e::{Etcd, EtcdClient};
use tokio::time::timeout;

use super::contender::{Backoff, Contender, Launcher, PAYLOAD_BYTES};

/// The heartbeat matches the `fast` profile. etcd needs five heartbeats per election timeout, and
/// campaigns after one to two timeouts. The profile campaigns after 450 to 500 ms.
const FLAGS: &[&str] = &[
    "--heartbeat-interval=50",
    "--election-timeout=250",
    "--pre-vote",
];
/// A request that was forwarded to a dead leader takes seven seconds to fail, which would hide the
/// election time.
const RESPONSE_TIMEOUT: Duration = Duration::from_millis(100);

/// Starts etcd. Prints a note and returns `None` if it is not installed.
pub(crate) async fn start() -> Option<Etcd> {
    Etcd::start(FLAGS).await
}

impl Contender for Etcd {
    type Launcher = EtcdLauncher;

    const NAME: &str = "etcd";

    fn launcher(&self) -> EtcdLauncher {
        EtcdLauncher {
            target: rand::random_range(0..self.addresses().len()),
            members: self.addresses().to_vec(),
            client: None,
        }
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

pub(crate) struct EtcdLauncher {
    members: Vec<SocketAddr>,
    /// The index of the member that gets the next request. A follower forwards it.
    target: usize,
    client: Option<EtcdClient>,
}

impl EtcdLauncher {
    /// Keeps the connection only after a success.
    async fn put(&mut self) -> Result<(), Box<dyn Error + Send + Sync>> {
        let mut client = match self.client.take() {
            Some(client) => client,
            None => EtcdClient::connect(self.members[self.target]).await?,
        };
        client.put(b"launch", &[b'x'; PAYLOAD_BYTES]).await??;
        self.client = Some(client);
        Ok(())
    }

    async fn attempt(&mut self) -> bool {
        let is_done = matches!(timeout(RESPONSE_TIMEOUT, self.put()).await, Ok(Ok(())));
        if !is_done {
            self.target = (self.target + 1) % self.members.len();
        }
        is_done
    }
}

impl Launcher for EtcdLauncher {
    async fn launch(&mut self) {
        let mut backoff = Backoff::new();
        while !self.attempt().await {
            backoff.wait().await;
        }
    }
}
