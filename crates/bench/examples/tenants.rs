//! Measures the memory of tenants and receipts, and the time of takes, edits and resets, on one core.
//!
//! Run `scripts/bench/pool tenants`. Memory is the growth of the resident set. Tenants are named like
//! UUIDs, and have two fixed rates.

use fermata_bench::{median, resident_bytes};
use fermata_pool::ClusterState;
use fermata_pool::command::{Command, Entry, Term};
use fermata_pool::format::FORMAT_LATEST;
use fermata_pool::limits::Style;
use fermata_pool::named_quota::{Length, Quota, QuotaRate, QuotaUse};
use fermata_pool::outcome::Outcome;
use fermata_pool::quota::Cost;
use fermata_pool::time::{Instant, Stamp};
use std::time::{Duration, Instant as Clock};

/// The allocator of the binary.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const FEW: u64 = 1_000;
const MANY: u64 = 1_000_000;
/// Commands per entry, typical of a busy leader.
const BATCH: u64 = 125;
const ROUNDS: usize = 41;
const TAKES_PER_ROUND: u64 = 5_000;

struct Bench {
    state: ClusterState,
    tenants: u64,
    entries: u64,
    takes: u64,
}

fn put_quota(count: u64) -> Command {
    let rate = |unit, per_seconds| {
        QuotaRate::new(
            unit,
            count,
            Length::Seconds {
                per_seconds,
                style: Style::Fixed,
                burst: None,
            },
        )
    };
    let mut quota = Box::new(Quota::new("api"));
    quota.per_tenant.rates = vec![rate("requests", 3_600), rate("tokens", 86_400)];
    Command::PutQuota {
        quota,
        if_revision: None,
        calendars: Vec::new(),
    }
}

impl Bench {
    fn filled(tenants: u64) -> Self {
        let mut bench = Self {
            state: ClusterState::new(),
            tenants,
            entries: 0,
            takes: 0,
        };
        bench.apply(vec![
            Command::Takeover,
            Command::RaiseFormat { to: FORMAT_LATEST },
            put_quota(1_000_000_000),
        ]);
        bench.run(tenants, false);
        bench
    }

    fn apply(&mut self, commands: Vec<Command>) -> Duration {
        self.entries += 1;
        let at = Instant::from_ms(1_780_000_000_000 + 10 * self.entries.cast_signed());
        let entry = Entry {
            term: Term(1),
            stamp: Stamp::utc(at),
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

    fn take(&mut self, has_key: bool) -> Command {
        self.takes += 1;
        // Each step visits all tenants. The second scatters the takes over the rows that the first made.
        let step = if has_key { 104_729 } else { 7_919 };
        let mut take = Box::new(QuotaUse::new("api"));
        take.tenant = Some(
            format!(
                "{:08}-ac96-774b-bcce-b302099a8057",
                self.takes * step % self.tenants
            )
            .into(),
        );
        take.costs = vec![Cost {
            window: "tokens".into(),
            amount: 1 + self.takes % 997,
        }];
        take.id = has_key.then(|| format!("key-{:032x}", self.takes).into());
        Command::UseQuota(take)
    }

    /// Returns the microseconds per take.
    fn run(&mut self, takes: u64, has_key: bool) -> f64 {
        let mut elapsed = Duration::ZERO;
        for _ in 0..takes / BATCH {
            let commands = (0..BATCH).map(|_| self.take(has_key)).collect();
            elapsed += self.apply(commands);
        }
        elapsed.as_secs_f64() * 1e6 / takes as f64
    }
}

fn main() {
    let empty = resident_bytes();
    let mut many = Bench::filled(MANY);
    let filled = resident_bytes();
    println!("{MANY} tenants: {} bytes each", (filled - empty) / MANY);
    // Twice the number that is kept, so that the figure includes what eviction leaves behind.
    many.run(2 * MANY, true);
    println!(
        "{MANY} receipts: {} bytes each",
        (resident_bytes() - filled) / MANY
    );

    let mut few = Bench::filled(FEW);
    few.run(MANY, true);
    let rounds =
        [(); ROUNDS].map(|()| [&mut few, &mut many].map(|bench| bench.run(TAKES_PER_ROUND, true)));
    let [few_us, many_us] = [0, 1].map(|side| median(rounds.iter().map(|round| round[side])));
    let ratio = median(rounds.iter().map(|[few, many]| many / few));
    println!(
        "a take: {few_us:.1} us with {FEW} tenants, {many_us:.1} us with {MANY}, ratio {ratio:.2}"
    );

    let reset = Command::Reset {
        scope: "cap:api".into(),
    };
    for (what, command) in [("an edit", put_quota(2_000_000_000)), ("a reset", reset)] {
        let [few_us, many_us] =
            [&mut few, &mut many].map(|bench| bench.apply(vec![command.clone()]).as_micros());
        println!("{what}: {few_us} us with {FEW} tenants, {many_us} us with {MANY}");
    }
    let maintenance = Vec::from_iter(std::iter::from_fn(|| {
        many.state.has_maintenance().then(|| many.apply(Vec::new()))
    }));
    let longest = maintenance.iter().max().map_or(0, Duration::as_micros);
    println!(
        "freeing the rows: {} entries, the longest {longest} us",
        maintenance.len()
    );
}
