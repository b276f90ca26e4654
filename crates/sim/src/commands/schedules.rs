//! Scheduled events, their worker and their notifications (S198–S203).
//!
//! A run has few whole minutes, so this client also plays the leader's task for one event, every second.

use fermata_pool::ClusterState;
use fermata_pool::attribute::Attribute;
use fermata_pool::command::{Command, Event};
use fermata_pool::time::Instant;
use fermata_pool::triggers::Firing;
use fermata_pool::worker::EventFilters;

use super::client::Client;
use super::events::{holder, put_worker, work};
use crate::protocol::Request;

/// The events that the leader's task fires, every minute.
pub(crate) const MINUTELY: [&str; 3] = ["minutely-1", "minutely-2", "minutely-3"];
/// The event that this client fires.
pub(crate) const RAPID: &str = "rapid";
/// The event that the others notify.
pub(crate) const ALERT: &str = "alert";
const WORKER: &str = "scheduled";
const SECOND_US: i64 = 1_000_000;

pub(super) async fn run(client: Client) {
    define(&client).await;
    let worker = holder(WORKER);
    while client.continues() {
        client.user.send(Request::Poll(worker.clone())).await;
        // A deposed leader's firing may arrive after its successor's, with another job ID.
        if let Some(firing) = client.read(rapid_firing) {
            for _ in 0..2 {
                let mut firing = firing.clone();
                firing.job = Some(client.new_id().into());
                client.try_commit(Command::Fire(Box::new(firing))).await;
                if client.one_in(2) {
                    work(&client, &worker, &[0, 1]).await;
                } else if client.one_in(2) {
                    client.commit(put_event(RAPID, &client.new_id())).await;
                }
            }
        }
        client.pause(100..1_500).await;
    }
}

async fn define(client: &Client) {
    let events = Vec::from_iter(MINUTELY.into_iter().chain([RAPID, ALERT]).map(Box::from));
    let put = put_worker(WORKER);
    let filters = EventFilters {
        admin: events.clone(),
        worker: events,
    };
    client
        .commit(put.with(vec![Attribute::EventFilters(Box::new(filters))]))
        .await;
    client.commit(put_event(ALERT, "")).await;
    let schedules = MINUTELY.map(|id| (id, "* * * * *"));
    for (id, expression) in schedules.into_iter().chain([(RAPID, "0 0 29 2 *")]) {
        let attributes = vec![
            Attribute::Schedule(vec![expression.into()]),
            Attribute::TimeZone(Some("Asia/Kolkata".into())),
            Attribute::Notify(Some(ALERT.into())),
            Attribute::Owner(Some("team".into())),
            Attribute::EventTenant(Some(id.into())),
        ];
        client.commit(put_event(id, "").with(attributes)).await;
    }
}

fn put_event(id: &str, title: &str) -> Command {
    let event = Box::new(Event {
        id: id.into(),
        title: title.into(),
        enabled: true,
        targets: vec![WORKER.into()],
        ..Event::default()
    });
    let if_revision = None;
    Command::PutEvent { event, if_revision }
}

/// The next whole seconds after the watermark, as far as they have passed.
fn rapid_firing(state: &ClusterState) -> Option<Firing> {
    let mut firing = Firing {
        event: RAPID.into(),
        revision: state.event(RAPID)?.revision,
        watermark: state.schedule_state(RAPID)?.watermark,
        ..Firing::default()
    };
    let seconds = firing.watermark.us() / SECOND_US + 1..=state.stamp().at.us() / SECOND_US;
    let due = seconds.map(|second| Instant::from_us(second * SECOND_US));
    firing.due = due.take(3).collect();
    Some(firing)
}
