//! Freezes leaders with SIGSTOP, under clients that treat fermata and etcd alike.

use std::net::SocketAddr;

use fermata_bench::{Etcd, EtcdClient};
use fermata_e2e::Process;
use serde_json::json;
use tokio::time::sleep;

use crate::connection::{Connection, encode_post};
use crate::contenders::contender::{Contender, Submitter, params};
use crate::contenders::fermata::{EVENT, Fermata};
use crate::contenders::switching::{ATTEMPT_TIMEOUT, Endpoint, Switching};

/// A cluster whose members can be frozen.
pub(crate) trait Freeze: Contender {
    type Endpoint: Endpoint;

    fn members(&self) -> Vec<SocketAddr>;

    fn process(&self, member: u64) -> &Process;
}

/// Replaces a cluster's kills and restarts with SIGSTOP and SIGCONT.
pub(crate) struct Frozen<'a, C>(pub(crate) &'a mut C);

impl<C: Freeze> Contender for Frozen<'_, C> {
    type Submitter = Prober<C::Endpoint>;

    const NAME: &'static str = C::NAME;

    fn submitter(&self) -> Self::Submitter {
        Prober(Switching::new(self.0.members()))
    }

    async fn wait_until_caught_up(&mut self) -> u64 {
        self.0.wait_until_caught_up().await
    }

    async fn kill(&mut self, member: u64) {
        self.0.process(member).pause();
    }

    async fn start(&mut self, member: u64) {
        self.0.process(member).resume();
    }
}

/// A freeze stalls all clients at once. With a backoff they would retry in waves, and the time
/// would be that of the next wave. A random pause spreads their attempts evenly.
pub(crate) struct Prober<E>(Switching<E>);

impl<E: Endpoint> Submitter for Prober<E> {
    async fn submit_job(&mut self) {
        while !self.0.attempt().await {
            sleep(ATTEMPT_TIMEOUT.mul_f64(rand::random())).await;
        }
    }
}

impl Freeze for Etcd {
    type Endpoint = EtcdClient;

    fn members(&self) -> Vec<SocketAddr> {
        self.addresses().to_vec()
    }

    fn process(&self, member: u64) -> &Process {
        Etcd::process(self, member as usize)
    }
}

impl Freeze for Fermata {
    type Endpoint = HttpSubmitter;

    fn members(&self) -> Vec<SocketAddr> {
        self.0.nodes().iter().map(|node| node.client).collect()
    }

    fn process(&self, member: u64) -> &Process {
        self.0.node(member).process()
    }
}

pub(crate) struct HttpSubmitter {
    connection: Connection,
    request: Vec<u8>,
}

impl Endpoint for HttpSubmitter {
    async fn connect(address: SocketAddr) -> Option<Self> {
        let connection = Connection::open(address).await.ok()?;
        let job = json!({"event": EVENT, "params": params()}).to_string();
        let request = encode_post(address, "/v1/jobs", "", &job);
        Some(Self {
            connection,
            request,
        })
    }

    async fn write(&mut self) -> bool {
        let response = self.connection.send(&self.request).await;
        response.is_ok_and(|response| response.status == 201)
    }
}
