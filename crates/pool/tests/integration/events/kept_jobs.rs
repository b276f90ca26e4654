//! The jobs among an event's last results are kept as long as failures (S212, S213).

use fermata_pool::command::{Executor, Settings};

use super::workflows::{JOIN, cancel, put_workflow};
use super::*;

const HOUR_S: u64 = 3_600;
const DAY_S: u64 = 24 * HOUR_S;

impl Cluster {
    fn run_to_success(&mut self, ids: impl IntoIterator<Item = String>) {
        for id in ids {
            self.apply(submit(&id));
            self.finish_ok(&id);
        }
    }

    /// The retained jobs among these, after a restore.
    fn retained<'a>(&mut self, ids: &[&'a str]) -> Vec<&'a str> {
        self.restart();
        self.state.check_invariants().expect("a consistent state");
        Vec::from_iter(
            ids.iter()
                .copied()
                .filter(|id| self.state.job(id).is_some()),
        )
    }

    fn permit(&mut self, id: &str, event: Option<&str>, code: i32) {
        let job_request = JobRequest {
            event: event.map(Into::into),
            executor: Some(Executor::Caller),
            ..request(id)
        };
        self.apply(Command::Submit(Box::new(job_request)));
        self.exit_with(id, code, Vec::new());
    }
}

fn numbered(prefix: &str, count: usize) -> impl Iterator<Item = String> {
    (0..count).map(move |number| format!("{prefix}{number}"))
}

#[test]
fn last_twenty_stay_for_seven_days() {
    let mut cluster = cluster(1);
    cluster.run_to_success(numbered("a", 21));
    cluster.wait(DAY_S);
    assert_eq!(cluster.retained(&["a0", "a1", "a20"]), ["a1", "a20"]);
    cluster.run_to_success(["a21".into()]);
    cluster.wait(0);
    assert_eq!(cluster.retained(&["a1", "a2"]), ["a2"]);
    cluster.wait(6 * DAY_S);
    assert_eq!(cluster.retained(&["a2", "a20", "a21"]), ["a21"]);
}

#[test]
fn last_success_stays_behind_twenty_failures_until_the_event_is_deleted() {
    let mut cluster = cluster(1);
    cluster.run_to_success(["a".into()]);
    for id in numbered("a", 25) {
        cluster.apply(submit(&id));
        cluster.exit_with(&id, 1, Vec::new());
    }
    cluster.wait(DAY_S);
    assert_eq!(cluster.retained(&["a"]), ["a"]);
    let (event, if_revision) = ("a".into(), None);
    cluster.apply(Command::DeleteEvent { event, if_revision });
    cluster.wait(0);
    assert_eq!(cluster.retained(&["a", "a0"]), ["a0"]);
}

#[test]
fn id_of_a_kept_job_is_free_after_the_retention() {
    let mut cluster = cluster(1);
    cluster.run_to_success(["a".into()]);
    cluster.wait(HOUR_S - 1);
    assert!(matches!(cluster.apply(submit("a")), Outcome::Job(job) if job.repeated));
    cluster.wait(1);
    cluster.run_to_success(["a".into()]);
    let jobs = &cluster.state.result_jobs("a").unwrap().recent;
    let ids = jobs
        .iter()
        .map(|it| &*cluster.state.job_by_number(*it).unwrap().job.id);
    assert_eq!(Vec::from_iter(ids), ["a:1", "a"]);
}

#[test]
fn steps_stay_while_a_run_that_lists_them_does() {
    let mut cluster = cluster(10);
    cluster.apply_all(vec![
        put_workflow("w", &JOIN, Vec::new(), Vec::new()),
        submit("w1"),
    ]);
    cluster.submit_steps();
    cluster.finish_ok("w1.0");
    // The step's own event forgets it while the run goes on.
    cluster.run_to_success(numbered("a", 20));
    cluster.wait(DAY_S);
    cluster.exit_with("w1.1", 1, Vec::new());
    cluster.rerun_as("w1", "w2");
    cluster.run_steps();
    let run_workflows = |cluster: &mut Cluster, prefix, count| {
        for id in numbered(prefix, count) {
            cluster.apply(submit(&id));
            cluster.run_steps();
        }
        cluster.wait(DAY_S);
    };
    run_workflows(&mut cluster, "wa", 19);
    let jobs = ["w1.0", "w2", "w2.2"];
    assert_eq!(cluster.retained(&jobs), jobs);
    run_workflows(&mut cluster, "wb", 1);
    assert_eq!(cluster.retained(&jobs), [""; 0]);
}

#[test]
fn failed_permit_of_an_event_is_kept_like_a_workers_job() {
    let mut cluster = cluster(1);
    cluster.permit("failed", Some("a"), 1);
    cluster.permit("throttled", Some("a"), 75);
    cluster.permit("plain", None, 1);
    cluster.run_to_success(numbered("a", 20));
    cluster.wait(DAY_S);
    assert_eq!(
        cluster.retained(&["failed", "throttled", "plain"]),
        ["failed"]
    );
    assert_eq!(cluster.state.recent_failures("cap:vendor", cluster.now), 1);
}

#[test]
fn cancelled_and_rejected_jobs_are_no_results() {
    let mut cluster = cluster(1);
    cluster.run_to_success(["a".into()]);
    cluster.apply(pause("event:a", None));
    for id in numbered("a", 25) {
        cluster.apply_all(vec![submit(&id), cancel(&id)]);
    }
    cluster.apply(submit("ax").with(vec![Attribute::QueueTimeout(0)]));
    assert!(cluster.status("ax").is_final());
    let results = &cluster.state.event_results("a").unwrap().recent;
    assert_eq!(Vec::from_iter(results.iter().map(|it| &*it.job)), ["a"]);
}

#[test]
fn results_outlast_newer_jobs_but_take_at_most_half_of_the_room() {
    for (finished_max, kept) in [(50, 20), (30, 15)] {
        let mut cluster = cluster(1);
        let settings = Box::new(Settings {
            finished_max,
            ..cluster.state.settings().clone()
        });
        let if_revision = None;
        cluster.apply(Command::PutSettings {
            settings,
            if_revision,
        });
        cluster.run_to_success(numbered("a", 20));
        for id in numbered("other", 60) {
            cluster.wait(60);
            let job_request = JobRequest {
                event: None,
                limits: in_vendor(),
                ..request(&id)
            };
            cluster.apply(Command::Submit(Box::new(job_request)));
            cluster.finish_ok(&id);
        }
        let left = numbered("a", 20).filter(|id| cluster.state.job(id).is_some());
        assert_eq!(left.count(), kept, "finished_max {finished_max}");
    }
}
