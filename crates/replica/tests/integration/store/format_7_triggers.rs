//! Pins the commands, attributes and rows of schedules and notifications (S198–S203).

use fermata_pool::ClusterState;
use fermata_pool::attribute::Attribute;
use fermata_pool::command::{Command, Entry, Event, Executor, JobRequest, Term};
use fermata_pool::time::{Instant, Stamp};
use fermata_pool::triggers::{Firing, Notification};
use fermata_replica::format::{decode_entry, encode_entry};

use super::encoding::{fixture_of, restored_fixture};

const BEGIN: Instant = Instant::from_ms(1_780_000_000_123);

fn put(id: &str, attributes: Vec<Attribute>) -> Command {
    let event = Box::new(Event {
        id: id.into(),
        enabled: true,
        ..Event::default()
    });
    let if_revision = None;
    Command::PutEvent { event, if_revision }.with(attributes)
}

/// Fires these seconds after [`BEGIN`].
fn fire(after: u64, seconds: &[u64], job: Option<&str>) -> Command {
    let mut firing = Firing::default();
    (firing.event, firing.revision, firing.watermark) = ("e".into(), 1, BEGIN.plus_s(after));
    firing.due = seconds.iter().map(|it| BEGIN.plus_s(*it)).collect();
    (firing.next, firing.job) = (Some(BEGIN.plus_s(60)), job.map(Box::from));
    Command::Fire(Box::new(firing))
}

fn failing_permit() -> [Command; 2] {
    let request = JobRequest {
        id: "fails".into(),
        event: Some("e".into()),
        executor: Some(Executor::Caller),
        ..JobRequest::default()
    };
    let completion = Command::Completed {
        job: "fails".into(),
        attempt: 1,
        code: 3,
        description: "no stock".into(),
        from: None,
    };
    [
        Command::Submit(Box::new(request)).with(vec![Attribute::Confirm]),
        completion,
    ]
}

#[test]
fn schedules_and_unreported_cases_are_restored() {
    let triggers = vec![
        Attribute::Schedule(vec!["0 2 * * *".into()]),
        Attribute::TimeZone(Some("Europe/Berlin".into())),
        Attribute::Notify(Some("alert".into())),
        Attribute::Owner(Some("sales".into())),
        Attribute::EventTenant(Some("acme".into())),
    ];
    let definitions = vec![
        Command::Takeover,
        Command::RaiseFormat { to: 7 },
        put("alert", vec![Attribute::Notify(None)]),
        put("e", triggers),
    ];
    let mut notification = Notification::default();
    (notification.event, notification.last) = ("alert".into(), 1);
    (notification.job, notification.params) = ("n".into(), Some(Box::from(*b"{}")));
    let mut firings = vec![
        fire(0, &[1], Some("not run")),
        fire(0, &[1], Some("restored")),
        fire(1, &[2], None),
        fire(2, &[3, 4], Some("waits")),
        fire(4, &[5], Some("skipped")),
        Command::Notify(Box::new(notification)),
    ];
    firings.extend(failing_permit());
    let mut state = ClusterState::new();
    for (index, name, commands) in [
        (0, "entry-schedules", definitions),
        (1, "entry-firings", firings),
    ] {
        let entry = Entry {
            term: Term(1),
            stamp: Stamp::utc(BEGIN.plus_s(10 * index)),
            commands,
        };
        let bytes = fixture_of(7, name, &encode_entry(&entry).unwrap());
        state.mark_restored();
        state.apply(index + 1, &decode_entry(&bytes).unwrap());
    }

    let state = restored_fixture(7, "snapshot-triggers", state);
    let cases = state.notification_state("alert").unwrap().cases.iter();
    let kinds = Vec::from_iter(cases.map(|case| case.cause.kind()));
    assert_eq!(kinds, ["missed", "rejected", "missed", "skipped", "failed"]);
    assert_eq!(state.oldest_waiting_run(), Some(BEGIN.plus_s(4)));
    assert!(state.position("n").is_some());
}
