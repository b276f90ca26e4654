//! Workers that are dedicated to events (S184).

use super::*;

fn worker_of<'a>(cluster: &'a Cluster, job: &str) -> Option<&'a str> {
    cluster.state.job(job)?.worker
}

#[test]
fn missing_worker_holds_up_only_its_own_event() {
    let mut cluster = vendor(2);
    cluster.submit_all(&["a1", "a2", "b1"]);
    cluster.apply_all(worker("for-b", &["b"]));
    assert_eq!(cluster.starts, ["b1"]);
    cluster.restart();
    cluster.apply_all(worker("for-a", &["a", "c"]));
    assert_eq!(
        ["a1", "a2", "b1"].map(|job| worker_of(&cluster, job)),
        [Some("for-a"), None, Some("for-b")]
    );
}

#[test]
fn worker_finds_the_waiting_jobs_of_an_event_with_its_own_pool() {
    let mut cluster = vendor(1);
    let limits = crate::quotas::harness::slots(fermata_pool::limits::JobLimit::default());
    for id in ["a", "b"] {
        cluster.apply(put_event(id, limits.clone(), None));
    }
    cluster.submit_all(&["a1", "b1", "b2"]);
    cluster.apply_all(worker("w", &["b"]));
    assert_eq!(cluster.starts, ["b1", "b2"]);
    cluster.apply_all(worker("w", &[]));
    assert_eq!(cluster.starts, ["b1", "b2", "a1"]);
}

#[test]
fn filter_only_narrows_targets() {
    let mut cluster = vendor(9);
    cluster.apply_all(worker("w", &["a"]));
    for (id, target) in [("a1", "elsewhere"), ("b1", "w"), ("a2", "w")] {
        let targets = Some(vec![target.into()]);
        cluster.apply(Command::Submit(Box::new(JobRequest {
            targets,
            ..request(id)
        })));
    }
    let without_event = JobRequest {
        event: None,
        limits: in_vendor(),
        ..request("x")
    };
    cluster.apply(Command::Submit(Box::new(without_event)));
    assert_eq!(cluster.starts, ["a2"]);
}

#[test]
fn other_workers_still_run_an_event_that_has_a_dedicated_one() {
    let mut cluster = vendor(9);
    cluster.apply(worker("offline", &["a"]).remove(0));
    cluster.submit_all(&["a1"]);
    cluster.apply(Command::DeleteWorker {
        worker: "offline".into(),
        if_revision: None,
    });
    cluster.apply(worker("offline", &["a"]).remove(0));
    cluster.apply_all(worker("any", &[]));
    assert_eq!(worker_of(&cluster, "a1"), Some("any"));
}

#[test]
fn filter_is_validated_and_audited() {
    let mut cluster = vendor(1);
    assert_eq!(
        invalid_field(cluster.apply(worker("w", &["a/b"]).remove(0))),
        "events[0]"
    );
    for events in [&["a"][..], &["a"], &["b"]] {
        cluster.apply_all(worker("w", events));
    }
    assert_eq!(cluster.audited(Action::PutWorker), ["w", "w"]);
}
