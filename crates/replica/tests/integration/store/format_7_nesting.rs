//! Pins the attribute and rows of a permit that borrows the slot of an event (S196).

use fermata_pool::ClusterState;
use fermata_pool::attribute::Attribute;
use fermata_pool::command::{Command, Entry, Event, Executor, JobRequest, Term};
use fermata_pool::time::{Instant, Stamp};
use fermata_replica::format::{decode_entry, encode_entry};

use super::encoding::{fixture_of, restored_fixture};

fn permit(id: &str, more: &[Attribute]) -> Command {
    let request = JobRequest {
        id: id.into(),
        event: Some("e".into()),
        executor: Some(Executor::Caller),
        ..JobRequest::default()
    };
    Command::Submit(Box::new(request)).with([&[Attribute::Confirm], more].concat())
}

#[test]
fn loans_of_an_events_slot_are_restored() {
    let event = Box::new(Event {
        id: "e".into(),
        enabled: true,
        ..Event::default()
    });
    let if_revision = None;
    let nested = [
        Attribute::Borrows("outer".into()),
        Attribute::BorrowsAttempt(1),
    ];
    let entry = Entry {
        term: Term(1),
        stamp: Stamp::utc(Instant::from_ms(1_780_000_000_123)),
        commands: vec![
            Command::Takeover,
            Command::RaiseFormat { to: 7 },
            Command::PutEvent { event, if_revision }.with(vec![Attribute::Max(1)]),
            permit("outer", &[]),
            permit("borrows", &nested),
            permit("waits", &nested),
        ],
    };
    let bytes = fixture_of(7, "entry-nesting", &encode_entry(&entry).unwrap());
    let mut state = ClusterState::new();
    state.apply(1, &decode_entry(&bytes).unwrap());

    let state = restored_fixture(7, "snapshot-nesting", state);
    let is_queued = |job| state.position(job).is_some();
    assert_eq!(
        ["outer", "borrows", "waits"].map(is_queued),
        [false, false, true]
    );
    assert_eq!(state.event_running("e"), 1);
}
