//! Pins the commands, attributes and rows of format 8 for values and children (S239–S246).

use std::sync::Arc;

use fermata_pool::attribute::Attribute;
use fermata_pool::children::{ChildCounts, ChildRequest, FanOutId, Phase, Spawn};
use fermata_pool::command::{Command, Event, EventKind, Holder, Node, WorkerDefinition};
use fermata_pool::job::JobNumber;
use fermata_pool::value::JobValue;
use fermata_pool::workflow::{Graph, GraphNode, StepId, StepRequest};

use super::encoding::fixture_of;
use super::format_8_workers::{pinned, put, submit};

/// Confirms a first attempt, and completes it after these commands.
fn run(job: &str, between: Option<Command>, attributes: Vec<Attribute>) -> Vec<Command> {
    let (attempt, from) = (1, None);
    let completed = Command::Completed {
        job: job.into(),
        attempt,
        code: 0,
        description: "".into(),
        from: None,
    };
    let job = job.into();
    let started = Command::Started { job, attempt, from };
    Vec::from_iter(
        [started]
            .into_iter()
            .chain(between)
            .chain([completed.with(attributes)]),
    )
}

#[test]
fn values_and_children_are_restored() {
    let node = |id: &str| Node {
        id: id.into(),
        event: Some("e".into()),
        ..Node::default()
    };
    let workflow = Event {
        kind: EventKind::Workflow,
        nodes: vec![node("one"), node("two")],
        ..Event::default()
    };
    let nodes = vec![GraphNode::default(); 2];
    let graph = Attribute::Graph(Arc::new(Graph { nodes }));
    let worker = WorkerDefinition {
        id: "w".into(),
        enabled: true,
        ..WorkerDefinition::default()
    };
    let step = |node, job: &str| {
        let (step, job) = (StepId::new(JobNumber(1), node), job.into());
        Command::Step(Box::new(StepRequest {
            step,
            job,
            params: None,
        }))
    };
    let child = |delay_s| ChildRequest {
        event: "e".into(),
        params: Some(b"1".as_slice().into()),
        tenant: Some("acme".into()),
        delay_s,
        ..ChildRequest::default()
    };
    let spawn = Command::Spawn(Box::new(Spawn {
        job: "parent".into(),
        attempt: 1,
        offset: 0,
        first_id: (1, 2),
        children: [0, 0, 60].map(|delay_s| Arc::new(child(delay_s))).into(),
    }));
    let value = || Attribute::Value(JobValue::Json("7".into()));
    let first_child = "00000000-0000-0001-0000-000000000002";
    let commands = [
        vec![
            put("e", Event::default()),
            put("w", workflow).with(vec![graph, Attribute::Always([1].into())]),
            Command::PutWorker {
                worker,
                if_revision: None,
            },
            Command::WorkerSeen(Holder {
                worker: "w".into(),
                incarnation: "1".into(),
            }),
            submit("run", "w"),
            step(0, "plain"),
            step(1, "parent"),
        ],
        run("plain", None, vec![value()]),
        run("parent", Some(spawn), vec![Attribute::Children(3)]),
        vec![Command::SubmitChildren {
            event: "e".into(),
            count: 9,
        }],
        run(first_child, None, vec![value()]),
    ];
    let state = pinned("children", commands.concat());
    let counts = state
        .child_counts(state.job("parent").unwrap().number)
        .unwrap();
    assert_eq!((counts.total, counts.succeeded), (3, 1));
    let output = state.step_output(StepId::new(JobNumber(1), 0)).unwrap();
    assert_eq!(output.value, Some(JobValue::Json("7".into())));
    let others = (
        [
            Attribute::FanOut(FanOutId::default()),
            Attribute::ChildCounts(ChildCounts::default()),
            Attribute::SubmittedBy("key".into()),
        ],
        [JobValue::Error("no JSON".into()), JobValue::NoRoom],
        [
            Phase::Cancelled { is_forced: true },
            Phase::Closed,
            Phase::Discarded,
        ],
    );
    fixture_of(8, "marks-of-parents", &bincode::serialize(&others).unwrap());
}
