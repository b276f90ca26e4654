//! Pins the commands, rows and job sizes that format 2 adds.

use super::encoding::{fixture_of, restored_fixture};
use fermata_pool::ClusterState;
use fermata_pool::command::{Command, Entry, Event, Executor, JobRequest, Term};
use fermata_pool::time::{Instant, Stamp};
use fermata_replica::format::{decode_entry, encode_entry};

fn entry() -> Entry {
    let event = Event {
        id: "e".into(),
        enabled: true,
        params: Some(b"[1]"[..].into()),
        ..Event::default()
    };
    let request = JobRequest {
        id: "j".into(),
        event: Some("e".into()),
        executor: Some(Executor::Caller),
        ..JobRequest::default()
    };
    Entry {
        term: Term(1),
        stamp: Stamp::utc(Instant::from_ms(1_780_000_000_123)),
        commands: vec![
            Command::Takeover,
            Command::RaiseFormat { to: 2 },
            Command::SetMemoryBudget { bytes: 5 << 30 },
            Command::PutEvent {
                event: Box::new(event),
                if_revision: None,
            },
            Command::Submit(Box::new(request)),
            Command::Started {
                job: "j".into(),
                attempt: 1,
                from: None,
            },
            Command::Cancel { job: "j".into() },
            Command::Completed {
                job: "j".into(),
                attempt: 1,
                code: 7,
                description: "".into(),
                from: None,
            },
        ],
    }
}

#[test]
fn an_entry_with_a_budget() {
    let bytes = fixture_of(2, "entry", &encode_entry(&entry()).unwrap());
    assert_eq!(decode_entry(&bytes).unwrap(), entry());
}

#[test]
fn a_snapshot_with_a_budget_shared_params_and_an_exit_code() {
    let mut state = ClusterState::new();
    state.apply(1, &entry());
    let state = restored_fixture(2, "snapshot-jobs", state);
    let view = state.job("j").unwrap();
    assert_eq!(view.params, Some(&b"[1]"[..]));
    assert_eq!(view.job.exit_code(), Some(7));
    assert_eq!(state.memory().budget_bytes, Some(5 << 30));
    assert_eq!(state.memory().used_bytes, 640 + 2_048 + 3);
}
