//! The retries of jobs that were lost with their worker run apart (S231).

use std::collections::BTreeMap;

use super::*;

const JOBS: [&str; 4] = ["a1", "a2", "a3", "a4"];

/// Four jobs, which have no delay before a retry, are starting on the worker `w`.
fn four_jobs(retries: u64) -> Cluster {
    let mut cluster = vendor(100);
    let mut limits = with_retries();
    limits[1].kind = LimitKind::Retry(RetryLimit {
        amount: retries,
        duration: 0,
        backoff: None,
    });
    cluster.apply(put_event("a", limits, None));
    cluster.apply_all(worker("w", &[]));
    cluster.submit_all(&JOBS);
    cluster
}

/// Confirms the worker's jobs, and returns them.
fn run_on(cluster: &mut Cluster, worker: &str) -> Vec<String> {
    let held = cluster.state.held_by(worker);
    let held = Vec::from_iter(held.map(|it| (it.job.id.to_string(), it.job.attempt)));
    for (job, attempt) in &held {
        cluster.apply(Command::Started {
            job: job.as_str().into(),
            attempt: *attempt,
            from: None,
        });
    }
    held.into_iter().map(|(job, _)| job).collect()
}

/// Restarts the process of `w`.
fn crash(cluster: &mut Cluster) {
    run_on(cluster, "w");
    let incarnation = cluster.starts.len().to_string();
    cluster.apply(Command::WorkerSeen(Holder {
        worker: "w".into(),
        incarnation: incarnation.into(),
    }));
    cluster.wait(0);
}

#[test]
fn only_the_job_that_ends_its_worker_runs_out_of_retries() {
    // The culprit crashes at once, or after the first wait. It is before or among the others.
    for (culprit, runs_s) in [("a1", 1), ("a3", 1), ("a1", 20), ("a3", 20)] {
        let mut cluster = four_jobs(2);
        let mut ran_s = BTreeMap::<(String, u32), u32>::new();
        for _ in 0..300 {
            for job in run_on(&mut cluster, "w") {
                let attempt = cluster.state.job(&job).map_or(0, |it| it.job.attempt);
                let ran_s = ran_s.entry((job.clone(), attempt)).or_default();
                *ran_s += 1;
                if job == culprit && *ran_s > runs_s {
                    crash(&mut cluster);
                    break;
                } else if *ran_s > 60 {
                    cluster.finish_ok(&job);
                }
            }
            cluster.wait(1);
        }
        for job in JOBS {
            let has_succeeded = cluster.status(job) == JobStatus::Complete { code: 0 };
            assert_eq!(has_succeeded, job != culprit, "{job} {culprit} {runs_s}");
        }
    }
}

#[test]
fn jobs_of_a_lost_machine_all_run_after_fifteen_seconds() {
    // With one retry, the next attempt is also the last.
    for retries in [1, 2] {
        let mut cluster = four_jobs(retries);
        crash(&mut cluster);
        cluster.apply_all(worker("x", &[]));
        cluster.restart();
        cluster.wait(14);
        assert_eq!(run_on(&mut cluster, "x"), ["a2"]);
        assert!(cluster.state.waits_as_suspect("a3"));
        cluster.wait(1);
        assert_eq!(run_on(&mut cluster, "x"), ["a2", "a3", "a4"]);
    }
}

#[test]
fn second_loss_separates_for_an_hour_and_delays_no_other_job() {
    let mut cluster = four_jobs(3);
    crash(&mut cluster);
    cluster.wait(15);
    crash(&mut cluster);
    cluster.submit_all(&["a5"]);
    cluster.wait(3599);
    assert_eq!(run_on(&mut cluster, "w"), ["a1", "a5"]);
    cluster.apply(promote("a4", None));
    assert_eq!(run_on(&mut cluster, "w"), ["a1", "a4", "a5"]);
    cluster.wait(1);
    assert_eq!(run_on(&mut cluster, "w").len(), 5);
}

#[test]
fn ordinary_failure_clears_a_suspect() {
    let mut cluster = four_jobs(3);
    crash(&mut cluster);
    cluster.exit_with("a1", 1, Vec::new());
    cluster.wait(0);
    assert_eq!(run_on(&mut cluster, "w"), ["a1", "a2"]);
}
