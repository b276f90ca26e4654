//! Cron expressions: their syntax, their errors, and their due times when clocks change (S198).

use fermata_calendar::{Expression, Schedule, Zone};
use jiff::Timestamp;

fn schedule(expressions: &[&str], zone: &str) -> Schedule {
    let parsed = expressions
        .iter()
        .map(|it| Expression::parse(it).expect(it));
    Schedule::new(parsed.collect(), Zone::built_in(zone).expect("a zone"))
}

fn us(time: &str) -> i64 {
    let time: Timestamp = format!("{time}Z").parse().expect("a time");
    time.as_microsecond()
}

/// Checks the due times after `from`. All are in UTC.
#[track_caller]
fn assert_due(schedule: &Schedule, from: &str, expected: &[&str]) {
    let text = |at_us| {
        Timestamp::from_microsecond(at_us)
            .expect("a time")
            .to_string()
    };
    let found = schedule.after(us(from)).take(expected.len()).map(text);
    let expected = expected.iter().map(|it| text(us(it)));
    assert_eq!(Vec::from_iter(found), Vec::from_iter(expected));
}

#[test]
fn syntax_is_that_of_cron() {
    // A Friday.
    let from = "2027-01-01T00:00:00.5";
    for (expression, first, second) in [
        ("@daily", "02T00:00", "03T00:00"),
        ("@hourly", "01T01:00", "01T02:00"),
        ("0 2 * * mon-fri", "01T02:00", "04T02:00"),
        ("0 2 * * SAT-SUN", "02T02:00", "03T02:00"),
        ("5/15 * * * *", "01T00:05", "01T00:20"),
        ("0 0 * * 7", "03T00:00", "10T00:00"),
        ("0 0 * * 0", "03T00:00", "10T00:00"),
        (" 00\t 02  * jan  * ", "01T02:00", "02T02:00"),
        ("0 0 1,15,L * *", "15T00:00", "31T00:00"),
    ] {
        let times = [first, second].map(|time| format!("2027-01-{time}"));
        assert_due(
            &schedule(&[expression], "UTC"),
            from,
            &[&times[0], &times[1]],
        );
    }
    let both = schedule(&["0 */12 * * *", "0 12,18 * * *"], "UTC");
    assert_due(&both, from, &["2027-01-01T12:00", "2027-01-01T18:00"]);
    assert_due(
        &schedule(&["0 0 29 2 *"], "UTC"),
        from,
        &["2028-02-29T00:00"],
    );
}

#[test]
fn refusal_gives_the_cause_and_a_form_that_works() {
    for (expression, cause, form) in [
        ("0 2 1 * mon", "restricts both", "0 2 * * mon#1"),
        ("0 2 */2 * 1", "restricts both", "0 2 */2 * *"),
        ("0 2 30 2 *", "matches no date", "0 2 L 2 *"),
        ("0 0 2 * * *", "for seconds", "0 2 * * *"),
        ("0 0 2 * * ? 2027", "for seconds", "0 2 * * ?"),
        ("0 2 * * ? *", "for years", "0 2 * * ?"),
        ("0 2 * * * 2027", "for years", "0 2 * * *"),
        ("0 2 * * * /bin/stock --all", "crontab line", "0 2 * * *"),
        ("* * * * * root stock", "crontab line", "* * * * *"),
        ("@daily stock.sh", "crontab line", "@daily"),
        ("@reboot", "not a known name", "0 2 * * mon-fri"),
        ("@every 5m", "not a known name", "0 2 * * mon-fri"),
        ("0, 30 2 * * *", "missing item", "0,30 2 * * *"),
        ("*/90 * * * *", "step is longer", "30 1/3 * * *"),
        ("0 */48 * * *", "step is longer", "0 0 */2 * *"),
        ("0 0 */45 * *", "longer than the month", "0 0 1 */2 *"),
        ("0 0 1 */18 *", "longer than the year", "0 0 1 1 *"),
        (
            "0 0 * * */14",
            "longer than the week",
            "0 0 * * mon#1,mon#3",
        ),
        ("0 0 9 ? * 2", "for seconds", "0 9 ? * mon"),
        ("0 0 9 ? * 2-6 *", "for seconds", "0 9 ? * mon-fri"),
        ("0 0 9 ? * 1,7", "for seconds", "0 9 ? * sun,sat"),
        ("0 0 9 ? * 6L", "for seconds", "0 9 ? * friL"),
        ("0 0 9 ? * 2/2", "for seconds", "0 9 ? * mon-sat/2"),
        ("0 0 9 ? * L", "for seconds", "0 9 ? * sat"),
        ("0 0 9 * * 1", "for seconds", "0 9 * * 1"),
        ("0 9 ? * 2#1 *", "for years", "0 9 ? * mon#1"),
        ("cron(0 9 ? * 2 *)", "for years", "0 9 ? * mon"),
        ("0 9 ? * 2", "beside a question mark", "0 9 ? * mon"),
        ("0 2 * *", "too few", "0 2 * * mon-fri"),
        ("", "too few", "0 2 * * mon-fri"),
    ] {
        let error = Expression::parse(expression).expect_err(expression);
        assert!(error.cause.contains(cause), "{expression}: {error}");
        assert!(error.allowed.contains(&format!("\"{form}\"")), "{error}");
        Expression::parse(form).expect(form);
    }
    let zoned = Expression::parse("CRON_TZ=Europe/Berlin 0 2 * * *").expect_err("a zone");
    assert!(zoned.allowed.contains("--time-zone"), "{zoned}");
    for (expression, field) in [
        ("60 * * * *", "minute"),
        ("*/0 * * * *", "minute"),
        ("0 22-2 * * *", "hour"),
        ("0 0 0 * *", "day of the month"),
        ("0 0 * é *", "month"),
        ("0 0 * * monday", "day of the week"),
    ] {
        let error = Expression::parse(expression).expect_err(expression);
        assert_eq!(error.cause, format!("whose {field} is not valid"));
    }
}

#[test]
fn no_field_makes_the_parser_panic() {
    let atoms = [
        "", "*", "0", "7", "31", "L", "W", "#", "-", "/", ",", "?", "+", "@", "ſun", "65536",
    ];
    let mut accepted = 0;
    for position in [0, 2, 4] {
        for field in atoms
            .iter()
            .flat_map(|one| atoms.map(|two| format!("{one}{two}")))
        {
            for field in atoms.map(|last| format!("{field}{last}")) {
                let mut fields = ["0", "0", "*", "*", "*"];
                fields[position] = &field;
                accepted += usize::from(Expression::parse(&fields.join(" ")).is_ok());
            }
        }
    }
    assert!(accepted > 100);
}

/// On 2027-03-28, Berlin's clocks jump from 02:00 to 03:00, at 01:00 UTC.
#[test]
fn fixed_time_in_a_gap_runs_once_when_it_ends() {
    let berlin = |expression| schedule(&[expression], "Europe/Berlin");
    let from = "2027-03-28T00:40";
    assert_due(
        &berlin("30 2 * * *"),
        from,
        &["2027-03-28T01:00", "2027-03-29T00:30"],
    );
    assert_due(
        &berlin("0,30 2,3 * * *"),
        from,
        &["2027-03-28T01:00", "2027-03-28T01:30"],
    );
    assert_due(
        &berlin("*/15 * * * *"),
        from,
        &["2027-03-28T00:45", "2027-03-28T01:00", "2027-03-28T01:15"],
    );
    assert_due(
        &berlin("0 * * * *"),
        from,
        &["2027-03-28T01:00", "2027-03-28T02:00"],
    );
    // Santiago skips midnight.
    let santiago = schedule(&["@daily"], "America/Santiago");
    assert_due(
        &santiago,
        "2027-09-04T12:00",
        &["2027-09-05T04:00", "2027-09-06T03:00"],
    );
}

/// On 2027-11-07, New York's clocks go back from 02:00 to 01:00, at 06:00 UTC.
#[test]
fn fixed_time_that_happens_twice_runs_the_first_time() {
    let new_york = |expression| schedule(&[expression], "America/New_York");
    let (from, fixed) = ("2027-11-07T04:40", new_york("30 1 * * *"));
    assert_due(&fixed, from, &["2027-11-07T05:30", "2027-11-08T06:30"]);
    assert_due(&fixed, "2027-11-07T06:10", &["2027-11-08T06:30"]);
    assert_eq!(
        fixed.last_until(us("2027-11-07T06:45")),
        Some(us("2027-11-07T05:30"))
    );
    assert_due(
        &new_york("0 * * * *"),
        from,
        &["2027-11-07T05:00", "2027-11-07T06:00", "2027-11-07T07:00"],
    );
    assert_eq!(
        [from, "2027-11-07T06:00"].map(|at| fixed.offset_s(us(at)) / 3_600),
        [-4, -5]
    );
}

#[test]
fn a_year_has_one_daily_run_a_day_and_an_even_quarter_hour_everywhere() {
    let (from, until) = (us("2027-01-01T00:00"), us("2028-01-01T00:00"));
    for zone in [
        "Europe/Dublin",
        "America/Havana",
        "Australia/Lord_Howe",
        "Africa/Casablanca",
        "Asia/Kathmandu",
    ] {
        for expression in ["0 0 * * *", "30 1 * * *", "15 2 * * *"] {
            let daily = schedule(&[expression], zone);
            let runs = daily.after(from).take_while(|at| *at <= until).count();
            assert_eq!(runs, 365, "{expression} in {zone}");
        }
        let quarters = schedule(&["*/15 * * * *"], zone);
        let expected = (from..=until).step_by(900_000_000).skip(1);
        assert!(quarters.after(from).take(365 * 96).eq(expected), "{zone}");
    }
}

#[test]
fn only_a_leading_star_or_all_hours_make_an_interval() {
    let runs = |expression, day: &str| {
        let from = us(&format!("{day}T00:00")) - 3_600_000_001;
        let berlin = schedule(&[expression], "Europe/Berlin");
        berlin
            .after(from)
            .take_while(|at| *at < from + 4 * 3_600_000_000)
            .count()
    };
    for (expression, in_spring, in_autumn) in [
        ("15 2-23/24 * * *", 1, 1),
        ("0/30 2 * * *", 1, 2),
        ("*/30 2 * * *", 0, 4),
        ("30 0/1 * * *", 4, 4),
        ("30 0-23 * * *", 4, 4),
        ("30 0-22 * * *", 5, 3),
    ] {
        let found = ["2027-03-28", "2027-10-31"].map(|day| runs(expression, day));
        assert_eq!(found, [in_spring, in_autumn], "{expression}");
    }
}

#[test]
fn stored_expression_with_a_refused_step_still_runs() {
    let stored = Expression::parse_stored("0 0 */45 * *").expect("an expression");
    let monthly = Schedule::new(vec![stored], Zone::built_in("UTC").expect("a zone"));
    assert_due(&monthly, "2027-01-02T00:00", &["2027-02-01T00:00"]);
}

/// Since November 2026, Vancouver stays on -07:00, and Casablanca is on UTC.
#[test]
fn built_in_rules_are_current() {
    let offset_h = |zone| schedule(&[], zone).offset_s(us("2027-01-05T00:00")) / 3_600;
    assert_eq!(
        ["America/Vancouver", "Africa/Casablanca"].map(offset_h),
        [-7, 0]
    );
}

#[test]
fn run_that_new_zone_rules_move_happens_once() {
    let daily = schedule(&["0 2 * * *"], "UTC");
    for (watermark, next) in [
        // By the old rules, 02:00 was an hour earlier or later.
        ("05T01:00", "06T02:00"),
        ("05T03:00", "06T02:00"),
        ("05T02:00", "06T02:00"),
        // An edit.
        ("05T01:00:00.25", "05T02:00"),
    ] {
        let from_us = daily.resume_from(us(&format!("2027-01-{watermark}")));
        assert_eq!(
            daily.after(from_us).next(),
            Some(us(&format!("2027-01-{next}"))),
            "{watermark}"
        );
    }
}
