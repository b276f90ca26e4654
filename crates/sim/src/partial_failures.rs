//! Checks liveness and health while nodes keep running with a faulty disk, network or clock.
//!
//! Under each fault here, a majority can sync and connect, so writes must succeed. Every node must call
//! the cluster healthy only if any one node could be lost, which a crash then puts to the test.

use crate::NODES;
use crate::availability::{note, wait_for_cluster};
use crate::faults::{Fault, YEAR_S, crash, name, set_partial};
use crate::latency::measure;
use crate::protocol::{Request, Response, SLOW_RESPONSE_TIMEOUT, exchange};
use crate::run::Run;
use fermata_pool::command::Command;
use rand::RngExt;
use rand::seq::SliceRandom;
use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

/// Within this time, every node must know of a fault or its repair, and an unfit leader be replaced.
const DETECTION: Duration = Duration::from_secs(5);
/// A node with a hung disk has withdrawn this much later.
const WITHDRAWAL: Duration = Duration::from_secs(7);
/// An election takes three syncs, after those in progress. A split vote takes three more.
const ELECTION_SYNCS_MAX: u32 = 8;

type Phase = fn(&mut Run<'_>, u64, u64) -> turmoil::Result;

pub(crate) fn check(run: &mut Run<'_>) -> turmoil::Result {
    run.cluster.peers.set_connect_delay(Duration::ZERO);
    let mut phases: [Phase; 6] = [
        |run, leader, _| slow_disks(run, leader),
        |run, leader, _| degrade(run, leader, &Fault::HungDisk(leader)),
        |run, leader, follower| degrade(run, leader, &Fault::HungDisk(follower)),
        |run, leader, _| degrade(run, leader, &Fault::Unreachable(leader)),
        |run, leader, follower| degrade(run, leader, &Fault::Unreachable(follower)),
        |run, leader, _| degrade(run, leader, &Fault::JumpAll(YEAR_S)),
    ];
    phases.shuffle(&mut run.random);
    for phase in phases {
        run.advance(DETECTION)?;
        let leader = wait_for_cluster(run)?.node;
        expect_health(run, true, None, "without a fault")?;
        let follower = (leader + run.random.random_range(0..NODES - 1)) % NODES + 1;
        note(run, "the next partial failure");
        phase(run, leader, follower)?;
    }
    Ok(())
}

fn slow_disks(run: &mut Run<'_>, leader: u64) -> turmoil::Result {
    let sync = Duration::from_millis(run.random.random_range(1..=4) * 500);
    let fault = Fault::SlowDisks(sync);
    let during = &format!("during {fault:?}");
    set_partial(&run.cluster, &fault, true);
    expect_writes(run, leader, during)?;
    expect_health(run, true, None, during)?;

    crash(&mut run.sim, &run.cluster, leader);
    let deadline = run.sim.elapsed() + DETECTION / 2 + sync * ELECTION_SYNCS_MAX;
    let successor = loop {
        let mut survivors = (1..=NODES).filter(|node| *node != leader);
        match survivors.find(|node| serves_reads(run, *node)) {
            Some(successor) => break successor,
            None if run.sim.elapsed() > deadline => {
                return Err(format!("no election {during}").into());
            }
            None => run.advance(sync)?,
        }
    };
    expect_writes(run, successor, during)?;
    set_partial(&run.cluster, &fault, false);
    run.sim.bounce(name(leader));
    Ok(())
}

fn degrade(run: &mut Run<'_>, leader: u64, fault: &Fault) -> turmoil::Result {
    let during = &format!("during {fault:?}");
    let (victim, cut_off) = match *fault {
        Fault::HungDisk(node) => (Some(node), None),
        Fault::Unreachable(node) => (Some(node), run.random.random_bool(0.5).then_some(node)),
        _ => (None, None),
    };
    set_partial(&run.cluster, fault, true);
    // Some firewalls keep established connections.
    if let Some(node) = cut_off {
        run.cluster.peers.reset(node);
    }
    let detected = run.sim.elapsed() + DETECTION;
    // This write may fail. On a hung disk it stays in flight, which blocks a leadership transfer.
    ask(run, vec![(leader, write())])?;
    run.advance(detected.saturating_sub(run.sim.elapsed()))?;
    let mut candidates = (1..=NODES).filter(|node| (*node == leader) != (victim == Some(leader)));
    let serving = candidates.find(|node| serves_reads(run, *node));
    let serving =
        serving.ok_or_else(|| format!("the wrong node leads {during}; it was {leader}"))?;
    expect_writes(run, serving, during)?;
    expect_health(run, false, cut_off, during)?;
    if matches!(fault, Fault::HungDisk(_)) {
        run.advance(WITHDRAWAL)?;
        expect_writes(run, serving, during)?;
        expect_health(run, false, cut_off, during)?;
    }
    set_partial(&run.cluster, fault, false);
    Ok(())
}

fn serves_reads(run: &mut Run<'_>, node: u64) -> bool {
    let responses = ask(run, vec![(node, Request::Show("absent".to_owned()))]);
    responses.is_ok_and(|responses| responses == [Some(Response::Job(None))])
}

/// Commits without changing anything.
fn write() -> Request {
    Request::Propose(Command::Cancel {
        job: "absent".into(),
    })
}

/// Checks that the leader commits two writes, without retries.
fn expect_writes(run: &mut Run<'_>, leader: u64, during: &str) -> turmoil::Result {
    let responses = ask(run, vec![(leader, write()); 2])?;
    if responses
        .iter()
        .all(|it| matches!(it, Some(Response::Refused(_))))
    {
        return Ok(());
    }
    Err(format!("writes on node {leader} failed {during}: {responses:?}").into())
}

/// Only a node that is `cut_off` may see no quorum.
fn expect_health(
    run: &mut Run<'_>,
    is_healthy: bool,
    cut_off: Option<u64>,
    during: &str,
) -> turmoil::Result {
    let responses = ask(
        run,
        (1..=NODES).map(|node| (node, Request::Health)).collect(),
    )?;
    for (node, response) in (1..).zip(responses) {
        let has_quorum = cut_off != Some(node);
        if response
            != Some(Response::Health {
                has_quorum,
                is_healthy,
            })
        {
            return Err(format!("node {node} reports {response:?} {during}").into());
        }
    }
    Ok(())
}

/// Sends requests one after the other.
fn ask(run: &mut Run<'_>, requests: Vec<(u64, Request)>) -> turmoil::Result<Vec<Option<Response>>> {
    let responses = Rc::new(RefCell::new(Vec::new()));
    let (host, received) = (
        format!("probe{}", run.sim.elapsed().as_millis()),
        Rc::clone(&responses),
    );
    measure(run, &host, move |network, _| async move {
        for (node, request) in requests {
            let response = exchange(&network, node, &request, SLOW_RESPONSE_TIMEOUT).await;
            received.borrow_mut().push(response.ok());
        }
    })?;
    Ok(responses.take())
}
