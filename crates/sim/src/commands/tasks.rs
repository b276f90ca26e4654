//! A task whose worker is deployed again and again, and returns some jobs as unsupported (S251, S252).

use fermata_pool::attribute::Attribute;
use fermata_pool::command::{Command, Event, Holder, JobRequest};
use fermata_pool::format::TASK_VERSIONS;
use fermata_pool::outcome::JobStatus;
use fermata_pool::task::{TaskDeclaration, TaskSettings, WorkerTasks};
use fermata_pool::worker::EventFilters;

use super::client::{Client, completed, started};
use super::events::put_worker;
use crate::protocol::Request;

/// The name of the worker and of its task.
const NAME: &str = "deployed";

pub(super) async fn run(client: Client) {
    for version in (1_u64..).take_while(|_| client.continues()) {
        if client.has_format(TASK_VERSIONS) {
            let holder = deploy(&client, version).await;
            let request = JobRequest {
                id: client.new_id().into(),
                event: Some(NAME.into()),
                ..JobRequest::default()
            };
            client.commit(Command::Submit(Box::new(request))).await;
            work(&client, &holder).await;
        }
        client.pause(500..3_000).await;
    }
}

async fn deploy(client: &Client, version: u64) -> Holder {
    let event = Box::new(Event {
        id: NAME.into(),
        enabled: true,
        targets: vec![NAME.into()],
        ..Event::default()
    });
    let (settings, if_revision) = (TaskSettings::default(), None);
    let declared = Attribute::Declared(Box::new(settings.clone()));
    let declaration = TaskDeclaration {
        event: NAME.into(),
        module: Some(NAME.into()),
        id: version,
        settings,
        is_definition: client.one_in(3),
    };
    let filters = EventFilters {
        admin: Vec::new(),
        worker: vec![NAME.into()],
    };
    let registration = vec![
        Attribute::EventFilters(Box::new(filters)),
        Attribute::Tasks(WorkerTasks::new(vec![version], true)),
    ];
    for command in [
        Command::PutEvent { event, if_revision }.with(vec![declared]),
        Command::DeclareTask(Box::new(declaration)),
        put_worker(NAME).with(registration),
    ] {
        client.commit(command).await;
    }
    let holder = Holder {
        worker: NAME.into(),
        incarnation: version.to_string().into(),
    };
    client.user.send(Request::Poll(holder.clone())).await;
    holder
}

async fn work(client: &Client, holder: &Holder) {
    let offers = client.read(|state| {
        let held = state.held_by(NAME).map(|view| &view.job.id);
        Vec::from_iter(held.filter_map(|job| match state.job_status(job)? {
            JobStatus::Starting { attempt, .. } => Some((job.to_string(), attempt)),
            _ => None,
        }))
    });
    for (job, attempt) in offers {
        client.commit(started(&job, attempt, Some(holder))).await;
        let attributes = Vec::from_iter(client.one_in(2).then_some(Attribute::Unsupported));
        let code = i32::from(!attributes.is_empty());
        let completed = completed(&job, attempt, code, Some(holder)).with(attributes);
        client.commit(completed).await;
    }
}
