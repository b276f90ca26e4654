//! Pins the commands, attributes and rows of drains, dedicated events, step pools and chosen IDs (S217–S220).

use std::sync::Arc;

use fermata_pool::Pool;
use fermata_pool::attribute::Attribute;
use fermata_pool::command::{
    Claim, Command, Entry, Event, EventKind, Holder, Launch, Node, ServerDefinition,
};
use fermata_pool::job::JobNumber;
use fermata_pool::limits::{JobLimit, Limit, LimitKind};
use fermata_pool::named_quota::{Quota, QuotaUse};
use fermata_pool::time::{Instant, Stamp};
use fermata_pool::workflow::{Graph, GraphNode, StepLaunch};
use fermata_replica::format::{decode_entry, encode_entry};

use super::encoding::{fixture_of, restored_fixture};

/// Applies these commands to a new state, through both fixtures with this name.
pub(super) fn pinned(name: &str, commands: Vec<Command>) -> Pool {
    let entry = Entry {
        claim: Claim(1),
        stamp: Stamp::utc(Instant::from_ms(1_780_000_000_123)),
        commands: [
            vec![Command::Takeover, Command::RaiseFormat { to: 8 }],
            commands,
        ]
        .concat(),
    };
    let bytes = fixture_of(8, &format!("entry-{name}"), &encode_entry(&entry).unwrap());
    let mut pool = Pool::new();
    pool.apply(1, &decode_entry(&bytes).unwrap());
    restored_fixture(8, &format!("snapshot-{name}"), pool)
}

fn put(id: &str, event: Event) -> Command {
    let event = Box::new(Event {
        id: id.into(),
        enabled: true,
        ..event
    });
    let if_revision = None;
    Command::PutEvent { event, if_revision }
}

fn launch(id: &str, event: &str) -> Command {
    Command::Launch(Box::new(Launch {
        id: id.into(),
        event: Some(event.into()),
        ..Launch::default()
    }))
}

#[test]
fn drain_and_dedicated_event_are_restored() {
    let server = ServerDefinition {
        id: "w".into(),
        enabled: true,
        ..ServerDefinition::default()
    };
    let worker = Holder {
        server: "w".into(),
        incarnation: "1".into(),
    };
    let filter = Attribute::Events(vec!["a".into(), "b".into()]);
    let (job, attempt, if_revision) = (|| Box::from("j"), 1, None);
    let commands = vec![
        put("a", Event::default()),
        put("b", Event::default()),
        Command::PutServer {
            server,
            if_revision,
        }
        .with(vec![filter, Attribute::SelfRegistered]),
        Command::ServerSeen(worker.clone()),
        Command::ReleaseEvent { event: "b".into() },
        launch("j", "a"),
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
        Command::ServerDraining(worker).with(vec![Attribute::RequeueIfLost]),
    ];
    let pool = pinned("drains", commands);
    assert!(pool.requeues_if_lost("w"));
    assert_eq!(pool.job_attributes(JobNumber(1)), [Attribute::NoRetry]);
    assert_eq!(["a", "b"].map(|it| pool.is_dedicated(it)), [true, false]);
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
    let mut step = StepLaunch::default();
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
        launch("run", "own").with(vec![Attribute::ChosenId]),
        Command::Step(Box::new(step)),
        Command::put_quota(Quota::new("q"), None, Vec::new(), Vec::new()),
        Command::UseQuota(charge).with(vec![Attribute::ChosenId]),
    ];
    let pool = pinned("steps", commands);
    assert!(
        pool.job_attributes(JobNumber(1))
            .contains(&Attribute::ChosenId)
    );
    assert_eq!(
        pool.pool_name(&pool.job("step").unwrap()).as_deref(),
        Some("event:e")
    );
    assert!(
        pool.event_attributes("imported")
            .contains(&Attribute::NodePools)
    );
    assert_eq!(pool.takes_granted("order", &[]), Some(1));
}
