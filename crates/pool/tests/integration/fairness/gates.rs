//! A job that needs several busy gates starts within the bound of S97 (S93, S94), and no queued job
//! is lost to a backoff (S96).

use super::driver::{Change, Driver, Pace};
use super::work::{Kind, MS, SECOND, STYLES, Window, Work};
use fermata_pool::command::Command;
use fermata_pool::format::FORMAT_LATEST;
use fermata_pool::limits::Style;
use fermata_pool::outcome::Reason;

/// The run times in the pool and on the worker. They never end together, or on a boundary.
const SLOT_RUN_US: i64 = 537_001;
const WORKER_RUN_US: i64 = 311_003;

#[derive(Clone, Copy, Debug)]
enum Gate {
    Slot,
    Worker,
    /// A key with a window of this many seconds.
    Key(u64),
}

#[derive(Clone, Copy, Debug)]
enum Rivals {
    Tenants,
    PlainJobs,
    /// Takes drain the keys, and plain jobs fill the other gates.
    Takes,
}

const RIVALS: [Rivals; 3] = [Rivals::Tenants, Rivals::PlainJobs, Rivals::Takes];

impl Gate {
    fn longest_wait_us(self) -> i64 {
        match self {
            Gate::Slot => SLOT_RUN_US,
            Gate::Worker => WORKER_RUN_US,
            Gate::Key(per_s) => per_s as i64 * SECOND,
        }
    }

    fn add_to(self, mut work: Work, style: Style) -> Work {
        match self {
            Gate::Slot => (work.pool, work.slots) = ("shared".into(), 2),
            Gate::Worker => work.weight = 1,
            Gate::Key(per_s) => {
                return work.key(&format!("k{per_s}"), Window::new(5, per_s, style), 1);
            }
        }
        work
    }
}

/// Keeps each gate busy with a client of its own, then submits a job that needs them all.
fn contend(format: u32, gates: &[Gate], style: Style, rivals: Rivals, priority: i8) -> Driver {
    let mut driver = Driver::new(format);
    driver.add_worker("s", 2);
    let mut job = Work::in_pool("own", 0).tenant("a").priority(priority);
    for (number, gate) in gates.iter().enumerate() {
        job = gate.add_to(job, style);
        let rival = gate.add_to(Work::in_pool(&format!("rival{number}"), 0), style);
        let rival = rival.runs(gate.longest_wait_us());
        match (rivals, gate) {
            (Rivals::Tenants, _) => driver.repeat(Pace::Backlog(3), rival.tenant("b")),
            (Rivals::Takes, Gate::Key(_)) => {
                driver.repeat(Pace::Backlog(1), rival.kind(Kind::KeyTake).runs(23 * MS))
            }
            _ => driver.repeat(Pace::Backlog(3), rival),
        };
        driver.run_until(driver.now + 130 * MS);
    }
    driver.submit(job);
    driver
}

fn assert_starts_in_time(gates: &[Gate]) {
    let bound_us = 3 * gates.iter().map(|it| it.longest_wait_us()).sum::<i64>();
    for (style, rivals) in STYLES.into_iter().flat_map(|it| RIVALS.map(|by| (it, by))) {
        // At an equal priority, the three waiting jobs of each rival may go first.
        for (priority, bound_us) in [(100, bound_us), (0, 2 * bound_us)] {
            let mut driver = contend(FORMAT_LATEST, gates, style, rivals, priority);
            let wait = driver.wait_of(driver.jobs.len() - 1, bound_us);
            let case = format!("{style:?}, {rivals:?}, priority {priority}");
            assert!(wait.is_some_and(|it| it > 0), "{case}: {wait:?}");
        }
    }
}

#[test]
fn job_gets_a_busy_slot_and_key() {
    assert_starts_in_time(&[Gate::Slot, Gate::Key(1)]);
}

#[test]
fn job_gets_two_busy_keys() {
    assert_starts_in_time(&[Gate::Key(7), Gate::Key(11)]);
}

#[test]
fn job_gets_a_busy_worker_and_key() {
    assert_starts_in_time(&[Gate::Worker, Gate::Key(1)]);
}

#[test]
fn job_gets_a_busy_slot_and_worker() {
    assert_starts_in_time(&[Gate::Slot, Gate::Worker]);
}

#[test]
fn job_gets_a_busy_slot_worker_and_two_keys() {
    assert_starts_in_time(&[Gate::Slot, Gate::Worker, Gate::Key(2), Gate::Key(3)]);
}

#[test]
fn format_2_holds_one_gate_at_a_time() {
    let (slot, worker, key) = (Gate::Slot, Gate::Worker, Gate::Key(1));
    for gates in [[slot, key], [worker, key], [slot, worker]] {
        for style in STYLES {
            let mut driver = contend(2, &gates, style, Rivals::Tenants, 100);
            let wait = driver.wait_of(driver.jobs.len() - 1, 15 * SECOND);
            assert_eq!(wait, None, "{gates:?}, {style:?}");
        }
    }
}

#[test]
fn heavy_job_reserves_one_worker_against_light_jobs() {
    for format in [2, FORMAT_LATEST] {
        let mut driver = Driver::new(format);
        for worker in ["s0", "s1"] {
            driver.add_worker(worker, 4);
        }
        // Twelve jobs compete for eight places, which they leave at different times.
        for _ in 0..12 {
            let light = Work::in_pool("light", 0).weight(1).runs(WORKER_RUN_US);
            driver.repeat(Pace::InFlight(1), light);
            driver.run_until(driver.now + 37 * MS);
        }
        let heavy = Work::in_pool("heavy", 0).weight(4).tenant("a");
        let heavy = driver.submit(heavy.priority(100));
        if format == 2 {
            assert_eq!(driver.wait_of(heavy, 15 * SECOND), None);
            continue;
        }
        assert!(driver.wait_of(heavy, 3 * WORKER_RUN_US).is_some());
        let meanwhile = driver.jobs[heavy].launched_at + 1..driver.now;
        assert!(driver.started(meanwhile).count() > 0, "both servers idled");
    }
}

/// Each light job that ends makes the heavy one due, which then finds its key closed again.
#[test]
fn heavy_job_gets_a_busy_worker_and_key() {
    for style in STYLES {
        let mut driver = Driver::new(FORMAT_LATEST);
        driver.add_worker("s", 4);
        let key = Gate::Key(1);
        driver.repeat(
            Pace::Backlog(3),
            key.add_to(Work::in_pool("drain", 0), style),
        );
        for _ in 0..6 {
            let light = Work::in_pool("light", 0).weight(1).runs(WORKER_RUN_US);
            driver.repeat(Pace::InFlight(1), light);
            driver.run_until(driver.now + 37 * MS);
        }
        let heavy = key.add_to(Work::in_pool("heavy", 0), style).weight(4);
        let heavy = driver.submit(heavy.tenant("a").priority(100));
        let bound_us = 3 * (WORKER_RUN_US + SECOND);
        assert!(driver.wait_of(heavy, bound_us).is_some(), "{style:?}");
    }
}

/// The waiting jobs need the whole window, which the running job needs before it frees its slot.
#[test]
fn running_job_can_take_from_the_quota_whose_slot_others_wait_for() {
    const JOBS: usize = 12;
    for style in STYLES {
        let mut quota = Window::new(1_000, 1, style).quota();
        quota.max = Some(1);
        let mut driver = Driver::with_quota(quota);
        let drain = Work::in_quota(300).kind(Kind::WaitingTake).tenant("drain");
        driver.submit(drain.clone());
        driver.repeat(Pace::Backlog(1), drain);
        let mut submissions = (0..JOBS).map(|number| {
            let (tokens, priority) = [(1_000, 100), (0, 0), (10, 0)][number % 3];
            let job = Work::in_quota(tokens).priority(priority);
            job.tenant(&format!("t{number}")).runs(86_400 * SECOND)
        });
        // The running job and its take.
        let (mut running, mut completed) = (None, 0);
        while completed < JOBS {
            match submissions.next() {
                Some(job) => _ = driver.submit(job),
                None => driver.step(),
            }
            assert!(driver.now < 120 * SECOND, "{style:?}: {completed} jobs");
            for (job, change) in driver.changes.clone() {
                completed += usize::from(change == Change::Completed);
                if change == Change::Started && driver.jobs[job].work.kind == Kind::Job {
                    let take = Work::in_quota(600).kind(Kind::WaitingTake);
                    running = Some((job, driver.submit(take)));
                }
            }
            let has_taken = |it: &mut (usize, usize)| driver.jobs[it.1].started_at.is_some();
            if let Some((job, _)) = running.take_if(has_taken) {
                driver.finish_in(1_300 * MS, job);
            }
        }
    }
}

#[test]
fn backoff_aborts_only_new_jobs() {
    for (format, lost) in [(2, 499), (FORMAT_LATEST, 0)] {
        for (style, tenant) in STYLES
            .into_iter()
            .flat_map(|it| [(it, None), (it, Some("a"))])
        {
            let mut driver = Driver::new(format);
            let job = Work {
                mode: None,
                tenant: tenant.map(Into::into),
                ..Work::in_pool("p", 1).key("k", Window::new(100_000, 60, style), 1)
            };
            for _ in 0..500 {
                driver.submit(job.clone());
            }
            let scope = "rate:k".into();
            driver.apply(Command::BackOff { scope, for_s: 1 });
            driver.run_until(500 * MS);
            let new = driver.submit(job);
            driver.run_until(2 * SECOND);
            let case = format!("format {format}, {style:?}, {tenant:?}");
            assert_eq!(
                driver.jobs[new].aborted,
                Some(Reason::RateLimited),
                "{case}"
            );
            assert_eq!(driver.started(1..SECOND).count(), 0, "{case}");
            assert_eq!(driver.started(0..2 * SECOND).count(), 500 - lost, "{case}");
        }
    }
}
