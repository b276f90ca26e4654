//! A cluster forms again after all of its nodes change their addresses.

use crate::cluster::harness::{Cluster, eventually, propose, submit};
use fermata_replica::environment::{Accept, Environment, Later, Stream, Transport};
use fermata_replica::store::Directory;
use fermata_replica::{Replica, Start};
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

/// Resolves advertised addresses to the ports that the nodes happened to get.
#[derive(Debug)]
struct Resolver(Mutex<BTreeMap<String, String>>, Arc<dyn Transport>);

impl Transport for Resolver {
    fn connect<'a>(&'a self, address: &'a str) -> Later<'a, Stream> {
        let bound = self.0.lock().expect("no panic").get(address).cloned();
        Box::pin(async move {
            let bound = bound.ok_or(io::ErrorKind::NotFound)?;
            self.1.connect(&bound).await
        })
    }

    fn listen(&self, address: SocketAddr) -> Later<'_, Box<dyn Accept>> {
        self.1.listen(address)
    }
}

async fn restart_at(mut cluster: Cluster, addresses: &[String], join: &[String]) {
    propose(&cluster, &submit("before")).await;
    for node in 1..=3 {
        cluster.kill(node).await;
    }
    let mut environment = Environment::machine();
    let names = Arc::new(Resolver(Mutex::default(), environment.transport));
    environment.transport = names.clone();
    for (node, address) in (1..).zip(addresses) {
        let peers = join.to_vec();
        let mut config = cluster.config(node, Start::Join { peers });
        config.peer_listen.set_port(0);
        config.peer_advertise.clone_from(address);
        let directory = Directory(config.data.clone());
        let opened = Replica::open_in(config, environment.clone(), directory).await;
        let replica = opened.expect("the node restarts");
        let bound = replica.peer_address().to_string();
        names
            .0
            .lock()
            .expect("no panic")
            .insert(address.clone(), bound);
        cluster.running.insert(node, replica);
    }
    eventually("every node has recorded the new addresses", || {
        let mut nodes = cluster.running.values();
        nodes.all(|node| node.members().iter().map(|it| &it.peer).eq(addresses))
    })
    .await;
    propose(&cluster, &submit("after")).await;
    cluster.wait_for_same_state().await;
}

fn new_addresses() -> [String; 3] {
    [1, 2, 3].map(|node| format!("new-{node}.test:7401"))
}

#[tokio::test(flavor = "multi_thread")]
async fn join_names_all_new_addresses() {
    let addresses = new_addresses();
    restart_at(Cluster::with_nodes(3).await, &addresses, &addresses).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn join_names_one_new_address() {
    let addresses = new_addresses();
    restart_at(Cluster::with_nodes(3).await, &addresses, &addresses[2..]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_take_each_others_addresses() {
    let cluster = Cluster::with_nodes(3).await;
    let mut addresses = cluster.peers();
    addresses.rotate_left(1);
    restart_at(cluster, &addresses, &addresses).await;
}
