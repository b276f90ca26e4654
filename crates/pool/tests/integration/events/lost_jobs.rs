//! The jobs of a lost worker run again, unless they must not run twice (S248).

use fermata_pool::limits::TimeLimit;

use super::children::child;
use super::killed_drains::{LOST, confirm, drain, holder};
use super::workflows::{cancel, limit, put_workflow};
use super::*;

fn retries(amount: u64) -> Limit {
    limit(LimitKind::Retry(RetryLimit {
        amount,
        duration: 600,
        backoff: None,
    }))
}

fn time_limit() -> Limit {
    limit(LimitKind::Time(TimeLimit { duration: 5 }))
}

/// These jobs of the event `a` are active on the worker `w`.
fn running(limits: Vec<Limit>, jobs: &[&str]) -> Cluster {
    let mut cluster = Cluster::new(LATEST);
    cluster.define("a", limits);
    cluster.apply_all(worker("w", &[]));
    cluster.submit_all(jobs);
    jobs.iter().for_each(|job| confirm(&mut cluster, job));
    cluster
}

/// The commands with which the leader learns that the first attempt of `a1` is gone.
fn losses() -> [Command; 3] {
    [
        Command::WorkerLost(holder(1)),
        Command::WorkerSeen(holder(2)),
        Command::AttemptMissing {
            job: "a1".into(),
            attempt: 1,
            from: holder(1),
        },
    ]
}

fn is_requeued(cluster: &Cluster) -> bool {
    let job = cluster.state.job("a1").expect("a job").job;
    let status = cluster.status("a1");
    job.retries == 0 && matches!(status, JobStatus::Queued | JobStatus::Starting { .. })
}

#[test]
fn every_kind_of_loss_requeues_without_a_retry() {
    for (loss, limits) in losses().into_iter().zip([vec![], vec![retries(1)], vec![]]) {
        let mut cluster = running(limits, &["a1"]);
        cluster.apply(Command::RequeueIfLost(holder(1)));
        cluster.restart();
        cluster.apply_all(vec![Command::Takeover, loss]);
        assert!(is_requeued(&cluster));
        assert_eq!(cluster.state.check_invariants(), Ok(()));
    }
}

#[test]
fn third_loss_is_a_failure() {
    for (limits, expected) in [(vec![], LOST), (vec![retries(1)], JobStatus::Delayed)] {
        let mut cluster = running(limits, &["a1"]);
        for incarnation in 1..=3 {
            confirm(&mut cluster, "a1");
            cluster.apply(Command::RequeueIfLost(holder(incarnation)));
            cluster.apply(Command::WorkerSeen(holder(incarnation + 1)));
            cluster.restart();
        }
        assert_eq!((cluster.starts.len(), cluster.status("a1")), (3, expected));
    }
}

#[test]
fn job_that_must_not_run_twice_fails() {
    let ask = || Command::RequeueIfLost(holder(1));
    let decline = || Command::DeclineRetry {
        job: "a1".into(),
        attempt: 1,
        from: holder(1),
    };
    let reason = Reason::Cancelled;
    for loss in losses() {
        for (limits, commands, expected) in [
            (vec![], vec![], LOST),
            (vec![retries(0)], vec![ask()], LOST),
            (vec![retries(3)], vec![ask(), decline()], LOST),
            (
                vec![],
                vec![ask(), cancel("a1")],
                JobStatus::Aborted { reason },
            ),
        ] {
            let mut cluster = running(limits, &["a1"]);
            cluster.apply_all(commands);
            cluster.apply(loss.clone());
            assert_eq!((cluster.starts.len(), cluster.status("a1")), (1, expected));
        }
    }
}

#[test]
fn time_limit_that_passes_within_the_lease_does_not_hide_the_loss() {
    for request in [
        Some(Command::RequeueIfLost(holder(1))),
        Some(drain(1)),
        None,
    ] {
        let mut cluster = running(vec![time_limit()], &["a1"]);
        cluster.apply_all(Vec::from_iter(request.clone()));
        cluster.wait(150);
        cluster.apply(Command::WorkerLost(holder(1)));
        let expected = request.map_or(LOST, |_| JobStatus::Queued);
        assert_eq!(cluster.status("a1"), expected);
    }
}

#[test]
fn only_the_job_that_kills_its_worker_fails() {
    const JOBS: [&str; 4] = ["a1", "a2", "a3", "a4"];
    for culprit in ["a1", "a3"] {
        let mut cluster = running(Vec::new(), &JOBS);
        let mut incarnation = 1;
        for _ in 0..100 {
            let held = cluster.state.held_by("w");
            let held = Vec::from_iter(held.map(|it| it.job.id.to_string()));
            cluster.apply(Command::RequeueIfLost(holder(incarnation)));
            held.iter().for_each(|job| confirm(&mut cluster, job));
            // Long enough for the jobs that were lost once to meet again.
            cluster.wait(20);
            let held = cluster.state.held_by("w");
            let beside = Vec::from_iter(held.map(|it| it.job.id.to_string()));
            if beside.iter().any(|job| job == culprit) {
                beside.iter().for_each(|job| confirm(&mut cluster, job));
                incarnation += 1;
                cluster.apply(Command::WorkerSeen(holder(incarnation)));
            } else {
                beside.iter().for_each(|job| cluster.finish_ok(job));
            }
        }
        for job in JOBS {
            let succeeded = JobStatus::Complete { code: 0 };
            let expected = if job == culprit { LOST } else { succeeded };
            assert_eq!(cluster.status(job), expected, "{job} beside {culprit}");
        }
        assert_eq!(cluster.state.check_invariants(), Ok(()));
    }
}

#[test]
fn retry_limit_of_zero_also_protects_the_jobs_that_were_submitted_before_it() {
    for request in [Command::RequeueIfLost(holder(1)), drain(1)] {
        let mut cluster = running(Vec::new(), &["a1"]);
        cluster.apply(put_event("a", vec![retries(0)], None));
        cluster.apply_all(vec![request, Command::WorkerLost(holder(1))]);
        assert_eq!(cluster.status("a1"), LOST);
    }
}

/// The run `w1` has a retry, and has submitted its step `a`. The step `b` follows, and runs `always`.
fn run_with_retry(once: &str) -> Cluster {
    let mut cluster = cluster(10);
    cluster.apply(put_event(once, vec![retries(0)], None));
    let (nodes, always) = ([("a", &[][..]), ("b", &[0])], Attribute::Always([1].into()));
    cluster.apply(put_workflow("w", &nodes, vec![retries(1)], vec![always]));
    cluster.apply(submit("w1"));
    cluster.submit_steps();
    cluster
}

const FAILED: JobStatus = JobStatus::Complete { code: 1 };

#[test]
fn run_is_not_retried_if_that_would_repeat_a_step_that_must_not_run_twice() {
    for (once, attributes, expected) in [
        ("c", vec![], JobStatus::Delayed),
        ("c", vec![Attribute::NoRetry], FAILED),
        ("a", vec![], FAILED),
        ("b", vec![], FAILED),
    ] {
        let mut cluster = run_with_retry(once);
        cluster.exit_with("w1.0", 1, attributes);
        cluster.submit_steps();
        cluster.finish_ok("w1.1");
        assert_eq!(cluster.status("w1"), expected, "{once}");
    }
}

#[test]
fn run_is_retried_unless_the_job_that_must_not_run_twice_is_the_child_that_failed() {
    for (once, expected) in [("a", JobStatus::Delayed), ("c", FAILED)] {
        let mut cluster = run_with_retry(once);
        if once != "c" {
            cluster.apply(put_event("c", Vec::new(), None));
        }
        cluster.spawn_at("w1.0", 0, &[child("c")]);
        cluster.exit_with("w1.0", 0, vec![Attribute::Children(1)]);
        cluster.submit_children();
        cluster.exit_with(&cluster.child_ids("w1.0")[0], 1, Vec::new());
        cluster.submit_steps();
        cluster.finish_ok("w1.1");
        assert_eq!(cluster.status("w1"), expected, "{once}");
    }
}
