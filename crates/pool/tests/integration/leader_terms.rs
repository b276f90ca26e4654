//! Entries from another leader term change nothing, and takeovers are listed (S39, S179).

use fermata_pool::Pool;
use fermata_pool::command::{Claim, Command, Entry, Launch};
use fermata_pool::outcome::NotLeader;
use fermata_pool::refund::LEADER_CHANGES_MAX;
use fermata_pool::time::{Instant, Stamp};

fn entry(term: u64, at_s: i64, commands: Vec<Command>) -> Entry {
    Entry {
        claim: Claim(term),
        stamp: Stamp::utc(Instant::from_ms(1_780_000_000_000 + at_s * 1_000)),
        commands,
    }
}

fn launch() -> Command {
    Command::Launch(Box::new(Launch {
        id: "j".into(),
        delay_s: Some(3_600),
        ..Launch::default()
    }))
}

#[test]
fn entries_from_other_terms_change_nothing() {
    let mut pool = Pool::new();
    assert!(
        pool.apply(1, &entry(3, 0, vec![Command::Takeover]))
            .outcomes
            .is_ok()
    );
    let (digest, stamp) = (pool.digest(), pool.stamp());
    let others = [
        // A deposed leader, its late takeover, and a leader without a takeover.
        entry(2, 1, vec![launch()]),
        entry(2, 2, vec![Command::Takeover, launch()]),
        entry(3 + 1, 3, vec![launch()]),
        entry(3 + 1, 4, vec![launch(), Command::Takeover]),
        entry(2, 5, Vec::new()),
    ];
    for (index, other) in (2..).zip(&others) {
        let applied = pool.apply(index, other);
        let refused = Err(NotLeader { claim: Claim(3) });
        assert_eq!(applied.outcomes, refused, "{other:?}");
        assert!(applied.moves.is_empty(), "{other:?}");
    }
    assert_eq!(pool.digest(), digest);
    assert_eq!(pool.stamp(), stamp, "time did not advance");
    let own = pool.apply(9, &entry(3, 6, vec![launch()]));
    assert!(own.outcomes.is_ok());
    assert_ne!(pool.digest(), digest);
}

#[test]
fn only_recent_changes_of_leader_are_kept() {
    for (format, kept) in [(5, 0), (6, LEADER_CHANGES_MAX as u64)] {
        let mut pool = Pool::new();
        let raise = Command::RaiseFormat { to: format };
        pool.apply(1, &entry(1, 0, vec![Command::Takeover, raise]));
        for term in 2..=30 {
            pool.apply(term, &entry(term, 0, vec![Command::Takeover]));
        }
        let terms = Vec::from_iter(pool.leader_changes().map(|(term, _)| term));
        assert_eq!(terms, Vec::from_iter(31 - kept..31));
    }
}
