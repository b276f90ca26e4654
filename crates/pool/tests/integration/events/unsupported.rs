//! A job that a worker's code cannot run is left to the workers of other programs (S252).

use fermata_pool::limits::Style;
use fermata_pool::task::WorkerTasks;

use super::*;
use crate::quotas::harness::bucket;

/// Brings a worker online that has one place, and runs this version of the task `a`.
fn add_worker(cluster: &mut Cluster, id: &str, version: u64) {
    let mut commands = worker(id, &["a"]);
    if let Command::With {
        command,
        attributes,
    } = &mut commands[0]
        && let Command::PutWorker { worker, .. } = &mut **command
    {
        worker.max_jobs = Some(1);
        attributes.push(Attribute::Tasks(WorkerTasks::new(vec![version], true)));
    }
    cluster.apply_all(commands);
}

fn return_job(cluster: &mut Cluster, id: &str) {
    cluster.exit_with(id, 1, vec![Attribute::NoRetry, Attribute::Unsupported]);
    assert_eq!(cluster.state.check_invariants(), Ok(()));
}

fn worker_of<'a>(cluster: &'a Cluster, id: &str) -> Option<&'a str> {
    let is_starting = matches!(cluster.status(id), JobStatus::Starting { .. });
    cluster.state.job(id)?.worker.filter(|_| is_starting)
}

/// Twenty old workers, of which one has returned the job `a1`.
fn returned(limits: Vec<Limit>) -> Cluster {
    let mut cluster = Cluster::new(LATEST);
    cluster.apply(put_event("a", limits, None));
    (0..20).for_each(|number| add_worker(&mut cluster, &format!("old-{number}"), 1));
    cluster.apply(submit("a1"));
    return_job(&mut cluster, "a1");
    cluster
}

#[test]
fn job_is_refunded_blocks_no_other_and_starts_on_the_first_new_worker() {
    let mut cluster = returned(vec![bucket("k", 2, 3600, Style::Sliding)]);
    cluster.apply(submit("a2"));
    assert!(worker_of(&cluster, "a1").is_none() && worker_of(&cluster, "a2").is_some());
    cluster.restart();
    add_worker(&mut cluster, "new", 2);
    assert_eq!(worker_of(&cluster, "a1"), Some("new"));
    cluster.finish_ok("a1");
    assert_eq!(cluster.status("a1"), JobStatus::Complete { code: 0 });
}

#[test]
fn job_fails_after_ten_minutes_without_another_program() {
    let mut cluster = returned(Vec::new());
    cluster.wait(599);
    assert_eq!(worker_of(&cluster, "a1"), None);
    cluster.wait(1);
    return_job(&mut cluster, "a1");
    assert_eq!(cluster.status("a1"), JobStatus::Complete { code: 1 });
}

#[test]
fn job_waits_again_while_a_new_worker_is_full() {
    let mut cluster = Cluster::new(LATEST);
    cluster.apply(put_event("a", Vec::new(), None));
    add_worker(&mut cluster, "new", 2);
    cluster.apply(submit("a0"));
    let (job, attempt, from) = ("a0".into(), 1, None);
    cluster.apply(Command::Started { job, attempt, from });
    add_worker(&mut cluster, "old", 1);
    cluster.apply(submit("a1"));
    for _ in 0..3 {
        return_job(&mut cluster, "a1");
        cluster.wait(600);
    }
    return_job(&mut cluster, "a1");
    cluster.finish_ok("a0");
    assert_eq!(worker_of(&cluster, "a1"), Some("new"));
}

#[test]
fn last_retry_does_not_wait_for_a_worker_that_cannot_run_it() {
    let kind = LimitKind::Retry(RetryLimit {
        amount: 1,
        duration: 0,
        backoff: None,
    });
    let enabled = true;
    let mut cluster = returned(vec![Limit { enabled, kind }]);
    add_worker(&mut cluster, "new", 2);
    cluster.exit_with("a1", 1, Vec::new());
    cluster.wait(0);
    assert_eq!(worker_of(&cluster, "a1"), Some("new"));
}

#[test]
fn job_ends_if_it_was_cancelled_or_its_worker_has_declared_no_tasks() {
    let mut cluster = Cluster::new(LATEST);
    cluster.apply(put_event("a", Vec::new(), None));
    add_worker(&mut cluster, "old", 1);
    cluster.apply(submit("a1"));
    let (job, attempt, from) = ("a1".into(), 1, None);
    cluster.apply(Command::Started { job, attempt, from });
    cluster.apply_all(worker("plain", &["a"]));
    cluster.apply_all(vec![submit("a2"), Command::Cancel { job: "a1".into() }]);
    return_job(&mut cluster, "a1");
    return_job(&mut cluster, "a2");
    let reason = Reason::Cancelled;
    assert_eq!(cluster.status("a1"), JobStatus::Aborted { reason });
    assert_eq!(cluster.status("a2"), JobStatus::Complete { code: 1 });
}
