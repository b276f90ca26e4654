//! Pins the commands, attributes and row for failed jobs, reruns and dedup keys (S98–S101).

use super::encoding::fixture_of;
use fermata_pool::ClusterState;
use fermata_pool::attribute::Attribute;
use fermata_pool::command::{Command, Entry, Event, Holder, JobRequest, Term, WorkerDefinition};
use fermata_pool::job::JobNumber;
use fermata_pool::outcome::Outcome;
use fermata_pool::rerun::{BulkKind, BulkStep, JobLink};
use fermata_pool::time::{Instant, Stamp};
use fermata_replica::format::snapshot::encode_row;
use fermata_replica::format::{decode_entry, encode_entry};

fn entry() -> Entry {
    let submit = |id: &str| {
        Command::Submit(Box::new(JobRequest {
            id: id.into(),
            event: Some("e".into()),
            delay_s: Some(60),
            ..JobRequest::default()
        }))
    };
    let keyed = |id| submit(id).with(vec![Attribute::DedupKey("k".into())]);
    let event = Box::new(Event {
        id: "e".into(),
        enabled: true,
        ..Event::default()
    });
    let audit = |kind| Command::AuditBulk(Box::new(BulkStep::new(kind, b"{}"[..].into())));
    let original = JobLink::new(JobNumber(1), "old".into());
    Entry {
        term: Term(1),
        stamp: Stamp::utc(Instant::from_ms(1_780_000_000_123)),
        commands: vec![
            Command::Takeover,
            Command::RaiseFormat { to: 3 },
            Command::SetFailedRetention { seconds: 86_400 },
            Command::PutEvent {
                event,
                if_revision: None,
            },
            Command::PutWorker {
                worker: WorkerDefinition {
                    id: "s".into(),
                    enabled: true,
                    ..WorkerDefinition::default()
                },
                if_revision: None,
            },
            Command::WorkerSeen(Holder {
                worker: "s".into(),
                incarnation: "1".into(),
            }),
            submit("old"),
            audit(BulkKind::Cancel),
            Command::Cancel { job: "old".into() },
            keyed("waiting"),
            keyed("twin"),
            audit(BulkKind::Retry),
            submit("new").with(vec![
                Attribute::DedupKey("k".into()),
                Attribute::RetryOf(original),
            ]),
        ],
    }
}

#[test]
fn entry_with_reruns_and_dedup_keys() {
    let bytes = fixture_of(3, "entry-jobs", &encode_entry(&entry()).unwrap());
    assert_eq!(decode_entry(&bytes).unwrap(), entry());
}

#[test]
fn snapshot_with_links_and_failed_retention() {
    let mut state = ClusterState::new();
    for outcome in state.apply(1, &entry()).outcomes.unwrap() {
        assert!(!matches!(outcome, Outcome::Refused(_)), "{outcome:?}");
    }
    let rerun = Attribute::RetriedAs(JobLink::new(JobNumber(4), "new".into()));
    assert_eq!(state.job_attributes(JobNumber(1)), [rerun]);
    assert_eq!(
        state.job_attributes(JobNumber(3)),
        [Attribute::DuplicateOf(JobNumber(2))]
    );
    let mut stream = Vec::new();
    state.begin_walk().unwrap();
    while state.walk(100, &mut |row| encode_row(row, &mut stream).unwrap()) {}
    fixture_of(3, "snapshot-jobs", &stream);
}
