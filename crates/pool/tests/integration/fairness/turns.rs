//! Tenants of a quota get equal shares of it, whatever their jobs cost (S95).

use super::driver::{Driver, Pace};
use super::work::{Kind, MS, SECOND, STYLES, Window, Work};
use fermata_pool::format::FORMAT_LATEST;
use fermata_pool::limits::Style;
use fermata_pool::outcome::Reason;
use std::ops::Range;

const BACKLOG: Pace = Pace::Backlog(3);

fn window(style: Style) -> Window {
    Window::new(10_000, 1, style)
}

fn job(tenant: &str, tokens: u64) -> Work {
    Work::in_quota(tokens).tenant(tenant)
}

/// The tokens that a tenant really used in a period.
fn tokens_of(driver: &Driver, tenant: &str, period: Range<i64>) -> u64 {
    let started = driver.started(period);
    let own = started.filter(|it| it.tenant.as_deref() == Some(tenant));
    own.map(|it| it.actual.unwrap_or(it.tokens)).sum()
}

/// Runs for some seconds, in which tenant `a` must get 40 to 60% of the tokens.
#[track_caller]
fn assert_equal_shares(driver: &mut Driver, seconds: i64, case: &dyn std::fmt::Debug) {
    let period = driver.now..driver.now + seconds * SECOND;
    driver.run_until(period.end);
    let started = driver.started(period.clone());
    let all: u64 = started.map(|it| it.actual.unwrap_or(it.tokens)).sum();
    let percent = tokens_of(driver, "a", period) * 100 / all;
    assert!((40..=60).contains(&percent), "{case:?}: {percent}%");
}

#[test]
fn large_and_small_costs_get_equal_shares() {
    let large = job("b", 5_000);
    let rivals = [
        large.clone(),
        large.clone().kind(Kind::WaitingTake),
        Work {
            tenant: None,
            ..large
        },
    ];
    for (style, count) in STYLES
        .into_iter()
        .flat_map(|it| [(it, 10_000), (it, 35_000)])
    {
        for rival in &rivals {
            let mut driver = Driver::with_quota(Window::new(count, 1, style).quota());
            driver.repeat(Pace::Backlog(10), rival.clone());
            driver.repeat(Pace::Backlog(400), job("a", 100));
            driver.run_until(SECOND);
            assert_equal_shares(&mut driver, 5, &(style, count, rival));
        }
    }
}

#[test]
fn tenants_with_few_requests_in_flight_get_equal_shares() {
    for style in STYLES {
        for (small, large) in [(1, 1), (1, 4), (4, 1), (4, 4)] {
            let mut driver = Driver::with_quota(window(style).quota());
            driver.repeat(Pace::InFlight(large), job("b", 5_000));
            driver.repeat(Pace::InFlight(small), job("a", 100));
            assert_equal_shares(&mut driver, 8, &(style, small, large));
        }
    }
}

#[test]
fn scarce_slots_are_shared_by_cost() {
    let mut quota = Window::new(1_000_000_000, 1, Style::Fixed).quota();
    quota.max = Some(1);
    let mut driver = Driver::with_quota(quota);
    driver.repeat(BACKLOG, job("b", 500_000));
    driver.repeat(BACKLOG, job("a", 10_000));
    assert_equal_shares(&mut driver, 1, &"one slot");
}

#[test]
fn idle_tenant_saves_no_credit() {
    for (style, has_run) in STYLES.into_iter().flat_map(|it| [(it, false), (it, true)]) {
        let mut driver = Driver::with_quota(window(style).quota());
        driver.repeat(Pace::Backlog(30), job("b", 500));
        if has_run {
            let client = driver.repeat(BACKLOG, job("a", 100));
            driver.run_until(2 * SECOND);
            driver.stop(client);
        }
        driver.run_until(15 * SECOND + 500 * MS);
        driver.repeat(Pace::Backlog(200), job("a", 100));
        assert_equal_shares(&mut driver, 3, &(style, has_run));
    }
}

#[test]
fn shares_follow_the_settled_costs() {
    for style in STYLES {
        for (estimate, actual) in [(500, 125), (2_000, 1_000), (250, 1_000)] {
            let mut driver = Driver::with_quota(window(style).quota());
            driver.repeat(Pace::Backlog(30), job("b", 500));
            let actual = Some(actual);
            let settled = Work {
                actual,
                ..job("a", estimate)
            };
            driver.repeat(Pace::Backlog(30), settled);
            assert_equal_shares(&mut driver, 25, &(style, estimate, actual));
        }
    }
}

/// Tenant `a` needs mostly requests and `b` mostly tokens, so each can have most of one rate.
#[test]
fn share_is_measured_by_the_most_used_rate() {
    for style in STYLES {
        let mut quota = window(style).quota();
        let requests = Window::new(100, 1, style).of_unit("requests");
        quota.rates.push(requests);
        let mut driver = Driver::with_quota(quota);
        driver.repeat(Pace::Backlog(200), job("a", 2));
        driver.repeat(Pace::Backlog(20), job("b", 1_000));
        let period = 2 * SECOND..12 * SECOND;
        driver.run_until(period.end);
        let of_requests = tokens_of(&driver, "a", period.clone()) / 2 / 10;
        let of_tokens = tokens_of(&driver, "b", period) / 1_000;
        assert!(
            of_requests >= 85 && of_tokens >= 85,
            "{style:?}: {of_requests}% and {of_tokens}%"
        );
    }
}

#[test]
fn share_is_measured_by_a_longer_rate_that_is_scarcer() {
    for style in STYLES {
        let mut quota = Window::new(1_000_000, 1, style).quota();
        quota.rates.extend([
            Window::new(100, 1, style).of_unit("requests"),
            Window::new(10_000, 2, style).of_unit("tokens"),
        ]);
        let mut driver = Driver::with_quota(quota);
        driver.repeat(Pace::Backlog(10), job("b", 2_000));
        driver.repeat(Pace::Backlog(100), job("a", 100));
        driver.run_until(2 * SECOND);
        assert_equal_shares(&mut driver, 12, &style);
    }
}

#[test]
fn stream_of_new_tenants_starves_no_large_job() {
    const WAITING: u64 = 8;
    for style in STYLES {
        let mut driver = Driver::with_quota(window(style).quota());
        let mut number = 0;
        driver.add_client(Pace::Backlog(WAITING), move || {
            number += 1;
            job(&format!("new{number}"), 100)
        });
        driver.run_until(2_500 * MS);
        for _ in 0..3 {
            // Each waiting tenant's successors use as much as the job, which then waits once.
            let bound_us = (WAITING as i64 * 5_000 / 10_000 + 2) * SECOND;
            let large = driver.submit(job("large", 5_000));
            assert!(driver.wait_of(large, bound_us).is_some(), "{style:?}");
        }
    }
}

#[test]
fn limits_without_a_quota_take_turns_by_starts() {
    for format in [2, FORMAT_LATEST] {
        let mut driver = Driver::new(format);
        for (tenant, tokens) in [("a", 100), ("b", 5_000)] {
            let work = Work {
                window: Some(window(Style::TokenBucket)),
                tokens,
                ..Work::in_pool("p", 0)
            };
            driver.repeat(BACKLOG, work.tenant(tenant));
        }
        let period = 2 * SECOND..22 * SECOND;
        driver.run_until(period.end);
        let small = tokens_of(&driver, "a", period.clone()) / 100;
        let large = tokens_of(&driver, "b", period) / 5_000;
        assert!(
            large >= 38 && small.abs_diff(large) <= 1,
            "{small}, {large}"
        );
    }
}

#[test]
fn per_tenant_queue_leaves_room_for_other_tenants() {
    for (per_tenant, expected) in [(None, Some(Reason::QueueFull)), (Some(5), None)] {
        let mut quota = window(Style::Fixed).quota();
        (quota.queue, quota.per_tenant.queue) = (10, per_tenant);
        let mut driver = Driver::with_quota(quota);
        for _ in 0..20 {
            driver.submit(job("b", 10_000));
        }
        assert_eq!(driver.jobs[19].aborted, Some(Reason::QueueFull));
        let first = driver.submit(job("a", 100));
        assert_eq!(driver.jobs[first].aborted, expected);
        let starts = driver.wait_of(first, 2 * SECOND).is_some();
        assert_eq!(starts, expected.is_none());
    }
}
