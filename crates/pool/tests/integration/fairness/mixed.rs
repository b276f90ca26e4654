//! The workload of `scripts/bench/pool fairness`, which `docs/development/benchmarks.md` describes.

use super::driver::{Driver, Pace, Random};
use super::work::{SECOND, Window, Work};
use fermata_pool::limits::Style;
use std::fmt;

/// The highest cost of each tenant. A job costs between half of that and all of it.
const COSTS: [u64; 20] = [
    20, 30, 40, 60, 90, 120, 180, 250, 370, 530, 760, 1_100, 1_600, 2_300, 3_200, 4_700, 6_700,
    9_700, 14_000, 20_000,
];
const TOKENS_PER_MINUTE: u64 = 600_000;
const RESERVE_PERCENT: u64 = 20;
const MINUTE: i64 = 60 * SECOND;

const BATCH: i8 = -10;
const INTERACTIVE: i8 = 10;

const USED_MIN: f64 = 0.95;
const JAIN_MIN: f64 = 0.95;

pub(crate) struct Figures {
    /// The part of all tokens that was used.
    used: f64,
    /// The same for the tokens that the reserve leaves. No minute counts for more than all of them.
    used_of_unreserved: f64,
    /// Jain's fairness index of the tenants' batch tokens.
    jain: f64,
    interactive_p99_us: i64,
    /// Interactive jobs that waited although the window had room and no other one waited.
    waits_with_room: usize,
}

impl Figures {
    pub(crate) fn meet_targets(&self) -> bool {
        self.used_of_unreserved >= USED_MIN && self.jain >= JAIN_MIN && self.waits_with_room == 0
    }
}

impl fmt::Display for Figures {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "used {:.1}% of the quota and {:.1}% of what the reserve leaves, Jain's index {:.4}, \
             interactive p99 wait {} ms, {} waits while the reserve had room",
            100.0 * self.used,
            100.0 * self.used_of_unreserved,
            self.jain,
            self.interactive_p99_us / 1_000,
            self.waits_with_room
        )
    }
}

fn job(random: &mut Random, tenant: usize, priority: i8) -> Work {
    let work = Work::in_quota(random.between(COSTS[tenant] / 2, COSTS[tenant]));
    let work = work.tenant(&tenant.to_string()).priority(priority);
    work.runs(random.between(200_000, 5_000_000) as i64)
}

/// Replays the workload. The first minute, in which the backlogs form, is not measured.
pub(crate) fn replay(style: Style, minutes: i64) -> Figures {
    let mut quota = Window::new(TOKENS_PER_MINUTE, 60, style).quota();
    quota.reserve_percent = RESERVE_PERCENT;
    let mut driver = Driver::with_quota(quota);
    for tenant in (0..COSTS.len()).rev() {
        let mut random = Random(tenant as u64);
        // A backlog lasts for longer than a tenant's share of one window.
        let waiting = TOKENS_PER_MINUTE / 15 / COSTS[tenant] + 2;
        driver.add_client(Pace::Backlog(waiting), move || {
            job(&mut random, tenant, BATCH)
        });
    }
    let (mut random, end) = (Random(100), (minutes + 1) * MINUTE);
    let (mut interactive, mut waits_with_room) = (Vec::<usize>::new(), 0);
    while driver.now < end {
        driver.run_until(driver.now + random.between(0, 2 * SECOND as u64) as i64);
        // Cheap interactive jobs are the more frequent ones.
        let tenant = random.between(0, 19).min(random.between(0, 19));
        let work = job(&mut random, tenant as usize, INTERACTIVE);
        let usage = driver.state.window_usage("cap:q", driver.instant());
        let has_room = usage.is_none_or(|it| it.remaining >= work.tokens);
        let has_started = |job: &usize| driver.jobs[*job].started_at.is_some();
        let is_first = interactive.iter().all(has_started);
        let job = driver.submit(work);
        let waits = driver.jobs[job].started_at.is_none();
        waits_with_room += usize::from(waits && has_room && is_first);
        interactive.push(job);
    }
    let wait = |job: &usize| {
        let record = &driver.jobs[*job];
        record.started_at.unwrap_or(driver.now) - record.launched_at
    };
    let mut waits = Vec::from_iter(interactive.iter().map(wait));
    waits.sort_unstable();
    let unreserved = TOKENS_PER_MINUTE * (100 - RESERVE_PERCENT) / 100;
    let by_minute = Vec::from_iter((1..=minutes).map(|minute| {
        let started = driver.started(minute * MINUTE..(minute + 1) * MINUTE);
        started.map(|it| it.tokens).sum::<u64>()
    }));
    let part = |tokens: u64, of: u64| tokens as f64 / (of as f64 * minutes as f64);
    let within_unreserved = by_minute.iter().map(|it| unreserved.min(*it));
    Figures {
        used: part(by_minute.iter().sum(), TOKENS_PER_MINUTE),
        used_of_unreserved: part(within_unreserved.sum(), unreserved),
        jain: jain(driver.started(MINUTE..end)),
        interactive_p99_us: waits[(waits.len() * 99).div_ceil(100) - 1],
        waits_with_room,
    }
}

fn jain<'a>(started: impl Iterator<Item = &'a Work>) -> f64 {
    let mut tokens = [0.0; COSTS.len()];
    for work in started.filter(|it| it.priority == BATCH) {
        let tenant = work.tenant.as_ref().and_then(|it| it.parse::<usize>().ok());
        tokens[tenant.expect("a numbered tenant")] += work.tokens as f64;
    }
    let squares: f64 = tokens.iter().map(|it| it * it).sum();
    tokens.iter().sum::<f64>().powi(2) / (tokens.len() as f64 * squares)
}
