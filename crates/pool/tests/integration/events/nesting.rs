//! A permit borrows the slots of a worker's job, and those of an event or a `job` limit (S196).

use super::*;
use crate::quotas::harness::{Formats, slots};
use fermata_pool::command::Executor;
use fermata_pool::job::Note;
use fermata_pool::limits::JobLimit;

/// A permit of the event that is the first letter of its ID.
fn permit(id: &str, lender: Option<&str>, attempt: Option<u32>) -> Command {
    let job_request = JobRequest {
        executor: Some(Executor::Caller),
        ..request(id)
    };
    let mut attributes = vec![Attribute::Confirm];
    attributes.extend(lender.map(|it| Attribute::Borrows(it.into())));
    attributes.extend(attempt.map(Attribute::BorrowsAttempt));
    Command::Submit(Box::new(job_request)).with(attributes)
}

fn outer(id: &str) -> Command {
    permit(id, None, None)
}

fn inner(id: &str, lender: &str) -> Command {
    permit(id, Some(lender), None)
}

fn confirm(job: &str, attempt: u32) -> Command {
    let (job, from) = (job.into(), None);
    Command::Started { job, attempt, from }
}

fn deadlock_of(cluster: &Cluster, id: &str) -> Option<String> {
    let mut meta = cluster.state.job(id)?.job.meta.iter();
    meta.find_map(|line| match &line.note {
        Note::Deadlock(name) => Some(name.to_string()),
        _ => None,
    })
}

#[test]
fn jobs_that_fill_a_quota_lend_their_slots() {
    let mut cluster = cluster(2);
    cluster.submit_all(&["a1", "b1", "a2"]);
    cluster.apply_all(vec![confirm("a1", 1), confirm("b1", 1)]);
    for (id, lender) in [("a-call", "a1"), ("b-call", "b1"), ("b-next", "b1")] {
        cluster.apply(permit(id, Some(lender), Some(1)));
    }
    assert_eq!(cluster.starts, ["a1", "b1", "a-call", "b-call"]);
    cluster.restart();
    cluster.finish_ok("b-call");
    cluster.finish_ok("a1");
    assert_eq!(cluster.starts[4..], ["b-next"], "a-call now holds the slot");
    cluster.finish_ok("a-call");
    assert_eq!(cluster.starts[5..], ["a2"]);
}

#[test]
fn job_lends_only_to_its_running_attempt() {
    let mut cluster = cluster(1);
    cluster.submit_all(&["a1"]);
    let call = |cluster: &mut Cluster, attempt| cluster.apply(permit("b1", Some("a1"), attempt));
    assert_eq!(
        invalid_field(call(&mut cluster, Some(1))),
        "borrows",
        "unconfirmed"
    );
    cluster.apply(Command::Takeover);
    cluster.apply(confirm("a1", 2));
    for attempt in [None, Some(1), Some(3)] {
        assert_eq!(invalid_field(call(&mut cluster, attempt)), "borrows");
    }
    let alone = cluster.apply(permit("b1", None, Some(2)));
    assert_eq!(invalid_field(alone), "borrows_attempt");
    call(&mut cluster, Some(2));
    assert_eq!(cluster.starts.last().map(String::as_str), Some("b1"));
}

/// The event `b` runs one job at a time, by its `max` or by a `job` limit.
fn with_exclusive_event(is_inline: bool) -> Cluster {
    let mut cluster = vendor(1);
    let limits = slots(JobLimit {
        amount: is_inline.into(),
        ..JobLimit::default()
    });
    cluster.apply(put_event("b", limits, (!is_inline).then_some(1)));
    cluster
}

#[test]
fn event_inside_itself_borrows_its_slot() {
    for is_inline in [false, true] {
        let mut cluster = with_exclusive_event(is_inline);
        cluster.apply_all(vec![
            outer("b1"),
            outer("b2"),
            inner("b11", "b1"),
            inner("b12", "b1"),
        ]);
        cluster.apply(inner("b111", "b11"));
        assert_eq!(cluster.starts, ["b1", "b11", "b111"]);
        for id in ["b111", "b11", "b1"] {
            cluster.restart();
            cluster.finish_ok(id);
        }
        assert_eq!(cluster.starts[3..], ["b12"]);
        cluster.finish_ok("b12");
        assert_eq!(cluster.starts[4..], ["b2"]);
    }
}

#[test]
fn pause_of_an_event_stops_a_borrower() {
    let mut cluster = with_exclusive_event(false);
    cluster.apply_all(vec![
        outer("b1"),
        outer("b2"),
        pause("event:b", None),
        inner("b11", "b1"),
    ]);
    assert_eq!(cluster.starts, ["b1"]);
    cluster.apply(resume("event:b"));
    assert_eq!(cluster.starts, ["b1", "b11"]);
}

#[test]
fn event_and_quota_in_opposite_orders_abort_one_permit() {
    let orders = [[("a2", "b1"), ("b2", "a1")], [("b2", "a1"), ("a2", "b1")]];
    for (is_inline, [first, last]) in [false, true]
        .into_iter()
        .flat_map(|it| orders.map(|order| (it, order)))
    {
        let mut cluster = with_exclusive_event(is_inline);
        cluster.apply_all(vec![outer("a1"), outer("b1"), inner(first.0, first.1)]);
        assert_eq!(cluster.status(first.0), JobStatus::Queued);
        cluster.apply(inner(last.0, last.1));
        let name = if last.0 == "b2" { "event:b" } else { "vendor" };
        assert_eq!(deadlock_of(&cluster, last.0).as_deref(), Some(name));
        cluster.finish_ok(last.1);
        assert_eq!(cluster.starts[2..], [first.0]);
    }
}

#[test]
fn lowering_the_max_of_an_event_reveals_a_deadlock() {
    let mut cluster = vendor(1);
    let event = |max| put_event("b", Vec::new(), Some(max));
    cluster.apply_all(vec![event(2), outer("a1"), outer("b1"), outer("b-other")]);
    cluster.apply_all(vec![inner("a2", "b1"), inner("b2", "a1")]);
    assert_eq!(cluster.status("b2"), JobStatus::Queued);
    cluster.apply(event(1));
    assert_eq!(deadlock_of(&cluster, "b2").as_deref(), Some("event:b"));
}

#[test]
fn waiting_permits_of_format_6_keep_their_order_through_the_upgrade() {
    let mut quota = Quota::new("vendor");
    quota.max = Some(1);
    let mut cluster = Cluster::new(Formats::of(6));
    cluster.apply_all(vec![
        put(&quota),
        put_event("a", in_vendor(), None),
        outer("a1"),
        outer("a2"),
    ]);
    cluster.apply_all(Vec::from(["a11", "a12", "a13"].map(|id| inner(id, "a1"))));
    cluster.upgrade(LATEST);
    cluster.restart();
    for id in ["a11", "a12", "a13", "a1"] {
        cluster.finish_ok(id);
    }
    assert_eq!(cluster.starts, ["a1", "a11", "a12", "a13", "a2"]);
}
