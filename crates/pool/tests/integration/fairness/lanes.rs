//! Lanes keep work independent, in order and within its tenant's share (S169–S173).

use super::driver::{Driver, Pace, Random};
use super::properties::for_each_seed;
use super::work::{Kind, MS, SECOND, Window, Work};
use super::workloads::Workload;
use fermata_pool::command::Command;
use fermata_pool::format::FORMAT_LATEST;
use fermata_pool::limits::Style;

/// The numbers of lanes to try. Beyond 17, heads follow their flow's position.
const LANE_COUNTS: [u64; 3] = [2, 12, 150];

/// A key that never blocks.
fn with_key(work: Work, lane: u64) -> Work {
    let window = Window::new(1_000_000, 1, Style::Fixed);
    work.key(&format!("k{lane}"), window, 1)
}

/// Targets that all include the only worker.
fn with_targets(mut work: Work, lane: u64) -> Work {
    work.targets = vec!["s".into(), format!("other{lane}")];
    work
}

#[derive(Clone, Copy, Debug)]
enum Bottleneck {
    InlineSlots,
    InlineWorkers,
    Slots,
    Rate,
    Workers,
}

const BOTTLENECKS: [Bottleneck; 5] = [
    Bottleneck::InlineSlots,
    Bottleneck::InlineWorkers,
    Bottleneck::Slots,
    Bottleneck::Rate,
    Bottleneck::Workers,
];

impl Bottleneck {
    /// A pool that starts about 100 of the returned jobs each second.
    fn pool(self) -> (Driver, Work) {
        let tokens = if matches!(self, Self::Rate) {
            1_000
        } else {
            1_000_000
        };
        let mut quota = Window::new(tokens, 1, Style::TokenBucket).quota();
        quota.max = matches!(self, Self::Slots).then_some(1);
        let mut driver = Driver::with_quota(quota);
        let is_scarce = matches!(self, Self::InlineWorkers | Self::Workers);
        driver.add_worker("s", if is_scarce { 1 } else { 1_000 });
        let work = match self {
            Self::InlineSlots => Work::in_pool("p", 1),
            Self::InlineWorkers => Work::in_pool("p", 0),
            Self::Slots | Self::Rate | Self::Workers => Work::in_quota(10),
        };
        (driver, work.weight(1).runs(10 * MS))
    }
}

#[test]
fn more_lanes_give_a_tenant_no_larger_share() {
    for bottleneck in BOTTLENECKS {
        for (lanes, vary) in LANE_COUNTS
            .into_iter()
            .flat_map(|it| [with_key as fn(Work, u64) -> Work, with_targets].map(|vary| (it, vary)))
        {
            let (mut driver, work) = bottleneck.pool();
            let (many, mut sent) = (work.clone().tenant("many"), 0);
            // Uses up the first burst, which goes to whoever asks first.
            (0..100).for_each(|_| _ = driver.submit(work.clone().tenant("first")));
            driver.add_client(Pace::Backlog(2 * lanes), move || {
                sent += 1;
                vary(many.clone(), sent % lanes)
            });
            driver.repeat(Pace::Backlog(3), work.tenant("one"));
            for _ in 0..8 {
                driver.run_until(driver.now + SECOND / 2);
                driver.restore_replica();
                let [many, one] = ["many", "one"].map(|tenant| {
                    let started = driver.started(0..driver.now + 1);
                    started
                        .filter(|it| it.tenant.as_deref() == Some(tenant))
                        .count()
                });
                assert!(
                    many.abs_diff(one) <= 2,
                    "{bottleneck:?}, {lanes} lanes: {many} and {one}"
                );
            }
            assert!(driver.started(0..driver.now).count() > 350);
        }
    }
}

#[test]
fn lanes_of_one_tenant_start_by_age_whatever_they_cost() {
    for_each_seed("lanes::lanes_of_one_tenant_start_by_age", 30, |random| {
        let (bottleneck, lanes) = (random.pick(&BOTTLENECKS), random.pick(&LANE_COUNTS));
        let vary = random.pick(&[with_key as fn(Work, u64) -> Work, with_targets]);
        let (mut driver, work) = bottleneck.pool();
        let has_rival = random.one_in(2);
        let jobs = Vec::from_iter((0..300).map(|_| {
            let mut job = vary(work.clone(), random.between(1, lanes));
            // A job without a free worker cannot compete, so cheaper ones may rank before it.
            if matches!(bottleneck, Bottleneck::Slots | Bottleneck::Rate) {
                job.tokens = random.pick(&[1, 10, 10, 100]);
            }
            driver.submit(job)
        }));
        if has_rival {
            driver.repeat(Pace::Backlog(2), work.tenant("rival"));
        }
        driver.run_until(SECOND);
        driver.restore_replica();
        driver.run_until(30 * SECOND);
        let starts = Vec::from_iter(jobs.iter().map(|job| driver.jobs[*job].started_at));
        let overtaken = starts
            .windows(2)
            .position(|it| it[0] > it[1] || it[0].is_none());
        assert_eq!(
            overtaken, None,
            "{bottleneck:?}, {lanes} lanes, rival: {has_rival}"
        );
    });
}

/// The tenant's other lanes keep moving it back, while a rival always waits for the same key.
#[test]
fn tenant_does_not_starve_its_own_lane() {
    let scarce = Window::new(1, 1, Style::TokenBucket);
    for bottleneck in BOTTLENECKS {
        for lanes in LANE_COUNTS {
            let (mut driver, work) = bottleneck.pool();
            let (own, mut sent) = (work.clone().tenant("a"), 0);
            driver.repeat(
                Pace::Backlog(2),
                work.tenant("rival").key("scarce", scarce, 1),
            );
            driver.add_client(Pace::Backlog(2 * lanes), {
                let own = own.clone();
                move || {
                    sent += 1;
                    with_key(own.clone(), sent % lanes)
                }
            });
            driver.run_until(SECOND / 10);
            let job = driver.submit(own.key("scarce", scarce, 1));
            let wait = driver.wait_of(job, 400 * SECOND);
            assert!(wait.is_some(), "{bottleneck:?}, {lanes} lanes");
        }
    }
}

/// A job like `work` that can never start: its key is spent, or no worker could run it.
fn stuck_job(random: &mut Random, mut work: Work) -> Work {
    work.kind = Kind::Job;
    // Under a `job` limit, a job without a worker holds up the others by design.
    match random.between(0, 2) * u64::from(work.is_governed()) {
        0 => work = work.key("spent", spent_window(), 1),
        1 => (work.weight, work.targets) = (1, vec![format!("offline{}", random.between(0, 30))]),
        _ => work.weight = 100,
    }
    work
}

fn spent_window() -> Window {
    Window::new(1, 604_800, Style::Fixed)
}

/// A waiting job keeps its tenant's account open and bounds the places of other heads (S95), which can swap two
/// tenants or related quotas. So there is one quota, and the stuck jobs have a tenant of their own or the only one.
#[test]
fn jobs_that_cannot_start_change_no_other_start() {
    for_each_seed("lanes::jobs_that_cannot_start", 40, |random| {
        let mut workload = Workload::with_lanes(random, &[0, 0, 1]);
        workload.merge_quotas();
        let is_shared = random.one_in(2);
        let clients = workload.clients.iter_mut();
        for client in clients.filter(|it| it.work.kind != Kind::KeyTake) {
            client.changes_tenant &= !is_shared;
            if is_shared || client.work.tenant.is_none() {
                client.work.tenant = Some("c".into());
            }
        }
        let seed = random.between(0, u64::MAX - 1);
        let [without, with] = [false, true].map(|adds_stuck_jobs| {
            let (mut driver, mut random) = (workload.driver(), Random(seed));
            driver.submit(Work::in_pool("other", 0).key("spent", spent_window(), 1));
            // A quota's virtual clock runs only while something waits, so both runs have such a job.
            for priority in [0, 1] {
                driver.submit(
                    Work::in_quota(1)
                        .tenant("first")
                        .priority(priority)
                        .weight(100),
                );
            }
            let mut stuck = Vec::new();
            for _ in 0..20 {
                let client = random.pick(&workload.clients);
                let job = stuck_job(&mut random, client.work).tenant(if is_shared {
                    "c"
                } else {
                    "stuck"
                });
                stuck.extend(adds_stuck_jobs.then(|| driver.submit(job)));
                driver.run_until(driver.now + 400 * MS);
            }
            assert!(
                stuck
                    .iter()
                    .all(|job| driver.jobs[*job].started_at.is_none())
            );
            let others = driver.jobs.into_iter().enumerate();
            let others = others.filter(|(job, _)| !stuck.contains(job));
            Vec::from_iter(others.map(|(_, it)| (it.launched_at, it.started_at, it.worker)))
        });
        let differs = without
            .iter()
            .zip(&with)
            .position(|(one, other)| one != other);
        let differs = differs.map(|job| (job, &without[job], &with[job]));
        assert_eq!(differs, None, "{workload:?}");
        assert_eq!(without.len(), with.len());
    });
}

#[test]
fn upgrade_moves_jobs_into_lanes_in_bounded_steps_and_in_order() {
    let mut driver = Driver::new(5);
    let mut quota = Window::new(1_000_000, 1, Style::Fixed).quota();
    quota.max = Some(1);
    driver.apply(Command::put_quota(quota, None, Vec::new(), Vec::new()));
    driver.submit(Work::in_pool("other", 0).key("spent", spent_window(), 1));
    let kinds = [
        Work::in_pool("p", 1),
        Work::in_quota(1),
        Work::in_quota(1).tenant("a"),
    ];
    for work in &kinds {
        driver.submit(work.clone().key("spent", spent_window(), 1).priority(1));
    }
    let mut random = Random(1);
    let mut submit = |driver: &mut Driver| {
        let (kind, lane) = (random.between(0, 2) as usize, random.between(0, 2));
        (
            driver.submit(with_key(kinds[kind].clone(), lane)),
            (kind, lane),
        )
    };
    let mut jobs = Vec::from_iter((0..7_000).map(|_| submit(&mut driver)));
    assert_eq!(
        driver.started(0..1).count(),
        1,
        "format 5 waits for the spent key"
    );

    driver.apply(Command::RaiseFormat { to: FORMAT_LATEST });
    let mut entries = 1;
    while driver.state.next_deadline() <= Some(driver.instant()) {
        driver.restore_replica();
        jobs.push(submit(&mut driver));
        entries += 1;
    }
    assert_eq!(entries, 4, "2,000 jobs move in each entry");
    driver.run_until(10 * SECOND);
    driver.restore_replica();
    jobs.sort_by_key(|(job, lane)| (*lane, *job));
    for lane in jobs.chunk_by(|one, other| one.1 == other.1) {
        let starts = Vec::from_iter(lane.iter().map(|(job, _)| driver.jobs[*job].started_at));
        assert!(starts[0].is_some() && starts.is_sorted(), "{:?}", lane[0].1);
    }
}
