//! Checks that a cluster on a slow network keeps its leader and serves reads.
//!
//! Connection resets and a follower's restart must not cause an election. A silent leader must be
//! replaced after one election timeout, and a killed one sooner. After all nodes restart at new
//! addresses, the cluster must form again and record them. The safety invariants apply as in every
//! run.

use crate::NODES;
use crate::faults::{crash, kill, links, name};
use crate::protocol::{Request, Response, send_to_node};
use crate::run::Run;
use crate::trace::EventKind;
use fermata_replica::{MemberStatus, Status};
use rand::RngExt;
use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const CONNECT_DELAY: Duration = Duration::from_millis(500);
/// Jitter adds up to this share to each message's latency.
const JITTER_PERCENT: u32 = 40;
const FORMATION_TIMEOUT: Duration = Duration::from_secs(30);
const READ_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Leader {
    pub(crate) node: u64,
    term: u64,
}

pub(crate) fn check(run: &mut Run<'_>, round_trip: Duration) -> turmoil::Result {
    slow_down(run, round_trip);
    let timers = run.scenario.timers();
    let reconnect = timers.heartbeat() * 2 + CONNECT_DELAY + round_trip * 4;
    // Long enough for openraft's own timeout, which starts after the leader's lease.
    let window = reconnect + timers.election_timeout() * 2;

    let leader = wait_for_cluster(run)?;
    run.start_workload(1, window * 7);
    expect_available(run, leader, window, "startup")?;

    let follower = (leader.node + run.random.random_range(0..NODES - 1)) % NODES + 1;
    let fault = note(run, "resetting a follower's connections");
    run.cluster.peers.reset(follower);
    expect_available(run, leader, window, fault)?;

    let fault = note(run, "resetting all connections");
    (1..=NODES).for_each(|node| run.cluster.peers.reset(node));
    // Reads need a quorum, so they may fail until the leader has reconnected.
    run.advance(reconnect)?;
    expect_available(run, leader, window, fault)?;

    let fault = note(run, "restarting a follower");
    restart(run, follower);
    expect_available(run, leader, window, fault)?;

    let fault = note(run, "powering off the leader");
    crash(&mut run.sim, &run.cluster, leader.node);
    // The pre-vote, the vote and the first message take two and a half round trips, plus jitter.
    let election = timers.election_timeout() + timers.heartbeat() + round_trip * 5;
    expect_successor(run, leader, election, round_trip, fault)?;
    run.sim.bounce(name(leader.node));
    let leader = wait_for_cluster(run)?;
    run.advance(reconnect)?;

    let fault = note(run, "killing the leader");
    kill(&mut run.sim, &run.cluster, leader.node);
    // An election after the timeout could not have finished by then.
    let election = timers.election_timeout() + round_trip;
    expect_successor(run, leader, election, round_trip, fault)?;

    let fault = note(run, "restarting all nodes at new addresses");
    run.cluster.peers.change_addresses(run.random.random());
    (1..=NODES).for_each(|node| restart(run, node));
    let leader = wait_for_cluster(run)?;
    expect_available(run, leader, window, fault)?;

    while !run.step()? {}
    expect_leader(run, leader, fault)
}

fn slow_down(run: &Run<'_>, round_trip: Duration) {
    let latency = round_trip / 2;
    let latency_max = with_jitter(latency);
    for node in 1..=NODES {
        links(node, |one, other| {
            run.sim.set_link_latency(one, other, latency);
            run.sim
                .set_link_max_message_latency(one, other, latency_max);
        });
    }
    run.cluster.peers.set_connect_delay(CONNECT_DELAY);
}

pub(crate) fn note(run: &mut Run<'_>, fault: &'static str) -> &'static str {
    run.faults += 1;
    let trace = &run.cluster.trace;
    trace.record_at(
        run.sim.elapsed(),
        EventKind::Fault,
        "faults",
        fault.as_bytes(),
    );
    fault
}

fn restart(run: &mut Run<'_>, node: u64) {
    crash(&mut run.sim, &run.cluster, node);
    run.sim.bounce(name(node));
}

/// Waits until all nodes agree on a leader and list every node as a voter at its current address.
pub(crate) fn wait_for_cluster(run: &mut Run<'_>) -> turmoil::Result<Leader> {
    let deadline = run.sim.elapsed() + FORMATION_TIMEOUT;
    while run.sim.elapsed() < deadline {
        run.advance(READ_INTERVAL)?;
        let statuses = run.cluster.observer.statuses();
        let leader = statuses.first().and_then(leader_of);
        let is_current = |it: &&MemberStatus| {
            it.voter && it.member.peer == run.cluster.peers.address(it.member.node)
        };
        let ready = statuses.iter().filter(|status| {
            let voters = status.members.iter().filter(is_current).count();
            voters as u64 == NODES && !status.changing && leader_of(status) == leader
        });
        if let Some(leader) = leader
            && ready.count() as u64 == NODES
        {
            return Ok(leader);
        }
    }
    let port = run.cluster.peers.port();
    Err(format!("the cluster did not form on port {port} within {FORMATION_TIMEOUT:?}").into())
}

fn leader_of(status: &Status) -> Option<Leader> {
    let term = status.term;
    status.leader.map(|node| Leader { node, term })
}

/// Sends linearizable reads to the leader for `window`, without retries. All must succeed.
fn expect_available(
    run: &mut Run<'_>,
    leader: Leader,
    window: Duration,
    fault: &'static str,
) -> turmoil::Result {
    let network = run.network(format!("probe{}", run.faults));
    let observer = run.cluster.observer.clone();
    let done = Rc::new(Cell::new(false));
    run.sim.client(network.host.clone(), {
        let done = Rc::clone(&done);
        async move {
            let (start, read) = (Instant::now(), Request::Show("probe".to_owned()));
            while start.elapsed() < window {
                match send_to_node(&network, &observer, leader.node, &read).await {
                    Ok(Response::Job(_)) => sleep(READ_INTERVAL).await,
                    other => return Err(format!("read failed after {fault}: {other:?}").into()),
                }
            }
            done.set(true);
            Ok(())
        }
    });
    while !done.get() {
        run.step()?;
    }
    expect_leader(run, leader, fault)
}

/// The longest that a network delay can take.
fn with_jitter(delay: Duration) -> Duration {
    delay + delay * JITTER_PERCENT / 100
}

/// A successor must be elected `within` this time, and then commit an entry.
fn expect_successor(
    run: &mut Run<'_>,
    leader: Leader,
    within: Duration,
    round_trip: Duration,
    fault: &str,
) -> turmoil::Result {
    let deadline = run.sim.elapsed() + within;
    while run.cluster.observer.elected_term() <= leader.term {
        if run.sim.elapsed() >= deadline {
            return Err(format!("no new leader within {within:?} of {fault}").into());
        }
        run.step()?;
    }
    // openraft first finds each follower's match index by binary search.
    let statuses = run.cluster.observer.statuses();
    let entries = statuses.iter().filter_map(|it| it.last_log).max();
    let search = with_jitter(round_trip * entries.unwrap_or(1).max(1).ilog2());
    run.advance(search)?;
    let statuses = run.cluster.observer.statuses();
    let mut leaders = statuses.iter().filter_map(leader_of);
    if !leaders.any(|next| next.term > leader.term) {
        return Err(format!("no commit within {search:?} of the election after {fault}").into());
    }
    Ok(())
}

fn expect_leader(run: &Run<'_>, leader: Leader, fault: &str) -> turmoil::Result {
    for Status { node, term, .. } in run.cluster.observer.statuses() {
        if term != leader.term {
            let change = format!("node {node} went from term {} to {term}", leader.term);
            return Err(format!("unnecessary election after {fault}: {change}").into());
        }
    }
    Ok(())
}
