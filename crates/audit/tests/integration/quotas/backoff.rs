//! S66 and S67: backoffs and throttled attempts.

use super::builder::{Builder, POOL, WINDOW, at, between, unknown};
use fermata_audit::quota::Disposition::{Complete, Requeued, Retried};
use fermata_audit::quota::Invariant::{Backoff, Throttle};
use fermata_audit::quota::Style;

fn empty() -> Builder {
    Builder::new(Style::Fixed)
}

#[test]
fn a_backoff_blocks_while_it_is_certainly_in_effect() {
    for window in [WINDOW, POOL] {
        let blocked = || empty().back_off(window, 2, between(100, 200));
        blocked().run("a", 1, 200).run("b", 1, 2_100).passes();
        blocked().run("a", 1, 201).violates(Backoff);
        blocked().run("a", 1, 2_099).violates(Backoff);
    }
    empty()
        .back_off("rate:other", 2, at(1))
        .run("a", 1, 2)
        .passes();
}

#[test]
fn a_backoff_blocks_takes_and_starts_that_are_later_refunded() {
    let blocked = || empty().back_off(WINDOW, 2, at(100));
    blocked().take(1, between(101, 2_099)).violates(Backoff);
    blocked().take(1, between(100, 500)).passes();
    blocked().take(1, between(500, 2_100)).passes();
    blocked()
        .submit("a", 1)
        .refunded("a", 500)
        .violates(Backoff);
}

#[test]
fn only_a_clear_shortens_a_backoff() {
    let blocked = || empty().back_off(WINDOW, 5, at(100)).run("a", 1, 3_000);
    blocked().back_off(WINDOW, 1, at(200)).violates(Backoff);
    blocked().clear(at(3_000)).passes();
    blocked().clear(unknown(50)).passes();
    blocked().clear(at(50)).violates(Backoff);
    blocked().clear(at(3_001)).violates(Backoff);
}

#[test]
fn a_throttle_blocks_the_windows_of_its_job() {
    let throttled = |when| empty().run("a", 1, 1).throttle("a", when, Requeued);
    throttled(at(100))
        .run("b", 1, 100)
        .start("a", 2_100)
        .passes();
    throttled(at(100)).run("b", 1, 101).violates(Backoff);
    throttled(at(100)).start("a", 100).violates(Backoff);
    throttled(unknown(100)).run("b", 1, 101).passes();
}

#[test]
fn a_throttle_that_names_a_window_spares_the_others() {
    let naming = |window: &str| {
        let mut history = empty().run("a", 1, 1).throttle("a", at(100), Requeued);
        for completion in history.0.completions.values_mut() {
            completion.throttle.as_mut().unwrap().window = Some(window.to_owned());
        }
        let history = history.edit("a", |job| job.costs.extend([("rate:own".to_owned(), 1)]));
        history.run("b", 1, 101)
    };
    naming("rate:own").passes();
    naming("rate:unused").violates(Backoff);
}

#[test]
fn a_throttle_uses_no_retry() {
    let running = || empty().run("a", 1, 1).edit("a", |job| job.retries = 1);
    running().throttle("a", at(2), Retried).violates(Throttle);
    running().throttle("a", at(2), Complete).violates(Throttle);

    let fail = |history: Builder, disposition| {
        let history = history.start("a", 3_000);
        history.complete("a", at(3_001), disposition, |it| it.code = 1)
    };
    let throttled = || running().throttle("a", at(2), Requeued);
    fail(throttled(), Retried).passes();
    fail(throttled(), Complete).violates(Throttle);
    // The unobserved attempt may have been lost with its worker and retried.
    fail(throttled().unobserved("a"), Complete).passes();
}

#[test]
fn a_job_is_requeued_at_most_ten_times() {
    let mut history = empty().run("a", 1, 0);
    for ms in (0..10).map(|round| round * 2_000) {
        history = history
            .throttle("a", at(ms), Requeued)
            .start("a", ms + 2_000);
    }
    history.clone().throttle("a", at(20_000), Complete).passes();
    history
        .throttle("a", at(20_000), Requeued)
        .violates(Throttle);
}
