//! Pins the commands, attributes and rows of format 8 for workers, steps and chosen IDs (S217–S220, S231–S238).

use std::sync::Arc;

use fermata_pool::ClusterState;
use fermata_pool::attribute::Attribute;
use fermata_pool::command::{
    Command, Entry, Event, EventKind, Holder, JobRequest, Node, Term, WorkerDefinition,
};
use fermata_pool::job::JobNumber;
use fermata_pool::limits::{JobLimit, Limit, LimitKind, RetryLimit};
use fermata_pool::named_quota::{Quota, QuotaUse};
use fermata_pool::time::{Instant, Stamp};
use fermata_pool::triggers::Cause;
use fermata_pool::workflow::{Graph, GraphNode, StepId, StepRequest};
use fermata_replica::format::{decode_entry, encode_entry};

use super::encoding::{fixture_of, restored_fixture};

/// Applies these commands to a new state, through both fixtures with this name.
pub(super) fn pinned(name: &str, commands: Vec<Command>) -> ClusterState {
    pinned_on(8, name, commands)
}

pub(super) fn pinned_on(format: u32, name: &str, commands: Vec<Command>) -> ClusterState {
    let entry = Entry {
        term: Term(1),
        stamp: Stamp::utc(Instant::from_ms(1_780_000_000_123)),
        commands: [
            vec![Command::Takeover, Command::RaiseFormat { to: format }],
            commands,
        ]
        .concat(),
    };
    let bytes = fixture_of(
        format,
        &format!("entry-{name}"),
        &encode_entry(&entry).unwrap(),
    );
    let mut state = ClusterState::new();
    state.apply(1, &decode_entry(&bytes).unwrap());
    restored_fixture(format, &format!("snapshot-{name}"), state)
}

pub(super) fn put(id: &str, event: Event) -> Command {
    let event = Box::new(Event {
        id: id.into(),
        enabled: true,
        ..event
    });
    let if_revision = None;
    Command::PutEvent { event, if_revision }
}

pub(super) fn submit(id: &str, event: &str) -> Command {
    Command::Submit(Box::new(JobRequest {
        id: id.into(),
        event: Some(event.into()),
        ..JobRequest::default()
    }))
}

#[test]
fn drain_and_dedicated_event_are_restored() {
    let worker_id = WorkerDefinition {
        id: "w".into(),
        enabled: true,
        ..WorkerDefinition::default()
    };
    let worker = Holder {
        worker: "w".into(),
        incarnation: "1".into(),
    };
    let filter = Attribute::Events(vec!["a".into(), "b".into()]);
    let (job, attempt, if_revision) = (|| Box::from("j"), 1, None);
    let commands = vec![
        put("a", Event::default()),
        put("b", Event::default()),
        Command::PutWorker {
            worker: worker_id,
            if_revision,
        }
        .with(vec![filter, Attribute::SelfRegistered]),
        Command::WorkerSeen(worker.clone()),
        Command::ReleaseEvent { event: "b".into() },
        submit("j", "a"),
        Command::Started {
            job: job(),
            attempt,
            from: None,
        },
        Command::DeclineRetry {
            job: job(),
            attempt,
            from: worker.clone(),
        },
        Command::WorkerDraining(worker).with(vec![Attribute::RequeueIfLost]),
    ];
    let state = pinned("drains", commands);
    assert!(state.requeues_if_lost("w"));
    assert_eq!(state.job_attributes(JobNumber(1)), [Attribute::NoRetry]);
    assert_eq!(["a", "b"].map(|it| state.is_dedicated(it)), [true, false]);
}

#[test]
fn suspects_and_busy_worker_are_restored() {
    let worker = WorkerDefinition {
        id: "w".into(),
        enabled: true,
        ..WorkerDefinition::default()
    };
    let holder = |incarnation: &str| Holder {
        worker: "w".into(),
        incarnation: incarnation.into(),
    };
    let limits = vec![Limit {
        enabled: true,
        kind: LimitKind::Retry(RetryLimit {
            amount: 2,
            duration: 0,
            backoff: None,
        }),
    }];
    let event = Event {
        limits,
        ..Event::default()
    };
    let if_revision = None;
    let mut commands = vec![
        put("a", event),
        Command::PutWorker {
            worker,
            if_revision,
        },
        Command::WorkerSeen(holder("1")),
    ];
    for job in ["j", "k"] {
        let started = Command::Started {
            job: job.into(),
            attempt: 1,
            from: None,
        };
        commands.extend([submit(job, "a"), started]);
    }
    commands.push(Command::WorkerSeen(holder("2")));
    commands.extend(["j", "k"].map(|job| Command::Promote {
        job: job.into(),
        priority: None,
    }));
    commands.push(Command::WorkerBusy {
        holder: holder("2"),
        is_busy: true,
    });
    let state = pinned("suspects", commands);
    assert!(state.waits_as_suspect("j") && state.waits_as_suspect("k"));
    assert_eq!(state.worker("w").unwrap().room(), 0);
}

#[test]
fn node_targets_and_marks_of_runs_are_restored() {
    let workflow = Event {
        kind: EventKind::Workflow,
        nodes: vec![Node {
            id: "n".into(),
            event: Some("e".into()),
            ..Node::default()
        }],
        ..Event::default()
    };
    let nodes = vec![GraphNode::default()];
    let attributes = vec![
        Attribute::Graph(Arc::new(Graph { nodes })),
        Attribute::NodeTargets([vec!["eu".into()]].into()),
    ];
    let step = StepRequest {
        step: StepId {
            run: JobNumber(1),
            node: 0,
        },
        job: "s".into(),
        params: None,
    };
    let commands = vec![
        put("e", Event::default()).with(vec![Attribute::QueueTimeout(0)]),
        put("w", workflow).with(attributes),
        submit("r", "w"),
        Command::Step(Box::new(step)),
    ];
    let state = pinned("node-targets", commands);
    assert_eq!(state.job("s").unwrap().spec.targets, ["eu".into()]);
    let marks = (
        [Attribute::Outdated, Attribute::FailedInStep],
        [Cause::Superseded, Cause::Edited],
    );
    fixture_of(8, "marks-of-runs", &bincode::serialize(&marks).unwrap());
}

#[test]
fn jobs_confirmed_in_advance_are_restored() {
    let worker = WorkerDefinition {
        id: "w".into(),
        enabled: true,
        max_jobs: Some(2),
        ..WorkerDefinition::default()
    };
    let from = Holder {
        worker: "w".into(),
        incarnation: "1".into(),
    };
    let (attempt, if_revision) = (1, None);
    let mut commands = vec![
        put("a", Event::default()),
        Command::PutWorker {
            worker,
            if_revision,
        },
        Command::WorkerSeen(from.clone()),
    ];
    commands.extend(["j", "k", "l", "m"].map(|job| submit(job, "a")));
    for job in ["j", "k"] {
        let completed = Command::Completed {
            job: job.into(),
            attempt,
            code: 0,
            description: "".into(),
            from: Some(from.clone()),
        };
        let (job, from) = (job.into(), None);
        commands.push(Command::Started { job, attempt, from });
        commands.push(completed.with(vec![Attribute::TakeNext]));
    }
    let job = "m".into();
    commands.push(Command::AttemptUnreceived { job, attempt, from });
    let state = pinned("next-jobs", commands);
    let is_taken = |id| state.job(id).unwrap().job.is_confirmed_in_advance();
    assert_eq!(["l", "m"].map(is_taken), [true, false]);
}

#[test]
fn step_pools_and_chosen_ids_are_restored() {
    let limits = vec![Limit {
        enabled: true,
        kind: LimitKind::Job(JobLimit::default()),
    }];
    let workflow = Event {
        kind: EventKind::Workflow,
        nodes: vec![Node {
            id: "n".into(),
            event: Some("e".into()),
            ..Node::default()
        }],
        ..Event::default()
    };
    let mut graph = Graph::default();
    graph.nodes.push(GraphNode::default());
    let graph = Attribute::Graph(Arc::new(graph));
    let mut step = StepRequest::default();
    (step.step.run, step.job) = (JobNumber(1), "step".into());
    let mut charge = Box::new(QuotaUse::new("q"));
    (charge.id, charge.is_charge) = (Some("order".into()), true);
    let commands = vec![
        put(
            "e",
            Event {
                limits,
                ..Event::default()
            },
        ),
        put("own", workflow.clone()).with(vec![graph.clone()]),
        put("imported", workflow).with(vec![graph, Attribute::NodePools]),
        submit("run", "own").with(vec![Attribute::ChosenId]),
        Command::Step(Box::new(step)),
        Command::put_quota(Quota::new("q"), None, Vec::new(), Vec::new()),
        Command::UseQuota(charge).with(vec![Attribute::ChosenId]),
    ];
    let state = pinned("steps", commands);
    assert!(
        state
            .job_attributes(JobNumber(1))
            .contains(&Attribute::ChosenId)
    );
    assert_eq!(
        state.pool_name(&state.job("step").unwrap()).as_deref(),
        Some("event:e")
    );
    assert!(
        state
            .event_attributes("imported")
            .contains(&Attribute::NodePools)
    );
    assert_eq!(state.takes_granted("order", &[]), Some(1));
}
