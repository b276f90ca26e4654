//! Pins the attributes and rows of format 4 (S115–S126).

use super::encoding::{fixture_of, restored_fixture};
use fermata_pool::Pool;
use fermata_pool::attribute::Attribute;
use fermata_pool::command::{Claim, Command, Entry};
use fermata_pool::limits::Style;
use fermata_pool::named_quota::{Length, Quota, QuotaOverride, QuotaRate, QuotaReset, QuotaUse};
use fermata_pool::time::{Instant, Stamp};
use fermata_replica::format::{decode_entry, encode_entry};

#[test]
fn entry_with_the_new_attributes() {
    let entry = Entry {
        claim: Claim(1),
        stamp: Stamp::utc(Instant::from_ms(1_780_000_000_123)),
        commands: vec![
            Command::Launch(Box::default()).with(vec![Attribute::Borrows("outer".into())]),
            Command::UseQuota(Box::new(QuotaUse::new("q"))).with(vec![Attribute::Lease(10)]),
            Command::Cancel { job: "j".into() }.with(vec![Attribute::Force]),
        ],
    };
    assert!(entry.commands.iter().all(|command| command.format() == 4));
    let bytes = fixture_of(4, "entry-attributes", &encode_entry(&entry).unwrap());
    assert_eq!(decode_entry(&bytes).unwrap(), entry);
}

fn put_quota(count: u64) -> Command {
    let mut quota = Box::new(Quota::new("q"));
    for (per_seconds, style, burst) in [
        (10, Style::Fixed, None),
        (20, Style::Sliding, None),
        (30, Style::TokenBucket, None),
        (40, Style::TokenBucket, Some(1_000_000_000_000)),
    ] {
        quota.per_tenant.rates.push(QuotaRate::new(
            "requests",
            count,
            Length::Seconds {
                per_seconds,
                style,
                burst,
            },
        ));
    }
    Command::PutQuota {
        quota,
        if_revision: None,
        calendars: Vec::new(),
    }
}

#[test]
fn snapshot_with_a_receipt_a_tenant_an_edit_and_a_migration() {
    let take = |tenant: &str| {
        let mut take = Box::new(QuotaUse::new("q"));
        (take.id, take.tenant) = (Some(tenant.into()), Some(tenant.into()));
        Command::UseQuota(take)
    };
    let at = Instant::from_ms(1_780_000_000_123);
    let entry = Entry {
        claim: Claim(1),
        stamp: Stamp::utc(at),
        commands: vec![
            Command::Takeover,
            Command::RaiseFormat { to: 3 },
            put_quota(5),
            Command::BackOff {
                scope: "quota:q/requests/10s/old".into(),
                for_s: 5,
            },
            Command::RaiseFormat { to: 4 },
            take("new"),
            put_quota(6),
        ],
    };
    let mut pool = Pool::new();
    pool.apply(1, &entry);
    let pool = restored_fixture(4, "snapshot-tenants", pool);
    let rates = pool.quota_usage("q", Some("new"), at).unwrap().rates;
    assert_eq!(
        Vec::from_iter(rates.iter().map(|rate| rate.remaining)),
        [5, 5, 5, 999_999_999_999]
    );
    assert_eq!(pool.takes_granted("new"), Some(1));
    assert!(pool.has_maintenance());
}

#[test]
fn entry_and_snapshot_with_an_override_and_a_reset() {
    let length = Length::Seconds {
        per_seconds: 10,
        style: Style::Fixed,
        burst: None,
    };
    let mut raise = Box::<QuotaOverride>::default();
    (raise.quota, raise.tenant) = ("q".into(), Some("a".into()));
    raise.rates.push(QuotaRate::new("requests", 9, length));
    let mut reset = Box::<QuotaReset>::default();
    (reset.quota, reset.tenant) = ("q".into(), Some("a".into()));
    let entry = Entry {
        claim: Claim(1),
        stamp: Stamp::utc(Instant::from_ms(1_780_000_000_123)),
        commands: vec![
            Command::Takeover,
            Command::RaiseFormat { to: 4 },
            put_quota(5),
            Command::By {
                actor: "ops".into(),
                command: Box::new(Command::OverrideQuota(raise)),
            },
            Command::ResetQuota(reset),
        ],
    };
    let bytes = fixture_of(4, "entry-controls", &encode_entry(&entry).unwrap());
    let mut pool = Pool::new();
    pool.apply(1, &decode_entry(&bytes).unwrap());
    let pool = restored_fixture(4, "snapshot-controls", pool);
    assert_eq!(pool.override_author("quota:q/requests/10s/a"), Some("ops"));
}
