//! The size limit of the usage history (S104), which is too large to reach through `apply`.

use crate::engine::ClusterState;
use crate::model::command::{Command, Entry, Term};
use crate::model::limits::RateLimit;
use crate::model::named_quota::{Quota, QuotaUse};
use crate::model::quota::Take;
use crate::model::time::{Instant, Stamp};
use crate::query::{HistoryOptions, Resolution};
use alloc::boxed::Box;
use alloc::vec;
use alloc::vec::Vec;

fn minute(number: u64) -> Instant {
    Instant::from_ms(500_000 * 3_600_000).plus_s(60 * number)
}

fn apply(state: &mut ClusterState, at: Instant, commands: Vec<Command>) {
    let entry = Entry {
        term: Term(1),
        stamp: Stamp::utc(at),
        commands,
    };
    state.apply(1, &entry).outcomes.unwrap();
}

fn take(key: &str) -> Command {
    let limit = RateLimit {
        key: key.into(),
        count: 9,
        per_seconds: 1,
        style: None,
        burst: None,
        mode: None,
    };
    Command::Take(Box::new(Take { limit, cost: 1 }))
}

#[test]
fn size_limit_drops_the_oldest_points_of_the_largest_group() {
    let put = Command::PutQuota {
        quota: Box::new(Quota::new("q")),
        if_revision: None,
        calendars: Vec::new(),
    };
    let mut state = ClusterState::new();
    let setup = vec![Command::Takeover, Command::RaiseFormat { to: 3 }, put];
    apply(&mut state, minute(0), setup);
    for number in 0..90 {
        let used = Command::UseQuota(Box::new(QuotaUse::new("q")));
        apply(&mut state, minute(number), vec![used, take("a"), take("b")]);
    }
    let bytes_max = state.usage.closed_bytes() * 3 / 4;
    state.usage.shrink_history(bytes_max);
    assert!(state.usage.closed_bytes() <= bytes_max);
    assert_eq!(state.check_invariants(), Ok(()));

    let read = |scope, resolution| {
        let range = (minute(0)..minute(90), resolution);
        state
            .usage_history(scope, range, None, &HistoryOptions::default(), minute(89))
            .unwrap()
    };
    assert_eq!(read("cap:q", Resolution::Minute).total.counts.starts, 90);
    assert_eq!(read("rate:a", Resolution::Hour).total.counts.starts, 90);
    // Dropped minutes are reported as unknown, not as quiet.
    let minutes = read("rate:a", Resolution::Minute);
    let kept = minutes.points.len() as u64;
    assert!((1..90).contains(&kept));
    assert_eq!(minutes.total.counts.starts, kept);
    assert_eq!(minutes.recorded_since, minute(90 - kept));
}
