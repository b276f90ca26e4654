//! Parents that spawn children, alone or as a step, and their worker (S239–S246).
//!
//! One job at a time is run to its end. The worker's behaviour follows a plan, so every situation occurs within two
//! jobs once the faults have ended.

use std::sync::Arc;

use fermata_pool::access::{Restrictions, Role};
use fermata_pool::attribute::{Attribute, find_attribute};
use fermata_pool::children::{ChildRequest, Spawn};
use fermata_pool::command::{Command, Event, EventKind, JobRequest, Node};
use fermata_pool::job::JobNumber;
use fermata_pool::limits::{JobLimit, Limit, LimitKind, QueueLimit, RetryLimit};
use fermata_pool::value::JobValue;
use fermata_pool::workflow::{Graph, GraphNode};

use super::admin::key;
use super::client::{Client, completed, started};
use super::events::{holder, put_worker};
use crate::protocol::Request;

pub(crate) const PARENT: &str = "parent";
const CHILD: &str = "child";
/// A workflow of a parent, and of a summary that always follows it.
pub(crate) const FAN_IN: &str = "fan-in";
pub(crate) const SUMMARY: &str = "summary";
const WORKER: &str = "parents";
const KEY: &str = "restricted";
const CHILDREN: u32 = 4;

/// What happens while the second child runs. By then one has succeeded, and the last has no job yet.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Plan {
    Succeed,
    /// It fails, and the last child is cancelled.
    Fail,
    Cancel,
}

const CASES: [(&str, Plan); 4] = [
    (FAN_IN, Plan::Fail),
    (PARENT, Plan::Cancel),
    (PARENT, Plan::Fail),
    (FAN_IN, Plan::Cancel),
];

pub(super) async fn run(client: Client) {
    define(&client).await;
    for (event, plan) in CASES.into_iter().cycle().take_while(|_| client.continues()) {
        let (id, rerun_id) = (client.new_id(), client.new_id());
        let request = JobRequest {
            id: id.as_str().into(),
            event: Some(event.into()),
            ..JobRequest::default()
        };
        run_job(&client, request, vec![Attribute::Key(KEY.into())], plan).await;
        let rerun = client.read(|state| state.rerun_of(state.job(&id)?.number, &rerun_id).ok());
        if let Some((request, attributes)) = rerun {
            run_job(&client, request, attributes, Plan::Succeed).await;
        }
        if !client.user.faults_have_ended() {
            client.pause(500..5_000).await;
        }
    }
}

async fn define(client: &Client) {
    let restrictions = Restrictions {
        backoff_max_s: Some(1),
        ..Restrictions::default()
    };
    let restrictions = vec![Attribute::Restrictions(Arc::new(restrictions))];
    let create_key = Command::CreateKey(key(KEY, Role::Submitter));
    client.try_commit(create_key.with(restrictions)).await;
    client.commit(put_worker(WORKER)).await;
    for id in [PARENT, CHILD, SUMMARY] {
        client.commit(put_event(id, EventKind::Event, &[])).await;
    }
    let mut graph = Graph::default();
    graph.nodes.extend([vec![], vec![0]].map(|after| GraphNode {
        after,
        ..GraphNode::default()
    }));
    let put = put_event(FAN_IN, EventKind::Workflow, &[PARENT, SUMMARY]);
    let always = Attribute::Always([1].into());
    let attributes = vec![Attribute::Graph(Arc::new(graph)), always];
    client.commit(put.with(attributes)).await;
}

fn put_event(id: &str, kind: EventKind, steps: &[&str]) -> Command {
    let slots = JobLimit {
        amount: 1,
        ..JobLimit::default()
    };
    // One child fills half of the queue, so the leader submits them one by one.
    let queue = QueueLimit { amount: 2 };
    // Retries make up for the attempts that the faults end. A run fails with its step.
    let retries = RetryLimit {
        amount: if steps.is_empty() { 10 } else { 0 },
        duration: 0,
        backoff: None,
    };
    let kinds = [
        LimitKind::Job(slots),
        LimitKind::Queue(queue),
        LimitKind::Retry(retries),
    ];
    let nodes = steps.iter().map(|step| Node {
        id: (*step).into(),
        event: Some((*step).into()),
        ..Node::default()
    });
    let (enabled, if_revision) = (true, None);
    let event = Box::new(Event {
        id: id.into(),
        enabled,
        kind,
        nodes: nodes.collect(),
        limits: kinds.map(|kind| Limit { enabled, kind }).into(),
        targets: vec![WORKER.into()],
        ..Event::default()
    });
    Command::PutEvent { event, if_revision }
}

/// Submits a job, and runs the worker until that job has ended.
async fn run_job(client: &Client, request: JobRequest, attributes: Vec<Attribute>, plan: Plan) {
    let id = request.id.clone();
    let submit = Command::Submit(Box::new(request)).with(attributes);
    if client.commit(submit).await.is_none() {
        return;
    }
    while !client.read(|state| state.job_status(&id).is_some_and(|it| it.is_final())) {
        if client.is_past_drain() {
            return client.violate(format!("{id} never ended"));
        }
        client.user.send(Request::Poll(holder(WORKER))).await;
        if execute_next(client, &id, plan).await.is_none() {
            client.pause(50..150).await;
        }
    }
}

/// Runs one attempt of the job `root`, or of a step or child of it. Returns `None` if there is none, or it was lost.
async fn execute_next(client: &Client, root: &str, plan: Plan) -> Option<()> {
    let (number, job, event, child) = client.read(|state| {
        let view = state.held_by(WORKER).next()?;
        let child = find_attribute!(state.job_attributes(view.number), Child).copied();
        let event = view.spec.event.clone()?;
        Some((view.number, view.job.clone(), event, child))
    })?;
    let worker = holder(WORKER);
    let (id, attempt, from) = (&*job.id, job.attempt, Some(&worker));
    client.commit(started(id, attempt, from)).await?;

    let value = JobValue::Json(number.0.to_string().into());
    let (mut code, mut attributes) = (0, vec![Attribute::Value(value)]);
    let second_child = child.filter(|child| child.position == 1);
    if *event == *PARENT {
        spawn(client, (number, id), attempt).await?;
        // The first attempt fails after it has spawned.
        code = i32::from(job.retries == 0);
        attributes.push(Attribute::Children(CHILDREN));
    } else if let (Some(mut child), Plan::Fail) = (second_child, plan) {
        child.position = CHILDREN - 1;
        client.commit(Command::CancelChild(child)).await;
        (code, attributes) = (1, vec![Attribute::NoRetry]);
    } else if second_child.is_some() && plan == Plan::Cancel {
        client.commit(Command::Cancel { job: root.into() }).await;
    }
    let completion = completed(id, attempt, code, from).with(attributes);
    client.commit(completion).await.map(drop)
}

/// Sends the children in two parts, of which the second repeats one.
async fn spawn(client: &Client, (number, job): (JobNumber, &str), attempt: u32) -> Option<()> {
    for part in [0..2, 1..CHILDREN] {
        let child = |position| ChildRequest {
            event: CHILD.into(),
            delay_s: u64::from(position == CHILDREN - 1 && client.one_in(3)),
            ..ChildRequest::default()
        };
        let spawn = Spawn {
            job: job.into(),
            attempt,
            offset: part.start,
            first_id: (number.0, u64::from(attempt) << 32),
            children: part.map(child).map(Arc::new).collect(),
        };
        client.commit(Command::Spawn(Box::new(spawn))).await?;
    }
    Some(())
}
