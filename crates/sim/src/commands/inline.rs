//! Clients of inline limits.

use fermata_pool::attribute::Attribute;
use fermata_pool::command::{Category, Command, Event, Executor, JobRequest, Override};
use fermata_pool::limits::{JobLimit, Limit, LimitKind, Mode, QueueLimit, RateLimit, Style};
use fermata_pool::quota::{Take, Throttle};
use fermata_pool::trace::TraceContext;

use super::admin::SUBMITTER_KEY;
use super::client::{Client, completed, costs, started};
use crate::protocol::Request;

const NAME: &str = "inline";
const POOL: &str = "cap:inline";
const BUCKET: &str = "rate:inline";
const LEASE_S: u64 = 3_600;

fn bucket() -> RateLimit {
    RateLimit {
        key: NAME.into(),
        count: 20,
        per_seconds: 1,
        style: Some(Style::Sliding),
        burst: None,
        mode: Some(Mode::Wait),
    }
}

/// Defines an event, runs its jobs while their windows are changed, and deletes it again.
pub(super) async fn run(client: Client) {
    while client.continues() {
        define(&client).await;
        let key = Attribute::Key(SUBMITTER_KEY.into());
        let trace = Attribute::Trace(TraceContext {
            trace_id: [1; 16],
            span_id: [2; 8],
            flags: 1,
        });
        let options = vec![
            Attribute::Costs(costs(POOL, client.draw(1..4))),
            Attribute::Tenant(client.pick(&["a", "b"]).into()),
            Attribute::NoInheritedRates,
        ];
        tokio::join!(
            run_job(&client, vec![key, trace]),
            run_job(&client, options),
            change_windows(&client)
        );
        let (event, category, if_revision) = (NAME.into(), NAME.into(), None);
        let delete_event = Command::DeleteEvent { event, if_revision };
        client.commit_audited(delete_event).await;
        let delete_category = Command::DeleteCategory {
            category,
            if_revision,
        };
        client.commit_audited(delete_category).await;
        client.pause(1_000..4_000).await;
    }
}

async fn define(client: &Client) {
    let limit = |kind| Limit {
        enabled: true,
        kind,
    };
    let category = Box::new(Category {
        id: NAME.into(),
        title: "".into(),
        limits: vec![limit(LimitKind::Rate(bucket()))],
    });
    let if_revision = None;
    let put_category = Command::PutCategory {
        category,
        if_revision,
    };
    client.commit_audited(put_category).await;
    let job = JobLimit {
        cap_key: Some(NAME.into()),
        amount: 1,
        rate: 10,
        window: Some(1),
        ..JobLimit::default()
    };
    let event = Box::new(Event {
        id: NAME.into(),
        enabled: true,
        category: Some(NAME.into()),
        limits: vec![
            limit(LimitKind::Job(job)),
            limit(LimitKind::Queue(QueueLimit { amount: 10 })),
        ],
        ..Event::default()
    });
    let put_event = Command::PutEvent { event, if_revision };
    let without_rates = put_event.clone().with(vec![Attribute::NoInheritedRates]);
    client.commit_audited(without_rates).await;
    client.commit_audited(put_event).await;
}

async fn run_job(client: &Client, attributes: Vec<Attribute>) {
    let id = client.new_id();
    let request = JobRequest {
        event: Some(NAME.into()),
        ..caller_job(&id)
    };
    let request = Command::Submit(Box::new(request)).with(attributes);
    client.commit(request).await;
    while let Some(attempt) = client.wait_for_start(&id).await {
        client.commit(started(&id, attempt, None)).await;
        client.pause(30..200).await;
        let mut report = vec![Attribute::Costs(costs(POOL, client.draw(0..6)))];
        if client.one_in(5) {
            report.push(Attribute::Throttle(Throttle {
                retry_after_s: 1,
                window: None,
            }));
        }
        let command = completed(&id, attempt, 0, None).with(report);
        client.commit(command).await;
    }
}

async fn change_windows(client: &Client) {
    let (limit, cost) = (bucket(), client.draw(1..10));
    let sizes = Override::default();
    let scope = || Box::from(BUCKET);
    for command in [
        Command::Take(Box::new(Take { limit, cost })),
        Command::PutOverride {
            scope: scope(),
            sizes,
        }
        .with(vec![Attribute::Count(1 << 33)]),
        Command::BackOff {
            scope: scope(),
            for_s: 1,
        },
        Command::ClearBackoff { scope: scope() },
        Command::DeleteOverride { scope: scope() },
        Command::Reset { scope: POOL.into() },
    ] {
        client.commit_audited(command).await;
        client.pause(10..100).await;
    }
}

fn caller_job(id: &str) -> JobRequest {
    JobRequest {
        id: id.into(),
        executor: Some(Executor::Caller),
        lease_s: Some(LEASE_S),
        ..JobRequest::default()
    }
}

/// Renews one lease under every leader (S41).
pub(super) async fn hold(client: Client) {
    let id = client.new_id();
    let request = Command::Submit(Box::new(caller_job(&id)));
    client.commit(request).await;
    client.commit(started(&id, 1, None)).await;
    while client.continues() {
        client.pause(1_000..2_000).await;
        client.user.send(Request::Heartbeat(id.clone())).await;
    }
}
