//! A run's `always` steps run after its time limit, for a bounded time (S250).

use fermata_pool::limits::TimeLimit;

use super::killed_drains::confirm;
use super::workflows::{cancel, limit, put_workflow};
use super::*;

const TIMED_OUT: JobStatus = JobStatus::Aborted {
    reason: Reason::TimeLimit,
};
const CANCELLED: JobStatus = JobStatus::Aborted {
    reason: Reason::Cancelled,
};

/// A chain of five steps, of which the third and the fifth run `always`. The first is active.
fn chain(duration: u64) -> Cluster {
    let mut cluster = cluster(10);
    let nodes = [
        ("a", &[][..]),
        ("a", &[0]),
        ("b", &[1]),
        ("a", &[2]),
        ("b", &[3]),
    ];
    let limits = vec![limit(LimitKind::Time(TimeLimit { duration }))];
    let always = vec![Attribute::Always([2, 4].into())];
    cluster.apply(put_workflow("w", &nodes, limits, always));
    cluster.apply(submit("w1"));
    cluster.submit_steps();
    confirm(&mut cluster, "w1.0");
    cluster.starts.clear();
    cluster
}

#[test]
fn only_always_steps_run_and_only_after_the_stopped_ones() {
    for attributes in [vec![], vec![Attribute::Finished]] {
        let mut cluster = chain(60);
        cluster.wait(61);
        assert_eq!(cluster.submit_steps(), 0);
        cluster.restart();
        cluster.exit_with("w1.0", 0, attributes);
        assert_eq!(cluster.state.check_invariants(), Ok(()));
        assert_eq!(cluster.run_steps(), ["w1.2", "w1.4"]);
        assert_eq!(cluster.status("w1"), TIMED_OUT);

        cluster.rerun_as("w1", "w2");
        assert!(
            cluster
                .run_steps()
                .ends_with(&["w2.1", "w2.2", "w2.3", "w2.4"].map(String::from))
        );
    }
}

#[test]
fn always_step_that_is_running_goes_on() {
    let mut cluster = chain(60);
    cluster.exit_with("w1.0", 1, Vec::new());
    cluster.submit_steps();
    confirm(&mut cluster, "w1.2");
    cluster.wait(61);
    assert_eq!(cluster.run_steps(), ["w1.2", "w1.4"]);
    assert_eq!(cluster.status("w1.2"), JobStatus::Complete { code: 0 });
}

#[test]
fn clean_up_gets_the_time_limit_again_and_at_least_ten_minutes() {
    for (duration, bound_s) in [(60, 600), (3_600, 3_600)] {
        for (waited_s, expected) in [
            (bound_s - 1, JobStatus::Complete { code: 0 }),
            (bound_s, CANCELLED),
        ] {
            let mut cluster = chain(duration);
            cluster.wait(duration);
            cluster.finish_ok("w1.0");
            cluster.submit_steps();
            confirm(&mut cluster, "w1.2");
            cluster.wait(waited_s);
            cluster.finish_ok("w1.2");
            assert_eq!(cluster.status("w1.2"), expected);
            cluster.wait(1);
            assert_eq!(cluster.status("w1"), TIMED_OUT);
        }
    }
}

#[test]
fn cancellation_ends_the_clean_up() {
    let mut cluster = chain(60);
    cluster.wait(61);
    cluster.finish_ok("w1.0");
    cluster.submit_steps();
    cluster.apply(cancel("w1"));
    assert_eq!(["w1.2", "w1"].map(|it| cluster.status(it)), [CANCELLED; 2]);
}
