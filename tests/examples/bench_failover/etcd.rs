//! etcd, with timers as near to the fast profile's as it allows, driven over gRPC.

use std::error::Error;
use std::net::SocketAddr;
use std::time::Duration;

use fermata_e2e::{Etcd, EtcdClient};
use tokio::time::timeout;

use super::contender::{Contender, Launcher, PAYLOAD_BYTES, Pauses};

/// Heartbeats as in the fast profile. etcd wants five of them in an election timeout, after one to
/// two of which members campaign; those of the profile campaign after 250 ms and 200 to 250 more.
const FLAGS: &[&str] = &[
    "--heartbeat-interval=50",
    "--election-timeout=250",
    "--pre-vote",
];
/// How long a member has for an answer. What a follower has passed on to a leader that is dead is
/// answered after seven seconds, so whoever waits for that learns nothing about elections.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(100);

/// Starts etcd; nothing where it is not installed, which is said.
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

    async fn settled(&mut self) -> u64 {
        Etcd::settled(self).await as u64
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
    /// Which of them is asked; a follower passes it on.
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
        let is_done = matches!(timeout(ANSWER_TIMEOUT, self.put()).await, Ok(Ok(())));
        if !is_done {
            self.target = (self.target + 1) % self.members.len();
        }
        is_done
    }
}

impl Launcher for EtcdLauncher {
    async fn launch(&mut self) {
        let mut pauses = Pauses::new();
        while !self.attempt().await {
            pauses.pass().await;
        }
    }
}
