//! The guarantees of S97 under random workloads.
//!
//! `FERMATA_MODEL_SEED` sets the seed of the first workload, and `FERMATA_MODEL_CASES` their number.
//! A second pool is restored from frequent snapshots and must stay identical.

use super::driver::{Driver, Random};
use super::ledger::{Ledger, Needs};
use super::work::{Key, Kind, SECOND, Work};
use super::workloads::{PER_S_MAX, RUN_US_MAX, TOKENS, TOKENS_MIN, Workload};
use fermata_pool::command::{Command, Holder};
use fermata_pool::format::FORMAT_LATEST;

const STEPS_PER_SNAPSHOT: u64 = 61;
/// Enough for 200 waiting jobs that each take a whole window.
const STARVED_AFTER_US: i64 = 200 * PER_S_MAX as i64 * SECOND;

/// Runs a check on each seed.
pub(super) fn for_each_seed(test: &str, count: u64, check: impl Fn(&mut Random)) {
    struct Reproduction<'a>(&'a str, u64);
    impl Drop for Reproduction<'_> {
        fn drop(&mut self) {
            let Reproduction(test, seed) = self;
            if std::thread::panicking() {
                eprintln!(
                    "Reproduce with:\nFERMATA_MODEL_SEED={seed} FERMATA_MODEL_CASES=1 \
                     cargo test -p fermata-pool --test integration fairness::{test}"
                );
            }
        }
    }
    let number = |name| std::env::var(name).ok().and_then(|it| it.parse().ok());
    let first: u64 = number("FERMATA_MODEL_SEED").unwrap_or(1);
    for case in 0..number("FERMATA_MODEL_CASES").unwrap_or(count) {
        let seed = first.wrapping_add(case);
        let _on_failure = Reproduction(test, seed);
        check(&mut Random(seed));
    }
}

struct Run {
    driver: Driver,
    ledger: Ledger,
    steps: u64,
}

impl Run {
    fn new(workload: &Workload) -> Run {
        Run {
            driver: workload.driver(),
            ledger: Ledger::new(&workload.quotas, &workload.workers),
            steps: 0,
        }
    }

    fn step(&mut self) {
        self.steps += 1;
        if self.steps.is_multiple_of(STEPS_PER_SNAPSHOT) {
            self.driver.restore_replica();
        }
        self.driver.step();
        self.ledger.record(&self.driver);
    }

    /// Pauses or resumes an ID, or takes a worker away or brings it back.
    fn toggle(&mut self, id: &str, workload: &Workload) {
        let stops = self.ledger.stopped.insert(id.into()) || !self.ledger.stopped.remove(id);
        let worker = workload.workers.iter().find(|(worker, _)| worker == id);
        self.driver.changes.clear();
        match worker {
            None if stops => {
                let (scope, for_s, note) = (id.into(), None, "".into());
                self.driver.apply(Command::Pause { scope, for_s, note });
            }
            None => self.driver.apply(Command::Resume { scope: id.into() }),
            // The driver's jobs are unconfirmed, so a worker that goes offline would requeue them.
            Some(_) if stops && self.ledger.is_idle(id) => {
                let (worker, incarnation) = (id.into(), "1".into());
                let holder = Holder {
                    worker,
                    incarnation,
                };
                self.driver.apply(Command::WorkerOffline(holder));
            }
            Some((_, capacity)) if stops => self.driver.put_worker(id, *capacity, false),
            Some((_, capacity)) => self.driver.add_worker(id, *capacity),
        }
        self.ledger.record(&self.driver);
    }

    /// A step, before which an outage may begin or end.
    fn disturbed_step(&mut self, random: &mut Random, workload: &Workload) {
        let stopped = Vec::from_iter(self.ledger.stopped.iter().cloned());
        // Something must be left to end an outage in which nothing is due.
        let is_stuck = self.driver.next_at() == i64::MAX;
        self.ledger.advance(self.driver.now);
        if !stopped.is_empty() && (is_stuck || random.one_in(25)) {
            self.toggle(&random.pick(&stopped), workload);
        } else if random.one_in(25) {
            self.toggle(&random.pick(&workload.stoppable_ids()), workload);
        } else {
            self.step();
        }
    }
}

#[test]
fn no_waste() {
    check_no_waste("properties::no_waste", Workload::new);
}

/// The law of S169, with parents, tenants, keys, targets, weights and permits together.
#[test]
fn open_lanes_wait_only_for_what_earlier_jobs_hold() {
    check_no_waste("properties::open_lanes", Workload::with_lanes);
}

/// Law 8, with settlements, pauses and lost workers. Every job that waited through them starts afterwards,
/// and so does one that is replaced after every step.
#[test]
fn jobs_that_cannot_start_hold_nothing_and_start_later() {
    for_each_seed(
        "properties::jobs_that_cannot_start_hold_nothing",
        24,
        |random| {
            let priorities = random.pick(&[&[0][..], &[-1, 0], &[-4, -3, -2, -1, 0, 1, 2, 3, 4]]);
            let workload = Workload::with_lanes(random, priorities);
            let mut run = Run::new(&workload);
            for _ in 0..600 {
                run.disturbed_step(random, &workload);
                run.ledger.check_no_waste(&run.driver.jobs);
            }
            for id in run.ledger.stopped.clone() {
                run.toggle(&id, &workload);
            }
            let top = workload.clients.iter().map(|it| it.work.priority).max();
            let mut works = workload.clients.iter().map(|it| &it.work);
            let work =
                works.find(|it| it.kind == Kind::Job && it.weight > 0 && Some(it.priority) == top);
            let replaced = work.map(|work| run.driver.submit_keyed(work.clone()));
            if replaced.is_some() {
                run.ledger.record(&run.driver);
            }
            let mut waiting = run.ledger.waiting.clone();
            waiting.retain(|job| Some(run.driver.jobs[*job].work.priority) == top);
            let deadline = run.driver.now + STARVED_AFTER_US;
            while let Some(job) = waiting.intersection(&run.ledger.waiting).next() {
                let record = &run.driver.jobs[*job];
                assert!(
                    run.driver.now < deadline,
                    "starves: {job} {record:?}\n{workload:?}"
                );
                run.step();
                if let Some(job) = replaced.filter(|job| run.ledger.waiting.contains(job)) {
                    run.driver.replace(job);
                    run.ledger.record(&run.driver);
                }
                run.ledger.forget_denied(&run.driver.jobs);
            }
        },
    );
}

fn check_no_waste(test: &str, workload: fn(&mut Random, &[i8]) -> Workload) {
    for_each_seed(test, 30, |random| {
        // The ledger knows all ranks where the priorities differ.
        let priorities = random.pick(&[&[0][..], &[-1, 0], &[-4, -3, -2, -1, 0, 1, 2, 3, 4]]);
        let mut run = Run::new(&workload(random, priorities));
        while run.driver.now < 20 * SECOND && run.steps < 1_000 {
            // The last instant before the next entry shows a missing deadline.
            let next_at = run.driver.next_at();
            if next_at > run.driver.now {
                run.ledger.forget_denied(&run.driver.jobs);
                run.ledger.advance(next_at - 1);
                run.ledger.check_no_waste(&run.driver.jobs);
            }
            run.step();
            run.ledger.check_no_waste(&run.driver.jobs);
        }
    });
}

/// The longest wait of a head that ranks first: three waits for each of its gates.
fn bound_when_first(work: &Work, workload: &Workload) -> i64 {
    let Needs { rates, slots, .. } = Needs::of(work, &workload.quotas);
    let for_rates: i64 = rates.iter().map(|it| it.window.length_us()).sum();
    let for_jobs = (slots.len() as i64 + i64::from(work.weight > 0)) * RUN_US_MAX;
    3 * (for_rates + for_jobs)
}

/// The longest wait of a new head. Each job of its priority that goes first adds its own bound.
fn bound(work: &Work, workload: &Workload) -> i64 {
    // An account is at most a period behind the clock, and a new tenant's tag at most a period
    // ahead. Each start of another tenant gains at least the least share (S95).
    let least_share_us = TOKENS_MIN as i64 * SECOND / TOKENS.1 as i64;
    let starts_to_pass_tag = 2 * PER_S_MAX as i64 * SECOND / least_share_us + 1;
    let rivals = workload.clients.iter();
    let rivals = rivals.filter(|it| it.work.priority == work.priority);
    let for_rivals = rivals.map(|rival| {
        let turns = match rival.work.kind {
            Kind::KeyTake => 0,
            _ if rival.work.is_governed() => starts_to_pass_tag,
            _ => 1,
        };
        turns * rival.in_flight as i64 * bound_when_first(&rival.work, workload)
    });
    // Each of those starts can also make the head wait for its gates again.
    let own = bound_when_first(work, workload);
    for_rivals.map(|it| it + own).sum::<i64>() + own
}

#[test]
fn no_starvation() {
    for_each_seed("properties::no_starvation", 40, |random| {
        let top = random.pick(&[-2, 0]);
        let workload = Workload::new(random, &[top - 1, top]);
        let mut run = Run::new(&workload);
        for probe in 0..6 {
            for _ in 0..random.between(20, 60) {
                run.step();
            }
            let mut work = workload.job(random, top + i8::from(probe % 3 != 2), 2);
            if work.priority == top || work.tenant.is_none() {
                work = work.tenant(&format!("probe{probe}"));
            }
            // A take that cannot fit beside the job passes it, since a running job may need that take (S195).
            let takes = workload
                .clients
                .iter()
                .filter(|it| it.work.kind == Kind::KeyTake);
            for Key { name, cost, window } in takes.map(|it| &it.work.keys[0]) {
                work.keys
                    .retain(|key| key.name != *name || key.cost + cost <= window.count);
            }
            let most_us = bound(&work, &workload);
            let (job, deadline) = (run.driver.submit(work), run.driver.now + most_us);
            run.ledger.record(&run.driver);
            while run.ledger.waiting.contains(&job) {
                assert!(
                    run.driver.next_at() <= deadline,
                    "waits for more than {most_us} µs: {:?}\n{workload:?}",
                    run.driver.jobs[job]
                );
                run.step();
            }
        }
    });
}

#[test]
fn plain_jobs_start_as_on_format_2() {
    let test = "properties::plain_jobs_start_as_on_format_2";
    for_each_seed(test, 20, |random| {
        let mut workload = Workload::new(random, &[0, 0, 1]);
        workload.make_plain();
        let [old, new] = [2, FORMAT_LATEST].map(|format| {
            let mut driver = Driver::new(format);
            workload.start(&mut driver);
            driver.run_until(10 * SECOND);
            Vec::from_iter(driver.jobs.into_iter().map(|it| (it.started_at, it.worker)))
        });
        assert_eq!(old, new, "{workload:?}");
    });
}
