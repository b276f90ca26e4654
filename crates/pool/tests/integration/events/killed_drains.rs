//! The jobs of a worker that is killed during its drain return to the queue (S217).

use super::workflows::{cancel, limit};
use super::*;

pub(super) const LOST: JobStatus = JobStatus::Aborted {
    reason: Reason::WorkerLost,
};

pub(super) fn holder(incarnation: u32) -> Holder {
    Holder {
        worker: "w".into(),
        incarnation: incarnation.to_string().into(),
    }
}

pub(super) fn drain(incarnation: u32) -> Command {
    Command::WorkerDraining(holder(incarnation)).with(vec![Attribute::RequeueIfLost])
}

pub(super) fn confirm(cluster: &mut Cluster, job: &str) {
    let attempt = cluster.state.job(job).expect("a job").job.attempt;
    let (job, from) = (job.into(), None);
    cluster.apply(Command::Started { job, attempt, from });
}

/// The job `a1` is active on the worker `w`.
fn running(retries: Option<u64>) -> Cluster {
    let retry = retries.map(|amount| RetryLimit {
        amount,
        duration: 600,
        backoff: None,
    });
    let mut cluster = Cluster::new(LATEST);
    cluster.define("a", Vec::from_iter(retry.map(LimitKind::Retry).map(limit)));
    cluster.apply_all(worker("w", &[]));
    cluster.submit_all(&["a1"]);
    confirm(&mut cluster, "a1");
    cluster
}

#[test]
fn end_of_the_lease_requeues_without_a_retry() {
    let mut cluster = running(Some(1));
    cluster.apply(drain(1));
    cluster.restart();
    cluster.apply_all(vec![Command::Takeover, Command::WorkerLost(holder(1))]);
    assert_eq!(cluster.status("a1"), JobStatus::Queued);
    assert_eq!(cluster.state.job("a1").expect("a job").job.retries, 0);
}

#[test]
fn restart_requeues_ten_times_and_then_twice_as_a_loss() {
    let mut cluster = running(None);
    for incarnation in 1..=13 {
        cluster.apply_all(vec![
            drain(incarnation),
            Command::WorkerSeen(holder(incarnation + 1)),
        ]);
        confirm(&mut cluster, "a1");
    }
    assert_eq!((cluster.starts.len(), cluster.status("a1")), (13, LOST));
}

#[test]
fn request_ends_with_its_worker() {
    let mut cluster = running(None);
    cluster.apply_all(vec![drain(1), Command::WorkerSeen(holder(2))]);
    confirm(&mut cluster, "a1");
    cluster.apply(Command::WorkerLost(holder(2)));
    assert_eq!(cluster.status("a1"), LOST);
}

#[test]
fn job_fails_unless_both_it_and_its_worker_allow_another_run() {
    let decline = Command::DeclineRetry {
        job: "a1".into(),
        attempt: 1,
        from: holder(1),
    };
    for (retries, commands) in [
        (None, vec![Command::WorkerDraining(holder(1))]),
        (None, vec![Command::DrainWorker { worker: "w".into() }]),
        (Some(0), vec![drain(1)]),
        (Some(3), vec![decline, drain(1)]),
    ] {
        let mut cluster = running(retries);
        cluster.apply_all(commands);
        cluster.apply(Command::WorkerLost(holder(1)));
        assert_eq!(cluster.status("a1"), LOST);
    }
}

#[test]
fn cancelled_job_stays_cancelled() {
    let mut cluster = running(None);
    cluster.apply_all(vec![drain(1), cancel("a1"), Command::WorkerLost(holder(1))]);
    let reason = Reason::Cancelled;
    assert_eq!(cluster.status("a1"), JobStatus::Aborted { reason });
}

#[test]
fn retry_limit_of_zero_also_fails_a_reported_interruption() {
    let mut cluster = running(Some(0));
    cluster.exit_with("a1", 0, vec![Attribute::Interrupted]);
    assert_eq!(cluster.status("a1"), JobStatus::Complete { code: 75 });
}
