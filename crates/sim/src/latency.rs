//! Checks two latencies of the `fast` profile in virtual time: writes over a slow link, and the
//! replacement of a leader that falls silent.

use crate::NODES;
use crate::availability::{note, wait_for_cluster};
use crate::faults::{crash, links, name};
use crate::invariants::Observer;
use crate::network::Network;
use crate::protocol::{Request, Response, send_to_node};
use crate::run::Run;
use fermata_pool::command::Command;
use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::Instant;

const NEAR: Duration = Duration::from_millis(1);
const SLOW_ROUND_TRIP: Duration = Duration::from_millis(20);
const WRITERS: u32 = 8;
const WRITES_PER_WRITER: u32 = 20;
/// Includes the client's connection and the syncs. With one entry in flight, a write also waits
/// for the previous entry, and takes two round trips between the nodes.
const WRITE_TIME_MAX: Duration = Duration::from_millis(36);
const WORKLOAD: Duration = Duration::from_secs(2);

pub(crate) fn check(run: &mut Run<'_>) -> turmoil::Result {
    set_latency(run, SLOW_ROUND_TRIP / 2);
    let leader = wait_for_cluster(run)?.node;
    // The leader measures its round trips every two seconds.
    run.advance(Duration::from_secs(2))?;
    let all = measure(run, "writers", move |network, observer| async move {
        let mut writers = JoinSet::new();
        for _ in 0..WRITERS {
            let (network, observer) = (network.clone(), observer.clone());
            writers.spawn_local(async move {
                for _ in 0..WRITES_PER_WRITER {
                    while !write(&network, &observer, leader).await {}
                }
            });
        }
        writers.join_all().await;
    })?;
    expect_within("a write", all / WRITES_PER_WRITER, WRITE_TIME_MAX)?;

    set_latency(run, NEAR);
    run.start_workload(1, WORKLOAD);
    run.advance(WORKLOAD / 2)?;
    note(run, "powering off the leader");
    crash(&mut run.sim, &run.cluster, leader);
    let failover = measure(run, "prober", move |network, observer| async move {
        let mut survivors = (1..=NODES).filter(|node| *node != leader).cycle();
        while let Some(node) = survivors.next()
            && !write(&network, &observer, node).await
        {}
    })?;
    let timers = run.scenario.timers();
    let failover_max = timers.election_timeout() + timers.heartbeat() * 2;
    expect_within("the failover", failover, failover_max)?;

    run.sim.bounce(name(leader));
    while !run.step()? {}
    Ok(())
}

fn set_latency(run: &Run<'_>, latency: Duration) {
    for node in 1..=NODES {
        links(node, |one, other| {
            run.sim.set_link_latency(one, other, latency);
        });
    }
}

/// Commits a command that changes nothing. Returns whether `node` accepted it.
async fn write(network: &Network, observer: &Observer, node: u64) -> bool {
    let cancel = Request::Propose(Command::Cancel {
        job: "absent".into(),
    });
    let response = send_to_node(network, observer, node, &cancel).await;
    matches!(response, Ok(Response::Refused(_)))
}

/// Runs a client next to the nodes, and returns how long it took.
pub(crate) fn measure<F: Future<Output = ()> + 'static>(
    run: &mut Run<'_>,
    host: &str,
    client: impl FnOnce(Network, Observer) -> F,
) -> turmoil::Result<Duration> {
    let client = client(run.network(host.to_owned()), run.cluster.observer.clone());
    let took = Rc::new(Cell::new(None));
    run.sim.client(host, {
        let took = Rc::clone(&took);
        async move {
            let start = Instant::now();
            client.await;
            took.set(Some(start.elapsed()));
            Ok(())
        }
    });
    for node in 1..=NODES {
        run.sim.set_link_latency(host, name(node), NEAR);
    }
    loop {
        if let Some(took) = took.get() {
            return Ok(took);
        }
        run.step()?;
    }
}

fn expect_within(what: &str, took: Duration, limit: Duration) -> turmoil::Result {
    println!("{what} took {took:?}");
    if took > limit {
        return Err(format!("{what} took {took:?}, expected at most {limit:?}").into());
    }
    Ok(())
}
