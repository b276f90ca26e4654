//! A state whose time is set back behaves as before, only earlier (S139).

use fermata_pool::ClusterState;
use fermata_pool::attribute::find_attribute;
use fermata_pool::command::{Command, Entry, TimeChange};
use fermata_pool::named_quota::ZoneCalendar;
use fermata_pool::outcome::{Applied, Outcome};
use fermata_pool::snapshot::{Restore, Row};
use fermata_pool::time::{Boundaries, Instant, Stamp};
use serde_json::Value;

/// Nearly three years, and a multiple of the scenarios' window lengths.
const BACK_US: i64 = 11 * 13 * 604_800_000_000;
const DEADLINES: usize = 5;

fn earlier(at: Instant) -> Instant {
    at.plus_us(-BACK_US)
}

fn apply(state: &mut ClusterState, stamp: Stamp, commands: Vec<Command>) -> Applied {
    let term = state.term();
    state.apply(
        1 << 32,
        &Entry {
            term,
            stamp,
            commands,
        },
    )
}

/// Copies a state through a snapshot, during which `meanwhile` runs.
fn copy(
    state: &mut ClusterState,
    meanwhile: impl FnOnce(&mut ClusterState),
    check: impl Fn(&Row<'_>),
) -> ClusterState {
    let mut restore = Restore::default();
    let mut push = |row: &Row<'_>| {
        check(row);
        restore.push(row.clone()).expect("a consistent row");
    };
    state.begin_walk().expect("no other scan");
    state.walk(3, &mut push);
    meanwhile(state);
    while state.walk(100, &mut push) {}
    restore
        .finish()
        .expect("the digest from the start of the scan")
}

fn set_back(state: &mut ClusterState) {
    let stamp = state.stamp();
    let Boundaries {
        second,
        minute,
        hour,
        day,
    } = stamp.boundaries;
    let [at, second, minute, hour, day] = [stamp.at, second, minute, hour, day].map(earlier);
    let boundaries = Boundaries {
        second,
        minute,
        hour,
        day,
    };
    // Without the starts of their periods, budgets are not recounted.
    let calendars = state.calendars().map(|it| {
        ZoneCalendar::new(
            &it.time_zone,
            it.period,
            it.after(stamp.at).iter().copied().map(earlier).collect(),
        )
    });
    let change = TimeChange::new(Stamp { at, boundaries }, calendars.collect());
    let applied = apply(state, stamp, vec![Command::SetTime(Box::new(change))]);
    assert_eq!(
        (applied.outcomes, applied.at),
        (Ok(vec![Outcome::Done]), at)
    );
}

fn has_time_near(value: &Value, at: Instant) -> bool {
    match value {
        Value::Array(items) => items.iter().any(|it| has_time_near(it, at)),
        Value::Object(fields) => fields.values().any(|it| has_time_near(it, at)),
        other => other
            .as_i64()
            .is_some_and(|us| us.abs_diff(at.us()) < BACK_US as u64 / 4),
    }
}

pub(super) fn check(state: &mut ClusterState) {
    let stamp = state.stamp();
    // A leader always supplies current calendars.
    if state.calendars().any(|it| it.after(stamp.at).is_empty()) {
        return;
    }
    let mut rewound = copy(state, |_| {}, |_| {});
    let mut original = copy(&mut rewound, set_back, |_| {});
    apply(&mut original, stamp, Vec::new());
    rewound.check_invariants().expect("a consistent state");
    copy(
        &mut rewound,
        |_| {},
        |row| {
            let keeps_date = match row {
                Row::Audit(..) | Row::AuditValues(..) | Row::Key(..) | Row::LeaderChange(..) => {
                    true
                }
                // Edits that every tenant has seen, and merged days, only await their removal.
                Row::TenantSet(..) | Row::UsageDay(..) => true,
                // Due times and cases are dates.
                Row::Schedule(..) | Row::Notifications(..) => true,
                Row::JobAttributes(_, list) => find_attribute!(list, ScheduledAt).is_some(),
                _ => false,
            };
            let fields = serde_json::to_value(row).expect("rows can be written");
            assert!(keeps_date || !has_time_near(&fields, stamp.at), "{row:?}");
        },
    );
    for _ in 0..DEADLINES {
        let due = original.next_deadline();
        assert_eq!(rewound.next_deadline(), due.map(earlier));
        let Some(due) = due else { return };
        assert_eq!(
            apply(&mut rewound, Stamp::utc(earlier(due)), Vec::new()).moves,
            apply(&mut original, Stamp::utc(due), Vec::new()).moves
        );
    }
}
