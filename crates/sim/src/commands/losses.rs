//! A worker that is killed again and again, under jobs that may run twice and jobs that must not (S248, S249).

use fermata_pool::attribute::Attribute;
use fermata_pool::command::{Command, Event, Holder, JobRequest};
use fermata_pool::limits::{Limit, LimitKind, RetryLimit};
use fermata_pool::outcome::JobStatus;

use super::client::{Client, completed, started};
use super::events::put_worker;
use crate::protocol::Request;

/// The name of the worker and of its event.
const NAME: &str = "killed";

pub(super) async fn run(client: Client) {
    let event = Box::new(Event {
        id: NAME.into(),
        enabled: true,
        targets: vec![NAME.into()],
        ..Event::default()
    });
    let if_revision = None;
    let put_event = Command::PutEvent { event, if_revision };
    let put_worker = put_worker(NAME).with(vec![Attribute::Events(vec![NAME.into()])]);
    for incarnation in (1_u32..).take_while(|_| client.continues()) {
        if client.read(|state| state.worker(NAME).is_none()) {
            client.commit(put_event.clone()).await;
            client.commit(put_worker.clone()).await;
        }
        let holder = Holder {
            worker: NAME.into(),
            incarnation: incarnation.to_string().into(),
        };
        client.user.send(Request::Poll(holder.clone())).await;
        if !client.one_in(5) {
            client.commit(Command::RequeueIfLost(holder.clone())).await;
        }
        submit(&client).await;
        work(&client, &holder).await;
        // Otherwise the next incarnation takes over. A long pause also lets the leader find this one lost.
        if client.one_in(3) {
            client.commit(Command::WorkerLost(holder)).await;
        }
        client.pause(200..2_000).await;
    }
}

async fn submit(client: &Client) {
    let no_retries = Limit {
        enabled: true,
        kind: LimitKind::Retry(RetryLimit {
            amount: 0,
            duration: 0,
            backoff: None,
        }),
    };
    for limits in [Vec::new(), vec![no_retries]] {
        let request = JobRequest {
            id: client.new_id().into(),
            event: Some(NAME.into()),
            limits,
            ..JobRequest::default()
        };
        client.commit(Command::Submit(Box::new(request))).await;
    }
}

/// Confirms the worker's jobs, and leaves most of them running.
async fn work(client: &Client, holder: &Holder) {
    let offers = client.read(|state| {
        let held = state.held_by(NAME).map(|view| &view.job.id);
        Vec::from_iter(held.filter_map(|job| match state.job_status(job)? {
            JobStatus::Starting { attempt, .. } => Some((Box::<str>::from(&**job), attempt)),
            _ => None,
        }))
    });
    for (job, attempt) in offers {
        client.commit(started(&job, attempt, Some(holder))).await;
        let finished = completed(&job, attempt, 0, Some(holder)).with(vec![Attribute::Finished]);
        let from = holder.clone();
        let commands = match client.draw(0..6) {
            0 => vec![Command::DeclineRetry { job, attempt, from }],
            1 => vec![Command::AttemptMissing { job, attempt, from }],
            2 => vec![Command::Cancel { job }, finished],
            _ => Vec::new(),
        };
        for command in commands {
            client.commit(command).await;
        }
    }
}
