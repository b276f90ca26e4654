//! Proposals, failover and restart in clusters of one and three nodes.

use crate::cluster::harness::{
    Cluster, DEADLINE, applied, eventually, is_leader, node_id, propose, submit,
};
use fermata_pool::command::{Command, JobRequest};
use fermata_pool::outcome::{JobStatus, Outcome};
use fermata_replica::environment::Environment;
use fermata_replica::{Leadership, ProposeError, Replica, Start, Timers};
use futures_util::FutureExt;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};
use tokio::task::JoinSet;

fn leader_term(replica: &Replica) -> u64 {
    match *replica.leadership().borrow() {
        Leadership::Leader { term } => term.0,
        _ => panic!("the node is not the leader"),
    }
}

fn jobs(replica: &Replica) -> BTreeSet<String> {
    replica.read(|state| {
        let page = state.select_jobs(&Default::default(), None, 10_000, 10_000);
        page.jobs
            .iter()
            .map(|view| view.job.id.to_string())
            .collect()
    })
}

/// Three nodes with a long lease. On a busy machine, a debug build can spend the test cluster's
/// lease on one full entry.
async fn cluster_for_large_entries() -> Cluster {
    let mut cluster = Cluster::empty();
    let (usual, lease) = (cluster.timers, Duration::from_secs(3));
    let timers = Timers::new(usual.heartbeat(), lease, usual.connect_timeout());
    cluster.timers = timers.expect("valid timers");
    cluster.grow(3).await;
    cluster
}

#[tokio::test(flavor = "multi_thread")]
async fn single_node_keeps_state_across_restart() {
    let mut cluster = Cluster::with_nodes(1).await;
    let Outcome::Job(job) = propose(&cluster, &submit("j1")).await else {
        panic!("a launch has a job");
    };
    assert_eq!((&*job.job, job.status), ("j1", JobStatus::Queued));
    let before = cluster.leader().await.status();
    cluster.shut_down(1).await;

    cluster.restart(1).await;
    let leader = cluster.leader().await;
    assert!(
        leader_term(&leader) > before.term,
        "a restart begins a new term"
    );
    assert_eq!(jobs(&leader), BTreeSet::from(["j1".to_owned()]));
    assert_eq!(leader.status().cluster, before.cluster);
}

#[tokio::test(flavor = "multi_thread")]
async fn proposals_apply_identically_on_all_nodes() {
    let cluster = cluster_for_large_entries().await;
    let leader = cluster.leader().await;
    let mut proposals = JoinSet::new();
    for number in 0..300 {
        let leader = leader.clone();
        proposals.spawn(async move {
            let command = submit(&format!("j{number}"));
            leader.propose(command).await.expect("the node leads")
        });
    }
    while let Some(outcome) = proposals.join_next().await {
        assert!(matches!(outcome.expect("no panic"), Outcome::Job(_)));
    }
    let batch = (0..2_500)
        .map(|number| submit(&format!("b{number}")))
        .collect();
    let proposed = leader.propose_all(batch).await.expect("the node leads");
    let names = proposed.outcomes.iter().map(|outcome| match outcome {
        Outcome::Job(job) => job.job.to_string(),
        other => panic!("{other:?}"),
    });
    assert!(
        names.eq((0..2_500).map(|number| format!("b{number}"))),
        "an outcome per command, in order"
    );
    cluster.wait_until_all_applied(proposed.index).await;
    for replica in cluster.running.values() {
        assert_eq!(jobs(replica).len(), 2_800);
    }
    cluster.wait_for_same_state().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_commands_are_batched() {
    let cluster = cluster_for_large_entries().await;
    let leader = cluster.leader().await;
    let before = leader.status().last_log;
    let mut proposals = JoinSet::new();
    for number in 0..1_000 {
        let leader = leader.clone();
        proposals.spawn(async move { leader.propose(submit(&format!("j{number}"))).await });
    }
    while let Some(outcome) = proposals.join_next().await {
        outcome.expect("no panic").expect("the node leads");
    }
    let entries = leader.status().last_log.unwrap_or(0) - before.unwrap_or(0);
    assert!(entries < 500, "{entries} entries for 1,000 commands");
}

#[tokio::test(flavor = "multi_thread")]
async fn barrier_waits_for_earlier_proposals_and_writes_nothing() {
    let cluster = cluster_for_large_entries().await;
    let leader = cluster.leader().await;
    for (id, ahead) in [("alone", 0), ("in-a-third-entry", 2_000)] {
        let mut batch = vec![
            Command::Cancel {
                job: "absent".into()
            };
            ahead
        ];
        batch.push(submit(id));
        // The first poll enqueues the commands, and dropping the future does not withdraw them.
        drop(leader.propose_all(batch).now_or_never());
        leader.confirm_proposals().await.expect("the node leads");
        assert!(jobs(&leader).contains(id));
    }
    cluster.wait_for_same_state().await;
    let before = leader.status().applied;
    leader.confirm_proposals().await.expect("the node leads");
    assert_eq!(leader.status().applied, before);
    let refused = cluster.follower().await.confirm_proposals().await;
    assert!(matches!(refused, Err(ProposeError::NotLeader { .. })));
}

#[tokio::test(flavor = "multi_thread")]
async fn failover_keeps_acknowledged_writes() {
    let mut cluster = Cluster::with_nodes(3).await;
    let mut spec = BTreeSet::new();
    for round in 0..3 {
        let id = format!("j{round}");
        propose(&cluster, &submit(&id)).await;
        let leader = cluster.leader().await;
        assert!(spec.insert(leader_term(&leader)), "a term is never reused");
        let node = node_id(&leader);
        drop(leader);
        cluster.kill(node).await;
        let next = cluster.leader().await;
        assert_ne!(node_id(&next), node);
        assert!(leader_term(&next) > *spec.last().expect("one"));
        assert!(jobs(&next).contains(&id), "an acknowledged job is lost");
        cluster.restart(node).await;
        cluster.wait_for_same_state().await;
    }
}

/// F06. The quorum is lost while the first entry of a large batch is in flight. Reporting "nothing
/// changed" would make a retry submit jobs twice.
#[tokio::test(flavor = "multi_thread")]
async fn partly_proposed_batch_has_unknown_outcome() {
    let mut cluster = cluster_for_large_entries().await;
    let leader = cluster.leader().await;
    for node in 1..=3 {
        if node != node_id(&leader) {
            cluster.kill(node).await;
        }
    }
    let batch = (0..2_500).map(|number| submit(&format!("b{number}")));
    let proposed = tokio::time::timeout(DEADLINE, leader.propose_all(batch.collect())).await;
    let error = proposed.expect("in bounded time").map(|it| it.index);
    assert_eq!(error, Err(ProposeError::Unknown));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_idle_cluster_writes_no_entry() {
    let cluster = Cluster::with_nodes(3).await;
    propose(&cluster, &submit("j1")).await;
    cluster.wait_for_same_state().await;
    let leader = cluster.leader().await;
    let before = leader.status().last_log;
    for _ in 0..200 {
        // Each call is a heartbeat round that a quorum acknowledges.
        leader.confirm().await.expect("the node leads");
    }
    for replica in cluster.running.values() {
        assert_eq!(replica.status().last_log, before);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn delayed_job_becomes_due_without_requests() {
    let cluster = Cluster::with_nodes(3).await;
    let Command::Submit(mut request) = submit("later") else {
        panic!("expected a launch");
    };
    request.delay_s = Some(1);
    let delayed: JobRequest = *request;
    let Outcome::Job(job) = propose(&cluster, &Command::Submit(Box::new(delayed))).await else {
        panic!("a launch has a job");
    };
    assert_eq!(job.status, JobStatus::Delayed);
    for replica in cluster.running.values() {
        eventually("the job is due on every member", || {
            replica.read(|state| state.job_status("later")) == Some(JobStatus::Queued)
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_fail_promptly_without_quorum() {
    let mut cluster = Cluster::with_nodes(3).await;
    let leader = cluster.leader().await;
    let others: Vec<u64> = cluster
        .running
        .keys()
        .copied()
        .filter(|&node| node != node_id(&leader))
        .collect();
    for node in others {
        cluster.kill(node).await;
    }
    let bounded = Duration::from_secs(5);
    let outcome = tokio::time::timeout(bounded, leader.propose(submit("j1"))).await;
    let error = outcome
        .expect("in bounded time")
        .expect_err("there is no quorum");
    assert!(
        matches!(
            error,
            ProposeError::Unknown | ProposeError::NotLeader { .. }
        ),
        "{error:?}"
    );
    let confirmed = tokio::time::timeout(bounded, leader.confirm()).await;
    confirmed
        .expect("in bounded time")
        .expect_err("there is no quorum");
    eventually("the leader steps down", || !is_leader(&leader)).await;
    let refused = leader.propose(submit("j2")).await;
    assert!(matches!(refused, Err(ProposeError::NotLeader { .. })));

    let back = *cluster.running.keys().next().expect("one is left") % 3 + 1;
    cluster.restart(back).await;
    propose(&cluster, &submit("j3")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_refuses_and_names_the_leader() {
    let cluster = Cluster::with_nodes(3).await;
    let leader = cluster.leader().await;
    let follower = cluster.follower().await;
    let refused = follower.propose(submit("j1")).await;
    let Err(ProposeError::NotLeader {
        leader: Some(named),
    }) = refused
    else {
        panic!("{refused:?}");
    };
    assert_eq!(named.node, node_id(&leader));
    assert_eq!(named.client_url, format!("http://node-{}.test", named.node));
    follower
        .confirm()
        .await
        .expect_err("only the leader confirms reads");
}

#[tokio::test(flavor = "multi_thread")]
async fn leadership_transfer_under_load_has_definite_outcomes() {
    let cluster = Cluster::with_nodes(3).await;
    let first = cluster.leader().await;
    let to = node_id(&cluster.follower().await);
    let proposer = {
        let first = first.clone();
        tokio::spawn(async move {
            let mut done = Vec::new();
            for number in 0.. {
                let id = format!("j{number}");
                match first.propose(submit(&id)).await {
                    Ok(_) => done.push(id),
                    Err(ProposeError::NotLeader { .. }) => return (done, id),
                    Err(error) => panic!("{id}: {error}"),
                }
            }
            unreachable!("the transfer ends the loop");
        })
    };
    assert_eq!(first.transfer(Some(to)).await, Ok(to));
    let (done, refused) = tokio::time::timeout(DEADLINE, proposer)
        .await
        .expect("in time")
        .expect("no panic");
    let next = cluster.leader().await;
    assert_eq!(node_id(&next), to);
    let stored = jobs(&next);
    assert!(
        done.iter().all(|id| stored.contains(id)),
        "acknowledged jobs exist"
    );
    assert!(
        !stored.contains(&refused),
        "the rejected job must not exist"
    );
}

/// A long-time leader has received no heartbeat. It must report its successor at the first one, not
/// at its next periodic check, because clients wait for that.
#[tokio::test(flavor = "multi_thread")]
async fn former_leader_reports_successor_promptly() {
    /// The delay depends on timing, so the test repeats in several clusters at once.
    const CLUSTERS: usize = 4;
    const TRANSFERS: usize = 8;
    /// Tolerates a few slow transfers on a busy machine.
    const LATE_MAX: usize = 3;

    let mut clusters = JoinSet::new();
    for _ in 0..CLUSTERS {
        clusters.spawn(async {
            let mut cluster = Cluster::empty();
            cluster.timers = Timers::FAST;
            cluster.grow(3).await;
            let mut late = 0;
            for _ in 0..TRANSFERS {
                late += usize::from(reports_successor_late(&cluster).await);
            }
            late
        });
    }
    let late: usize = clusters.join_all().await.into_iter().sum();
    let all = CLUSTERS * TRANSFERS;
    assert!(late <= LATE_MAX, "{late} of {all}");
}

async fn reports_successor_late(cluster: &Cluster) -> bool {
    /// A leader that is silent for two leases of 250 ms is no longer named.
    const LEADERSHIP_MIN: Duration = Duration::from_millis(600);
    /// A follower checks again after one lease.
    const LATE: Duration = Duration::from_millis(200);

    let leader = cluster.leader().await;
    let opened = Instant::now();
    eventually("the leader has led long enough", || {
        opened.elapsed() > LEADERSHIP_MIN
    })
    .await;
    let to = node_id(&cluster.follower().await);
    assert_eq!(leader.transfer(Some(to)).await, Ok(to));
    let transferred_at = Instant::now();
    let mut leadership = leader.leadership();
    // On a busy machine, another election can replace the successor before it is named.
    let named = leadership.wait_for(|leadership| match leadership {
        Leadership::Follower { leader } if leader.node == to => true,
        Leadership::Follower { .. } | Leadership::Leader { .. } => transferred_at.elapsed() >= LATE,
        Leadership::Unknown => false,
    });
    let named = tokio::time::timeout(DEADLINE, named).await;
    named.expect("in time").expect("the replica is running");
    transferred_at.elapsed() >= LATE
}

#[tokio::test(flavor = "multi_thread")]
async fn shutdown_transfers_leadership() {
    let mut cluster = Cluster::with_nodes(3).await;
    let leader = node_id(&cluster.leader().await);
    propose(&cluster, &submit("j1")).await;
    let stopping = cluster
        .running
        .get(&leader)
        .expect("the node is running")
        .clone();
    cluster.shut_down(leader).await;
    let refused = stopping.propose(submit("j2")).await;
    assert_eq!(refused, Err(ProposeError::Stopping));
    drop(stopping);
    assert!(jobs(&cluster.leader().await).contains("j1"));
    let back = cluster.restart(leader).await;
    let index = propose_index(&cluster).await;
    applied(&back, index).await;
    cluster.wait_for_same_state().await;
}

async fn propose_index(cluster: &Cluster) -> u64 {
    let leader = cluster.leader().await;
    let proposed = leader.propose_all(vec![submit("last")]).await;
    proposed.expect("the node leads").index
}

#[tokio::test(flavor = "multi_thread")]
async fn full_cluster_restart_keeps_state() {
    let mut cluster = Cluster::with_nodes(3).await;
    for number in 0..20 {
        propose(&cluster, &submit(&format!("j{number}"))).await;
    }
    let before = jobs(&cluster.leader().await);
    for node in 1..=3 {
        cluster.shut_down(node).await;
    }
    for node in 1..=3 {
        cluster.restart(node).await;
    }
    assert_eq!(jobs(&cluster.leader().await), before);
    cluster.wait_for_same_state().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_startup_changes_nothing() {
    let mut cluster = Cluster::with_nodes(1).await;
    let fresh = cluster.config(7, Start::Restart);
    let data = fresh.data.clone();
    let error = Replica::open(fresh, Environment::machine())
        .await
        .err()
        .expect("the directory is empty");
    assert!(
        error.to_string().contains("contains no node data"),
        "{error}"
    );

    let mut taken = cluster.config(7, Start::Bootstrap);
    taken.peer_listen = cluster.running[&1].peer_address();
    let error = Replica::open(taken, Environment::machine())
        .await
        .err()
        .expect("the port is taken");
    assert!(
        error
            .to_string()
            .contains("cannot listen for peers on 127.0.0.1"),
        "{error}"
    );
    let left = std::fs::read_dir(&data).expect("the directory").count();
    assert_eq!(left, 0, "no file is created");

    let mut in_use = cluster.config(1, Start::Restart);
    in_use.peer_listen.set_port(0);
    let error = Replica::open(in_use, Environment::machine())
        .await
        .err()
        .expect("the directory is in use");
    assert!(
        error.to_string().contains("in use by another process"),
        "{error}"
    );

    cluster.shut_down(1).await;
    cluster.restart(1).await;
    cluster.shut_down(1).await;
    let mut renamed = cluster.config(1, Start::Restart);
    renamed.node = 2;
    let until = tokio::time::Instant::now() + DEADLINE;
    let error = loop {
        match Replica::open(renamed.clone(), Environment::machine())
            .await
            .err()
            .expect("the directory belongs to node 1")
        {
            fermata_replica::ReplicaError::InUse { .. } if tokio::time::Instant::now() < until => {}
            error => break error,
        }
    };
    assert!(
        error.to_string().contains("belongs to node 1, not 2"),
        "{error}"
    );
}
