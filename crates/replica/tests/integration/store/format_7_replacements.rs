//! Pins the attributes and rows of replacements (S189–S192).

use fermata_pool::ClusterState;
use fermata_pool::attribute::{Attribute, find_attribute};
use fermata_pool::command::{Command, Entry, Event, JobRequest, Term};
use fermata_pool::job::JobNumber;
use fermata_pool::limits::Limit;
use fermata_pool::rerun::JobLink;
use fermata_pool::time::{Instant, Stamp};
use fermata_replica::format::{decode_entry, encode_entry};

use super::encoding::{fixture_of, restored_fixture};
use super::format_5_parents::put;

fn submit(id: &str, key: &str, more: &[Attribute]) -> Command {
    let request = JobRequest {
        id: id.into(),
        event: Some("e".into()),
        delay_s: Some(0),
        ..JobRequest::default()
    };
    let key = Attribute::DedupKey(key.into());
    Command::Submit(Box::new(request)).with([&[key], more].concat())
}

#[test]
fn tickets_waits_and_superseded_jobs_are_restored() {
    let event = Box::new(Event {
        id: "e".into(),
        enabled: true,
        limits: vec![Limit::quota("q")],
        ..Event::default()
    });
    let (if_revision, job) = (None, "cancelled".into());
    let original = Attribute::RetryOf(JobLink::new(JobNumber(1), "cancelled".into()));
    let entry = Entry {
        term: Term(1),
        stamp: Stamp::utc(Instant::from_ms(1_780_000_000_123)),
        commands: vec![
            Command::Takeover,
            Command::RaiseFormat { to: 7 },
            put("q", |quota| quota.max = Some(1)),
            Command::PutEvent { event, if_revision },
            submit("cancelled", "a", &[]),
            Command::Cancel { job },
            submit("replaced", "a", &[]),
            submit("later", "b", &[]),
            submit("heir", "a", &[Attribute::Replace, Attribute::DelayMax(60)]),
            submit("rerun", "a", &[original, Attribute::UnlessSuperseded]),
        ],
    };
    let bytes = fixture_of(7, "entry-replacements", &encode_entry(&entry).unwrap());
    let mut state = ClusterState::new();
    state.apply(1, &decode_entry(&bytes).unwrap());

    let state = restored_fixture(7, "snapshot-replacements", state);
    assert_eq!(
        ["heir", "later", "rerun"].map(|job| state.position(job)),
        [Some(0), Some(1), None]
    );
    assert_eq!(state.superseded_by(JobNumber(1)), Some("heir"));
    let heir = state.job_attributes(state.job("heir").unwrap().number);
    assert_eq!(find_attribute!(heir, WaitingSince), Some(&entry.stamp.at));
}
