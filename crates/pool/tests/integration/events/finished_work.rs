//! A handler that returns without having noticed a stop has succeeded (S249).

use fermata_pool::limits::TimeLimit;
use fermata_pool::value::JobValue;

use super::children::{child, value};
use super::killed_drains::confirm;
use super::workflows::{cancel, limit, put_workflow};
use super::*;

const SUCCEEDED: JobStatus = JobStatus::Complete { code: 0 };

/// The job `a1` has retries, and was told to stop for this reason.
fn stopped(reason: Reason) -> Cluster {
    let mut cluster = cluster(10);
    let mut limits = with_retries();
    limits.push(limit(LimitKind::Time(TimeLimit { duration: 5 })));
    cluster.apply(put_event("a", limits, None));
    cluster.apply(submit("a1"));
    confirm(&mut cluster, "a1");
    if reason == Reason::Cancelled {
        cluster.apply(cancel("a1"));
    }
    cluster.wait(6);
    cluster
}

#[test]
fn finished_handler_succeeds_with_its_value() {
    for reason in [Reason::TimeLimit, Reason::Cancelled] {
        let mut cluster = stopped(reason);
        cluster.exit_with("a1", 0, vec![Attribute::Finished, value("7")]);
        cluster.restart();
        assert_eq!(cluster.status("a1"), SUCCEEDED);
        assert_eq!(cluster.value_of("a1"), Some(&JobValue::Json("7".into())));
    }
}

#[test]
fn code_0_alone_proves_nothing() {
    let reason = Reason::Cancelled;
    for (code, attributes) in [(0, vec![]), (1, vec![Attribute::Finished])] {
        let mut cluster = stopped(reason);
        cluster.exit_with("a1", code, attributes);
        assert_eq!(cluster.status("a1"), JobStatus::Aborted { reason });
    }
}

#[test]
fn children_start_after_a_time_limit_but_not_after_a_cancellation() {
    for (reason, starts) in [(Reason::TimeLimit, 2), (Reason::Cancelled, 1)] {
        let mut cluster = stopped(reason);
        cluster.spawn_at("a1", 0, &[child("b")]);
        cluster.exit_with("a1", 0, vec![Attribute::Finished, Attribute::Children(1)]);
        cluster.submit_children();
        assert_eq!(cluster.starts.len(), starts);
        let is_cancelled = cluster.status("a1") == JobStatus::Aborted { reason };
        assert_eq!(is_cancelled, reason == Reason::Cancelled);
    }
}

#[test]
fn rerun_of_a_cancelled_parent_does_not_repeat_a_child_that_finished() {
    let mut cluster = cluster(10);
    cluster.apply(submit("a1"));
    cluster.spawn_at("a1", 0, &[child("b"), child("b")]);
    cluster.exit_with("a1", 0, vec![Attribute::Children(2)]);
    cluster.submit_children();
    let children = cluster.child_ids("a1");
    children.iter().for_each(|id| confirm(&mut cluster, id));
    cluster.apply(cancel("a1"));
    cluster.exit_with(&children[0], 0, vec![Attribute::Finished]);
    cluster.exit_with(&children[1], 0, Vec::new());

    cluster.starts.clear();
    cluster.rerun_as("a1", "a2");
    cluster.submit_children();
    assert_eq!(cluster.starts, [cluster.child_ids("a2").remove(1)]);
}

#[test]
fn cancelled_run_succeeds_only_if_all_its_steps_finish() {
    let reason = Reason::Cancelled;
    let nodes = [("a", &[][..]), ("b", &[0])];
    for (count, expected) in [(1, SUCCEEDED), (2, JobStatus::Aborted { reason })] {
        let mut cluster = cluster(10);
        cluster.apply(put_workflow("w", &nodes[..count], Vec::new(), Vec::new()));
        cluster.apply(submit("w1"));
        cluster.submit_steps();
        confirm(&mut cluster, "w1.0");
        cluster.apply(cancel("w1"));
        cluster.exit_with("w1.0", 0, vec![Attribute::Finished]);
        assert_eq!(cluster.status("w1"), expected);
        if count == 2 {
            cluster.starts.clear();
            cluster.rerun_as("w1", "w2");
            assert_eq!(cluster.run_steps(), ["w2.1"]);
        }
    }
}
