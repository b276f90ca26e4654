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

/// The job and worker of each start under random edits of five workers, whose lists have `unused` more events.
fn starts_with_padded_lists(seed: u64, unused: usize) -> Vec<(String, JobStatus)> {
    use fermata_pool::command::Algo::{FewestJobs, PreferLast, Random, RoundRobin};

    let mut random = crate::many_tenants::rows::Random(seed + 2_180);
    let mut cluster = Cluster::new(LATEST);
    let events = ["a", "b", "c", "d"];
    for (id, algo) in events
        .into_iter()
        .zip([FewestJobs, RoundRobin, Random, PreferLast])
    {
        let (mut event, if_revision) = (event(id, Vec::new()), None);
        event.algo = algo;
        cluster.apply(Command::PutEvent { event, if_revision });
    }
    let padding = Vec::from_iter((0..unused).map(|it| format!("unused-{it}")));
    let (mut running, mut starts) = (Vec::<String>::new(), Vec::new());
    for step in 0..300 {
        let (id, first) = (format!("w{}", random.below(5)), random.below(4) as usize);
        match random.below(10) {
            0 | 1 => {
                let padding = padding.iter().map(String::as_str);
                let listed = Vec::from_iter(events[first..].iter().copied().chain(padding));
                let mut commands = worker(&id, &listed);
                let worker = WorkerDefinition {
                    id: id.into(),
                    groups: Vec::from_iter((random.below(2) == 0).then(|| "g".into())),
                    max_jobs: Some(2),
                    enabled: true,
                };
                let (if_revision, listed) = (None, listed.into_iter().map(Box::from));
                commands[0] = Command::PutWorker {
                    worker,
                    if_revision,
                }
                .with(vec![Attribute::Events(listed.collect())]);
                cluster.apply_all(commands);
            }
            2..6 => {
                let mut request = request(&format!("{}{step}", events[first]));
                let target = [id.as_str(), "g"].get(random.below(5) as usize).copied();
                request.targets = target.map(|target| vec![target.into()]);
                cluster.apply(Command::Submit(Box::new(request)));
            }
            6 if first == 0 => cluster.restart(),
            _ if !running.is_empty() => {
                cluster.finish_ok(&running.remove(first % running.len()));
            }
            _ => {}
        }
        for id in std::mem::take(&mut cluster.starts) {
            starts.push((id.clone(), cluster.status(&id)));
            running.push(id);
        }
    }
    assert_eq!(cluster.state.check_invariants(), Ok(()), "seed {seed}");
    starts
}

#[test]
fn length_of_a_workers_list_changes_no_start() {
    for seed in 0..6 {
        let expected = starts_with_padded_lists(seed, 0);
        assert!(expected.len() > 40, "seed {seed}: {}", expected.len());
        // With six more events, some lists are long enough for an alias and others are not.
        for unused in [6, 40] {
            assert_eq!(
                starts_with_padded_lists(seed, unused),
                expected,
                "seed {seed}"
            );
        }
    }
}
