//! S69 and S70: order within a tenant, and turns between tenants.

use super::builder::{Builder, at, unknown};
use fermata_audit::quota::Disposition::Requeued;
use fermata_audit::quota::Invariant::{TenantOrder, Turns};
use fermata_audit::quota::{Style, check};

fn submit(jobs: &[&str]) -> Builder {
    let empty = Builder::new(Style::Fixed);
    jobs.iter().fold(empty, |history, id| history.submit(id, 1))
}

fn start(history: Builder, jobs: &[&str]) -> Builder {
    let starts = jobs.iter().zip(3_000..);
    starts.fold(history, |history, (id, ms)| history.start(id, ms))
}

#[test]
fn a_tenant_keeps_its_order() {
    let two = || submit(&["a1", "a2"]);
    start(two(), &["a1", "a2"]).passes();
    start(two(), &["a2", "a1"]).violates(TenantOrder);
    two().start("a2", 0).start("a1", 0).violates(TenantOrder);
    start(submit(&["a1", "b1"]), &["b1", "a1"]).passes();

    let urgent = || two().edit("a2", |job| job.priority = 1);
    start(urgent(), &["a2", "a1"]).passes();
    start(urgent(), &["a1", "a2"]).violates(TenantOrder);
}

#[test]
fn possibly_unqueued_job_may_be_overtaken() {
    let two = || submit(&["a1", "a2"]);
    start(two().refunded("a1", 1), &["a2", "a1"]).passes();
    start(two().unobserved("a1"), &["a2", "a1"]).passes();
}

#[test]
fn a_throttled_job_returns_to_its_place() {
    let running = || submit(&["a1", "a2"]).start("a1", 1);
    let throttled = |when| running().throttle("a1", when, Requeued);
    start(throttled(at(2)), &["a1", "a2"]).passes();
    start(throttled(at(2)), &["a2", "a1"]).violates(TenantOrder);
    start(throttled(unknown(2)), &["a2", "a1"]).passes();
}

#[test]
fn throttled_retry_may_be_overtaken_while_it_waits_for_another_worker() {
    let with_retry = || submit(&["a1", "a2"]).edit("a1", |job| job.retries = 1);
    let overtaken = |history: Builder| {
        let running = history.start("a1", 3_000);
        let throttled = running.throttle("a1", at(3_001), Requeued);
        throttled.start("a2", 6_000).start("a1", 6_001)
    };
    overtaken(with_retry()).violates(TenantOrder);
    let throttled_before = with_retry().start("a1", 0).throttle("a1", at(1), Requeued);
    overtaken(throttled_before).violates(TenantOrder);
    overtaken(submit(&["a1", "a2"]).refunded("a1", 1)).violates(TenantOrder);
    // The first attempt has no completion, as after a lost worker.
    overtaken(with_retry().start("a1", 1)).passes();
}

#[test]
fn waiting_tenants_take_turns() {
    let four = || submit(&["a1", "a2", "b1", "b2"]);
    let fair = start(four(), &["a1", "b1", "a2", "b2"]);
    assert_eq!(check(&fair.0).counts.turns, 1);
    fair.passes();
    start(four(), &["a1", "a2", "b1", "b2"]).violates(Turns);
}

#[test]
fn skipping_a_tenant_needs_a_reason() {
    let passed = || start(submit(&["a1", "a2", "b1"]), &["a1", "a2", "b1"]);
    passed().violates(Turns);
    passed().edit("b1", |job| job.priority = -1).passes();
    let own_rate = [("rate:b".to_owned(), 1)];
    passed()
        .edit("b1", |job| job.costs.extend(own_rate))
        .passes();
    for late in ["a2", "b1"] {
        let history = passed().edit(late, |job| {
            job.submitted.as_mut().unwrap().at_us = 3_000_000;
        });
        history.passes();
    }
}

#[test]
fn only_a_cheaper_job_backfills() {
    let passed = |head_cost, next_cost| {
        let jobs = submit(&["a1", "a2"]).submit("b1", head_cost);
        start(jobs.submit("b2", next_cost), &["a1", "a2", "b1", "b2"])
    };
    passed(2, 1).passes();
    passed(1, 2).violates(Turns);
}

#[test]
fn any_start_may_use_a_turn() {
    let first = || submit(&["a1", "a2", "b1", "b2"]).start("a1", 1);
    start(first().refunded("b1", 2), &["a2", "b1", "b2"]).passes();
    start(first().unobserved("b1"), &["a2", "b1", "b2"]).passes();
    let elsewhere = first().edit("b1", |job| job.pool = "cap:other".to_owned());
    start(elsewhere, &["b1", "a2", "b2"]).passes();
}
