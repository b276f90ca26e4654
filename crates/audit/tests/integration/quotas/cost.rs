//! S62 and S72: no window admits more units than its rate.

use super::builder::{BUCKET, Builder, STYLES, at, between};
use fermata_audit::quota::Invariant::Cost;
use fermata_audit::quota::Style;

#[test]
fn starts_and_takes_share_the_rate() {
    for style in STYLES {
        let used = || Builder::new(style).run("a", 6, 1);
        used().run("b", 4, 1).passes();
        used().run("b", 5, 1).violates(Cost);
        used().take(4, at(2)).passes();
        used().take(5, at(2)).violates(Cost);
        used().take(4, at(2)).run("b", 1, 3).violates(Cost);
    }
}

#[test]
fn units_are_free_again_at_the_exact_instant() {
    for (style, free_ms) in [
        (Style::Fixed, 10_000),
        (Style::Sliding, 11_000),
        (BUCKET, 4_000),
    ] {
        let full = || Builder::new(style).run("a", 10, 1_000);
        full().run("b", 3, free_ms).passes();
        full().run("b", 3, free_ms - 1).violates(Cost);
    }
}

#[test]
fn a_take_may_have_happened_anywhere_in_its_span() {
    for style in STYLES {
        let full = Builder::new(style).run("a", 10, 1_000);
        full.take(10, between(2_000, 11_000)).passes();
        let taken = Builder::new(style).take(10, between(1_000, 10_500));
        taken.run("a", 10, 11_000).passes();
    }
}

#[test]
fn a_refund_returns_the_cost_once() {
    for style in STYLES {
        let refunded = || {
            Builder::new(style)
                .run("a", 4, 1)
                .submit("b", 3)
                .refunded("b", 2)
        };
        refunded().start("b", 3).run("c", 3, 4).passes();
        refunded().start("b", 3).run("c", 6, 4).violates(Cost);
    }
}

#[test]
fn refunded_start_must_fit_the_rate() {
    let used = Builder::new(Style::Fixed).run("a", 8, 1);
    used.submit("b", 3).refunded("b", 2).violates(Cost);
}

#[test]
fn a_refund_after_a_refill_allows_more_than_one_burst() {
    let submitted = || Builder::new(BUCKET).submit("a", 5);
    let burst = |history: Builder| history.run("b", 9, 4_001).start("a", 4_002);
    burst(submitted().refunded("a", 1)).passes();
    burst(submitted().unobserved("a")).passes();
    burst(submitted()).violates(Cost);
}

#[test]
fn the_largest_counts_are_exact() {
    const MAX: u64 = 1_000_000_000_000;
    let mut history = Builder::new(BUCKET).run("a", MAX, 0);
    for quota in history.0.quotas.values_mut() {
        (quota.count, quota.style) = (MAX, Style::TokenBucket { burst: MAX });
    }
    history.clone().run("b", MAX / 2, 5_000).passes();
    history.run("b", MAX / 2 + 1, 5_000).violates(Cost);
}
