//! Jobs return values, and wait for the children that they spawn (S239–S245).

use std::sync::Arc;

use fermata_pool::children::{CHILD_DEPTH_MAX, ChildRequest, Spawn};
use fermata_pool::job::State;
use fermata_pool::limits::{JobLimit, QueueLimit, TimeLimit};
use fermata_pool::query::JobError;
use fermata_pool::value::JobValue;
use fermata_pool::workflow::StepId;

use super::workflows::{cancel, limit, put_workflow};
use super::*;

const SUCCEEDED: JobStatus = JobStatus::Complete { code: 0 };
const FAILED: JobStatus = JobStatus::Complete { code: 1 };

pub(super) fn child(event: &str) -> ChildRequest {
    ChildRequest {
        event: event.into(),
        ..ChildRequest::default()
    }
}

pub(super) fn value(json: &str) -> Attribute {
    Attribute::Value(JobValue::Json(json.into()))
}

fn one_slot() -> Limit {
    limit(LimitKind::Job(JobLimit {
        amount: 1,
        ..JobLimit::default()
    }))
}

impl Cluster {
    /// Confirms a job's attempt, and adds children to it. Returns the outcome of the last part.
    pub(super) fn spawn_at(&mut self, id: &str, offset: u32, children: &[ChildRequest]) -> Outcome {
        let view = self.state.job(id).expect("a job");
        let (attempt, first_id) = (
            view.job.attempt,
            (view.number.0, u64::from(view.job.attempt) << 32),
        );
        let (job, from) = (id.into(), None);
        let mut commands = vec![Command::Started { job, attempt, from }];
        commands.extend(children.chunks(1_000).zip(0..).map(|(part, parts)| {
            Command::Spawn(Box::new(Spawn {
                job: id.into(),
                attempt,
                offset: offset + parts * 1_000,
                first_id,
                children: part.iter().cloned().map(Arc::new).collect(),
            }))
        }));
        self.apply_all(commands).pop().expect("an outcome")
    }

    /// Lets a job's attempt succeed with these children, and submits those that have room.
    pub(super) fn fan_out(&mut self, id: &str, children: &[ChildRequest]) {
        assert_eq!(self.spawn_at(id, 0, children), Outcome::Done);
        self.exit_with(
            id,
            0,
            vec![Attribute::Children(children.len() as u32), value("1")],
        );
        self.starts.retain(|it| it != id);
        self.submit_children();
    }

    /// Plays the leader, until it has nothing to do.
    pub(super) fn submit_children(&mut self) {
        loop {
            let events = self.state.events_with_due_children(self.now).into_iter();
            let commands = Vec::from_iter(events.map(|event| Command::SubmitChildren {
                event,
                count: 1_000,
            }));
            if commands.is_empty() && self.state.next_deadline().is_none_or(|at| at > self.now) {
                return;
            }
            self.apply_all(commands);
        }
    }

    pub(super) fn child_ids(&self, parent: &str) -> Vec<String> {
        let number = self.state.job(parent).expect("a job").number;
        Vec::from_iter(
            self.state
                .children(number, 0)
                .expect("children")
                .map(|it| it.id),
        )
    }

    /// The total, and the children that succeeded and failed.
    pub(super) fn child_counts(&self, parent: &str) -> Option<[u32; 3]> {
        let counts = self.state.child_counts(self.state.job(parent)?.number)?;
        Some([counts.total, counts.succeeded, counts.failed])
    }

    pub(super) fn fail_with(&mut self, id: &str, error: &str) {
        let (attempt, from) = (self.state.job(id).expect("a job").job.attempt, None);
        let completed = Command::Completed {
            job: id.into(),
            attempt,
            code: 1,
            description: error.into(),
            from: None,
        };
        let job = id.into();
        self.apply_all(vec![Command::Started { job, attempt, from }, completed]);
        self.starts.retain(|it| it != id);
    }

    pub(super) fn error_of(&self, id: &str) -> String {
        JobError::of(self.state.job(id).expect("a job").job)
            .expect("a failure")
            .line
    }

    pub(super) fn value_of(&self, id: &str) -> Option<&JobValue> {
        self.state.job_value(self.state.job(id)?.number)
    }
}

/// `a1` is starting. The events `a` and `b` have these limits.
fn with_parent(parent: Vec<Limit>, children: Vec<Limit>) -> Cluster {
    let mut cluster = cluster(10);
    cluster.apply_all(vec![
        put_event("a", parent, Some(1)),
        put_event("b", children, None),
    ]);
    cluster.apply(submit("a1"));
    cluster
}

#[test]
fn value_is_kept_only_by_a_success() {
    let mut cluster = cluster(10);
    cluster.submit_all(&["a1", "a2"]);
    cluster.exit_with("a1", 0, vec![value("[1]")]);
    cluster.exit_with("a2", 1, vec![value("[2]")]);
    cluster.restart();
    assert_eq!(cluster.value_of("a1"), Some(&JobValue::Json("[1]".into())));
    assert_eq!(cluster.value_of("a2"), None);
}

#[test]
fn waiting_parent_holds_no_slot_and_has_no_time_limit() {
    let time = limit(LimitKind::Time(TimeLimit { duration: 5 }));
    let mut cluster = with_parent(vec![one_slot(), time], Vec::new());
    cluster.fan_out("a1", &[child("b"), child("b")]);
    cluster.apply(submit("a2"));
    assert!(matches!(cluster.status("a2"), JobStatus::Starting { .. }));
    cluster.wait(60);
    let (attempt, worker) = (1, None);
    assert_eq!(cluster.status("a1"), JobStatus::Active { attempt, worker });
    assert_eq!(cluster.value_of("a1"), None);
    cluster.drain_jobs();
    assert_eq!(
        (cluster.status("a1"), cluster.child_counts("a1")),
        (SUCCEEDED, Some([2, 2, 0]))
    );
    assert!(cluster.value_of("a1").is_some());
}

#[test]
fn dedup_and_replacement_treat_a_waiting_parent_as_running() {
    let mut cluster = cluster(10);
    let key = || Attribute::DedupKey("k".into());
    cluster.apply(submit("a1").with(vec![key()]));
    cluster.fan_out("a1", &[child("b")]);
    cluster.apply(submit("a2").with(vec![key()]));
    assert_eq!(&*cluster.state.job("a2").unwrap().job.id, "a2");
    cluster.apply(submit("a3").with(vec![key(), Attribute::Replace]));
    cluster.drain_jobs();
    assert_eq!(cluster.status("a1"), SUCCEEDED);
}

#[test]
fn failed_attempt_leaves_no_children_and_a_repeated_part_adds_none() {
    let mut cluster = with_parent(with_retries(), Vec::new());
    cluster.spawn_at("a1", 0, &vec![child("b"); 5]);
    cluster.exit_with("a1", 1, vec![Attribute::Children(5)]);
    cluster.wait(600);
    assert!(!cluster.state.has_pending_children());
    cluster.spawn_at("a1", 0, &[child("b")]);
    assert_eq!(
        invalid_field(cluster.spawn_at("a1", 2, &[child("b")])),
        "offset"
    );
    cluster.fan_out("a1", &[child("b"), child("b")]);
    assert_eq!(cluster.child_counts("a1"), Some([2, 0, 0]));
}

#[test]
fn parent_never_succeeds_with_only_some_of_its_children() {
    for attributes in [vec![Attribute::Children(2)], Vec::new()] {
        let mut cluster = with_parent(Vec::new(), Vec::new());
        cluster.spawn_at("a1", 0, &[child("b")]);
        cluster.exit_with("a1", 0, attributes);
        assert!(cluster.error_of("a1").ends_with("but the cluster has 1"));
        assert!(!cluster.state.has_pending_children());
    }
}

#[test]
fn parent_fails_with_the_commonest_error_and_its_rerun_repeats_only_failures() {
    let mut cluster = with_parent(with_retries(), Vec::new());
    cluster.fan_out("a1", &vec![child("b"); 2_000]);
    let ids = cluster.child_ids("a1");
    for (id, error) in ids.iter().zip(["disk full", "bad row 1", "bad row 2"]) {
        cluster.fail_with(id, error);
    }
    assert_eq!(invalid_field(cluster.rerun_as("a1", "a2")), "retry_of");
    cluster.drain_jobs();
    assert_eq!(
        cluster.error_of("a1"),
        "3 of 2,000 children failed: bad row 1"
    );
    assert_eq!(invalid_field(cluster.rerun_as(&ids[0], "b2")), "retry_of");

    cluster.rerun_as("a1", "a2");
    cluster.submit_children();
    assert_eq!(cluster.drain_jobs(), cluster.child_ids("a2")[..3]);
    assert_eq!(
        (cluster.status("a2"), cluster.child_counts("a2")),
        (SUCCEEDED, Some([2_000, 2_000, 0]))
    );
    assert_eq!(cluster.child_counts("a1"), Some([2_000, 1_997, 3]));
    assert!(cluster.value_of("a2").is_some());
    assert_eq!(cluster.state.recent_failures_total(cluster.now), 0);
}

#[test]
fn children_leave_half_of_a_queue_and_time_out_only_from_their_submission() {
    let queue = limit(LimitKind::Queue(QueueLimit { amount: 4 }));
    let mut cluster = with_parent(Vec::new(), Vec::new());
    let put = Command::PutEvent {
        event: event("b", vec![one_slot(), queue]),
        if_revision: None,
    };
    cluster.apply(put.with(vec![Attribute::QueueTimeout(60)]));
    cluster.fan_out("a1", &vec![child("b"); 20]);
    assert_eq!(cluster.state.job_counts().queued, 2);
    cluster.submit_all(&["b1", "b2"]);
    assert_eq!(cluster.status("b2"), JobStatus::Queued);
    while !cluster.starts.is_empty() {
        cluster.wait(10);
        let id = cluster.starts.remove(0);
        cluster.finish_ok(&id);
        cluster.submit_children();
    }
    assert_eq!(cluster.child_counts("a1"), Some([20, 20, 0]));
}

#[test]
fn children_wait_without_a_queue_and_leave_room_in_the_cluster() {
    let mut cluster = with_parent(Vec::new(), vec![one_slot()]);
    cluster.change_settings(|settings| settings.unfinished_max = 50);
    cluster.fan_out("a1", &vec![child("b"); 100]);
    assert_eq!(cluster.state.job_counts().queued, 9);
    while !cluster.drain_jobs().is_empty() {
        cluster.submit_children();
    }
    assert_eq!(cluster.status("a1"), SUCCEEDED);
}

#[test]
fn delay_priority_and_a_tenants_full_queue_hold_back_no_other_child() {
    let mut quota = Quota::new("vendor");
    (quota.per_tenant.max, quota.per_tenant.queue) = (Some(1), Some(2));
    let mut cluster = with_parent(Vec::new(), in_vendor());
    cluster.apply(put(&quota));
    let of = |tenant: &str, priority, delay_s| ChildRequest {
        tenant: Some(tenant.into()),
        priority,
        delay_s,
        ..child("b")
    };
    let mut children = vec![of("big", 0, 0); 500];
    children.extend([of("late", 9, 30), of("small", 0, 0), of("urgent", 5, 0)]);
    cluster.fan_out("a1", &children);
    let ids = cluster.child_ids("a1");
    assert_eq!(cluster.starts, [502, 0, 501].map(|at| ids[at].clone()));
    cluster.finish_ok(&ids[501]);
    let parent = cluster.state.job("a1").unwrap().number;
    assert_eq!(
        cluster.state.expected_end(parent, cluster.now),
        Some(cluster.now.plus_s(30))
    );
    cluster.wait(30);
    cluster.submit_children();
    assert_eq!(cluster.starts.last(), Some(&ids[500]));
}

#[test]
fn cancellation_reaches_running_queued_and_pending_children_in_bounded_steps() {
    let queue = limit(LimitKind::Queue(QueueLimit { amount: 4 }));
    let mut cluster = with_parent(Vec::new(), vec![one_slot(), queue]);
    cluster.fan_out("a1", &vec![child("b"); 5_000]);
    let (running, from) = (cluster.starts.remove(0), None);
    cluster.apply(Command::Started {
        job: running.as_str().into(),
        attempt: 1,
        from,
    });
    cluster.apply(cancel("a1"));
    assert_eq!(cluster.child_counts("a1"), Some([5_000, 0, 1_999]));
    cluster.submit_children();
    assert!(!cluster.status("a1").is_final() && cluster.starts.is_empty());
    cluster.finish_ok(&running);
    assert_eq!(
        cluster.status("a1"),
        JobStatus::Aborted {
            reason: Reason::Cancelled
        }
    );
    assert_eq!(cluster.child_counts("a1"), Some([5_000, 0, 5_000]));
}

#[test]
fn too_many_too_deep_or_too_large_children_are_rejected() {
    let mut cluster = with_parent(Vec::new(), Vec::new());
    assert_eq!(
        invalid_field(cluster.spawn_at("a1", 0, &vec![child("b"); 100_001])),
        "children"
    );
    cluster.exit_with("a1", 1, Vec::new());
    cluster.starts.clear();

    cluster.apply(submit("b1"));
    let mut deepest = "b1".to_owned();
    for _ in 0..CHILD_DEPTH_MAX {
        cluster.fan_out(&deepest, &[child("b")]);
        deepest = cluster.starts.remove(0);
    }
    assert_eq!(
        invalid_field(cluster.spawn_at(&deepest, 0, &[child("b")])),
        "children"
    );

    cluster.apply_all(vec![
        Command::SetMemoryBudget { bytes: 1 << 20 },
        submit("a2"),
    ]);
    assert_eq!(
        invalid_field(cluster.spawn_at("a2", 0, &vec![child("b"); 700])),
        "children"
    );
    cluster.fan_out("a2", &vec![child("b"); 10]);
    for id in cluster.child_ids("a2") {
        cluster.exit_with(&id, 0, vec![value(&"1".repeat(60_000))]);
    }
    let children = cluster
        .state
        .children(cluster.state.job("a2").unwrap().number, 0)
        .unwrap();
    let values = Vec::from_iter(children.map(|it| it.child.end().unwrap().value.clone().unwrap()));
    assert!(matches!(
        values[..],
        [JobValue::Json(_), .., JobValue::NoRoom]
    ));
    assert_eq!(cluster.status("a2"), SUCCEEDED);
}

/// The first step of `w1` has two children, of which one fails. The second runs `always`, and the third after it.
fn nightly(limits: Vec<Limit>) -> Cluster {
    let mut cluster = cluster(10);
    let nodes = [("a", &[][..]), ("b", &[0]), ("b", &[1])];
    cluster.apply(put_workflow(
        "w",
        &nodes,
        limits,
        vec![Attribute::Always([1].into())],
    ));
    cluster.apply(submit("w1"));
    cluster.submit_steps();
    cluster.fan_out("w1.0", &[child("b"), child("b")]);
    assert_eq!(cluster.submit_steps(), 0);
    let ids = cluster.child_ids("w1.0");
    cluster.exit_with(&ids[0], 0, vec![value("12")]);
    cluster.fail_with(&ids[1], "down");
    cluster.starts.clear();
    cluster
}

#[test]
fn always_step_runs_after_a_failure_and_again_in_the_rerun() {
    let mut cluster = nightly(Vec::new());
    assert_eq!(cluster.run_steps(), ["w1.1", "w1.2"]);
    assert_eq!(
        cluster.error_of("w1"),
        "down (in 1 of 2 children of step 0)"
    );
    cluster.rerun_as("w1", "w2");
    cluster.submit_steps();
    cluster.submit_children();
    let again = cluster.child_ids("w2.0").remove(1);
    assert_eq!(cluster.starts, ["w2", &again]);
    cluster.finish_ok(&again);
    assert_eq!(cluster.run_steps(), ["w2.1", "w2.2"]);
    assert_eq!(cluster.status("w2"), SUCCEEDED);
    assert_eq!(
        cluster
            .state
            .first_run(cluster.state.job("w2").unwrap().number),
        Some("w1")
    );
}

#[test]
fn retry_of_a_run_repeats_only_failed_children() {
    let mut cluster = nightly(with_retries().split_off(1));
    cluster.run_steps();
    cluster.wait(600);
    cluster.submit_steps();
    assert!(matches!(
        cluster.state.job("w1.0_").unwrap().job.state,
        State::AwaitsChildren(_)
    ));
    cluster.submit_children();
    cluster.finish_ok(&cluster.child_ids("w1.0_")[1]);
    assert_eq!(cluster.run_steps(), ["w1.1_", "w1.2_"]);
}

#[test]
fn always_step_does_not_run_in_a_cancelled_run() {
    let mut cluster = nightly(Vec::new());
    cluster.apply(cancel("w1"));
    assert!(cluster.run_steps().is_empty() && cluster.status("w1").is_final());
}

#[test]
fn unfinished_run_keeps_its_steps_children_beyond_any_retention() {
    let mut cluster = nightly(Vec::new());
    cluster.apply(Command::SetFailedRetention { seconds: 0 });
    cluster.change_settings(|settings| settings.finished_max = 1);
    cluster.wait(30 * 86_400);
    cluster.restart();
    let run = cluster.state.job("w1").unwrap().number;
    let parent = cluster
        .state
        .step_output(StepId::new(run, 0))
        .unwrap()
        .parent
        .unwrap();
    let first = cluster.state.children(parent, 0).unwrap().next().unwrap();
    assert!(first.job.is_none());
    assert_eq!(
        first.child.end().unwrap().value,
        Some(JobValue::Json("12".into()))
    );

    cluster.change_settings(|settings| settings.finished_max = 100);
    cluster.run_steps();
    assert_eq!(cluster.status("w1"), FAILED);
    assert!(cluster.state.job("w1.0").is_none());
    assert_eq!(invalid_field(cluster.rerun_as("w1", "w2")), "retry_of");
    cluster.wait(86_400);
    cluster.submit_children();
    assert_eq!(
        cluster.state.memory().used_bytes,
        cluster.state.memory().ledger_bytes
    );
    assert_eq!(cluster.state.check_invariants(), Ok(()));
}

#[test]
fn children_borrow_the_only_slot_from_their_run() {
    let mut cluster = cluster(1);
    cluster.apply(put_workflow("w", &[("a", &[])], in_vendor(), Vec::new()));
    cluster.apply(submit("w1"));
    cluster.submit_steps();
    cluster.starts.clear();
    cluster.fan_out("w1.0", &vec![child("b"); 3]);
    assert_eq!(cluster.drain_jobs().len(), 3);
    assert_eq!(cluster.status("w1"), SUCCEEDED);
}

#[test]
fn failure_of_a_child_is_notified_once_even_if_its_parent_is_cancelled() {
    for is_cancelled in [false, true] {
        let mut cluster = cluster(10);
        for id in ["a", "b"] {
            let (event, if_revision) = (event(id, Vec::new()), None);
            let notify = Attribute::Notify(Some("page".into()));
            cluster.apply(Command::PutEvent { event, if_revision }.with(vec![notify]));
        }
        cluster.apply(submit("a1"));
        cluster.fan_out("a1", &[child("b"), child("b")]);
        cluster.fail_with(&cluster.child_ids("a1")[0], "down");
        let cases = |cluster: &Cluster| cluster.state.notification_state("page").unwrap().last;
        assert_eq!(cases(&cluster), 0);
        if is_cancelled {
            cluster.apply(cancel("a1"));
        } else {
            cluster.drain_jobs();
        }
        assert_eq!(cases(&cluster), 1);
    }
}
