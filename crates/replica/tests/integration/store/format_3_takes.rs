//! Pins the attribute of a counted take (S114).

use super::encoding::fixture_of;
use fermata_pool::attribute::Attribute;
use fermata_pool::command::{Command, Entry, Term};
use fermata_pool::named_quota::QuotaUse;
use fermata_pool::time::{Instant, Stamp};
use fermata_replica::format::{decode_entry, encode_entry};

#[test]
fn entry_with_a_counted_take() {
    let mut take = Box::new(QuotaUse::new("q"));
    take.id = Some("t".into());
    let entry = Entry {
        term: Term(1),
        stamp: Stamp::utc(Instant::from_ms(1_780_000_000_123)),
        commands: vec![Command::UseQuota(take).with(vec![Attribute::Takes(300)])],
    };
    let bytes = fixture_of(3, "entry-counted-take", &encode_entry(&entry).unwrap());
    assert_eq!(decode_entry(&bytes).unwrap(), entry);
}
