//! Compares day, week and month boundaries with jiff's conversion of local midnights (S83).

use std::collections::BTreeSet;
use std::fs;
use std::ops::Range;
use std::path::Path;

use fermata_calendar::Zone;
use jiff::civil::{Weekday, date};
use jiff::tz::TimeZone;

/// Checks every boundary in `years`, from the previous one and from just before it.
fn assert_agrees(directory: &Path, name: &str, years: Range<i16>) {
    let bytes = fs::read(directory.join(name)).expect("a zone file");
    let oracle = TimeZone::tzif(name, &bytes).expect("a valid zone file");
    // By path, so that the built-in zones cannot replace the file.
    let zone = Zone::from_tz_under(directory, &format!("/{name}")).expect("a zone");
    let (mut days, mut weeks, mut months) = (Vec::new(), Vec::new(), Vec::new());
    let mut day = date(years.start, 1, 1);
    while day.year() < years.end {
        let midnight = oracle.to_timestamp(day.at(0, 0, 0, 0));
        let start_us = midnight.expect("a time in range").as_microsecond();
        days.push(start_us);
        if day.weekday() == Weekday::Monday {
            weeks.push(start_us);
        }
        if day.day() == 1 {
            months.push(start_us);
        }
        day = day.tomorrow().expect("a date in range");
    }
    // Samoa skipped a day.
    days.dedup();

    let check = |period: &str, starts: &[i64], next: &dyn Fn(i64) -> i64| {
        for pair in starts.windows(2) {
            for at_us in [pair[0], pair[1] - 1] {
                assert_eq!(next(at_us), pair[1], "{name}: the {period} after {at_us}");
            }
        }
    };
    check("day", &days, &|at_us| zone.boundaries_after(at_us).day_us);
    check("week", &weeks, &|at_us| zone.week_after(at_us));
    check("month", &months, &|at_us| zone.month_after(at_us));
}

#[test]
fn periods_agree_with_jiff_in_unusual_zones() {
    let directory = crate::root().join("usr/share/zoneinfo");
    for name in crate::zone_names() {
        assert_agrees(&directory, &name, 2011..2013);
        assert_agrees(&directory, &name, 2027..2029);
    }
    // Across the end of the transition list.
    assert_agrees(&directory, "America/Havana", 2499..2502);
}

#[test]
#[ignore = "needs tzdata"]
fn periods_agree_with_jiff_in_every_zone_for_ten_years() {
    let directory = Path::new("/usr/share/zoneinfo");
    let mut distinct = BTreeSet::new();
    for name in chrono_tz::TZ_VARIANTS.iter().map(|zone| zone.name()) {
        // Many names are aliases, and some systems omit those.
        if fs::read(directory.join(name)).is_ok_and(|bytes| distinct.insert(bytes)) {
            assert_agrees(directory, name, 2026..2037);
        }
    }
    assert!(distinct.len() > 300, "only {} zones", distinct.len());
}

#[test]
fn periods_end_after_extreme_instants() {
    let zone = Zone::named_under(&crate::root(), "Europe/Berlin").expect("a zone");
    for at_us in [i64::MIN, -1, 0, i64::MAX - 1] {
        assert!(zone.week_after(at_us) > at_us);
        assert!(zone.month_after(at_us) > at_us);
    }
}

#[test]
fn month_begins_on_its_day_or_on_the_last_day_of_a_shorter_one() {
    let zone = Zone::built_in("Europe/Berlin").unwrap();
    let us = |text: &str| text.parse::<jiff::Timestamp>().unwrap().as_microsecond();
    let mut at_us = us("2028-01-15T00:00Z");
    for expected in [
        "2028-01-31T00:00+01",
        "2028-02-29T00:00+01",
        "2028-03-31T00:00+02",
        "2028-04-30T00:00+02",
    ] {
        at_us = zone.day_of_month_after(at_us, 31);
        assert_eq!(at_us, us(expected));
    }
}
