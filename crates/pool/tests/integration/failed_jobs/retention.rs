//! Which finished jobs are kept (S98).

use super::*;
use crate::quotas::harness::FORMATS;
use fermata_pool::command::Settings;
use fermata_pool::memory::BUDGET_BYTES_MIN;
use fermata_pool::outcome::Refusal;
use fermata_pool::query::JobResult;

const HOUR_S: u64 = 3_600;
const DAY_S: u64 = 24 * HOUR_S;
const WEEK_S: u64 = 7 * DAY_S;

fn with_finished_max(finished_max: u32) -> Cluster {
    let mut cluster = cluster();
    let settings = Box::new(Settings {
        finished_max,
        ..Settings::default()
    });
    cluster.apply(Command::PutSettings {
        settings,
        if_revision: None,
    });
    cluster
}

fn failures(cluster: &Cluster) -> usize {
    cluster.ids(|it| it.result = Some(JobResult::Failed)).len()
}

#[test]
fn failed_worker_jobs_outlast_successes_and_permits() {
    let mut cluster = cluster();
    let good = crate::quotas::harness::job("good").on_worker().submit();
    cluster.apply_all([vec![good], exit("good", 0)].concat());
    cluster.run_job("bad", 1);
    let permit = crate::quotas::harness::job("permit").submit();
    cluster.apply_all([vec![permit], exit("permit", 1)].concat());
    let ended = cluster.now;
    assert_eq!(cluster.state.next_expiry(), Some(ended.plus_s(HOUR_S)));
    cluster.pass(DAY_S);
    cluster.restart();
    assert_eq!(cluster.ids(|_| ()), ["bad"]);
    assert_eq!(cluster.state.next_expiry(), Some(ended.plus_s(WEEK_S)));
    cluster.pass(WEEK_S - DAY_S - 1);
    assert_eq!(failures(&cluster), 1);
    cluster.pass(1);
    assert_eq!(cluster.state.memory().used_bytes, 0);
}

#[test]
fn failed_retention_is_never_shorter_than_retention() {
    let mut cluster = cluster();
    cluster.run_job("bad", 1);
    cluster.apply(Command::SetFailedRetention { seconds: 0 });
    cluster.pass(HOUR_S - 1);
    assert_eq!(failures(&cluster), 1);
    cluster.pass(1);
    assert_eq!(failures(&cluster), 0);
    let outcome = cluster.apply(Command::SetFailedRetention { seconds: u64::MAX });
    assert!(matches!(outcome, Outcome::Refused(Refusal::Invalid(_))));
}

#[test]
fn format_2_evicts_failures_and_an_upgrade_keeps_the_rest() {
    let mut cluster = cluster_on(FORMATS[0]);
    cluster.run_job("before", 1);
    cluster.pass(HOUR_S);
    cluster.run_job("during", 1);
    cluster.upgrade(LATEST);
    cluster.pass(HOUR_S);
    assert_eq!(cluster.ids(|_| ()), ["during"]);
}

#[test]
fn reused_id_creates_a_job_and_renames_the_failure() {
    let mut cluster = cluster();
    cluster.apply_all([vec![submit("j", "e").with(vec![key("a")])], exit("j", 1)].concat());
    cluster.pass(HOUR_S - 1);
    let again = submit("j", "e").with(vec![key("a")]);
    assert_eq!(reported(&cluster.apply(again)), ("j", true));
    cluster.pass(1);
    let invalid = cluster.apply(submit("j", "missing"));
    assert!(matches!(
        invalid,
        Outcome::Refused(Refusal::EventMissing { .. })
    ));
    assert_eq!(cluster.ids(|_| ()), ["j"]);
    let other = submit("j", "one").with(vec![key("b")]);
    assert_eq!(reported(&cluster.apply(other)), ("j", false));
    assert_eq!(cluster.ids(|it| it.owner = Some("a".into())), ["j:1"]);
    assert_eq!(cluster.ids(|it| it.owner = Some("b".into())), ["j"]);
}

#[test]
fn successes_are_evicted_first_but_not_during_their_grace() {
    let mut cluster = with_finished_max(3);
    cluster.run_job("f1", 1);
    cluster.run_job("f2", 1);
    cluster.run_job("s1", 0);
    cluster.pass(60);
    cluster.run_job("f3", 1);
    assert_eq!(cluster.ids(|_| ()), ["f1", "f2", "f3"]);
    cluster.pass(60);
    cluster.run_job("s2", 0);
    assert_eq!(cluster.ids(|_| ()), ["f2", "f3", "s2"]);
}

#[test]
fn flood_of_rejected_submissions_spares_failures() {
    let mut cluster = with_finished_max(100);
    for number in 0..80 {
        cluster.run_job(&format!("f{number}"), 1);
    }
    cluster.pass(600);
    let unplaceable = |number| {
        Command::Submit(Box::new(JobRequest {
            targets: Some(vec!["nowhere".into()]),
            ..request(&format!("r{number}"), "e")
        }))
        .with(vec![Attribute::QueueTimeout(0)])
    };
    cluster.apply_all((0..500).map(unplaceable).collect());
    assert_eq!(
        (failures(&cluster), cluster.state.job_counts().finished),
        (80, 100)
    );
    assert!(cluster.state.job("r499").is_some());
}

#[test]
fn failures_stay_within_the_memory_budget() {
    let mut cluster = cluster();
    cluster.apply(Command::SetMemoryBudget {
        bytes: BUDGET_BYTES_MIN,
    });
    for number in 0..200 {
        let id = format!("j{number}");
        let large = Command::Submit(Box::new(JobRequest {
            params: Some(vec![b'1'; 16_000].into()),
            ..request(&id, "e")
        }));
        cluster.apply_all([vec![large], exit(&id, number % 2)].concat());
        assert!(cluster.state.job(&id).is_some());
        cluster.pass(60);
        assert!(cluster.state.memory().used_bytes <= BUDGET_BYTES_MIN);
    }
    assert!(failures(&cluster) > 55 && cluster.state.job("j1").is_none());
}
