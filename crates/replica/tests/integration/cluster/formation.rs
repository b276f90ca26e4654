//! Forming a cluster with late names, crashed nodes and conflicting configurations.

use crate::cluster::harness::{Cluster, DEADLINE, eventually};
use fermata_replica::environment::{Accept, Environment, Later, Stream, Transport};
use fermata_replica::store::{Owner, Store};
use fermata_replica::{Config, Replica, ReplicaError, Start};
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use tokio::task::JoinHandle;

const NAMES: [&str; 3] = ["a:1", "b:1", "c:1"];

/// Names that resolve only once their node listens, as in a container network.
#[derive(Debug, Default)]
struct Dns {
    addresses: Mutex<BTreeMap<&'static str, String>>,
    /// Lookups by the node that would found the cluster.
    founder_lookups: AtomicUsize,
}

#[derive(Debug)]
struct Host(&'static str, Arc<Dns>);

impl Transport for Host {
    fn connect<'a>(&'a self, name: &'a str) -> Later<'a, Stream> {
        let Host(own, dns) = self;
        dns.founder_lookups
            .fetch_add(usize::from(*own == NAMES[0]), Ordering::Relaxed);
        let address = dns.addresses.lock().expect("a lock").get(name).cloned();
        Box::pin(async move {
            let address = address.ok_or_else(|| io::Error::other("unknown host"))?;
            Environment::machine().transport.connect(&address).await
        })
    }

    fn listen(&self, address: SocketAddr) -> Later<'_, Box<dyn Accept>> {
        Box::pin(async move {
            let listener = Environment::machine().transport.listen(address).await?;
            let address = listener.address()?.to_string();
            self.1
                .addresses
                .lock()
                .expect("a lock")
                .insert(self.0, address);
            Ok(listener)
        })
    }
}

fn configs(cluster: &mut Cluster) -> [Config; 3] {
    [0, 1, 2].map(|at| {
        let mut peers = NAMES.map(str::to_owned).to_vec();
        peers.rotate_left(at);
        cluster.config(at as u64 + 1, Start::Join { peers })
    })
}

fn on(host: Arc<Host>) -> Environment {
    Environment {
        transport: host,
        ..Environment::machine()
    }
}

fn start(dns: &Arc<Dns>, configs: &[Config], at: usize) -> JoinHandle<Replica> {
    let config = Config {
        peer_advertise: NAMES[at].to_owned(),
        bootstrap_expect: Some(3),
        ..configs[at].clone()
    };
    let host = Arc::new(Host(NAMES[at], Arc::clone(dns)));
    let opening = Box::pin(Replica::open(config, on(host)));
    tokio::spawn(async { opening.await.expect("the directory opens") })
}

/// Asserts that no node opens during several rounds of probes.
async fn keep_waiting(dns: &Dns, nodes: &[JoinHandle<Replica>]) {
    eventually("all listen", || {
        dns.addresses.lock().expect("a lock").len() == nodes.len()
    })
    .await;
    dns.founder_lookups.store(0, Ordering::Relaxed);
    eventually("more probes", || {
        dns.founder_lookups.load(Ordering::Relaxed) > 9
    })
    .await;
    assert!(!nodes.iter().any(JoinHandle::is_finished));
}

async fn formed(nodes: [JoinHandle<Replica>; 3]) -> Vec<Replica> {
    let opened = tokio::time::timeout(DEADLINE, futures_util::future::try_join_all(nodes)).await;
    let replicas = opened.expect("all open").expect("no panic");
    let voters = |it: &Replica| it.status().members.iter().filter(|it| it.voter).count();
    eventually("all vote", || replicas.iter().all(|it| voters(it) == 3)).await;
    replicas
}

#[tokio::test]
async fn a_name_may_resolve_late() {
    let (mut cluster, dns) = (Cluster::empty(), Arc::default());
    let configs = configs(&mut cluster);
    let early = [0, 1].map(|at| start(&dns, &configs, at));
    keep_waiting(&dns, &early).await;
    let [a, b] = early;
    formed([a, b, start(&dns, &configs, 2)]).await;
}

#[tokio::test]
async fn a_founder_that_crashed_before_its_first_entry_continues() {
    let (mut cluster, dns) = (Cluster::empty(), Arc::default());
    let configs = configs(&mut cluster);
    drop(
        Store::open(
            &configs[0].data,
            Owner {
                cluster: 7,
                node: 1,
            },
        )
        .expect("a store"),
    );
    for replica in formed([0, 1, 2].map(|at| start(&dns, &configs, at))).await {
        assert_eq!(replica.status().cluster, format!("{:032x}", 7));
    }
}

#[tokio::test]
async fn duplicate_ids_or_different_lists_found_nothing() {
    for is_duplicate in [true, false] {
        let (mut cluster, dns) = (Cluster::empty(), Arc::default());
        let mut configs = configs(&mut cluster);
        if is_duplicate {
            configs[2].node = 1;
        } else {
            let peers = ["c:1", "d:1", "e:1"].map(str::to_owned).to_vec();
            configs[2].start = Start::Join { peers };
        }
        let nodes = [0, 1, 2].map(|at| start(&dns, &configs, at));
        keep_waiting(&dns, &nodes).await;
        nodes.iter().for_each(JoinHandle::abort);
    }
}

/// The other cluster is unreachable at startup, so only the periodic check can find it.
#[tokio::test]
async fn only_voter_stops_when_another_cluster_appears_in_its_list() {
    let (mut cluster, dns) = (Cluster::with_nodes(1).await, Arc::<Dns>::default());
    cluster.kill(1).await;
    let peers = vec![NAMES[1].to_owned()];
    let mut config = cluster.config(1, Start::Join { peers });
    config.peer_listen.set_port(0);
    let host = Arc::new(Host(NAMES[0], Arc::clone(&dns)));
    let opening = Replica::open(config, on(host));
    let alone = Box::pin(opening).await.expect("the node restarts");

    let other = Cluster::with_nodes(1).await;
    let address = other.peers().remove(0);
    dns.addresses
        .lock()
        .expect("a lock")
        .insert(NAMES[1], address);
    let failed = tokio::time::timeout(DEADLINE, alone.failed()).await;
    let error = failed.expect("the node stops");
    assert!(
        matches!(
            error,
            ReplicaError::Foreign {
                what: "cluster",
                ..
            }
        ),
        "{error}"
    );
}
