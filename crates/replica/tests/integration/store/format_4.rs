//! Pins the attributes of format 4 (S115–S117).

use super::encoding::fixture_of;
use fermata_pool::attribute::Attribute;
use fermata_pool::command::{Claim, Command, Entry};
use fermata_pool::named_quota::QuotaUse;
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
