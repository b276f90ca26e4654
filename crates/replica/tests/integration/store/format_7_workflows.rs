//! Pins the command, attributes and rows of workflows that the cluster runs, and of kept results (S206–S212).

use std::sync::Arc;

use fermata_pool::ClusterState;
use fermata_pool::attribute::Attribute;
use fermata_pool::command::{Command, Entry, Event, EventKind, Executor, JobRequest, Node, Term};
use fermata_pool::job::JobNumber;
use fermata_pool::time::{Instant, Stamp};
use fermata_pool::workflow::{Graph, GraphNode, StepRequest, StepState};
use fermata_replica::format::{decode_entry, encode_entry};

use super::encoding::{fixture_of, restored_fixture};

fn put(id: &str, kind: EventKind, nodes: Vec<Node>) -> Command {
    let event = Box::new(Event {
        id: id.into(),
        enabled: true,
        kind,
        nodes,
        ..Event::default()
    });
    let if_revision = None;
    Command::PutEvent { event, if_revision }
}

fn step(node: u16) -> Command {
    let mut request = StepRequest::default();
    (request.step.run, request.step.node) = (JobNumber(1), node);
    (request.job, request.params) = (format!("s{node}").into(), Some(Box::from(*b"{}")));
    Command::Step(Box::new(request))
}

#[test]
fn steps_in_every_state_are_restored() {
    let nodes = ["gone", "e", "e", "e"]
        .into_iter()
        .zip(["a", "b", "c", "d"]);
    let nodes = nodes.map(|(event, id)| Node {
        id: id.into(),
        event: Some(event.into()),
        ..Node::default()
    });
    let mut graph = Graph {
        nodes: vec![GraphNode::default(); 4],
    };
    (graph.nodes[3].after, graph.nodes[3].params) = (vec![1, 2], Some(Box::from(*b"[1]")));
    let workflow = put("w", EventKind::Workflow, nodes.collect());
    let run = JobRequest {
        id: "run".into(),
        event: Some("w".into()),
        ..JobRequest::default()
    };
    let (scope, note) = ("event:w".into(), "".into());
    let commands = vec![
        Command::Takeover,
        Command::RaiseFormat { to: 7 },
        put("e", EventKind::Event, Vec::new()),
        workflow.with(vec![Attribute::Graph(Arc::new(graph))]),
        Command::Submit(Box::new(run)),
        step(0),
        step(1),
        step(2),
        Command::Pause {
            scope,
            for_s: None,
            note,
        },
        // A head is looked at again after this.
        Command::Promote {
            job: "s2".into(),
            priority: Some(1),
        },
    ];
    let entry = Entry {
        term: Term(1),
        stamp: Stamp::utc(Instant::from_ms(1_780_000_000_123)),
        commands,
    };
    let bytes = fixture_of(7, "entry-workflows", &encode_entry(&entry).unwrap());
    let mut state = ClusterState::new();
    state.apply(1, &decode_entry(&bytes).unwrap());

    let state = restored_fixture(7, "snapshot-workflows", state);
    let (graph, run) = state.workflow_run(JobNumber(1)).unwrap();
    assert_eq!(graph.nodes[3].after, [1, 2]);
    assert_eq!(
        run.steps[0].end().unwrap().error.as_deref(),
        Some("event_missing")
    );
    let states = Vec::from_iter(run.steps[1..].iter().map(|step| step.state.clone()));
    assert_eq!(
        states,
        [StepState::Submitted, StepState::Paused, StepState::Pending]
    );
}

#[test]
fn jobs_of_results_are_restored() {
    let permit = JobRequest {
        id: "last-night".into(),
        event: Some("e".into()),
        executor: Some(Executor::Caller),
        ..JobRequest::default()
    };
    let at = Instant::from_ms(1_780_000_000_123);
    let entry = |at, commands| Entry {
        term: Term(1),
        stamp: Stamp::utc(at),
        commands,
    };
    let commands = vec![
        Command::Takeover,
        Command::RaiseFormat { to: 7 },
        put("e", EventKind::Event, Vec::new()),
        Command::Submit(Box::new(permit)).with(vec![Attribute::Confirm]),
        Command::Completed {
            job: "last-night".into(),
            attempt: 1,
            code: 0,
            description: "".into(),
            from: None,
        },
    ];
    let mut state = ClusterState::new();
    state.apply(1, &entry(at, commands));

    let mut state = restored_fixture(7, "snapshot-results", state);
    assert_eq!(state.result_jobs("e").unwrap().recent, [JobNumber(1)]);
    state.apply(2, &entry(at.plus_s(86_400), Vec::new()));
    assert!(state.job("last-night").is_some());
}

#[test]
fn inherited_targets_are_restored() {
    let event = Box::new(Event {
        id: "e".into(),
        enabled: true,
        targets: vec!["eu".into()],
        ..Event::default()
    });
    let request = JobRequest {
        id: "j".into(),
        event: Some("e".into()),
        ..JobRequest::default()
    };
    let if_revision = None;
    let entry = Entry {
        term: Term(1),
        stamp: Stamp::utc(Instant::from_ms(1_780_000_000_123)),
        commands: vec![
            Command::Takeover,
            Command::RaiseFormat { to: 7 },
            Command::PutEvent { event, if_revision },
            Command::Submit(Box::new(request)),
        ],
    };
    let mut state = ClusterState::new();
    state.apply(1, &entry);

    let state = restored_fixture(7, "snapshot-targets", state);
    let attributes = state.job_attributes(JobNumber(1));
    assert_eq!(attributes, [Attribute::InheritedTargets]);
}
