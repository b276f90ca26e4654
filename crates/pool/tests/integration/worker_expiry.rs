//! Worker expiry in a full table (S77). The cases and the model cover small ones.

use crate::quotas::harness::{Cluster, LATEST};
use fermata_pool::attribute::Attribute;
use fermata_pool::command::{Command, Holder, WORKERS_MAX, WorkerDefinition};
use fermata_pool::outcome::{Outcome, Refusal};

fn put(id: &str) -> Command {
    Command::PutWorker {
        worker: WorkerDefinition {
            id: id.into(),
            enabled: true,
            ..WorkerDefinition::default()
        },
        if_revision: None,
    }
}

fn register(id: &str) -> Command {
    put(id).with(vec![Attribute::SelfRegistered])
}

fn seen(id: &str) -> Command {
    Command::WorkerSeen(Holder {
        worker: id.into(),
        incarnation: "1".into(),
    })
}

#[test]
fn full_table_gives_up_the_worker_that_is_next_to_expire() {
    let mut cluster = Cluster::new(LATEST);
    cluster.apply_all(vec![register("online"), seen("online"), register("oldest")]);
    cluster.now = cluster.now.plus_s(1);
    cluster.apply(register("newer"));
    cluster.apply_all(
        (3..WORKERS_MAX)
            .map(|number| put(&format!("s{number}")))
            .collect(),
    );

    for (joins, leaves) in [("first", "oldest"), ("second", "newer")] {
        assert!(cluster.state.worker(leaves).is_some());
        let outcomes = cluster.apply_all(vec![register(joins), seen(joins)]);
        assert!(
            matches!(outcomes[0], Outcome::Stored { .. }),
            "{outcomes:?}"
        );
        assert!(cluster.state.worker(leaves).is_none());
    }
    let full = Refusal::TooMany {
        most: WORKERS_MAX as u64,
    };
    assert_eq!(cluster.apply(register("third")), Outcome::Refused(full));
    assert_eq!(cluster.state.workers("").count(), WORKERS_MAX);
    assert_eq!(cluster.state.check_invariants(), Ok(()));
}
