//! A worker with one place that holds further jobs, returns some of them and is killed with others (S253).

use fermata_pool::attribute::Attribute;
use fermata_pool::command::{Command, Event, Holder, JobRequest, RunAhead, WorkerDefinition};

use super::client::{Client, completed, started};
use crate::protocol::Request;

/// The name of the worker and of its event.
const NAME: &str = "ahead";

pub(super) async fn run(client: Client) {
    for incarnation in (1_u32..).take_while(|_| client.continues()) {
        if client.read(|state| state.worker(NAME).is_none()) {
            define(&client).await;
        }
        let holder = Holder {
            worker: NAME.into(),
            incarnation: incarnation.to_string().into(),
        };
        client.user.send(Request::Poll(holder.clone())).await;
        client.commit(Command::RequeueIfLost(holder.clone())).await;
        for _ in client.read(|state| state.event_queued(NAME))..4 {
            let request = JobRequest {
                id: client.new_id().into(),
                event: Some(NAME.into()),
                ..JobRequest::default()
            };
            client.commit(Command::Submit(Box::new(request))).await;
        }
        for _ in 0..client.draw(1..6) {
            work(&client, &holder).await;
        }
        client.pause(200..2_000).await;
    }
}

async fn define(client: &Client) {
    let event = Box::new(Event {
        id: NAME.into(),
        enabled: true,
        targets: vec![NAME.into()],
        ..Event::default()
    });
    let worker = WorkerDefinition {
        id: NAME.into(),
        enabled: true,
        max_jobs: Some(1),
        ..WorkerDefinition::default()
    };
    let if_revision = None;
    client
        .commit(Command::PutEvent { event, if_revision })
        .await;
    let put = Command::PutWorker {
        worker,
        if_revision,
    };
    let filter = Attribute::Events(vec![NAME.into()]);
    client.commit(put.with(vec![filter])).await;
}

/// Returns or finishes the worker's first job, and asks for more while that runs.
async fn work(client: &Client, holder: &Holder) {
    let first = client.read(|state| {
        let job = state.held_by(NAME).next()?.job;
        Some((Box::<str>::from(&*job.id), job.attempt, job.is_held_ahead()))
    });
    let Some((job, attempt, is_held)) = first else {
        return;
    };
    if client.one_in(8) {
        let cancel = Command::Cancel { job: job.clone() };
        client
            .commit(cancel.with(vec![Attribute::UnlessBegun]))
            .await;
    }
    if is_held && client.one_in(3) {
        let from = holder.clone();
        let returned = Command::AttemptUnreceived { job, attempt, from };
        client.commit(returned).await;
        return;
    }
    let request = RunAhead {
        holder: holder.clone(),
        events: [(NAME.into(), 2)].into(),
    };
    client.commit(started(&job, attempt, Some(holder))).await;
    client.commit(Command::RunAhead(request)).await;
    client
        .commit(completed(&job, attempt, 0, Some(holder)))
        .await;
}
