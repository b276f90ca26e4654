//! Zone sources: names, zone files, the system zone and the built-in zones.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use fermata_calendar::{CalendarError, TzdbSource, Zone};
use tempfile::TempDir;

const SECOND_US: i64 = 1_000_000;
const HOUR_US: i64 = 3_600 * SECOND_US;
const DAY_US: i64 = 86_400 * SECOND_US;
const BUILT_IN: TzdbSource = TzdbSource::BuiltIn { version: "2026f" };
const NEW_YORK: &str = "America/New_York";
/// 2026-03-08T05:30:00Z in microseconds: half an hour into a day of 23 hours in New York.
const SHORT_DAY_US: i64 = 1_772_947_800 * SECOND_US;
/// 2026-03-08T05:00:00Z, when that day begins.
const SHORT_DAY_BEGIN_US: i64 = 1_772_946_000 * SECOND_US;
/// 2026-03-09T04:00:00Z, when that day ends.
const SHORT_DAY_END_US: i64 = 1_773_028_800 * SECOND_US;

#[test]
fn malformed_names_are_rejected() {
    let too_long = "A".repeat(65);
    let names = [
        "",
        "/",
        ".",
        "..",
        "../../etc/passwd",
        "/etc/passwd",
        "Europe/../Europe/Berlin",
        "Europe/",
        "/Europe/Berlin",
        "Europe//Berlin",
        "./UTC",
        "Europe/.hidden",
        "UTC\0",
        "Europe/Berlin\n",
        "Europe Berlin",
        "Europe\\Berlin",
        "Europé/Berlin",
        ":UTC",
        &too_long,
    ];
    for name in names {
        for opened in [Zone::named(name), Zone::built_in(name)] {
            let error = opened.expect_err(name);
            assert!(
                matches!(&error, CalendarError::BadName { .. }),
                "{name:?}: {error}"
            );
            assert!(error.to_string().contains(&format!("{name:?}")), "{error}");
        }
    }
}

#[test]
fn unknown_name_error_lists_searched_locations() {
    let longest = "A".repeat(64);
    for name in ["Europe/Atlantis", "Europe", "tzdata", &longest] {
        let error = Zone::named_under(&super::root(), name)
            .expect_err(name)
            .to_string();
        assert!(
            error.contains(name) && error.contains("usr/share/zoneinfo"),
            "{error}"
        );
        let error = Zone::built_in(name).expect_err(name).to_string();
        assert!(
            error.contains(name) && error.contains("built-in zones"),
            "{error}"
        );
    }
}

#[test]
fn names_are_found_in_any_letter_case() {
    for name in ["europe/berlin", "EUROPE/BERLIN"] {
        let from_file = Zone::named_under(&super::root(), name).expect(name);
        assert_eq!(from_file.source(), &TzdbSource::System { version: None });
        assert_eq!(from_file.name(), "Europe/Berlin");
        assert_eq!(Zone::built_in(name).expect(name).name(), "Europe/Berlin");
    }
}

#[test]
fn zone_file_without_a_footer_keeps_its_last_offset() {
    let machine = Machine::new();
    machine.add_zone(NEW_YORK);
    let path = machine.zone_files().join(NEW_YORK);
    let mut bytes = fs::read(&path).expect("a file");
    bytes.pop();
    let footer = bytes
        .iter()
        .rposition(|byte| *byte == b'\n')
        .expect("a footer");
    fs::write(&path, [&bytes[..footer], b"\n\n"].concat()).expect("a written file");
    let zone = Zone::named_under(machine.root(), NEW_YORK).expect("a zone");
    let later_us = 146_097 * DAY_US;
    let end_us = zone.boundaries_after(SHORT_DAY_US + later_us).day_us;
    assert_eq!(
        end_us % DAY_US,
        zone.boundaries_after(end_us + 150 * DAY_US).day_us % DAY_US
    );
}

#[test]
fn leap_second_zones_are_rejected() {
    let error = Zone::named("right/Europe/Berlin").expect_err("a zone below right/");
    assert!(
        matches!(error, CalendarError::CountsLeapSeconds { .. }),
        "{error}"
    );
}

#[test]
fn zone_files_and_built_in_zones_agree() {
    for name in super::zone_names() {
        if super::CHANGED.contains(&&*name) {
            continue;
        }
        let from_file = Zone::named_under(&super::root(), &name).expect("a zone file");
        let built_in = Zone::built_in(&name).expect("a built-in zone");
        assert_eq!(from_file.source(), &TzdbSource::System { version: None });
        assert_eq!(built_in.source(), &BUILT_IN);
        assert_eq!((from_file.name(), built_in.name()), (&*name, &*name));
        // A step of just over 12 hours samples both sides of every transition up to 2099.
        let step_us = DAY_US / 2 + 1_000_003;
        for at_us in (0..)
            .map(|step| step * step_us)
            .take_while(|at_us| *at_us < 129 * 365 * DAY_US)
        {
            assert_eq!(
                from_file.boundaries_after(at_us),
                built_in.boundaries_after(at_us),
                "{name}, {at_us} us"
            );
        }
    }
}

#[test]
fn every_built_in_name_opens_on_the_host() {
    for zone in chrono_tz::TZ_VARIANTS {
        let opened = Zone::named(zone.name());
        assert_eq!(opened.expect("a known zone").name(), zone.name());
    }
}

#[test]
fn zone_files_are_preferred_unless_outdated() {
    let cases = [
        (
            Some(("tzdata.zi", "# version 2027c\n# and so on\n")),
            "system 2027c",
        ),
        (Some(("tzdata.zi", "# version 2026f\n")), "system 2026f"),
        (Some(("tzdata.zi", "# version 2026e\n")), "built-in 2026f"),
        (Some(("+VERSION", "2027a\n")), "system 2027a"),
        (Some(("+VERSION", "2024b")), "built-in 2026f"),
        (Some(("tzdata.zi", "")), "system, unknown version"),
        (None, "system, unknown version"),
    ];
    for (version_file, source) in cases {
        let machine = Machine::new();
        machine.add_zone(NEW_YORK);
        if let Some((file, text)) = version_file {
            fs::write(machine.zone_files().join(file), text).expect("a written file");
        }
        let zone = Zone::named_under(machine.root(), NEW_YORK).expect("a zone");
        assert_eq!(zone.source().to_string(), source, "{version_file:?}");
        assert_eq!(zone.boundaries_after(SHORT_DAY_US).day_us, SHORT_DAY_END_US);
    }
}

#[test]
fn missing_zone_file_falls_back_to_built_in() {
    let machine = Machine::new();
    let zone = Zone::named_under(machine.root(), NEW_YORK).expect("a built-in zone");
    assert_eq!(zone.source(), &BUILT_IN);
    assert_eq!(zone.boundaries_after(SHORT_DAY_US).day_us, SHORT_DAY_END_US);
}

#[test]
fn old_zone_files_are_used_for_zones_that_are_not_built_in() {
    let machine = Machine::new();
    machine.add_zone_as(NEW_YORK, "Mars/Olympus");
    fs::write(machine.zone_files().join("tzdata.zi"), "# version 2019a\n").expect("a file");
    let zone = Zone::named_under(machine.root(), "Mars/Olympus").expect("a zone");
    assert_eq!(zone.source().to_string(), "system 2019a");
}

#[test]
fn corrupt_zone_file_is_an_error() {
    let intact = fs::read(super::root().join("usr/share/zoneinfo").join(NEW_YORK)).expect("a file");
    let machine = Machine::new();
    machine.add_zone(NEW_YORK);
    let path = machine.zone_files().join(NEW_YORK);
    let truncated = (0..intact.len() - 1)
        .step_by(97)
        .map(|length| intact[..length].to_vec());
    let others = [
        b"TZif".to_vec(),
        b"not a zone".to_vec(),
        vec![0; 1024 * 1024],
    ];
    for damaged in truncated.chain(others) {
        fs::write(&path, &damaged).expect("a written file");
        let error = Zone::named_under(machine.root(), NEW_YORK).expect_err("a damaged file");
        assert!(matches!(&error, CalendarError::Damaged { .. }), "{error}");
        assert!(error.to_string().contains(NEW_YORK), "{error}");
    }
    fs::write(&path, vec![0; 1024 * 1024 + 1]).expect("a written file");
    let error = Zone::named_under(machine.root(), NEW_YORK).expect_err("a file too large");
    assert!(matches!(&error, CalendarError::TooLarge { .. }), "{error}");
}

#[test]
fn system_zone_is_detected() {
    struct Case {
        link: Option<&'static str>,
        text: Option<&'static str>,
        expected: &'static str,
    }
    let cases = [
        Case {
            link: Some("/usr/share/zoneinfo/Asia/Kolkata"),
            text: None,
            expected: "Asia/Kolkata",
        },
        Case {
            link: Some("../usr/share/zoneinfo/UTC"),
            text: None,
            expected: "UTC",
        },
        // libc follows the link, and `/etc/timezone` may be stale.
        Case {
            link: Some("/usr/share/zoneinfo/Asia/Kolkata"),
            text: Some("Europe/Berlin\n"),
            expected: "Asia/Kolkata",
        },
        Case {
            link: Some("/elsewhere"),
            text: Some("Europe/Berlin\n"),
            expected: "Europe/Berlin",
        },
        Case {
            link: None,
            text: Some("  Europe/Berlin  \n"),
            expected: "Europe/Berlin",
        },
        Case {
            link: None,
            text: Some("\n"),
            expected: "UTC",
        },
        Case {
            link: None,
            text: None,
            expected: "UTC",
        },
    ];
    for Case {
        link,
        text,
        expected,
    } in cases
    {
        let machine = Machine::new();
        if let Some(link) = link {
            symlink(link, machine.etc().join("localtime")).expect("a link");
        }
        if let Some(text) = text {
            fs::write(machine.etc().join("timezone"), text).expect("a written file");
        }
        let zone = Zone::system_under(machine.root()).expect("a zone");
        assert_eq!(zone.name(), expected, "{link:?} {text:?}");
    }
}

#[test]
fn unnamed_localtime_file_is_used() {
    let machine = Machine::new();
    let file = super::root().join("usr/share/zoneinfo").join(NEW_YORK);
    fs::copy(file, machine.etc().join("localtime")).expect("a copied file");
    let zone = Zone::system_under(machine.root()).expect("a zone");
    assert_eq!(zone.name(), "localtime");
    assert_eq!(zone.boundaries_after(SHORT_DAY_US).day_us, SHORT_DAY_END_US);
}

#[test]
fn localtime_file_overrides_a_stale_name() {
    let machine = Machine::new();
    let file = super::root().join("usr/share/zoneinfo").join(NEW_YORK);
    fs::copy(file, machine.etc().join("localtime")).expect("a copied file");
    for (declared, name) in [("Etc/UTC", "localtime"), (NEW_YORK, NEW_YORK)] {
        fs::write(machine.etc().join("timezone"), declared).expect("a written file");
        let zone = Zone::system_under(machine.root()).expect("a zone");
        assert_eq!(zone.name(), name);
        assert_eq!(zone.boundaries_after(SHORT_DAY_US).day_us, SHORT_DAY_END_US);
    }
}

#[test]
fn tz_takes_names_paths_and_posix_rules() {
    let machine = Machine::new();
    let file = super::root().join("usr/share/zoneinfo").join(NEW_YORK);
    for copy in ["localtime", "zone"] {
        fs::copy(&file, machine.etc().join(copy)).expect("a copied file");
    }
    // The last column is the end of the day, in hours after 2026-03-08T00:00:00Z.
    for (value, name, hours) in [
        ("", "UTC", 24),
        (":", "UTC", 24),
        ("Asia/Tokyo", "Asia/Tokyo", 15),
        (":Asia/Tokyo", "Asia/Tokyo", 15),
        ("/usr/share/zoneinfo/Asia/Tokyo", "Asia/Tokyo", 15),
        (":/etc/localtime", "localtime", 28),
        ("/etc/zone", ":/etc/zone", 28),
        ("JST-9", ":JST-9", 15),
        ("UTC+3", ":UTC+3", 27),
        ("<+03>-3", ":<+03>-3", 21),
        ("EST5EDT", "EST5EDT", 28),
        ("AAA5BBB", ":AAA5BBB", 28),
        ("EST5EDT,M4.1.0,M10.5.0", ":EST5EDT,M4.1.0,M10.5.0", 29),
        ("EST5EDT,0/0,J365/25", ":EST5EDT,0/0,J365/25", 28),
    ] {
        let zone = Zone::from_tz_under(machine.root(), value).expect(value);
        let end_us = SHORT_DAY_BEGIN_US + (hours - 5) * HOUR_US;
        let found = (zone.name(), zone.boundaries_after(SHORT_DAY_US).day_us);
        assert_eq!(found, (name, end_us), "{value:?}");
    }
    for value in [
        "Asia/Tokio",
        "junk",
        "+09:00",
        "/etc",
        "/missing",
        "right/UTC",
    ] {
        let error = Zone::from_tz_under(machine.root(), value).expect_err(value);
        assert!(error.to_string().contains(value), "{error}");
    }
}

#[test]
fn unknown_system_zone_is_an_error() {
    let machine = Machine::new();
    for name in ["Europe/Atlantis", "../../etc/passwd"] {
        fs::write(machine.etc().join("timezone"), name).expect("a written file");
        let error = Zone::system_under(machine.root()).expect_err("an unknown zone");
        assert!(error.to_string().contains(name), "{error}");
    }
}

#[test]
fn host_zone_opens() {
    let zone = Zone::system().expect("the system's zone");
    assert!(!zone.name().is_empty());
}

#[test]
fn extreme_instants_have_ordered_boundaries() {
    // The years 1 and 9999, and the limits of i64.
    let year_1_us = -62_135_596_800 * SECOND_US;
    let year_9999_us = 253_402_300_799 * SECOND_US;
    for name in super::zone_names() {
        for zone in [
            Zone::named_under(&super::root(), &name),
            Zone::built_in(&name),
        ] {
            let zone = zone.expect("a zone");
            for at_us in [
                i64::MIN,
                i64::MIN + 1,
                year_1_us,
                -1,
                0,
                1,
                year_9999_us,
                i64::MAX / 2,
            ] {
                let boundaries = zone.boundaries_after(at_us);
                assert!(at_us < boundaries.second_us, "{name}, {at_us}");
                assert!(
                    boundaries.second_us <= boundaries.minute_us,
                    "{name}, {at_us}"
                );
                assert!(
                    boundaries.minute_us <= boundaries.hour_us,
                    "{name}, {at_us}"
                );
                assert!(boundaries.hour_us <= boundaries.day_us, "{name}, {at_us}");
                assert!(
                    boundaries.day_us <= at_us.saturating_add(26 * HOUR_US),
                    "{name}, {at_us}"
                );
            }
            let boundaries = zone.boundaries_after(i64::MAX);
            assert_eq!(
                (boundaries.second_us, boundaries.day_us),
                (i64::MAX, i64::MAX)
            );
        }
    }
}

#[test]
fn zone_file_rules_repeat_indefinitely() {
    let zone = Zone::named_under(&super::root(), NEW_YORK).expect("a zone");
    let cycle_us = 146_097 * DAY_US;
    for cycle in 0..=18 {
        // Like 2026-03-08, the same date every 400 years has 23 hours.
        let later_us = cycle * cycle_us;
        let begin = zone.boundaries_after(SHORT_DAY_US - HOUR_US + later_us);
        let end = zone.boundaries_after(SHORT_DAY_US + later_us);
        assert_eq!(begin.day_us, SHORT_DAY_BEGIN_US + later_us, "cycle {cycle}");
        assert_eq!(end.day_us, SHORT_DAY_END_US + later_us, "cycle {cycle}");
    }
    // 2499-12-31T23:59:59.5 in New York, at the end of the stored cycle.
    let last_us = 16_725_243_600 * SECOND_US;
    assert_eq!(
        zone.boundaries_after(last_us - SECOND_US / 2).day_us,
        last_us
    );
    assert_eq!(zone.boundaries_after(last_us).day_us, last_us + DAY_US);
}

/// A file system with an empty `etc` and no zone files yet.
struct Machine {
    root: TempDir,
}

impl Machine {
    fn new() -> Machine {
        let machine = Machine {
            root: TempDir::new().expect("a temporary directory"),
        };
        fs::create_dir_all(machine.etc()).expect("a directory");
        fs::create_dir_all(machine.zone_files()).expect("a directory");
        machine
    }

    fn root(&self) -> &Path {
        self.root.path()
    }

    fn etc(&self) -> PathBuf {
        self.root().join("etc")
    }

    fn zone_files(&self) -> PathBuf {
        self.root().join("usr/share/zoneinfo")
    }

    fn add_zone(&self, name: &str) {
        self.add_zone_as(name, name);
    }

    fn add_zone_as(&self, from: &str, name: &str) {
        let path = self.zone_files().join(name);
        fs::create_dir_all(path.parent().expect("a directory")).expect("a directory");
        fs::copy(super::root().join("usr/share/zoneinfo").join(from), path).expect("a copied file");
    }
}
