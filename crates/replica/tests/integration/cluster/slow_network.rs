//! Slow connects, late responses and dead connections. The simulation checks election stability,
//! which needs virtual time.

use crate::cluster::harness::{Cluster, eventually, propose, submit};
use fermata_replica::environment::{Accept, Environment, Later, Stream, Transport};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::sleep;

/// Longer than the heartbeat interval of the test cluster.
const LATE_MS: u64 = 200;

#[derive(Debug, Default)]
struct Conditions {
    connect_ms: AtomicU64,
    response_ms: AtomicU64,
    connections: AtomicU64,
    /// Connections with a lower number lose all responses.
    dead_below: AtomicU64,
}

async fn delay(ms: &AtomicU64) {
    sleep(Duration::from_millis(ms.load(Relaxed))).await;
}

#[derive(Debug)]
struct Slow(Arc<Conditions>, Arc<dyn Transport>);

impl Transport for Slow {
    fn connect<'a>(&'a self, address: &'a str) -> Later<'a, Stream> {
        let conditions = Arc::clone(&self.0);
        Box::pin(async move {
            delay(&conditions.connect_ms).await;
            let Stream { mut read, write } = self.1.connect(address).await?;
            let number = conditions.connections.fetch_add(1, Relaxed);
            let (delayed, mut relay) = tokio::io::duplex(4_096);
            tokio::spawn(async move {
                let mut bytes = [0; 4_096];
                while let Ok(count @ 1..) = read.read(&mut bytes).await {
                    delay(&conditions.response_ms).await;
                    let is_alive = number >= conditions.dead_below.load(Relaxed);
                    if is_alive && relay.write_all(&bytes[..count]).await.is_err() {
                        return;
                    }
                }
            });
            Ok(Stream {
                read: Box::new(delayed),
                write,
            })
        })
    }

    fn listen(&self, address: SocketAddr) -> Later<'_, Box<dyn Accept>> {
        self.1.listen(address)
    }
}

async fn pair(connect_ms: u64) -> (Cluster, Arc<Conditions>) {
    let conditions = Arc::new(Conditions::default());
    conditions.connect_ms.store(connect_ms, Relaxed);
    let mut environment = Environment::machine();
    environment.transport = Arc::new(Slow(Arc::clone(&conditions), environment.transport));
    let mut cluster = Cluster::empty();
    assert!(cluster.timers.heartbeat() < Duration::from_millis(LATE_MS));
    cluster.set_environment(1, environment.clone());
    cluster.set_environment(2, environment);
    cluster.grow(2).await;
    (cluster, conditions)
}

/// Waits for a linearizable read, which needs a timely heartbeat.
async fn read(cluster: &Cluster) {
    let reading = async {
        while cluster.leader().await.confirm().await.is_err() {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(crate::cluster::harness::DEADLINE, reading)
        .await
        .expect("a read succeeds");
}

#[tokio::test(flavor = "multi_thread")]
async fn connecting_may_take_longer_than_a_heartbeat() {
    let (cluster, _) = pair(LATE_MS).await;
    propose(&cluster, &submit("j1")).await;
    read(&cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn silently_dead_connections_are_replaced() {
    let (cluster, conditions) = pair(LATE_MS).await;
    conditions
        .dead_below
        .store(conditions.connections.load(Relaxed), Relaxed);
    propose(&cluster, &submit("j1")).await;
    read(&cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn late_responses_keep_their_connections_and_cause_a_warning() {
    let (cluster, conditions) = pair(0).await;
    for replica in cluster.running.values() {
        replica.survey().await;
    }
    read(&cluster).await;
    // No connection can be replaced from here on.
    conditions.connect_ms.store(60_000, Relaxed);
    conditions.response_ms.store(LATE_MS, Relaxed);
    let node = cluster.running[&2].clone();
    let polling = tokio::spawn(async move {
        loop {
            node.survey().await;
        }
    });
    eventually("the round trip is reported", || {
        cluster.running[&2].round_trips().iter().any(|peer| {
            peer.node == 1 && peer.time >= Duration::from_millis(LATE_MS) && peer.warning.is_some()
        })
    })
    .await;
    polling.abort();
    conditions.response_ms.store(0, Relaxed);
    read(&cluster).await;
}
