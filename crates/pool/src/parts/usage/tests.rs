//! Tests of this part without `ClusterState`.

use super::*;
use crate::model::series::{Activity, Step};
use crate::parts::fixtures::{reloaded, second};

/// One entry at `now`, with starts that belong to the time `at`.
fn record(usage: &mut Usage, starts: u64, at: Instant, now: Instant) {
    let series = usage.touch(ScopeNumber(1), "cap:q", true, now).unwrap();
    let activity = Activity {
        starts,
        ..Activity::default()
    };
    usage.add_activity(
        series,
        (at, Some(&"tenant".into())),
        &activity,
        crate::parts::fixtures::header().features(),
    );
    assert_eq!(usage.pop_touched().unwrap().0, ScopeNumber(1));
    usage.sweep(now);
}

#[test]
fn late_activity_corrects_the_closed_minute() {
    let mut usage = Usage::default();
    record(&mut usage, 2, second(0), second(0));
    record(&mut usage, 10, second(60), second(60));
    let mut usage = reloaded(&mut usage);
    usage.rebuild_indexes();
    record(&mut usage, 1, second(30), second(61));

    let (series, _) = usage.series_named("cap:q").unwrap();
    let key = PointKey {
        step: Step::Minute,
        is_quota: true,
        at: second(0),
        series,
    };
    let point = usage.closed_point(&key).unwrap();
    assert_eq!((point.counts.starts, point.tenants[0].1.starts), (3, 3));
    assert_eq!(usage.check_invariants(), Ok(()));
}
