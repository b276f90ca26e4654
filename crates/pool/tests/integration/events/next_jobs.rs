//! A completion confirms its worker's next job (S238).

use fermata_pool::command::{Event, StartAction};
use fermata_pool::limits::{Style, TimeLimit};
use fermata_pool::query::{HistoryOptions, Resolution};
use fermata_pool::series::UNIT_UNNAMED;

use super::workflows::{cancel, limit};
use super::*;
use crate::quotas::harness::bucket;

fn holder() -> Holder {
    Holder {
        worker: "w".into(),
        incarnation: "1".into(),
    }
}

fn active(attempt: u32) -> JobStatus {
    let worker = Some("w".into());
    JobStatus::Active { attempt, worker }
}

fn starting(attempt: u32) -> JobStatus {
    let worker = Some("w".into());
    JobStatus::Starting { attempt, worker }
}

/// `a1` is active on the only worker, and holds the only slot. `b1` and `b2` of the tenant `acme` wait for it.
fn backlog(edit: impl FnOnce(&mut Event)) -> Cluster {
    let mut cluster = vendor(1);
    let mut limits = in_vendor();
    limits.push(bucket("shared", 100, 3_600, Style::Sliding));
    limits.push(limit(LimitKind::Time(TimeLimit { duration: 5 })));
    let (mut event, if_revision) = (event("b", limits), None);
    edit(&mut event);
    cluster.apply(Command::PutEvent { event, if_revision });
    cluster.apply_all(worker("w", &[]));
    cluster.submit_all(&["a1"]);
    for id in ["b1", "b2"] {
        cluster.apply(submit(id).with(vec![tenant("acme")]));
    }
    let (job, attempt, from) = ("a1".into(), 1, None);
    cluster.apply(Command::Started { job, attempt, from });
    cluster
}

fn complete(job: &str, takes_next: bool) -> Command {
    let completed = Command::Completed {
        job: job.into(),
        attempt: 1,
        code: 0,
        description: "".into(),
        from: Some(holder()),
    };
    completed.with(Vec::from_iter(takes_next.then_some(Attribute::TakeNext)))
}

fn unreceived(job: &str) -> Command {
    let (job, attempt, from) = (job.into(), 1, holder());
    Command::AttemptUnreceived { job, attempt, from }
}

/// The starts and units in the window, in the history and, for the quota by day, in the ledger.
fn counts(cluster: &Cluster) -> (u64, Vec<(u64, u64)>) {
    let (state, now) = (&cluster.state, cluster.now);
    let mut sums = Vec::new();
    for (scope, unit) in [("cap:vendor", "requests"), ("rate:shared", UNIT_UNNAMED)] {
        for resolution in [Resolution::Minute, Resolution::Hour, Resolution::Day] {
            let range = (now.plus_us(-600_000_000)..now.plus_s(1), resolution);
            let options = &HistoryOptions::default();
            let history = state.usage_history(scope, range, Some(&|_| true), options, now);
            let history = history.expect("a history");
            let of_tenant = history.tenants.iter().find(|(name, _)| **name == *"acme");
            let of_tenant = of_tenant.map_or_default(|(_, counts)| counts.clone());
            sums.extend([history.total.counts, of_tenant].map(|it| (it.starts, it.units_of(unit))));
        }
    }
    let window = state.window_usage("rate:shared", now);
    (window.map_or(0, |it| it.count), sums)
}

#[test]
fn next_job_counts_like_a_confirmed_one_and_survives_a_takeover() {
    let [mut taking, mut confirming] = [(); 2].map(|()| backlog(|_| ()));
    taking.apply(complete("a1", true));
    let (job, attempt, from) = ("b1".into(), 1, None);
    confirming.apply_all(vec![
        complete("a1", false),
        Command::Started { job, attempt, from },
    ]);
    for cluster in [&mut taking, &mut confirming] {
        cluster.restart();
        cluster.apply(Command::Takeover);
        assert_eq!(cluster.status("b1"), active(1));
    }
    assert_eq!(counts(&taking), counts(&confirming));
    assert_eq!((counts(&taking).0, counts(&taking).1[0]), (1, (2, 2)));

    // A repeated completion takes nothing.
    taking.apply(complete("a1", true));
    assert_eq!(taking.status("b2"), JobStatus::Queued);
}

#[test]
fn unreceived_job_is_refunded_like_an_unconfirmed_one() {
    // The second wait outlasts the job's time limit.
    for wait_s in [0, 6] {
        let [mut taking, mut plain] = [true, false].map(|takes_next| {
            let mut cluster = backlog(|_| ());
            cluster.apply(complete("a1", takes_next));
            cluster.wait(wait_s);
            cluster.apply(Command::WorkerDraining(holder()));
            cluster
        });
        taking.apply(unreceived("b1"));
        plain.wait(0);
        assert_eq!(taking.status("b1"), JobStatus::Queued);
        assert_eq!(counts(&taking), counts(&plain));
        assert_eq!(
            taking.apply(unreceived("b1")),
            Outcome::Refused(Refusal::StaleAttempt)
        );

        taking.apply_all(worker("other", &[]));
        let job = taking.state.job("b1").expect("a job").job;
        assert_eq!((job.attempt, job.retries), (2, 0));
    }
}

#[test]
fn unreceived_job_that_was_cancelled_ends_and_is_refunded() {
    let [mut taking, plain] = [true, false].map(|takes_next| {
        let mut cluster = backlog(|_| ());
        cluster.apply_all(vec![cancel("b2"), complete("a1", takes_next), cancel("b1")]);
        cluster
    });
    taking.apply(unreceived("b1"));
    let reason = Reason::Cancelled;
    assert_eq!(taking.status("b1"), JobStatus::Aborted { reason });
    assert_eq!(counts(&taking), counts(&plain));
}

#[test]
fn start_actions_later_attempts_and_other_workers_need_a_confirmation() {
    let action = StartAction {
        url: "http://hooks/start".into(),
        timeout_s: 5,
        ..StartAction::default()
    };
    let mut cluster = backlog(|event| event.on_start = Some(Box::new(action)));
    cluster.apply(complete("a1", true));
    assert_eq!(cluster.status("b1"), starting(1));

    let mut cluster = backlog(|_| ());
    cluster.apply(complete("a1", false));
    cluster.apply(submit("a2"));
    cluster.apply(promote("a2", Some(1)));
    cluster.apply(Command::Takeover);
    let (job, attempt, from) = ("a2".into(), 1, None);
    cluster.apply_all(vec![
        Command::Started { job, attempt, from },
        complete("a2", true),
    ]);
    assert_eq!(cluster.status("b1"), starting(2));

    let mut cluster = backlog(|_| ());
    cluster.apply(Command::WorkerDraining(holder()));
    cluster.apply_all(worker("other", &[]));
    cluster.apply(complete("a1", true));
    assert!(matches!(cluster.status("b1"), JobStatus::Starting { .. }));
}
