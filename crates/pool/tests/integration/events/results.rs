//! The last results of an event, and attempts that decline a retry (S185, S188).

use super::*;
use fermata_pool::quota::Throttle;

#[test]
fn last_success_outlives_twenty_failures_and_all_jobs() {
    let mut cluster = cluster(1);
    for number in 0..26 {
        let id = format!("a{number}");
        cluster.apply(submit(&id));
        cluster.exit_with(&id, number, Vec::new());
    }
    cluster.wait(86_400 * 30);
    cluster.restart();
    assert_eq!(cluster.state.job_counts().finished, 0);
    let results = cluster.state.event_results("a").unwrap();
    let codes = results.recent.iter().map(|result| result.result.unwrap());
    assert_eq!(Vec::from_iter(codes), Vec::from_iter(6..26));
    assert_eq!(&*results.last_success.as_ref().unwrap().job, "a0");

    cluster.apply(Command::DeleteEvent {
        event: "a".into(),
        if_revision: None,
    });
    assert_eq!(cluster.state.event_results("a"), None);
}

#[test]
fn retried_attempt_is_no_result() {
    let mut cluster = cluster(1);
    cluster.apply_all(vec![put_event("a", with_retries(), None), submit("a1")]);
    cluster.exit_with("a1", 1, Vec::new());
    assert_eq!(cluster.state.event_results("a"), None);
    cluster.wait(600);
    cluster.finish_ok("a1");
    assert_eq!(
        cluster.state.event_results("a").unwrap().recent[0].retries,
        1
    );
}

#[test]
fn declined_retry_ends_the_job_whatever_else_is_reported() {
    let throttle = Attribute::Throttle(Throttle {
        retry_after_s: 60,
        window: None,
    });
    for other in [None, Some(Attribute::Interrupted), Some(throttle)] {
        let mut cluster = cluster(1);
        cluster.apply_all(vec![put_event("a", with_retries(), None), submit("a1")]);
        let backs_off = matches!(other, Some(Attribute::Throttle(_)));
        cluster.exit_with(
            "a1",
            3,
            other.into_iter().chain([Attribute::NoRetry]).collect(),
        );
        assert_eq!(cluster.status("a1"), JobStatus::Complete { code: 3 });
        assert_eq!(
            cluster
                .state
                .backoff_until("cap:vendor", cluster.now)
                .is_some(),
            backs_off
        );
    }
}

#[test]
fn exit_codes_separate_failure_groups() {
    let mut cluster = cluster(9);
    let group_of = |(id, code): (&str, i32)| {
        let (job, attempt) = (Box::<str>::from(id), 1);
        cluster.apply_all(vec![
            submit(id),
            Command::Started {
                job: job.clone(),
                attempt,
                from: None,
            },
            Command::Completed {
                job,
                attempt,
                code,
                description: "cleaning up".into(),
                from: None,
            },
        ]);
        fermata_pool::query::JobError::of(cluster.state.job(id).unwrap().job)
            .unwrap()
            .group
    };
    let [one, same, other] = [("a1", 22), ("a2", 22), ("a3", 28)].map(group_of);
    assert_eq!(one, same);
    assert_ne!(one, other);
}
