//! An event that a worker has named is kept from the workers that take any job (S218).

use fermata_pool::worker::EventFilters;

use super::*;
use crate::quotas::harness::Formats;

fn holder(incarnation: &str) -> Holder {
    Holder {
        worker: "named".into(),
        incarnation: incarnation.into(),
    }
}

/// Starts the worker `named` with `--event a`, within an admin's list.
fn start_named(cluster: &mut Cluster, admin: &[&str]) {
    let filters = EventFilters {
        admin: admin.iter().map(|event| Box::from(*event)).collect(),
        worker: vec!["a".into()],
    };
    let attributes = vec![
        Attribute::EventFilters(Box::new(filters)),
        Attribute::SelfRegistered,
    ];
    let put = worker("named", &[]).remove(0).with(attributes);
    cluster.apply_all(vec![put, Command::WorkerSeen(holder("1"))]);
}

/// The worker `any` is online, and `named` was.
fn after_named_worker(formats: Formats) -> Cluster {
    let mut cluster = Cluster::new(formats);
    cluster.define("a", Vec::new());
    cluster.define("b", Vec::new());
    cluster.apply_all(worker("any", &[]));
    start_named(&mut cluster, &[]);
    cluster.apply(Command::WorkerLost(holder("1")));
    cluster
}

fn release() -> Command {
    Command::ReleaseEvent { event: "a".into() }
}

#[test]
fn jobs_wait_for_the_named_worker_even_after_it_has_expired() {
    let mut cluster = after_named_worker(LATEST);
    cluster.wait(3 * 86_400);
    assert!(cluster.state.worker("named").is_none());
    cluster.restart();
    cluster.submit_all(&["a1", "b1"]);
    assert_eq!(cluster.starts, ["b1"]);
    start_named(&mut cluster, &[]);
    assert_eq!(
        cluster.state.job("a1").expect("a job").worker,
        Some("named")
    );
}

#[test]
fn targets_still_reach_a_worker_without_a_filter() {
    let mut cluster = after_named_worker(LATEST);
    let targets = Some(vec!["any".into()]);
    cluster.apply(Command::Submit(Box::new(JobRequest {
        targets,
        ..request("a1")
    })));
    assert_eq!(cluster.starts, ["a1"]);
}

#[test]
fn release_starts_the_backlog_and_lasts_until_a_worker_names_the_event_again() {
    let mut cluster = after_named_worker(LATEST);
    cluster.submit_all(&["a1", "a2"]);
    cluster.apply_all(vec![release(), release()]);
    assert_eq!(cluster.starts, ["a1", "a2"]);
    assert_eq!(cluster.audited(Action::PutEvent).len(), 3);
    cluster.define("a", Vec::new());
    cluster.apply(Command::WorkerSeen(holder("1")));
    assert!(!cluster.state.is_dedicated("a"));
    start_named(&mut cluster, &[]);
    assert!(cluster.state.is_dedicated("a"));
}

#[test]
fn upgrade_counts_the_workers_that_already_name_an_event() {
    let mut cluster = after_named_worker(Formats::of(7));
    assert!(!cluster.state.is_dedicated("a"));
    cluster.upgrade(LATEST);
    assert_eq!(
        ["a", "b"].map(|it| cluster.state.is_dedicated(it)),
        [true, false]
    );
}

#[test]
fn worker_can_name_an_event_before_it_exists() {
    let mut cluster = Cluster::new(LATEST);
    start_named(&mut cluster, &[]);
    assert!(!cluster.state.is_dedicated("a"));
    cluster.define("a", Vec::new());
    assert!(cluster.state.is_dedicated("a"));
    let (event, if_revision) = ("a".into(), None);
    cluster.apply(Command::DeleteEvent { event, if_revision });
    assert!(!cluster.state.is_dedicated("a"));
}

#[test]
fn worker_that_may_not_run_the_event_dedicates_nothing() {
    let mut cluster = Cluster::new(LATEST);
    cluster.define("a", Vec::new());
    start_named(&mut cluster, &["b"]);
    assert!(!cluster.state.is_dedicated("a"));
}
