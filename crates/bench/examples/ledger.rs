//! Measures the ledger on one core: its memory, the steps of its reads, and what it adds to a take.
//!
//! Run `scripts/bench/pool ledger`. Memory is the growth of the resident set. Tenants are named like UUIDs.

use fermata_bench::{median, resident_bytes};
use fermata_pool::ClusterState;
use fermata_pool::command::{Command, Entry, Term};
use fermata_pool::limits::Style;
use fermata_pool::named_quota::{Length, Quota, QuotaRate, QuotaUse};
use fermata_pool::outcome::Outcome;
use fermata_pool::query::{HistoryOptions, Resolution};
use fermata_pool::quota::Cost;
use fermata_pool::time::{Instant, Stamp};
use std::process::ExitCode;
use std::time::{Duration, Instant as Clock};

/// The allocator of the binary.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const TENANTS: u64 = 10_000;
/// A parent and its children.
const QUOTAS: [&str; 5] = ["org", "chat", "search", "images", "speech"];
const UNITS: [&str; 2] = ["tokens", "microusd"];
/// Commands per entry, typical of a busy leader.
const BATCH: u64 = 125;
const ROUNDS: usize = 101;
const TAKES_PER_ROUND: u64 = 5_000;
/// 2026-11-01T00:00:00Z.
const NOVEMBER: Instant = Instant::from_ms(1_793_491_200_000);
const DAY_S: u64 = 86_400;
/// To the end of December 2027, when the ledger has the most.
const DAYS: u64 = 426;
const MIB: u64 = 1 << 20;

struct Bench {
    state: ClusterState,
    now: Instant,
    entries: u64,
    takes: u64,
}

impl Bench {
    fn new(format: u32) -> Self {
        let mut bench = Self {
            state: ClusterState::new(),
            now: NOVEMBER,
            entries: 0,
            takes: 0,
        };
        let mut commands = vec![Command::Takeover, Command::RaiseFormat { to: format }];
        for name in QUOTAS {
            let mut quota = Box::new(Quota::new(name));
            let minute = Length::Seconds {
                per_seconds: 60,
                style: Style::Fixed,
                burst: None,
            };
            let rates = UNITS.map(|unit| QuotaRate::new(unit, 1_000_000_000_000, minute.clone()));
            quota.rates = rates.into();
            quota.options.parents = Vec::from_iter((name != QUOTAS[0]).then(|| QUOTAS[0].into()));
            commands.push(Command::PutQuota {
                quota,
                if_revision: None,
                calendars: Vec::new(),
            });
        }
        bench.apply(commands);
        bench
    }

    fn apply(&mut self, commands: Vec<Command>) -> Duration {
        (self.entries, self.now) = (self.entries + 1, self.now.plus_us(10_000));
        let entry = Entry {
            term: Term(1),
            stamp: Stamp::utc(self.now),
            commands,
        };
        let began = Clock::now();
        let outcomes = self.state.apply(self.entries, &entry).outcomes;
        let elapsed = began.elapsed();
        let is_refused = |outcome: &Outcome| matches!(outcome, Outcome::Refused(_));
        assert!(
            outcomes.is_ok_and(|all| !all.iter().any(is_refused)),
            "a command was rejected"
        );
        elapsed
    }

    /// Visits the tenants in a scattered order, and returns the seconds that it took.
    fn take(&mut self, quota: &str, takes: u64, (tenants, scale): (u64, u64)) -> f64 {
        let mut elapsed = Duration::ZERO;
        for _ in 0..takes / BATCH {
            let commands = (self.takes..self.takes + BATCH).map(|number| {
                let mut take = Box::new(QuotaUse::new(quota));
                let tenant = (number * 7_919).checked_rem(tenants);
                take.tenant =
                    tenant.map(|it| format!("{it:08}-ac96-774b-bcce-b302099a8057").into());
                let costs = UNITS.map(|unit| Cost {
                    window: unit.into(),
                    amount: (1 + number % 997) * scale,
                });
                take.costs = costs.into();
                Command::UseQuota(take)
            });
            self.takes += BATCH;
            elapsed += self.apply(commands.collect());
        }
        elapsed.as_secs_f64()
    }

    /// Returns the longest entry of the daily maintenance. Old days merge into months, so one day of each
    /// week stands for all seven.
    fn fill(&mut self) -> Duration {
        let mut longest = Duration::ZERO;
        for day in 0..DAYS {
            let days = if day + 45 < DAYS { 7 } else { 1 };
            if day % days == 0 {
                self.now = NOVEMBER.plus_s(day * DAY_S + DAY_S / 2);
                self.apply(Vec::new());
                while self.state.has_maintenance() {
                    longest = longest.max(self.apply(Vec::new()));
                }
                for quota in QUOTAS {
                    self.take(quota, TENANTS, (TENANTS, 1_000 * days));
                }
            }
        }
        longest
    }

    /// Reads the parent's tenants, and returns the time of each step that has the state.
    fn read(&self, days: std::ops::Range<u64>) -> Vec<Duration> {
        let range = NOVEMBER.plus_s(days.start * DAY_S)..NOVEMBER.plus_s(days.end * DAY_S);
        let options = HistoryOptions {
            month_starts: vec![range.start, range.end],
            tenants_max: Some(usize::MAX),
            ..HistoryOptions::default()
        };
        let (state, range, began) = (&self.state, (range, Resolution::Day), Clock::now());
        let scan = state.begin_usage("cap:org", range, Some(&|_| true), &options, self.now);
        let mut steps = vec![began.elapsed()];
        let Some(mut scan) = scan else {
            unreachable!("the quota has usage");
        };
        loop {
            let began = Clock::now();
            let has_more = state.continue_usage(&mut scan, &|_| true, &mut |_| None);
            steps.push(began.elapsed());
            if !has_more {
                break;
            }
        }
        scan.rank();
        let began = Clock::now();
        let report = state.finish_usage(scan, self.now);
        steps.push(began.elapsed());
        assert!(report.incomplete.is_empty(), "the report is incomplete");
        assert_eq!(report.tenants.len() as u64, TENANTS);
        steps
    }
}

/// Prints the size of a full ledger and the steps of its reads, and returns the resident bytes.
fn measure_size() -> u64 {
    let (empty, mut bench) = (resident_bytes(), Bench::new(5));
    let maintenance = bench.fill();
    let resident = resident_bytes() - empty;
    println!(
        "14 months of {TENANTS} tenants in {} quotas: {} MiB resident, {} MiB counted",
        QUOTAS.len(),
        resident / MIB,
        bench.state.memory().ledger_bytes / MIB
    );
    println!("the longest entry of compaction: {maintenance:.1?}");
    for (what, days) in [("oldest", 0..30), ("latest", DAYS - 31..DAYS)] {
        let steps = bench.read(days);
        println!(
            "the {what} month by tenant: {} steps, {:.0?} in all, the longest {:.1?}",
            steps.len(),
            steps.iter().sum::<Duration>(),
            steps.iter().max().copied().unwrap_or_default()
        );
    }
    resident
}

/// Prints the throughput of takes with the ledger, relative to format 4, which has none.
fn compare_takes(quota: &str, tenants: u64) {
    let mut sides = [4, 5].map(Bench::new);
    let rounds = [(); ROUNDS].map(|()| {
        let sides = sides.each_mut();
        sides.map(|bench| bench.take(quota, TAKES_PER_ROUND, (tenants, 1)))
    });
    let [before, after] =
        [0, 1].map(|side| median(rounds.iter().map(|it| it[side])) * 1e6 / TAKES_PER_ROUND as f64);
    let ratio = median(rounds.iter().map(|[before, after]| before / after));
    println!(
        "a take from {quota} with {tenants} tenants: {before:.1} us on format 4, {after:.1} us on format 5, throughput {ratio:.2}"
    );
}

fn main() -> ExitCode {
    let resident = measure_size();
    for quota in &QUOTAS[..2] {
        for tenants in [0, 100, TENANTS] {
            compare_takes(quota, tenants);
        }
    }
    ExitCode::from(u8::from(resident >= 100 * MIB))
}
