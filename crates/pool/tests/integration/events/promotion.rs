//! Promotion of a waiting job (S187).

use super::*;
use crate::quotas::harness::slots;
use fermata_pool::access::{ApiKey, Restrictions, Role};
use fermata_pool::limits::JobLimit;

/// One slot for the events `a` and `b`: of a quota, of a capacity key, and of a worker.
fn clusters() -> [Cluster; 3] {
    let inline = |amount| {
        let mut cluster = vendor(1);
        let limits = slots(JobLimit {
            amount,
            cap_key: Some("key".into()),
            ..JobLimit::default()
        });
        cluster.apply_all(
            ["a", "b"]
                .map(|id| put_event(id, limits.clone(), None))
                .into(),
        );
        cluster
    };
    let (mut by_key, mut by_worker) = (inline(1), vendor(9));
    by_key.add_worker(9);
    by_worker.add_worker(1);
    [cluster(1), by_key, by_worker]
}

fn with_priority(id: &str, priority: i8) -> Command {
    let priority = Some(priority);
    Command::Submit(Box::new(JobRequest {
        priority,
        ..request(id)
    }))
}

#[test]
fn last_promoted_job_starts_first_and_the_rest_keep_their_order() {
    for (layout, mut cluster) in clusters().into_iter().enumerate() {
        cluster.submit_all(&["a1", "a2", "b1", "a3", "a4", "b2"]);
        cluster.apply_all(
            ["a3", "a4", "b2", "b2"]
                .map(|job| promote(job, None))
                .into(),
        );
        cluster.restart();
        assert_eq!(cluster.audited(Action::PromoteJob), ["b2", "a4", "a3"]);
        assert_eq!(
            cluster.drain_jobs(),
            ["a1", "b2", "a4", "a3", "a2", "b1"],
            "{layout}"
        );
    }
}

#[test]
fn promotions_take_no_turn_from_another_tenant() {
    for (layout, mut cluster) in clusters().into_iter().enumerate() {
        for number in 1..=6 {
            let event = ["a", "b"][number % 2];
            cluster.apply(submit(&format!("{event}-pushy{number}")).with(vec![tenant("pushy")]));
            cluster.apply(submit(&format!("a-calm{number}")).with(vec![tenant("calm")]));
        }
        for number in (2..=6).rev() {
            let job = format!("{}-pushy{number}", ["a", "b"][number % 2]);
            cluster.apply(promote(&job, None));
            while cluster.status(&job) == JobStatus::Queued {
                let running = cluster.starts.last().unwrap().clone();
                cluster.finish_ok(&running);
            }
        }
        let is_pushy = Vec::from_iter(cluster.starts.iter().map(|job| job.contains("pushy")));
        assert!(
            is_pushy.len() >= 10 && is_pushy.windows(3).all(|run| run != [true; 3]),
            "{layout}: {:?}",
            cluster.starts
        );
    }
}

#[test]
fn promotion_ends_a_delay_and_a_backoff_but_passes_no_limit() {
    let mut cluster = cluster(1);
    cluster.apply_all(vec![put_event("a", with_retries(), None), submit("a1")]);
    cluster.exit_with("a1", 1, Vec::new());
    let delayed = JobRequest {
        delay_s: Some(3_600),
        ..request("b3")
    };
    cluster.apply_all(vec![
        submit("b1"),
        submit("b2"),
        Command::Submit(Box::new(delayed)),
    ]);
    cluster.apply_all(vec![promote("a1", None), promote("b3", None)]);
    assert_eq!(cluster.starts, ["a1", "b1"]);
    cluster.starts.remove(0);
    assert_eq!(cluster.drain_jobs(), ["b1", "b3", "a1", "b2"]);
}

#[test]
fn job_passes_higher_priorities_unless_it_is_given_one() {
    let mut cluster = cluster(1);
    cluster.apply_all(vec![
        submit("a0"),
        with_priority("a1", 9),
        with_priority("a2", 5),
        submit("a3"),
        submit("b1"),
    ]);
    cluster.apply_all(vec![promote("a3", Some(5)), promote("b1", None)]);
    assert_eq!(
        invalid_field(cluster.apply(promote("a2", Some(4)))),
        "priority"
    );
    assert_eq!(cluster.drain_jobs(), ["a0", "b1", "a1", "a3", "a2"]);
    assert_eq!(
        cluster.apply(promote("a3", None)),
        Outcome::Refused(Refusal::Final)
    );
}

#[test]
fn key_promotes_only_its_own_jobs_up_to_its_priority_max() {
    let mut cluster = cluster(1);
    let key = ApiKey {
        id: "ci".into(),
        owner: "ci".into(),
        role: Role::Submitter,
        hash: [1; 32],
        ..ApiKey::default()
    };
    let restrictions = Restrictions {
        priority_max: Some(2),
        ..Restrictions::default()
    };
    cluster.apply(
        Command::CreateKey(key.into()).with(vec![Attribute::Restrictions(restrictions.into())]),
    );
    let by = |key: &str, command: Command| command.with(vec![Attribute::Key(key.into())]);
    let bootstrap = fermata_pool::access::BOOTSTRAP;
    cluster.apply_all(vec![
        submit("a0"),
        with_priority("a1", 9),
        with_priority("a2", 2),
        by(bootstrap, submit("a3")),
        by("ci", submit("a4")),
    ]);
    assert_eq!(
        cluster.apply(by("ci", promote("a3", None))),
        Outcome::Refused(Refusal::UnknownJob)
    );
    assert_eq!(
        invalid_field(cluster.apply(by("ci", promote("a4", Some(3))))),
        "priority"
    );
    cluster.apply(by("ci", promote("a4", None)));
    assert_eq!(cluster.drain_jobs(), ["a0", "a1", "a4", "a2", "a3"]);
}
