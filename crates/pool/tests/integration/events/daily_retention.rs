//! The newest successes of workers stay for a day (S47).

use fermata_pool::value::{JobValue, VALUE_BYTES_MAX};

use super::children::child;
use super::workflows::{JOIN, put_workflow};
use super::*;
use crate::failed_jobs::exit;
use crate::quotas::harness::{Formats, job};

const HOUR_S: u64 = 3_600;
const DAY_S: u64 = 24 * HOUR_S;

type Submit = fn(&str) -> Command;

/// A job without an event, so that it is none of an event's kept results.
fn plain(id: &str) -> Command {
    job(id).on_worker().submit()
}

fn chosen(id: &str) -> Command {
    let request = Box::new(job(id).on_worker().0);
    Command::Submit(request).with(vec![Attribute::ChosenId])
}

fn largest_value() -> Vec<Attribute> {
    let json = "1".repeat(VALUE_BYTES_MAX);
    vec![Attribute::Value(JobValue::Json(json.into()))]
}

impl Cluster {
    fn has(&self, id: &str) -> bool {
        self.state.job(id).is_some()
    }

    fn repeats(&mut self, command: Command) -> bool {
        matches!(self.apply(command), Outcome::Job(job) if job.repeated)
    }
}

#[test]
fn value_is_read_for_a_day_and_a_permit_for_an_hour() {
    let mut cluster = cluster(1);
    cluster.apply_all(vec![plain("j"), job("permit").submit()]);
    cluster.exit_with("j", 0, largest_value());
    cluster.finish_ok("permit");
    let ended = cluster.now;
    cluster.wait(HOUR_S);
    assert!(!cluster.has("permit"));
    assert_eq!(cluster.state.next_sweep(), Some(ended.plus_s(DAY_S)));
    cluster.wait(DAY_S - HOUR_S - 1);
    cluster.restart();
    let number = cluster.state.job("j").expect("the job").number;
    assert!(cluster.state.job_value(number).is_some());
    cluster.wait(1);
    assert!(!cluster.has("j"));
}

#[test]
fn runs_steps_and_children_stay_for_a_day() {
    let mut cluster = cluster(10);
    let workflow = put_workflow("w", &JOIN, Vec::new(), Vec::new());
    cluster.apply_all(vec![workflow, submit("w1")]);
    cluster.run_steps();
    cluster.apply(submit("a1"));
    cluster.spawn_at("a1", 0, &[child("b")]);
    cluster.exit_with("a1", 0, vec![Attribute::Children(1)]);
    cluster.starts.clear();
    cluster.submit_children();
    assert_eq!(cluster.drain_jobs().len(), 1);
    // Without their events, none of them is a kept result.
    for event in ["w", "a", "b"] {
        let (event, if_revision) = (event.into(), None);
        let deleted = cluster.apply(Command::DeleteEvent { event, if_revision });
        assert!(!matches!(deleted, Outcome::Refused(_)), "{deleted:?}");
    }
    cluster.wait(DAY_S - 1);
    assert_eq!(cluster.state.job_counts().finished, 6);
    cluster.wait(1);
    assert_eq!(cluster.state.job_counts().finished, 0);
}

#[test]
fn ids_are_free_before_the_day_ends() {
    for (submit, held_s) in [(plain as Submit, HOUR_S), (chosen as Submit, 20 * HOUR_S)] {
        let mut cluster = cluster(1);
        cluster.apply(submit("nightly"));
        cluster.finish_ok("nightly");
        cluster.wait(held_s - 1);
        assert!(cluster.repeats(submit("nightly")));
        cluster.wait(1);
        assert!(!cluster.repeats(submit("nightly")));
        cluster.wait(DAY_S - held_s - 1);
        assert!(cluster.has("nightly:1"));
        cluster.wait(1);
        assert!(!cluster.has("nightly:1"));
    }
}

#[test]
fn lowering_either_setting_shortens_the_stay() {
    let cases = [
        (60, 7 * DAY_S, 60),
        (3_600, 0, HOUR_S),
        (3_600, 5 * HOUR_S, 5 * HOUR_S),
        (7_200, 7 * DAY_S, DAY_S),
        (172_800, 7 * DAY_S, 2 * DAY_S),
    ];
    for (retention_s, seconds, kept_s) in cases {
        let mut cluster = cluster(1);
        cluster.apply(plain("j"));
        cluster.finish_ok("j");
        cluster.change_settings(|settings| settings.retention_s = retention_s);
        cluster.apply(Command::SetFailedRetention { seconds });
        cluster.wait(kept_s - 1);
        assert!(cluster.has("j"), "{retention_s} and {seconds}");
        cluster.wait(1);
        assert!(!cluster.has("j"), "{retention_s} and {seconds}");
    }
}

#[test]
fn joined_submission_goes_after_the_retention() {
    let mut cluster = vendor(1);
    let keyed = |id| submit(id).with(vec![Attribute::DedupKey("k".into())]);
    cluster.apply_all(vec![keyed("a1"), keyed("a2")]);
    assert!(cluster.has("a2"));
    cluster.wait(HOUR_S);
    assert!(!cluster.has("a2"));
}

#[test]
fn only_the_newest_hundred_thousand_outlast_the_retention() {
    let mut cluster = Cluster::new(LATEST);
    cluster.add_worker(1);
    let run = |number: usize| {
        let id = format!("j{number}");
        [vec![plain(&id)], exit(&id, 0)].concat()
    };
    for first in (0..100_000).step_by(500) {
        cluster.apply_all((first..first + 500).flat_map(run).collect());
    }
    cluster.apply_all(run(100_000));
    cluster.wait(HOUR_S - 1);
    assert!(cluster.has("j0"));
    cluster.wait(1);
    assert!(!cluster.has("j0") && cluster.has("j1"));
    cluster.apply_all(run(100_001));
    assert!(!cluster.has("j1") && cluster.has("j2"));
}

#[test]
fn only_the_newest_128_mib_outlast_the_retention() {
    let mut cluster = cluster(1);
    // Each kind alone would fit.
    for (prefix, submit) in [("chosen", chosen as Submit), ("plain", plain as Submit)] {
        for number in 0..1_100 {
            let id = format!("{prefix}{number}");
            cluster.apply(submit(&id));
            cluster.exit_with(&id, 0, largest_value());
        }
    }
    cluster.wait(20 * HOUR_S - 1);
    assert_eq!(cluster.state.job_counts().finished, 2_200);
    cluster.restart();
    cluster.wait(1);
    assert!(!cluster.has("chosen0") && cluster.has("chosen1099") && cluster.has("plain0"));
    let memory = cluster.state.memory();
    assert_eq!((memory.used_bytes - memory.ledger_bytes - 1) >> 20, 127);
}

#[test]
fn format_8_keeps_an_hour_and_the_rise_keeps_the_rest() {
    let mut cluster = Cluster::new(Formats::of(8));
    cluster.add_worker(1);
    for (id, wait_s) in [("before", HOUR_S), ("during", 60)] {
        cluster.apply(plain(id));
        cluster.finish_ok(id);
        cluster.wait(wait_s);
    }
    cluster.upgrade(LATEST);
    cluster.wait(DAY_S - 61);
    assert!(!cluster.has("before") && cluster.has("during"));
}
