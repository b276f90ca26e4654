//! Workflows whose steps the leader's task submits, and their worker (S206–S210).

use std::sync::Arc;

use fermata_pool::attribute::Attribute;
use fermata_pool::command::{Command, Event, EventKind, JobRequest, Node};
use fermata_pool::limits::{JobLimit, Limit, LimitKind, QueueLimit};
use fermata_pool::workflow::{Graph, GraphNode};

use super::client::Client;
use super::events::{holder, put_worker, work};

/// The predecessors of each node.
pub(crate) const AFTER: [&[u16]; 4] = [&[], &[], &[0, 1], &[2]];
pub(crate) const WORKFLOW: &str = "workflow";
pub(crate) const STEP: &str = "step";
const WORKER: &str = "steps";

pub(super) async fn run(client: Client) {
    let worker = holder(WORKER);
    let mut runs: Vec<Box<str>> = Vec::new();
    for round in (0_u64..).take_while(|_| client.continues()) {
        define(&client, round % 3 == 0).await;
        let id = client.new_id();
        let ended = |run: &mut Box<str>| {
            client.read(|state| state.job_status(run).is_none_or(|it| it.is_final()))
        };
        let last_ended = runs.extract_if(.., ended).last();
        let rerun = client.read(|state| state.rerun_of(state.job(&last_ended?)?.number, &id).ok());
        if rerun.is_some() || runs.len() < 2 {
            let (request, attributes) = rerun.unwrap_or_else(|| (submit(&id), Vec::new()));
            client
                .try_commit(Command::Submit(Box::new(request)).with(attributes))
                .await;
            runs.push(id.into());
        } else if client.one_in(6) {
            client
                .commit(Command::Cancel {
                    job: runs[0].clone(),
                })
                .await;
        }
        work(&client, &worker, &[0, 0, 0, 0, 1]).await;
        client.pause(1_000..6_000).await;
    }
}

fn submit(id: &str) -> JobRequest {
    JobRequest {
        id: id.into(),
        event: Some(WORKFLOW.into()),
        ..JobRequest::default()
    }
}

async fn define(client: &Client, is_imported: bool) {
    let put = put_worker(WORKER);
    client
        .commit(put.with(vec![Attribute::Events(vec![STEP.into()])]))
        .await;
    client
        .commit(put_event(STEP, EventKind::Event, Vec::new()))
        .await;
    let (mut nodes, mut graph) = (Vec::new(), Graph::default());
    for (at, after) in AFTER.into_iter().enumerate() {
        nodes.push(Node {
            id: at.to_string().into(),
            event: Some(STEP.into()),
            ..Node::default()
        });
        let node = GraphNode {
            after: after.to_vec(),
            ..GraphNode::default()
        };
        graph.nodes.push(node);
    }
    let put = put_event(WORKFLOW, EventKind::Workflow, nodes);
    let mut attributes = vec![Attribute::Graph(Arc::new(graph))];
    if is_imported {
        let targets = AFTER.map(|_| vec![WORKER.into()]);
        attributes.extend([Attribute::NodePools, Attribute::NodeTargets(targets.into())]);
    }
    client.commit(put.with(attributes)).await;
}

/// Two runs hold every slot of the pool that they share with their steps.
fn put_event(id: &str, kind: EventKind, nodes: Vec<Node>) -> Command {
    let slots = LimitKind::Job(JobLimit {
        amount: 2,
        cap_key: Some(WORKFLOW.into()),
        ..JobLimit::default()
    });
    let limits = [slots, LimitKind::Queue(QueueLimit { amount: 100 })];
    let event = Box::new(Event {
        id: id.into(),
        enabled: true,
        kind,
        nodes,
        limits: limits
            .map(|kind| Limit {
                enabled: true,
                kind,
            })
            .into(),
        targets: vec![WORKER.into()],
        ..Event::default()
    });
    let if_revision = None;
    Command::PutEvent { event, if_revision }
}
