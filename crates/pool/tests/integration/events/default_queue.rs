//! A job without a `job` limit waits (S216).

use fermata_pool::command::Override;
use fermata_pool::limits::{JobLimit, QueueLimit};

use super::workflows::limit;
use super::*;
use crate::quotas::harness::Formats;

const NO_WORKER: JobStatus = JobStatus::Aborted {
    reason: Reason::NoWorker,
};

fn with_event(formats: Formats, limits: Vec<Limit>) -> Cluster {
    let mut cluster = Cluster::new(formats);
    cluster.define("a", limits);
    cluster
}

#[test]
fn ten_jobs_share_a_worker_with_two_places() {
    for has_event in [true, false] {
        let mut cluster = with_event(LATEST, Vec::new());
        cluster.add_worker(2);
        let ids = Vec::from_iter((0..10).map(|number| format!("a{number}")));
        for id in &ids {
            let event = has_event.then(|| "a".into());
            cluster.apply(Command::Submit(Box::new(JobRequest {
                event,
                ..request(id)
            })));
        }
        cluster.restart();
        assert_eq!(cluster.drain_jobs(), ids);
    }
}

#[test]
fn job_that_was_delayed_before_the_upgrade_waits_when_it_is_due() {
    let mut cluster = with_event(Formats::of(7), Vec::new());
    let delay_s = Some(60);
    cluster.apply(Command::Submit(Box::new(JobRequest {
        delay_s,
        ..request("a1")
    })));
    cluster.submit_all(&["a2"]);
    cluster.upgrade(LATEST);
    cluster.wait(60);
    assert_eq!(
        ["a1", "a2"].map(|id| cluster.status(id)),
        [JobStatus::Queued, NO_WORKER]
    );
}

#[test]
fn job_waits_for_an_override_or_a_backoff() {
    let scope = || Box::from("event:a");
    let sizes = Override {
        amount: Some(0),
        ..Override::default()
    };
    let holds = [
        Command::PutOverride {
            scope: scope(),
            sizes,
        },
        Command::BackOff {
            scope: scope(),
            for_s: 60,
        },
    ];
    for hold in holds {
        let mut cluster = with_event(LATEST, Vec::new());
        cluster.add_worker(2);
        cluster.apply_all(vec![hold, submit("a1")]);
        assert_eq!(cluster.status("a1"), JobStatus::Queued);
        cluster.apply(resume("event:a"));
        assert_eq!(cluster.starts, ["a1"]);
    }
}

#[test]
fn job_limit_without_a_queue_and_a_queue_of_zero_abort() {
    let slots = LimitKind::Job(JobLimit::default());
    for kind in [slots, LimitKind::Queue(QueueLimit { amount: 0 })] {
        let mut cluster = with_event(LATEST, vec![limit(kind)]);
        cluster.submit_all(&["a1"]);
        assert_eq!(cluster.status("a1"), NO_WORKER);
    }
}
