//! S65: surpluses and overruns.

use super::builder::{BUCKET, Builder, STYLES, at, between, unknown};
use fermata_audit::quota::Invariant::{Cost, Settlement};
use fermata_audit::quota::Style;

#[test]
fn a_surplus_returns_once_and_only_after_its_report() {
    for style in STYLES {
        let settled = |when| Builder::new(style).run("a", 10, 1).settle("a", 7, when);
        settled(at(5)).run("b", 3, 5).passes();
        settled(unknown(5)).run("b", 3, 6).passes();
        settled(at(5)).run("b", 3, 4).violates(Settlement);
        settled(at(5)).run("b", 6, 6).violates(Cost);
    }
}

#[test]
fn a_surplus_does_not_return_to_a_later_window() {
    for style in [Style::Fixed, Style::Sliding] {
        let next = Builder::new(style).run("a", 10, 1).run("b", 10, 10_001);
        let settled = next.settle("a", 0, at(10_002));
        settled.run("c", 1, 10_003).violates(Cost);
    }
}

#[test]
fn an_overrun_delays_later_starts_and_takes() {
    for (style, free_ms) in [
        (Style::Fixed, 10_000),
        (Style::Sliding, 11_000),
        (BUCKET, 6_000),
    ] {
        let overrun = || {
            Builder::new(style)
                .run("a", 2, 0)
                .settle("a", 15, at(1_000))
        };
        overrun().run("b", 1, free_ms).passes();
        overrun().run("b", 1, free_ms - 1).violates(Settlement);
        overrun().take(1, at(free_ms - 1)).violates(Settlement);
    }
}

#[test]
fn an_overrun_counts_only_once_it_is_certain() {
    for style in STYLES {
        for when in [unknown(2), between(2, 5), at(5)] {
            let overrun = Builder::new(style).run("a", 2, 1).settle("a", 15, when);
            overrun.run("b", 8, 5).passes();
        }
    }
}

#[test]
fn a_late_overrun_is_charged_to_the_current_window() {
    let overrun = |when| {
        Builder::new(Style::Fixed)
            .run("a", 2, 1)
            .settle("a", 9, when)
    };
    overrun(at(10_001)).run("b", 4, 10_002).violates(Settlement);
    overrun(between(9_999, 10_001)).run("b", 4, 10_002).passes();
}
