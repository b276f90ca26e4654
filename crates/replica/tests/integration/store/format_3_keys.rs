//! Pins the attributes and rows of restricted API keys.

use super::encoding::{fixture_of, restored_fixture};
use fermata_pool::ClusterState;
use fermata_pool::access::{ApiKey, Restrictions, Role};
use fermata_pool::attribute::Attribute;
use fermata_pool::command::{Command, Entry, JobRequest, Term, WorkerDefinition};
use fermata_pool::outcome::{Outcome, Refusal};
use fermata_pool::time::{Instant, Stamp};
use fermata_replica::format::{decode_entry, encode_entry};

fn entry_of(commands: Vec<Command>) -> Entry {
    Entry {
        term: Term(1),
        stamp: Stamp::utc(Instant::from_ms(1_780_000_000_123)),
        commands,
    }
}

fn create_key() -> Command {
    let key = ApiKey {
        id: "k".into(),
        role: Role::Submitter,
        owner: "team".into(),
        ..ApiKey::default()
    };
    let restrictions = Restrictions {
        reads_own: true,
        targets: Some(vec!["g".into()]),
        tenants: Some(Vec::new()),
        priority_max: Some(5),
        unfinished_max: Some(1),
        backoff_max_s: Some(60),
        ..Restrictions::default()
    };
    Command::CreateKey(key.into()).with(vec![Attribute::Restrictions(restrictions.into())])
}

fn submit(id: &str, target: &str) -> Command {
    let request = JobRequest {
        id: id.into(),
        targets: Some(vec![target.into()]),
        delay_s: Some(60),
        ..JobRequest::default()
    };
    Command::Submit(Box::new(request))
        .with(vec![Attribute::Key("k".into()), Attribute::BackoffMax(60)])
}

fn entry() -> Entry {
    let put_worker = Command::PutWorker {
        worker: WorkerDefinition {
            id: "s".into(),
            groups: vec!["g".into()],
            ..WorkerDefinition::default()
        },
        if_revision: None,
    };
    let back_off = Command::BackOff {
        scope: "rate:r".into(),
        for_s: 600,
    };
    entry_of(vec![
        Command::Takeover,
        Command::RaiseFormat { to: 3 },
        create_key(),
        submit("j", "g"),
        back_off.with(vec![Attribute::Key("k".into())]),
        put_worker.with(vec![Attribute::Key("bootstrap".into())]),
    ])
}

#[test]
fn entry_with_restrictions() {
    let bytes = fixture_of(3, "entry-keys", &encode_entry(&entry()).unwrap());
    assert_eq!(decode_entry(&bytes).unwrap(), entry());
}

#[test]
fn format_2_never_drops_restrictions() {
    assert_eq!(create_key().format(), 3);
    assert_eq!(create_key().for_format(2), create_key());
}

#[test]
fn restrictions_apply_after_a_restore() {
    let mut state = ClusterState::new();
    for outcome in state.apply(1, &entry()).outcomes.unwrap() {
        assert!(!matches!(outcome, Outcome::Refused(_)), "{outcome:?}");
    }
    let mut state = restored_fixture(3, "snapshot-keys", state);
    assert_eq!(state.backoff_key("rate:r"), Some("k"));
    assert_eq!(state.admin_groups("s"), Some(&[Box::from("g")][..]));
    let submissions = entry_of(vec![submit("elsewhere", "h"), submit("second", "g")]);
    let outcomes = state.apply(2, &submissions).outcomes.unwrap();
    assert!(
        matches!(
            &outcomes[..],
            [
                Outcome::Refused(Refusal::Invalid(_)),
                Outcome::Refused(Refusal::OwnerFull { most: 1, .. })
            ]
        ),
        "{outcomes:?}"
    );
}
