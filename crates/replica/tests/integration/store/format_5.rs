//! Pins the commands and rows of format 5.

use fermata_pool::Pool;
use fermata_pool::command::{Claim, Command, Entry, TimeChange};
use fermata_pool::named_quota::{Period, ZoneCalendar};
use fermata_pool::time::{Instant, Stamp};
use fermata_replica::format::{decode_entry, encode_entry};

use super::encoding::{fixture_of, restored_fixture};

#[test]
fn time_is_set_only_from_format_5() {
    let to = Stamp::utc(Instant::from_ms(1_780_000_000_123));
    let calendar = ZoneCalendar::new("UTC", Period::Day, vec![to.boundaries.day]);
    let set_time = Command::SetTime(Box::new(TimeChange::new(to, vec![calendar])));
    let entry = Entry {
        claim: Claim(1),
        stamp: Stamp::utc(to.at.plus_s(1_000_000)),
        commands: vec![
            Command::Takeover,
            Command::RaiseFormat { to: 4 },
            set_time.clone(),
            Command::RaiseFormat { to: 5 },
            set_time,
        ],
    };
    let bytes = fixture_of(5, "entry-time", &encode_entry(&entry).unwrap());
    let mut pool = Pool::new();
    pool.apply(1, &decode_entry(&bytes).unwrap());
    let pool = restored_fixture(5, "snapshot-time", pool);
    assert_eq!((pool.stamp(), pool.time_changes()), (to, 1));
}
