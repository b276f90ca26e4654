//! Pins the attributes and rows of restricted API keys.

use super::encoding::{fixture_of, restored_fixture};
use fermata_pool::Pool;
use fermata_pool::access::{ApiKey, Restrictions, Role};
use fermata_pool::attribute::Attribute;
use fermata_pool::command::{Claim, Command, Entry, Launch, ServerDefinition};
use fermata_pool::outcome::{Outcome, Refusal};
use fermata_pool::time::{Instant, Stamp};
use fermata_replica::format::{decode_entry, encode_entry};

fn entry_of(commands: Vec<Command>) -> Entry {
    Entry {
        claim: Claim(1),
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

fn launch(id: &str, target: &str) -> Command {
    let launch = Launch {
        id: id.into(),
        targets: Some(vec![target.into()]),
        delay_s: Some(60),
        ..Launch::default()
    };
    Command::Launch(Box::new(launch))
        .with(vec![Attribute::Key("k".into()), Attribute::BackoffMax(60)])
}

fn entry() -> Entry {
    let put_server = Command::PutServer {
        server: ServerDefinition {
            id: "s".into(),
            groups: vec!["g".into()],
            ..ServerDefinition::default()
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
        launch("j", "g"),
        back_off.with(vec![Attribute::Key("k".into())]),
        put_server.with(vec![Attribute::Key("bootstrap".into())]),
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
    let mut pool = Pool::new();
    for outcome in pool.apply(1, &entry()).outcomes.unwrap() {
        assert!(!matches!(outcome, Outcome::Refused(_)), "{outcome:?}");
    }
    let mut pool = restored_fixture(3, "snapshot-keys", pool);
    assert_eq!(pool.backoff_key("rate:r"), Some("k"));
    assert_eq!(pool.admin_groups("s"), Some(&[Box::from("g")][..]));
    let launches = entry_of(vec![launch("elsewhere", "h"), launch("second", "g")]);
    let outcomes = pool.apply(2, &launches).outcomes.unwrap();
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
