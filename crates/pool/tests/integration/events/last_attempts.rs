//! A job's last attempt waits for a worker on which it has not failed (S204).

use super::*;

/// The event `a` has two retries without a delay. Each worker runs one job at a time.
fn fleet(workers: &[&str]) -> Cluster {
    let mut cluster = vendor(100);
    let mut limits = with_retries();
    limits[1].kind = LimitKind::Retry(RetryLimit {
        amount: 2,
        duration: 0,
        backoff: None,
    });
    cluster.apply(put_event("a", limits, None));
    for id in workers {
        let mut commands = worker(id, &[]);
        if let Command::PutWorker {
            worker: worker_id, ..
        } = &mut commands[0]
        {
            worker_id.max_jobs = Some(1);
        }
        cluster.apply_all(commands);
    }
    cluster
}

fn job_on(cluster: &Cluster, worker: &str) -> Option<String> {
    let view = cluster.state.held_by(worker).next()?;
    Some(view.job.id.to_string())
}

/// Fails every job that the worker `z` gets, until it gets none.
fn fail_on_z(cluster: &mut Cluster) {
    while let Some(job) = job_on(cluster, "z") {
        cluster.exit_with(&job, 1, Vec::new());
        cluster.wait(0);
    }
}

/// `a1` runs on `w`, and `a2` has failed twice on `z`.
fn one_waiter() -> Cluster {
    let mut cluster = fleet(&["w", "z"]);
    cluster.submit_all(&["a1", "a2"]);
    cluster.apply(Command::Started {
        job: "a1".into(),
        attempt: 1,
        from: None,
    });
    fail_on_z(&mut cluster);
    assert_eq!(cluster.status("a2"), JobStatus::Delayed);
    cluster
}

#[test]
fn broken_worker_fails_no_job_for_good() {
    let mut cluster = fleet(&["w1", "w2", "w3", "z"]);
    let ids = Vec::from_iter((0..200).map(|number| format!("a{number}")));
    cluster.apply_all(ids.iter().map(|id| submit(id)).collect());
    for _ in 0..70 {
        fail_on_z(&mut cluster);
        // The backlog takes the other workers over half an hour.
        cluster.wait(29);
        for job in ["w1", "w2", "w3"]
            .map(|worker| job_on(&cluster, worker))
            .iter()
            .flatten()
        {
            cluster.finish_ok(job);
        }
    }
    for id in &ids {
        assert_eq!(cluster.status(id), JobStatus::Complete { code: 0 }, "{id}");
    }
}

#[test]
fn lone_worker_gets_every_retry() {
    let mut cluster = fleet(&["z"]);
    cluster.submit_all(&["a1"]);
    fail_on_z(&mut cluster);
    assert_eq!(cluster.status("a1"), JobStatus::Complete { code: 1 });
    assert_eq!(cluster.starts, ["a1"; 3]);
}

#[test]
fn later_jobs_pass_but_do_not_take_the_other_worker() {
    let mut cluster = one_waiter();
    cluster.restart();
    cluster.submit_all(&["a3", "a4"]);
    assert_eq!(job_on(&cluster, "z").as_deref(), Some("a3"));
    cluster.finish_ok("a1");
    assert_eq!(job_on(&cluster, "w").as_deref(), Some("a2"));
}

#[test]
fn wait_ends_after_ten_minutes() {
    let mut cluster = one_waiter();
    cluster.wait(599);
    assert!(cluster.state.awaits_other_worker_until("a2").is_some());
    cluster.wait(1);
    assert_eq!(job_on(&cluster, "z").as_deref(), Some("a2"));
}

#[test]
fn promotion_or_loss_of_the_other_worker_ends_the_wait() {
    let worker = "w".into();
    for command in [promote("a2", None), Command::DrainWorker { worker }] {
        let mut cluster = one_waiter();
        cluster.apply(command);
        assert_eq!(job_on(&cluster, "z").as_deref(), Some("a2"));
    }
}

#[test]
fn cancelled_waiter_is_forgotten() {
    let mut cluster = one_waiter();
    cluster.apply(Command::Cancel { job: "a2".into() });
    cluster.finish_ok("a1");
    assert_eq!(job_on(&cluster, "w"), None);
    assert_eq!(cluster.state.awaits_other_worker_until("a2"), None);
}

#[test]
fn registration_keeps_a_drain_and_an_admin_edit_cancels_it() {
    let mut cluster = fleet(&["w"]);
    cluster.apply(Command::WorkerDraining(Holder {
        worker: "w".into(),
        incarnation: "1".into(),
    }));
    let put = worker("w", &[]).remove(0);
    cluster.apply(put.clone().with(vec![Attribute::SelfRegistered]));
    cluster.submit_all(&["a1"]);
    assert_eq!(job_on(&cluster, "w"), None);
    cluster.apply(put);
    assert_eq!(job_on(&cluster, "w").as_deref(), Some("a1"));
}
