//! A run's step counts in its event's pool if that has a `job` limit (S219).

use fermata_pool::command::Category;
use fermata_pool::limits::JobLimit;

use super::workflows::{limit, put_workflow};
use super::*;
use crate::quotas::harness::Formats;

fn at_once(amount: u64) -> Vec<Limit> {
    vec![limit(LimitKind::Job(JobLimit {
        amount,
        ..JobLimit::default()
    }))]
}

/// Starts five runs of a workflow whose only step is of the event `a`, and returns the pools of the steps that start.
fn five_runs(
    cluster: &mut Cluster,
    node_limits: Vec<Limit>,
    attributes: Vec<Attribute>,
) -> Vec<String> {
    let mut workflow = put_workflow("w", &[("a", &[])], Vec::new(), attributes);
    if let Command::With { command, .. } = &mut workflow
        && let Command::PutEvent { event, .. } = &mut **command
    {
        event.nodes[0].limits = node_limits;
    }
    cluster.add_worker(100);
    cluster.apply(workflow);
    cluster.submit_all(&["w1", "w2", "w3", "w4", "w5"]);
    cluster.submit_steps();
    cluster.restart();
    let steps = cluster.starts.iter().filter(|id| id.contains('.'));
    let state = &cluster.state;
    Vec::from_iter(steps.filter_map(|id| state.pool_name(&state.job(id)?)))
}

fn with_event(formats: Formats, limits: Vec<Limit>) -> Cluster {
    let mut cluster = Cluster::new(formats);
    cluster.define("a", limits);
    cluster
}

fn node_pools() -> Vec<String> {
    Vec::from_iter((1..=5).map(|run| format!("node:0@w{run}")))
}

#[test]
fn steps_of_five_runs_take_turns_under_their_events_limit() {
    let mut cluster = with_event(LATEST, at_once(1));
    assert_eq!(five_runs(&mut cluster, at_once(3), Vec::new()), ["event:a"]);
    assert_eq!(
        cluster.run_steps(),
        ["w1.0", "w2.0", "w3.0", "w4.0", "w5.0"]
    );
    assert_eq!(cluster.status("w5"), JobStatus::Complete { code: 0 });
}

#[test]
fn categorys_limit_holds_unless_the_node_has_its_own() {
    for (node_limits, expected) in [
        (Vec::new(), vec!["event:a".to_owned()]),
        (at_once(1), node_pools()),
    ] {
        let mut cluster = Cluster::new(LATEST);
        let category = Box::new(Category {
            id: "c".into(),
            title: "".into(),
            limits: at_once(1),
        });
        let (mut event, if_revision) = (event("a", Vec::new()), None);
        event.category = Some("c".into());
        cluster.apply(Command::PutCategory {
            category,
            if_revision,
        });
        cluster.apply(Command::PutEvent { event, if_revision });
        assert_eq!(five_runs(&mut cluster, node_limits, Vec::new()), expected);
    }
}

#[test]
fn imported_workflow_keeps_its_node_pools() {
    let mut cluster = with_event(LATEST, at_once(1));
    assert_eq!(
        five_runs(&mut cluster, Vec::new(), vec![Attribute::NodePools]),
        node_pools()
    );
}

#[test]
fn steps_from_before_the_upgrade_stay_in_their_pools() {
    let mut cluster = with_event(Formats::of(7), at_once(1));
    assert_eq!(
        five_runs(&mut cluster, Vec::new(), Vec::new()),
        node_pools()
    );
    cluster.upgrade(LATEST);
    let step = cluster.state.job("w1.0").expect("a job");
    assert_eq!(cluster.state.pool_name(&step).as_deref(), Some("node:0@w1"));
    assert_eq!(cluster.run_steps().len(), 5);
}
