//! Rate check reporting is opt-in and bounded (S44).

use fermata_pool::ClusterState;
use fermata_pool::command::{Command, Entry, Executor, JobRequest, Term};
use fermata_pool::limits::{Limit, LimitKind, RateLimit};
use fermata_pool::outcome::{Applied, RATE_CHECKS_PER_ENTRY_MAX, RateOutcome};
use fermata_pool::time::{Instant, Stamp};

/// Rate limits per job.
const RATES: usize = 16;

fn submit(number: usize) -> Command {
    let limits = (0..RATES).map(|key| Limit {
        enabled: true,
        kind: LimitKind::Rate(RateLimit {
            key: format!("k{key}").into(),
            count: 1_000,
            per_seconds: 60,
            style: None,
            burst: None,
            mode: None,
        }),
    });
    Command::Submit(Box::new(JobRequest {
        id: format!("j{number}").into(),
        executor: Some(Executor::Caller),
        limits: limits.collect(),
        ..JobRequest::default()
    }))
}

/// Applies the submissions to a new pool in one entry.
fn apply(submissions: usize, recorded: bool) -> (ClusterState, Applied) {
    let mut state = ClusterState::new();
    state.record_rate_checks(recorded);
    let mut commands = vec![Command::Takeover];
    commands.extend((0..submissions).map(submit));
    let entry = Entry {
        term: Term(1),
        stamp: Stamp::utc(Instant::from_ms(1_780_000_000_000)),
        commands,
    };
    let applied = state.apply(1, &entry);
    (state, applied)
}

#[test]
fn recording_is_opt_in_and_leaves_state_unchanged() {
    let (recording, reported) = apply(2, true);
    let (plain, unreported) = apply(2, false);
    assert_eq!(reported.checks.len(), 2 * RATES);
    assert!(unreported.checks.is_empty());
    assert_eq!(recording.digest(), plain.digest());
    assert_eq!(reported.outcomes, unreported.outcomes);
    let first = reported.checks.first().expect("a record");
    assert_eq!(&*first.key, "rate:k0");
    assert_eq!((first.count, first.window_s), (1_000, 60));
    assert_eq!(first.outcome, RateOutcome::Acquired);
}

#[test]
fn checks_per_entry_are_bounded() {
    let submissions = 1 + RATE_CHECKS_PER_ENTRY_MAX / RATES;
    let (state, reported) = apply(submissions, true);
    assert_eq!(reported.checks.len(), RATE_CHECKS_PER_ENTRY_MAX);
    assert_eq!(state.stats().acquired, (submissions * RATES) as u64);
}
