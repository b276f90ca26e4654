//! Failures reach a job of the `notify` target, a few jobs for any number of them (S202, S203, S234, S235).

use fermata_pool::attribute::Attribute;
use fermata_pool::command::{Command, Settings};
use fermata_pool::limits::{LimitKind, TimeLimit};
use fermata_pool::outcome::{JobStatus, Outcome};
use fermata_pool::triggers::{Notification, NotificationState};

use super::schedules::{hourly, put};
use super::workflows::{JOIN, cancel, limit, put_workflow};
use super::{invalid_field, pause, put_event, submit, vendor, with_retries, worker};
use crate::quotas::harness::{Cluster, LATEST};

fn notifies(target: &str) -> Attribute {
    Attribute::Notify(Some(target.into()))
}

/// The events `a` and `b` notify `n`, which notifies `a`. Only `a` and `b` have a worker.
fn cluster() -> Cluster {
    let mut cluster = Cluster::new(LATEST);
    let events = [("a", "n"), ("b", "n"), ("n", "a")];
    cluster.apply_all(
        events
            .map(|(id, to)| put(id, Vec::new(), vec![notifies(to)]))
            .into(),
    );
    cluster.apply_all(worker("w", &["a", "b"]));
    cluster
}

impl Cluster {
    fn fail(&mut self, id: &str) {
        self.apply(submit(id));
        self.exit_with(id, 1, Vec::new());
    }

    fn cases(&self) -> &NotificationState {
        self.state.notification_state("n").expect("a target")
    }

    fn send_notification(&mut self, job: &str) -> Outcome {
        let mut notification = Notification::default();
        (notification.event, notification.job) = ("n".into(), job.into());
        notification.last = self.cases().last;
        self.apply(Command::Notify(Box::new(notification)))
    }

    fn needs_notification(&self) -> bool {
        (self.state.notifications_by_time()).any(|(at, _)| at <= self.now)
    }
}

#[test]
fn thousand_failures_make_two_jobs() {
    let mut cluster = cluster();
    cluster.fail("a0");
    assert!(cluster.needs_notification());
    cluster.send_notification("n1");
    assert_eq!(cluster.status("n1"), JobStatus::Queued);
    cluster.fail("b0");
    (1..999).for_each(|number| cluster.fail(&format!("a{number}")));
    cluster.restart();
    assert_eq!(invalid_field(cluster.send_notification("n2")), "last");
    cluster.apply_all(worker("mailer", &["n"]));
    cluster.finish_ok("n1");

    let cases = cluster.cases();
    assert_eq!((cases.unreported(), cases.cases.len()), (999, 10));
    assert_eq!(cases.cases[9].job.as_deref(), Some("a998"));
    assert!(cases.events.keys().map(|it| &**it).eq(["a", "b"]));
    cluster.wait(59);
    assert_eq!(invalid_field(cluster.send_notification("n2")), "last");
    cluster.wait(1);
    cluster.send_notification("n2");
    cluster.finish_ok("n2");
    cluster.wait(60);
    assert!(!cluster.needs_notification() && cluster.cases().events.is_empty());
}

#[test]
fn failed_or_rejected_notification_notifies_nobody_and_keeps_its_cases() {
    let mut cluster = cluster();
    cluster.apply_all(worker("mailer", &["n"]));
    cluster.fail("a1");
    cluster.send_notification("n1");
    cluster.fail("a2");
    cluster.exit_with("n1", 7, Vec::new());
    assert_eq!(cluster.state.notification_state("a").unwrap().last, 0);

    let (event, if_revision) = ("n".into(), None);
    cluster.apply(Command::DeleteEvent { event, if_revision });
    cluster.wait(60);
    assert_eq!(cluster.send_notification("n2"), Outcome::Done);
    assert!(!cluster.needs_notification());
    cluster.apply(put_event("n", Vec::new(), None));
    cluster.wait(60);
    assert_eq!(cluster.cases().unreported(), 2);
    cluster.send_notification("n3");
    cluster.apply(Command::Cancel { job: "n3".into() });
    assert_eq!(cluster.cases().unreported(), 0);
}

#[test]
fn retried_cancelled_and_replaced_jobs_are_no_cases() {
    let mut cluster = vendor(9);
    cluster.apply_all(worker("w", &[]));
    cluster.apply(put("a", with_retries(), vec![notifies("n")]));
    cluster.fail("a-retried");
    cluster.apply(Command::Cancel {
        job: "a-retried".into(),
    });
    let replacing = vec![Attribute::DedupKey("k".into()), Attribute::Replace];
    cluster.apply(submit("a-old").with(replacing.clone()));
    cluster.apply(submit("a-new").with(replacing));
    cluster.exit_with("a-old", 1, Vec::new());
    assert_eq!(cluster.cases().last, 0);
    cluster.exit_with("a-new", 2, vec![Attribute::NoRetry]);
    assert_eq!(
        cluster.cases().cases[0].cause.error().unwrap(),
        "exit code 2"
    );
}

#[test]
fn runs_that_did_not_happen_are_cases_until_no_event_names_the_target() {
    let mut cluster = Cluster::new(LATEST);
    cluster.apply(put("a", Vec::new(), vec![hourly(), notifies("n")]));
    cluster.fire_after(30 * 3_600, "j1");
    cluster.fire_after(3_600, "j2");
    let kinds = cluster.cases().cases[8..].iter().map(|it| it.cause.kind());
    assert!(kinds.eq(["missed", "missed"]));
    assert_eq!(cluster.cases().unreported(), 30);
    cluster.apply(put("a", Vec::new(), vec![Attribute::Notify(None)]));
    assert!(cluster.state.notification_state("n").is_none() && !cluster.needs_notification());
}

#[test]
fn notification_that_hangs_or_cannot_start_is_tried_again() {
    let own = vec![limit(LimitKind::Time(TimeLimit { duration: 900 }))];
    for (limits, has_worker, ends_s) in [
        (Vec::new(), true, 600),
        (own, true, 900),
        (Vec::new(), false, 3_600),
    ] {
        let mut cluster = cluster();
        cluster.apply(put("n", limits, Vec::new()));
        cluster.fail("a1");
        cluster.send_notification("n1");
        if has_worker {
            cluster.apply_all(worker("mailer", &["n"]));
            let (job, attempt, from) = ("n1".into(), 1, None);
            cluster.apply(Command::Started { job, attempt, from });
        }
        let is_stopped = |cluster: &Cluster| {
            let job = cluster.state.job("n1").unwrap().job;
            job.current()
                .map_or(cluster.status("n1").is_final(), |it| it.stop.is_some())
        };
        cluster.wait(ends_s - 1);
        assert!(!is_stopped(&cluster));
        cluster.wait(1);
        assert!(is_stopped(&cluster));
        if has_worker {
            cluster.exit_with("n1", 143, Vec::new());
        }
        assert!(cluster.needs_notification() && cluster.cases().unreported() == 1);
    }
}

#[test]
fn notification_takes_the_next_free_place_even_in_a_full_cluster() {
    let mut cluster = cluster();
    let mut only = worker("w", &[]);
    if let Command::PutWorker { worker, .. } = &mut only[0] {
        worker.max_jobs = Some(1);
    }
    cluster.apply_all(only);
    cluster.apply(Command::ReleaseEvent { event: "a".into() });
    cluster.submit_all(&["a1", "a2", "a3", "a4"]);
    let settings = Box::new(Settings {
        unfinished_max: 2,
        ..cluster.state.settings().clone()
    });
    let if_revision = None;
    cluster.apply(Command::PutSettings {
        settings,
        if_revision,
    });
    cluster.exit_with("a1", 1, Vec::new());
    cluster.send_notification("n1");
    cluster.finish_ok("a2");
    assert_eq!(cluster.starts, ["a1", "a2", "n1"]);
}

#[test]
fn paused_event_records_its_due_times_and_notifies_nobody() {
    for timeout_s in [None, Some(0), Some(60)] {
        let mut cluster = cluster();
        let attributes = [hourly()]
            .into_iter()
            .chain(timeout_s.map(Attribute::QueueTimeout));
        cluster.apply(put("a", Vec::new(), attributes.collect()));
        cluster.apply(pause("event:a", None));
        for job in ["j1", "j2", "j3"] {
            cluster.fire_after(3_600, job);
        }
        let counts = cluster.state.schedule_state("a").unwrap().counts;
        assert_eq!(counts.submitted + counts.missed + counts.rejected, 3);
        assert_eq!(cluster.cases().last, 0, "{timeout_s:?}");
    }
}

#[test]
fn failed_step_is_one_case_and_one_failure_however_its_run_ends() {
    for (is_cancelled, step_notifies) in [(false, true), (true, true), (true, false)] {
        let mut cluster = cluster();
        let target = step_notifies.then(|| "n".into());
        cluster.apply(put("a", Vec::new(), vec![Attribute::Notify(target)]));
        cluster.apply(put_workflow("w", &JOIN, Vec::new(), vec![notifies("n")]));
        cluster.apply(submit("w1"));
        cluster.submit_steps();
        cluster.exit_with("w1.0", 3, Vec::new());
        if is_cancelled {
            cluster.apply(cancel("w1"));
        } else {
            cluster.finish_ok("w1.1");
        }
        cluster.restart();
        let cases = &cluster.cases().cases;
        assert_eq!((cases.len(), cases[0].job.as_deref()), (1, Some("w1")));
        assert!(cases[0].cause.error().unwrap().ends_with("exit code 3"));
        assert_eq!(cluster.state.recent_failures_total(cluster.now), 1);
    }
}
