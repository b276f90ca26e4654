//! Joining, removal and identity checks.

use crate::cluster::harness::{
    self, Cluster, DEADLINE, applied, eventually, node_id, propose, submit,
};
use fermata_replica::environment::Environment;
use fermata_replica::format::wire::{Greeting, Hello, Purpose, frame};
use fermata_replica::{Member, MembershipError, Replica, ReplicaError, Role, Start};
use std::io;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// Waits until the node is a voter and the membership change has finished.
async fn wait_for_voter(replica: &Replica, node: u64) {
    eventually("the new member votes", || {
        voters(replica).contains(&node) && !replica.status().changing
    })
    .await;
}

fn voters(replica: &Replica) -> Vec<u64> {
    let members = replica.status().members;
    let voters = members.iter().filter(|member| member.voter);
    voters.map(|member| member.member.node).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_grows_shrinks_and_replaces_a_member() {
    let mut cluster = Cluster::with_nodes(1).await;
    propose(&cluster, &submit("j1")).await;
    for node in [2, 3] {
        cluster.join(node).await.expect("the node joins");
        let leader = cluster.leader().await;
        wait_for_voter(&leader, node).await;
    }
    cluster.wait_for_same_state().await;

    let leader = cluster.leader().await;
    let dead = node_id(&cluster.follower().await);
    cluster.kill(dead).await;
    leader
        .remove_member(dead)
        .await
        .expect("a dead node can be removed");
    assert!(!voters(&leader).contains(&dead));
    let again = leader.remove_member(dead).await;
    assert_eq!(again, Err(MembershipError::UnknownMember { node: dead }));

    cluster.join(4).await.expect("the node joins");
    wait_for_voter(&leader, 4).await;
    propose(&cluster, &submit("j2")).await;
    cluster.wait_for_same_state().await;
}

/// With one of three nodes down, removing a live one would leave no quorum.
#[tokio::test(flavor = "multi_thread")]
async fn removal_that_would_lose_quorum_is_rejected() {
    let mut cluster = Cluster::with_nodes(3).await;
    let leader = cluster.leader().await;
    let silent = node_id(&cluster.follower().await);
    cluster.kill(silent).await;
    let needed = (1..=3).find(|node| ![node_id(&leader), silent].contains(node));
    for node in [needed.expect("one of three"), node_id(&leader)] {
        let refused = leader.remove_member(node).await;
        let silent = vec![silent];
        assert_eq!(refused, Err(MembershipError::Needed { node, silent }));
    }
    leader
        .remove_member(silent)
        .await
        .expect("a dead node can be removed");
    propose(&cluster, &submit("j")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_is_removed_by_its_successor() {
    let cluster = Cluster::with_nodes(3).await;
    let leader = cluster.leader().await;
    let node = node_id(&leader);
    let Err(MembershipError::NotLeader { .. }) = leader.remove_member(node).await else {
        panic!("a leader must not remove itself");
    };
    eventually("another node leads", || {
        cluster
            .running
            .values()
            .any(|replica| node_id(replica) != node && harness::is_leader(replica))
    })
    .await;
    let next = cluster.leader().await;
    assert_ne!(node_id(&next), node);
    next.remove_member(node)
        .await
        .expect("the removal succeeds");
    assert_eq!(voters(&next).len(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_member_is_rejected() {
    let cluster = Cluster::with_nodes(1).await;
    let leader = cluster.leader().await;
    let member = |node, peer: &str| Member {
        node,
        peer: peer.to_owned(),
        client_url: String::new(),
    };
    for (given, field) in [
        (member(0, "127.0.0.1:1"), "node"),
        (member(2, "127.0.0.1"), "peer"),
        (member(2, "127.0.0.1:0"), "peer"),
        (member(2, &format!("{}:1", "a".repeat(300))), "peer"),
        (member(1, "127.0.0.1:1"), "node"),
    ] {
        let Err(MembershipError::Invalid(why)) = leader.add_member(given).await else {
            panic!("expected a validation error");
        };
        assert!(why.starts_with(&format!("invalid {field}:")), "{why}");
    }
    assert_eq!(
        leader.transfer(None).await,
        Err(MembershipError::NoSuccessor)
    );
}

/// S43. In an idle cluster a dead node's log is as long as any other. Choosing it would cost an
/// election.
#[tokio::test(flavor = "multi_thread")]
async fn leadership_transfer_skips_dead_node() {
    let mut cluster = Cluster::with_nodes(3).await;
    let leader = cluster.leader().await;
    let others = cluster.running.keys().copied();
    let others: Vec<u64> = others.filter(|node| *node != node_id(&leader)).collect();
    let [alive, dead] = others[..] else {
        panic!("{others:?}");
    };
    let has_report = || {
        let members = leader.status().members;
        let mut members = members.iter();
        members.any(|it| it.member.node == dead && it.report.is_some())
    };
    eventually("the node has reported", has_report).await;
    cluster.kill(dead).await;
    eventually("the report has expired", || !has_report()).await;
    assert_eq!(leader.transfer(None).await, Ok(alive));
}

#[tokio::test(flavor = "multi_thread")]
async fn empty_directory_cannot_rejoin_with_known_id() {
    let mut cluster = Cluster::with_nodes(3).await;
    let dead = node_id(&cluster.follower().await);
    cluster.kill(dead).await;
    let peers = cluster.peers();
    let mut config = cluster.config(dead, Start::Join { peers });
    let empty = tempfile::TempDir::new().expect("a directory");
    config.data = empty.path().to_path_buf();
    config.peer_listen.set_port(0);
    let error = Replica::open(config, Environment::machine())
        .await
        .err()
        .expect("a node that lost its vote is rejected");
    assert!(matches!(error, ReplicaError::NotJoined { .. }), "{error}");
    assert!(
        error.to_string().contains("an id that was never used"),
        "{error}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn node_announces_new_address() {
    let mut cluster = Cluster::with_nodes(3).await;
    let moved = node_id(&cluster.follower().await);
    let before = cluster.running[&moved].peer_address();
    cluster.shut_down(moved).await;
    let mut config = cluster.config(moved, Start::Restart);
    config.peer_listen.set_port(0);
    config.peer_advertise = "127.0.0.1:0".to_owned();
    let until = tokio::time::Instant::now() + DEADLINE;
    let replica = loop {
        match Replica::open(config.clone(), Environment::machine()).await {
            Ok(replica) => break replica,
            Err(ReplicaError::InUse { .. }) if tokio::time::Instant::now() < until => {}
            Err(error) => panic!("{error}"),
        }
    };
    assert_ne!(replica.peer_address(), before);
    let leader = cluster.leader().await;
    let new = replica.peer_address().to_string();
    eventually("the leader knows the new address", || {
        let members = leader.status().members;
        members.iter().any(|member| member.member.peer == new)
    })
    .await;
    let proposed = leader
        .propose_all(vec![submit("j1")])
        .await
        .expect("the node leads");
    applied(&replica, proposed.index).await;
    assert_eq!(replica.status().role, Role::Follower);
}

/// Sends raw bytes, and returns the greeting or the connection error.
async fn handshake(replica: &Replica, bytes: &[u8]) -> io::Result<Greeting> {
    let mut stream = TcpStream::connect(replica.peer_address()).await?;
    stream.write_all(bytes).await?;
    let mut header = [0; fermata_replica::format::wire::FRAME_HEADER_BYTES];
    stream.read_exact(&mut header).await?;
    let (header, sum) =
        fermata_replica::format::wire::Header::parse(&header, 0).map_err(io::Error::from)?;
    let mut head = vec![0; header.head_bytes as usize];
    stream.read_exact(&mut head).await?;
    Ok(header.decode(sum, &head, &[])?)
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_handshake_is_rejected() {
    let cluster = Cluster::with_nodes(1).await;
    let replica = cluster.leader().await;
    let own = u128::from_str_radix(&replica.status().cluster, 16).expect("hexadecimal");
    let hello = |cluster, from, to| {
        let hello = Hello {
            cluster,
            from,
            to,
            purpose: Purpose::Votes,
        };
        frame(&hello, &[], 0).expect("within the size limit")
    };
    let refused = |greeting: io::Result<Greeting>| match greeting.expect("a response") {
        Greeting::Refused { why } => why,
        Greeting::Welcome { .. } => panic!("the handshake was accepted"),
    };
    let other = handshake(&replica, &hello(Some(own + 1), 2, Some(1))).await;
    assert!(
        refused(other).contains("belongs to cluster"),
        "another cluster"
    );
    let wrong = handshake(&replica, &hello(Some(own), 2, Some(3))).await;
    assert_eq!(refused(wrong), "this is node 1, not 3");
    let duplicate = handshake(&replica, &hello(Some(own), 1, Some(1))).await;
    assert!(refused(duplicate).contains("duplicate node id"));
    let anonymous = handshake(&replica, &hello(None, 2, Some(1))).await;
    assert_eq!(
        refused(anonymous),
        "this connection type requires a cluster id"
    );
    let right = handshake(&replica, &hello(Some(own), 2, Some(1))).await;
    assert_eq!(right.expect("a response"), Greeting::Welcome { node: 1 });

    let mut damaged = hello(Some(own), 2, Some(1));
    let last = damaged.len() - 1;
    damaged[last] ^= 1;
    handshake(&replica, &damaged)
        .await
        .expect_err("the connection is closed");
    handshake(&replica, b"GET / HTTP/1.1\r\nHost: x\r\n\r\n")
        .await
        .expect_err("the connection is closed");
    let mut huge = hello(Some(own), 2, Some(1));
    huge[1..5].copy_from_slice(&u32::MAX.to_le_bytes());
    handshake(&replica, &huge)
        .await
        .expect_err("the connection is closed");
    propose(&cluster, &submit("j1")).await;
}
