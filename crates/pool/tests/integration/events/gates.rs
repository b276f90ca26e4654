//! The `max` of an event (S182).

use super::*;
use fermata_pool::command::Submission;
use fermata_pool::condition::Allowance;
use fermata_pool::job::Note;
use fermata_pool::limits::JobLimit;
use fermata_pool::outlook::Stall;
use fermata_pool::time::Stamp;

#[test]
fn max_applies_on_top_of_the_quota_and_blocks_no_other_event() {
    let mut cluster = cluster(3);
    cluster.apply(put_event("a", in_vendor(), Some(1)));
    cluster.submit_all(&["a1", "a2", "a3", "b1"]);
    assert_eq!(cluster.starts, ["a1", "b1"]);
    let stall = Stall::EventMax {
        event: "a".into(),
        max: 1,
    };
    assert_eq!(cluster.state.stall("cap:vendor", cluster.now), Some(stall));
    cluster.restart();
    cluster.submit_all(&["b2", "b3"]);
    cluster.finish_ok("a1");
    assert_eq!(cluster.starts, ["a1", "b1", "b2", "a2"]);
}

#[test]
fn submission_with_its_own_pool_cannot_drop_the_max() {
    let mut cluster = cluster(3);
    cluster.apply(put_event("a", Vec::new(), Some(1)));
    let elsewhere = |id| {
        let kind = LimitKind::Job(JobLimit {
            cap_key: Some("other".into()),
            ..JobLimit::default()
        });
        let limits = vec![Limit {
            enabled: true,
            kind,
        }];
        JobRequest {
            limits,
            ..request(id)
        }
    };
    cluster.apply(submit("a1"));
    let (probe, calendar) = (elsewhere("a2"), |at| Stamp::utc(at).boundaries);
    let batch = [Submission::new(&probe, &[])];
    let copy = cluster
        .state
        .dry_run_batch(&batch, cluster.now, &calendar)
        .unwrap();
    assert_eq!(copy.predict(&batch[0]).unwrap().status, JobStatus::Queued);
    cluster.apply_all(vec![
        Command::Submit(Box::new(elsewhere("a2"))),
        submit("a3"),
    ]);
    assert_eq!(cluster.starts, ["a1"]);
    assert_eq!(cluster.drain_jobs(), ["a1", "a2", "a3"]);
}

#[test]
fn edit_of_the_max_applies_to_waiting_jobs() {
    let mut cluster = cluster(9);
    cluster.apply(put_event("a", in_vendor(), Some(1)));
    cluster.submit_all(&["a1", "a2", "a3", "a4"]);
    cluster.apply(put_event("a", in_vendor(), Some(2)));
    assert_eq!(cluster.starts, ["a1", "a2"]);
    cluster.apply(put_event("a", in_vendor(), None));
    assert_eq!(cluster.starts, ["a1", "a2", "a3", "a4"]);
    assert_eq!(
        invalid_field(cluster.apply(put_event("a", in_vendor(), Some(0)))),
        "max"
    );
}

#[test]
fn deleting_the_event_aborts_the_jobs_at_its_gate() {
    let mut cluster = cluster(9);
    cluster.apply(put_event("a", in_vendor(), Some(1)));
    cluster.submit_all(&["a1", "a2"]);
    cluster.apply(Command::DeleteEvent {
        event: "a".into(),
        if_revision: None,
    });
    let reason = Reason::EventMissing;
    assert_eq!(cluster.status("a2"), JobStatus::Aborted { reason });
}

#[test]
fn queue_timeout_names_the_max() {
    let mut cluster = cluster(9);
    cluster.apply(put_event("a", in_vendor(), Some(1)));
    cluster.apply_all(vec![
        submit("a1"),
        submit("a2").with(vec![Attribute::QueueTimeout(0)]),
    ]);
    let Note::LimitReached(limit) = &cluster.state.job("a2").unwrap().job.meta[0].note else {
        panic!("no limit was logged");
    };
    assert_eq!(
        (&*limit.id, &limit.allowance),
        ("event:a", &Allowance::EventSlots(1))
    );
}
