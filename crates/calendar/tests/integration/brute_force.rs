//! Compares the calendar with a brute-force implementation of S24.
//!
//! The oracle uses no transition list or offset arithmetic. It asks a date-time library for the
//! local time at each second around a transition, and picks the first that satisfies the rule.

use std::env;

use chrono::{DateTime, Datelike, Offset, Timelike};
use fermata_calendar::{Boundaries, Zone};
use jiff::Timestamp;
use jiff::tz::TimeZone;

const SECOND_US: i64 = 1_000_000;
const HOUR_S: i64 = 3_600;

/// Instants are sampled within this range before and after a transition.
const AROUND_S: i64 = 2 * HOUR_S;
/// No local day since 1970 was longer.
const DAY_S_MAX: i64 = 26 * HOUR_S;
const TRANSITIONS_PER_ZONE: usize = 1;
const INSTANTS_PER_TRANSITION: usize = 50;

/// The local time during one second.
struct LocalTime {
    date: (i32, u32, u32),
    hour: u32,
    minute: u32,
    second: u32,
    /// The UTC offset, used only to tell a forward jump from a backward one.
    offset_s: i32,
}

impl LocalTime {
    fn starts_minute(&self, before: &LocalTime) -> bool {
        let jumps_to_another = self.offset_s > before.offset_s
            && (self.date, self.hour, self.minute) != (before.date, before.hour, before.minute);
        self.second == 0 || jumps_to_another
    }

    fn starts_hour(&self, before: &LocalTime) -> bool {
        let jumps_to_another =
            self.offset_s > before.offset_s && (self.date, self.hour) != (before.date, before.hour);
        (self.minute == 0 && self.second == 0) || jumps_to_another
    }
}

#[test]
fn zone_files_match_brute_force() {
    let root = super::root();
    scan_zones(|name| {
        let bytes = std::fs::read(root.join("usr/share/zoneinfo").join(name)).expect("zone file");
        let rules = TimeZone::tzif(name, &bytes).expect("a zone file");
        let zone = Zone::named_under(&root, name).expect("a zone");
        (zone, move |second_s| {
            let at = Timestamp::from_second(second_s).expect("an instant in range");
            let offset_s = rules.to_offset(at).seconds();
            let local = rules.to_datetime(at);
            LocalTime {
                date: (
                    local.year().into(),
                    local.month() as u32,
                    local.day() as u32,
                ),
                hour: local.hour() as u32,
                minute: local.minute() as u32,
                second: local.second() as u32,
                offset_s,
            }
        })
    });
}

#[test]
fn built_in_zones_match_brute_force() {
    scan_zones(|name| {
        let rules: chrono_tz::Tz = name.parse().expect("a built-in zone");
        // chrono-tz has the release of the zone files.
        let zone = if super::CHANGED.contains(&name) {
            Zone::named_under(&super::root(), name)
        } else {
            Zone::built_in(name)
        };
        (zone.expect("a zone"), move |second_s| {
            let at = DateTime::from_timestamp(second_s, 0).expect("an instant in range");
            let local = at.with_timezone(&rules);
            LocalTime {
                date: (local.year(), local.month(), local.day()),
                hour: local.hour(),
                minute: local.minute(),
                second: local.second(),
                offset_s: local.offset().fix().local_minus_utc(),
            }
        })
    });
}

/// Samples instants around randomly chosen transitions of every zone.
fn scan_zones<R: Fn(i64) -> LocalTime>(open: impl Fn(&str) -> (Zone, R)) {
    let seed = env::var("FERMATA_SEED").map_or(20_261_130, |text| text.parse().expect("a seed"));
    let mut random = Random { state: seed };
    let mut instants = 0;
    for name in super::zone_names() {
        let (zone, read) = open(&name);
        let transitions = transitions(&name);
        for _ in 0..TRANSITIONS_PER_ZONE.min(transitions.len()) {
            let transition_s = transitions[random.below(transitions.len() as u64) as usize];
            let scan = Scan::new(transition_s - AROUND_S, &read);
            for at_us in instants_around(transition_s, &mut random) {
                instants += 1;
                assert_eq!(
                    zone.boundaries_after(at_us),
                    scan.boundaries_after(at_us),
                    "{name}, {at_us} us\nREPRODUCE WITH: \
                     FERMATA_SEED={seed} cargo test -p fermata-calendar brute_force"
                );
            }
        }
    }
    assert!(instants > 2_000, "only {instants} instants were tried");
}

/// All transitions of a zone from 1970 to 2050.
fn transitions(name: &str) -> Vec<i64> {
    let bytes = std::fs::read(super::root().join("usr/share/zoneinfo").join(name));
    let rules = TimeZone::tzif(name, &bytes.expect("zone file")).expect("a zone file");
    rules
        .following(Timestamp::UNIX_EPOCH)
        .map(|transition| transition.timestamp().as_second())
        .take_while(|transition_s| *transition_s < 80 * 366 * 86_400)
        .collect()
}

fn instants_around(transition_s: i64, random: &mut Random) -> Vec<i64> {
    let mut instants = vec![
        transition_s * SECOND_US - 1,
        transition_s * SECOND_US,
        transition_s * SECOND_US + 1,
    ];
    while instants.len() < INSTANTS_PER_TRANSITION {
        let offset_us = random.below((2 * AROUND_S * SECOND_US) as u64) as i64;
        let at_us = (transition_s - AROUND_S) * SECOND_US + offset_us;
        // Off-by-one errors would show at whole seconds, minutes and half hours.
        let grid_us = [1, SECOND_US, 60 * SECOND_US, 1800 * SECOND_US][random.below(4) as usize];
        let nudge_us = random.below(3) as i64 - 1;
        instants.push((at_us.div_euclid(grid_us) * grid_us + nudge_us).max(
            // The scan starts at this instant.
            (transition_s - AROUND_S) * SECOND_US,
        ));
    }
    instants
}

/// The local time at every second of an interval.
struct Scan {
    first_s: i64,
    local_times: Vec<LocalTime>,
}

impl Scan {
    fn new(first_s: i64, read: impl Fn(i64) -> LocalTime) -> Scan {
        let local_times = (first_s..first_s + 2 * AROUND_S + DAY_S_MAX)
            .map(read)
            .collect();
        Scan {
            first_s,
            local_times,
        }
    }

    fn boundaries_after(&self, at_us: i64) -> Boundaries {
        let at = (at_us.div_euclid(SECOND_US) - self.first_s) as usize;
        let first = |fits: &dyn Fn(&LocalTime, &LocalTime) -> bool| {
            let found = (at + 1..self.local_times.len())
                .find(|second| fits(&self.local_times[*second], &self.local_times[second - 1]));
            (self.first_s + found.expect("a boundary within the scan") as i64) * SECOND_US
        };
        let date = self.local_times[at].date;
        Boundaries {
            second_us: first(&|_, _| true),
            minute_us: first(&|local, before| local.starts_minute(before)),
            hour_us: first(&|local, before| local.starts_hour(before)),
            day_us: first(&|local, _| local.date > date),
        }
    }
}

/// SplitMix64, which gives the same sequence on every platform.
struct Random {
    state: u64,
}

impl Random {
    fn below(&mut self, bound: u64) -> u64 {
        self.state = self.state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.state;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ (mixed >> 31)) % bound
    }
}
