//! Cheap work uses the quota that an expensive job cannot, without delaying it (S92).

use super::driver::{Driver, Pace};
use super::work::{Kind, SECOND, STYLES, Window, Work};
use fermata_pool::format::FORMAT_LATEST;
use fermata_pool::limits::Style;

const HOUR: i64 = 3_600 * SECOND;

/// Where the tokens are counted.
#[derive(Clone, Copy, Debug)]
enum Layout {
    Quota { max: Option<u64> },
    PoolWindow { slots: u64 },
    Key,
}

const LAYOUTS: [Layout; 5] = [
    Layout::Quota { max: None },
    Layout::Quota { max: Some(1) },
    Layout::PoolWindow { slots: 0 },
    Layout::PoolWindow { slots: 1 },
    Layout::Key,
];

impl Layout {
    fn driver(self, window: Window) -> Driver {
        let Layout::Quota { max } = self else {
            return Driver::new(FORMAT_LATEST);
        };
        let mut quota = window.quota();
        quota.max = max;
        Driver::with_quota(quota)
    }

    fn job(self, window: Window, tenant: &str, tokens: u64) -> Work {
        let work = match self {
            Layout::Quota { .. } => Work::in_quota(tokens),
            Layout::PoolWindow { slots } => Work {
                window: Some(window),
                tokens,
                ..Work::in_pool("p", slots)
            },
            Layout::Key => Work::in_pool(tenant, 0).key("k", window, tokens),
        };
        work.tenant(tenant)
    }

    fn take(self, window: Window, tokens: u64) -> Option<Work> {
        let kind = match self {
            Layout::Quota { .. } => Kind::Take,
            Layout::PoolWindow { .. } => return None,
            Layout::Key => Kind::KeyTake,
        };
        Some(self.job(window, "taker", tokens).kind(kind))
    }
}

fn daily(style: Style) -> Window {
    Window::new(1_000_000, 86_400, style)
}

/// Uses 550,000 of the day's tokens at 06:00, and returns a job of 500,000 that then waits.
fn block_large_job(driver: &mut Driver, layout: Layout, style: Style, priority: i8) -> usize {
    driver.run_until(6 * HOUR);
    driver.submit(layout.job(daily(style), "large", 550_000));
    driver.run_until(6 * HOUR + SECOND);
    let large = layout.job(daily(style), "large", 500_000);
    driver.submit(large.priority(priority))
}

fn wait_without_rivals(layout: Layout, style: Style) -> i64 {
    let mut driver = layout.driver(daily(style));
    let large = block_large_job(&mut driver, layout, style, 0);
    driver.wait_of(large, 25 * HOUR).expect("a start")
}

#[test]
fn cheap_job_and_take_pass_a_job_that_waits_for_the_next_day() {
    for layout in LAYOUTS {
        for (style, priority) in [Style::Fixed, Style::Sliding]
            .into_iter()
            .flat_map(|it| [(it, 0), (it, 100)])
        {
            let case = format!("{layout:?}, {style:?}, priority {priority}");
            let mut driver = layout.driver(daily(style));
            let large = block_large_job(&mut driver, layout, style, priority);
            let job = layout.job(daily(style), "small", 10);
            for work in [job].into_iter().chain(layout.take(daily(style), 10)) {
                let cheap = driver.submit(work);
                assert_eq!(driver.jobs[cheap].started_at, Some(driver.now), "{case}");
            }
            let expected = wait_without_rivals(layout, style);
            assert!(expected > 17 * HOUR, "{case}");
            assert_eq!(driver.wait_of(large, expected), Some(expected), "{case}");
        }
    }
}

/// A token bucket has nothing to spare, because each token that is taken must be refilled.
#[test]
fn endless_cheap_work_does_not_delay_the_holder() {
    for (layout, style) in LAYOUTS
        .into_iter()
        .flat_map(|it| STYLES.map(|style| (it, style)))
    {
        let mut driver = layout.driver(daily(style));
        let large = block_large_job(&mut driver, layout, style, 1);
        driver.repeat(Pace::Backlog(2), layout.job(daily(style), "small", 9_000));
        if let Some(take) = layout.take(daily(style), 7_000) {
            driver.repeat(Pace::InFlight(1), take.runs(HOUR / 7));
        }
        let (case, expected) = ((layout, style), wait_without_rivals(layout, style));
        assert_eq!(driver.wait_of(large, expected), Some(expected), "{case:?}");
        let passed = driver.started(6 * HOUR + SECOND..driver.now).count();
        let least = if style == Style::TokenBucket { 0 } else { 49 };
        assert!(passed >= least, "{case:?}: {passed}");
    }
}

#[test]
fn format_2_lets_nothing_pass_the_holder() {
    let mut driver = Driver::new(2);
    let (layout, window) = (Layout::Key, daily(Style::Fixed));
    block_large_job(&mut driver, layout, window.style, 0);
    let take = driver.submit(layout.take(window, 10).expect("a key"));
    assert!(driver.jobs[take].aborted.is_some());
    let cheap = driver.submit(layout.job(window, "small", 10));
    assert_eq!(driver.wait_of(cheap, 18 * HOUR), Some(18 * HOUR - SECOND));
}

/// The percentages of 10,000 tokens a second that backlogs of cost 5,100 and cost 100 use.
fn percent_used(mut driver: Driver, layout: Layout, window: Window) -> [u64; 2] {
    const SECONDS: u64 = 8;
    let tenants = [("large", 5_100), ("small", 100)];
    for (tenant, tokens) in tenants {
        driver.repeat(Pace::Backlog(60), layout.job(window, tenant, tokens));
    }
    let period = 2 * SECOND..(2 + SECONDS as i64) * SECOND;
    driver.run_until(period.end);
    tenants.map(|(tenant, tokens)| {
        let started = driver.started(period.clone());
        let starts = started.filter(|it| it.tenant.as_deref() == Some(tenant));
        starts.count() as u64 * tokens * 100 / (SECONDS * window.count)
    })
}

#[test]
fn large_and_small_backlogs_fill_the_window() {
    for (layout, style) in LAYOUTS
        .into_iter()
        .flat_map(|it| STYLES.map(|style| (it, style)))
    {
        let window = Window::new(10_000, 1, style);
        let [large, small] = percent_used(layout.driver(window), layout, window);
        let case = format!("{layout:?}, {style:?}: {large}% and {small}%");
        assert!(large + small >= 90 && large >= 40, "{case}");
    }
}

#[test]
fn format_2_leaves_half_of_the_window_unused() {
    for style in [Style::Fixed, Style::Sliding] {
        let window = Window::new(10_000, 1, style);
        let used = percent_used(Driver::new(2), Layout::Key, window);
        assert_eq!(used, [51, 1], "{style:?}");
    }
}
