//! Pins the rows of the usage history (S102–S104).

use super::encoding::fixture_of;
use fermata_pool::ClusterState;
use fermata_pool::command::{Command, Entry, Term};
use fermata_pool::limits::Style;
use fermata_pool::named_quota::{Length, Period, Quota, QuotaRate, QuotaUse, ZoneCalendar};
use fermata_pool::snapshot::Row;
use fermata_pool::time::{Instant, Stamp};
use fermata_replica::format::snapshot::encode_row;

const NOW: Instant = Instant::from_ms(1_780_000_000_123);

#[test]
fn rows_of_open_and_closed_points() {
    let bucket = Length::Seconds {
        per_seconds: 600,
        style: Style::TokenBucket,
        burst: None,
    };
    let day = Length::Period {
        period: Period::Day,
        time_zone: "UTC".into(),
    };
    let mut quota = Box::new(Quota::new("llm"));
    quota.rates = vec![
        QuotaRate::new("requests", 5, bucket),
        QuotaRate::new("tokens", 9, day),
    ];
    let put_quota = Command::PutQuota {
        quota,
        if_revision: None,
        calendars: vec![ZoneCalendar::new(
            "UTC",
            Period::Day,
            vec![NOW.plus_s(86_400)],
        )],
    };
    let mut take = Box::new(QuotaUse::new("llm"));
    take.tenant = Some("acme".into());
    let take = Command::UseQuota(take);
    let mut state = ClusterState::new();
    for (index, commands) in (1..).zip([
        vec![
            Command::Takeover,
            Command::RaiseFormat { to: 3 },
            put_quota,
            take.clone(),
        ],
        vec![take],
    ]) {
        let entry = Entry {
            term: Term(1),
            stamp: Stamp::utc(NOW.plus_s(3_600 * index)),
            commands,
        };
        state.apply(index, &entry);
    }
    let (mut stream, mut rows) = (Vec::new(), 0);
    state.begin_walk().unwrap();
    while state.walk(100, &mut |row| {
        if matches!(
            row,
            Row::Series(..) | Row::SeriesPoint(..) | Row::SeriesTenant(..)
        ) {
            encode_row(row, &mut stream).unwrap();
            rows += 1;
        }
    }) {}
    assert_eq!(rows, 5);
    fixture_of(3, "rows-usage", &stream);
}
