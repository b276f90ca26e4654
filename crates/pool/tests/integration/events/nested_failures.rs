//! The error of a nested failure begins with its innermost cause (S208, S242).

use std::collections::BTreeSet;

use fermata_pool::children::CHILD_DEPTH_MAX;
use fermata_pool::query::JobError;

use super::children::child;
use super::workflows::put_workflow;
use super::*;
use crate::quotas::harness::Formats;

/// The event `b`, and a workflow `w` whose step is a job of it.
fn on(formats: Formats) -> Cluster {
    let mut cluster = Cluster::new(formats);
    cluster.apply_all(worker("any", &[]));
    cluster.apply(put_event("b", Vec::new(), None));
    cluster.apply(put_workflow("w", &[("b", &[])], Vec::new(), Vec::new()));
    cluster
}

/// Each job spawns a child of the next event, and the last one fails. Returns the errors of the parents.
fn fail_below(cluster: &mut Cluster, root: &str, events: &[&str], cause: &str) -> Vec<JobError> {
    cluster.apply(submit(root));
    let (mut parents, mut job) = (Vec::new(), root.to_owned());
    for event in events {
        cluster.fan_out(&job, &[child(event)]);
        cluster.submit_steps();
        parents.push(job);
        job = cluster.starts.pop().expect("a child or its step");
    }
    cluster.fail_with(&job, cause);
    let errors = parents
        .iter()
        .map(|id| JobError::of(cluster.state.job(id)?.job));
    errors.collect::<Option<_>>().expect("failures")
}

#[test]
fn cause_comes_first_and_once_at_any_depth() {
    let errors = fail_below(
        &mut on(LATEST),
        "b1",
        &["b"; CHILD_DEPTH_MAX],
        "no such row",
    );
    let (innermost, above) = errors.split_last().unwrap();
    assert_eq!(innermost.line, "1 of 1 children failed: no such row");
    for error in above {
        assert_eq!(error.line, "no such row (in 1 of 1 children)");
    }
}

#[test]
fn cause_passes_through_runs() {
    let errors = fail_below(&mut on(LATEST), "b1", &["w", "b", "w"], "no such row");
    for error in errors {
        assert_eq!(error.line, "no such row (in 1 of 1 children)");
    }
}

#[test]
fn outer_parents_are_grouped_by_cause_alone() {
    let mut cluster = on(LATEST);
    let long = "the vendor said no ".repeat(20);
    let mut groups = BTreeSet::new();
    for (at, cause) in ["bad row 7", "HTTP 500", "HTTP 404", &long]
        .into_iter()
        .enumerate()
    {
        let [deep, shallow] = [5, 2].map(|depth| {
            let root = format!("b{at}{depth}");
            fail_below(&mut cluster, &root, &vec!["b"; depth], cause).remove(0)
        });
        assert_eq!(deep, shallow);
        assert!(deep.line.starts_with(&cause[..8]) && deep.line.ends_with("children)"));
        assert!(groups.insert(deep.group));
    }
}

#[test]
fn cause_that_reads_like_a_trailer_stays_behind_one_prefix() {
    let errors = fail_below(&mut on(LATEST), "b1", &["b"; 3], "exit status 2");
    assert_eq!(errors[0].line, "1 of 1 children failed: exit status 2");
}

#[test]
fn format_8_adds_a_prefix_for_each_level() {
    let errors = fail_below(&mut on(Formats::of(8)), "b1", &["w"], "down");
    assert_eq!(
        errors[0].line,
        "1 of 1 children failed: step 0 failed: down"
    );
}
