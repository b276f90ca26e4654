//! The cluster submits each step of a workflow once, after its predecessors (S206–S210).

use std::sync::Arc;

use fermata_pool::attribute::find_attribute;
use fermata_pool::command::{EventKind, Executor, Node, Parent, Settings};
use fermata_pool::job::State;
use fermata_pool::limits::TimeLimit;
use fermata_pool::workflow::{Graph, GraphNode, StepId, StepRequest};

use super::*;

/// A node's event, and the positions of its predecessors.
pub(crate) type NodeSpec<'a> = (&'a str, &'a [u16]);

/// `a` and `b`, and then `a` again.
pub(super) const JOIN: [NodeSpec<'_>; 3] = [("a", &[]), ("b", &[]), ("a", &[0, 1])];

/// Defines a workflow whose nodes are named by their positions.
pub(crate) fn put_workflow(
    id: &str,
    nodes: &[NodeSpec<'_>],
    limits: Vec<Limit>,
    mut attributes: Vec<Attribute>,
) -> Command {
    let (mut event, mut graph) = (event(id, limits), Graph::default());
    event.kind = EventKind::Workflow;
    for (at, (step_event, after)) in nodes.iter().enumerate() {
        event.nodes.push(Node {
            id: at.to_string().into(),
            event: Some((*step_event).into()),
            ..Node::default()
        });
        let node = GraphNode {
            after: after.to_vec(),
            ..GraphNode::default()
        };
        graph.nodes.push(node);
    }
    attributes.push(Attribute::Graph(Arc::new(graph)));
    let if_revision = None;
    Command::PutEvent { event, if_revision }.with(attributes)
}

pub(super) fn cancel(job: &str) -> Command {
    Command::Cancel { job: job.into() }
}

pub(super) fn limit(kind: LimitKind) -> Limit {
    let enabled = true;
    Limit { enabled, kind }
}

impl Cluster {
    /// The submission of a step as the job `RUN.NODE`, with a `_` for each earlier attempt of the run.
    pub(super) fn step_request(&self, step: StepId) -> Command {
        let run = self.state.job_by_number(step.run).expect("a run").job;
        let (run, retries) = (&run.id, run.retries);
        let request = StepRequest {
            step,
            job: format!("{run}.{}{}", step.node, "_".repeat(retries as usize)).into(),
            ..StepRequest::default()
        };
        Command::Step(Box::new(request))
    }

    /// Plays the leader's task. Returns the number of steps that were due.
    pub(crate) fn submit_steps(&mut self) -> usize {
        let due = self.state.due_steps().map(|step| self.step_request(step));
        self.apply_all(due.collect()).len()
    }

    pub(super) fn rerun_as(&mut self, job: &str, id: &str) -> Outcome {
        let number = self.state.job(job).expect("a job").number;
        match self.state.rerun_of(number, id) {
            Ok((request, attributes)) => {
                self.apply(Command::Submit(Box::new(request)).with(attributes))
            }
            Err(refusal) => Outcome::Refused(refusal),
        }
    }

    /// Lets every step succeed, and returns them in the order of their starts.
    pub(super) fn run_steps(&mut self) -> Vec<String> {
        let mut steps = Vec::new();
        while self.submit_steps() > 0 || !self.starts.is_empty() {
            let started = std::mem::take(&mut self.starts).into_iter();
            for id in started.filter(|id| id.contains('.')) {
                if !self.status(&id).is_final() {
                    self.finish_ok(&id);
                    steps.push(id);
                }
            }
        }
        steps
    }

    fn description(&self, id: &str) -> &str {
        match &self.state.job(id).expect("a job").job.state {
            State::Ended(end) => &end.description,
            other => panic!("{other:?}"),
        }
    }
}

/// The run `w1` of [`JOIN`] has submitted its first two steps.
fn running(limits: Vec<Limit>, attributes: Vec<Attribute>) -> Cluster {
    let mut cluster = cluster(10);
    cluster.apply(put_workflow("w", &JOIN, limits, attributes));
    cluster.apply(submit("w1"));
    assert_eq!(cluster.submit_steps(), 2);
    cluster
}

const SUCCEEDED: JobStatus = JobStatus::Complete { code: 0 };
const CANCELLED: JobStatus = JobStatus::Aborted {
    reason: Reason::Cancelled,
};

#[test]
fn step_waits_for_all_predecessors_even_after_they_are_forgotten() {
    let mut cluster = running(Vec::new(), Vec::new());
    cluster.finish_ok("w1.0");
    assert_eq!(cluster.submit_steps(), 0);
    cluster.apply(Command::SetFailedRetention { seconds: 0 });
    cluster.wait(2 * 3_600);
    cluster.restart();
    cluster.apply(Command::Takeover);
    assert!(cluster.state.job("w1.0").is_none());
    assert_eq!(cluster.state.job("w1").unwrap().job.attempt, 1);
    cluster.finish_ok("w1.1");
    cluster.starts.clear();
    assert_eq!(cluster.run_steps(), ["w1.2"]);
    assert_eq!(cluster.status("w1"), SUCCEEDED);
}

#[test]
fn repeated_step_submission_submits_nothing() {
    let mut cluster = cluster(10);
    cluster.apply(put_workflow("w", &JOIN, Vec::new(), Vec::new()));
    cluster.apply(submit("w1"));
    let mut stale = StepRequest::default();
    (stale.step, stale.job) = (cluster.state.due_steps().next().unwrap(), "again".into());
    cluster.submit_steps();
    for node in [0, 2, 3] {
        stale.step.node = node;
        let outcome = cluster.apply(Command::Step(Box::new(stale.clone())));
        assert_eq!(invalid_field(outcome), "step");
    }
}

#[test]
fn failed_step_skips_its_dependants_and_a_rerun_repeats_only_those() {
    let notify = || vec![Attribute::Notify(Some("alert".into()))];
    let mut cluster = running(Vec::new(), notify());
    cluster.apply(put_event("a", in_vendor(), None).with(notify()));
    cluster.exit_with("w1.0", 3, Vec::new());
    assert!(!cluster.status("w1").is_final());
    assert_eq!(invalid_field(cluster.rerun_as("w1", "w2")), "retry_of");
    assert_eq!(cluster.run_steps(), ["w1.1"]);
    assert_eq!(cluster.description("w1"), "step 0 failed: exit code 3");
    assert_eq!(cluster.state.notification_state("alert").unwrap().last, 1);

    cluster.wait(2 * 3_600);
    cluster.rerun_as("w1", "w2");
    assert_eq!(cluster.run_steps(), ["w2.0", "w2.2"]);
    assert_eq!(cluster.status("w2"), SUCCEEDED);
    let failed = cluster.state.job("w1.0").unwrap().number;
    let link = find_attribute!(cluster.state.job_attributes(failed), RetriedAs);
    assert_eq!(&*link.unwrap().id, "w2");
}

#[test]
fn retry_of_the_workflow_repeats_only_what_did_not_succeed() {
    let mut cluster = running(with_retries(), Vec::new());
    cluster.exit_with("w1.1", 1, Vec::new());
    assert_eq!(cluster.run_steps(), ["w1.0"]);
    assert_eq!(cluster.status("w1"), JobStatus::Delayed);
    cluster.wait(600);
    assert_eq!(cluster.run_steps(), ["w1.1_", "w1.2_"]);
    assert_eq!(cluster.status("w1"), SUCCEEDED);
}

#[test]
fn cancelled_step_is_not_retried_by_its_workflow() {
    let mut cluster = running(with_retries(), Vec::new());
    cluster.apply(cancel("w1.1"));
    assert_eq!(cluster.run_steps(), ["w1.0"]);
    assert_eq!(cluster.description("w1"), "step 1 was cancelled");
}

#[test]
fn rerun_keeps_the_order_through_a_reused_step() {
    let mut cluster = running(Vec::new(), Vec::new());
    cluster.exit_with("w1.1", 1, Vec::new());
    cluster.run_steps();
    let edited: [NodeSpec<'_>; 3] = [("a", &[2]), ("b", &[0]), ("b", &[])];
    cluster.apply(put_workflow("w", &edited, Vec::new(), Vec::new()));
    cluster.rerun_as("w1", "w2");
    assert_eq!(cluster.run_steps(), ["w2.2", "w2.1"]);
}

#[test]
fn waiting_runs_leave_room_in_the_queue_for_the_steps_of_a_running_one() {
    let mut cluster = cluster(1);
    let mut quota = Quota::new("vendor");
    (quota.max, quota.queue) = (Some(1), 2);
    cluster.apply(put(&quota));
    cluster.apply(put_workflow("w", &JOIN, in_vendor(), Vec::new()));
    cluster.submit_all(&["w1", "w2", "w3"]);
    assert_eq!(cluster.run_steps().len(), 9);
}

#[test]
fn stopped_run_cancels_its_steps_and_ends_when_they_have() {
    for reason in [Reason::Cancelled, Reason::TimeLimit] {
        let time = limit(LimitKind::Time(TimeLimit { duration: 60 }));
        let mut cluster = running(vec![time], Vec::new());
        let (job, attempt, from) = ("w1.0".into(), 1, None);
        cluster.apply(Command::Started { job, attempt, from });
        if reason == Reason::Cancelled {
            cluster.apply(cancel("w1"));
        }
        cluster.wait(60);
        assert_eq!(cluster.status("w1.1"), CANCELLED);
        assert!(!cluster.status("w1").is_final());
        cluster.finish_ok("w1.0");
        assert_eq!(cluster.status("w1.0"), CANCELLED);
        assert_eq!(cluster.status("w1"), JobStatus::Aborted { reason });
        assert_eq!(cluster.submit_steps(), 0);
    }
}

#[test]
fn forced_cancellation_ends_the_run_and_its_active_steps() {
    let mut cluster = running(Vec::new(), Vec::new());
    let (job, attempt, from) = ("w1.0".into(), 1, None);
    cluster.apply(Command::Started { job, attempt, from });
    cluster.apply(cancel("w1").with(vec![Attribute::Force]));
    for job in ["w1", "w1.0", "w1.1"] {
        assert_eq!(cluster.status(job), CANCELLED);
    }
}

#[test]
fn runs_that_hold_every_slot_lend_each_to_one_step() {
    let mut cluster = cluster(2);
    cluster.apply(put_workflow("w", &JOIN, in_vendor(), Vec::new()));
    cluster.submit_all(&["w1", "w2", "w3"]);
    assert_eq!(cluster.submit_steps(), 4);
    assert_eq!(cluster.starts, ["w1", "w2", "w1.0", "w2.0"]);
    assert_eq!(cluster.run_steps().len(), 9);
    assert_eq!(cluster.status("w3"), SUCCEEDED);
}

#[test]
fn step_inherits_the_tenant_and_priority_and_waits_for_a_worker() {
    let mut cluster = vendor(10);
    cluster.apply(put_event("c", Vec::new(), None));
    cluster.apply(put_workflow("w", &[("c", &[])], Vec::new(), Vec::new()));
    let urgent = JobRequest {
        priority: Some(7),
        ..request("w1")
    };
    cluster.apply(Command::Submit(Box::new(urgent)).with(vec![tenant("acme")]));
    cluster.submit_steps();
    assert_eq!(cluster.status("w1.0"), JobStatus::Queued);
    let step = cluster.state.job("w1.0").unwrap();
    assert_eq!(cluster.state.pool_name(&step).as_deref(), Some("node:0@w1"));
    let tenant = cluster.state.job_options(step.number).tenant.as_deref();
    assert_eq!((step.job.priority, tenant), (7, Some("acme")));
}

#[test]
fn pause_holds_queued_and_later_steps_and_an_edit_keeps_the_graph() {
    let mut cluster = cluster(1);
    cluster.apply(put_workflow("w", &JOIN, Vec::new(), Vec::new()));
    cluster.apply(submit("w1"));
    cluster.submit_steps();
    cluster.apply(put_workflow("w", &[("b", &[])], Vec::new(), Vec::new()));
    cluster.apply(pause("event:w", None));
    cluster.finish_ok("w1.0");
    assert_eq!(cluster.status("w1.1"), JobStatus::Delayed);
    // It holds nothing.
    cluster.apply(submit("a1"));
    cluster.finish_ok("a1");
    cluster.wait(30 * 86_400);
    assert_eq!(cluster.submit_steps(), 0);
    cluster.apply(resume("event:w"));
    cluster.submit_steps();
    cluster.apply(pause("event:w", Some(60)));
    cluster.finish_ok("w1.1");
    assert_eq!(cluster.submit_steps(), 0);
    cluster.wait(60);
    cluster.starts.clear();
    assert_eq!(cluster.run_steps(), ["w1.2"]);
}

#[test]
fn unavailable_event_or_oversized_params_fail_the_step() {
    let disabled = fermata_pool::command::Event {
        enabled: false,
        ..*event("off", Vec::new())
    };
    for (step_event, bytes, error) in [
        ("gone", 2, "event_missing"),
        ("off", 2, "event_disabled"),
        ("inner", 2, "invalid_event"),
        ("a", 20_000, "params_too_large"),
    ] {
        let mut cluster = cluster(10);
        let (event, if_revision) = (Box::new(disabled.clone()), None);
        cluster.apply(Command::PutEvent { event, if_revision });
        cluster.apply(put_workflow(
            "w",
            &[(step_event, &[])],
            Vec::new(),
            Vec::new(),
        ));
        cluster.apply(put_workflow("inner", &JOIN, Vec::new(), Vec::new()));
        cluster.apply(submit("w1"));
        let mut step = StepRequest::default();
        (step.step, step.job) = (cluster.state.due_steps().next().unwrap(), "s".into());
        step.params = Some(vec![b'1'; bytes].into());
        cluster.apply(Command::Step(Box::new(step)));
        assert_eq!(cluster.description("w1"), format!("step 0 failed: {error}"));
    }
}

#[test]
fn full_cluster_delays_a_step_and_runs_alone_cannot_fill_it() {
    let mut cluster = cluster(10);
    let settings = Box::new(Settings {
        unfinished_max: 4,
        ..cluster.state.settings().clone()
    });
    let if_revision = None;
    cluster.apply(Command::PutSettings {
        settings,
        if_revision,
    });
    cluster.apply(put_workflow("w", &JOIN, Vec::new(), Vec::new()));
    cluster.submit_all(&["w1", "w2"]);
    let full = Outcome::Refused(Refusal::ClusterFull);
    assert_eq!(cluster.apply(submit("w3")), full);
    let first = cluster.step_request(cluster.state.due_steps().next().unwrap());
    cluster.submit_all(&["a1", "a2"]);
    assert_eq!(cluster.apply(first), full);
    assert!(!cluster.state.has_due_steps());
    cluster.finish_ok("a1");
    assert_eq!(cluster.run_steps().len(), 6);
}

#[test]
fn invalid_graphs_are_rejected() {
    let mut cluster = running(Vec::new(), Vec::new());
    let cases: [(&[NodeSpec<'_>], &str); 6] = [
        (&[], "nodes"),
        (&[("a", &[]), ("a", &[2]), ("a", &[0, 1])], "nodes[1].after"),
        (&[("a", &[0])], "nodes[0].after"),
        (&[("a", &[9])], "nodes[0].after"),
        (&[("a", &[]), ("w", &[])], "nodes[1].event"),
        (&[("x", &[])], "nodes[0].event"),
    ];
    for (nodes, field) in cases {
        let outcome = cluster.apply(put_workflow("x", nodes, Vec::new(), Vec::new()));
        assert_eq!(invalid_field(outcome), field, "{nodes:?}");
    }
}

#[test]
fn caller_can_neither_hold_a_run_nor_add_a_step() {
    let mut cluster = running(Vec::new(), Vec::new());
    let held = JobRequest {
        executor: Some(Executor::Caller),
        ..request("w2")
    };
    let (job, node) = ("w1".into(), "2".into());
    let step = JobRequest {
        parent: Some(Parent { job, node }),
        ..request("a1")
    };
    let completion = Command::Completed {
        job: "w1".into(),
        attempt: 1,
        code: 0,
        description: "".into(),
        from: None,
    };
    for (command, field) in [
        (Command::Submit(Box::new(held)), "executor"),
        (Command::Submit(Box::new(step)), "workflow.job"),
        (completion, "id"),
    ] {
        assert_eq!(invalid_field(cluster.apply(command)), field);
    }
}
