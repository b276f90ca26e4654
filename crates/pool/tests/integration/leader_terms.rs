//! Entries from another leader term change nothing, and takeovers are listed (S39, S179).

use fermata_pool::ClusterState;
use fermata_pool::command::{Command, Entry, JobRequest, Term};
use fermata_pool::outcome::NotLeader;
use fermata_pool::refund::LEADER_CHANGES_MAX;
use fermata_pool::time::{Instant, Stamp};

fn entry(term: u64, at_s: i64, commands: Vec<Command>) -> Entry {
    Entry {
        term: Term(term),
        stamp: Stamp::utc(Instant::from_ms(1_780_000_000_000 + at_s * 1_000)),
        commands,
    }
}

fn submit() -> Command {
    Command::Submit(Box::new(JobRequest {
        id: "j".into(),
        delay_s: Some(3_600),
        ..JobRequest::default()
    }))
}

#[test]
fn entries_from_other_terms_change_nothing() {
    let mut state = ClusterState::new();
    assert!(
        state
            .apply(1, &entry(3, 0, vec![Command::Takeover]))
            .outcomes
            .is_ok()
    );
    let (digest, stamp) = (state.digest(), state.stamp());
    let others = [
        // A deposed leader, its late takeover, and a leader without a takeover.
        entry(2, 1, vec![submit()]),
        entry(2, 2, vec![Command::Takeover, submit()]),
        entry(3 + 1, 3, vec![submit()]),
        entry(3 + 1, 4, vec![submit(), Command::Takeover]),
        entry(2, 5, Vec::new()),
    ];
    for (index, other) in (2..).zip(&others) {
        let applied = state.apply(index, other);
        let refused = Err(NotLeader { term: Term(3) });
        assert_eq!(applied.outcomes, refused, "{other:?}");
        assert!(applied.moves.is_empty(), "{other:?}");
    }
    assert_eq!(state.digest(), digest);
    assert_eq!(state.stamp(), stamp, "time did not advance");
    let own = state.apply(9, &entry(3, 6, vec![submit()]));
    assert!(own.outcomes.is_ok());
    assert_ne!(state.digest(), digest);
}

#[test]
fn only_recent_changes_of_leader_are_kept() {
    for (format, kept) in [(5, 0), (6, LEADER_CHANGES_MAX as u64)] {
        let mut state = ClusterState::new();
        let raise = Command::RaiseFormat { to: format };
        state.apply(1, &entry(1, 0, vec![Command::Takeover, raise]));
        for term in 2..=30 {
            state.apply(term, &entry(term, 0, vec![Command::Takeover]));
        }
        let spec = Vec::from_iter(state.leader_changes().map(|(term, _)| term));
        assert_eq!(spec, Vec::from_iter(31 - kept..31));
    }
}
