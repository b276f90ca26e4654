//! Measures how long submissions stall when the leader is killed or transfers leadership, and compares
//! failover with bare openraft and etcd.
//!
//! Run it with `scripts/bench/failover`, which describes the method. The arguments are the numbers
//! of kills and transfers.
//!
//! The clusters take turns, so that other activity on the machine affects all of them. Only one is
//! under load at a time.

#![expect(clippy::expect_used, reason = "a failed step ends the benchmark")]

mod bare;
mod contender;
mod etcd;
mod fermata;
mod load;
mod slow_disks;
mod switching;

use std::time::{Duration, Instant};

use fermata_e2e::{Cluster, load_average};

use crate::bare::Bare;
use crate::contender::Contender;
use crate::fermata::Fermata;
use crate::load::Load;

/// Targets for the difference from bare openraft.
const MEDIAN_ABOVE_MS_MAX: i128 = 60;
const WORST_ABOVE_MS_MAX: i128 = 200;
/// Absolute targets.
const MEDIAN_MS_MAX: i128 = 600;
const WORST_MS_MAX: i128 = 900;
/// The target for the longest stall during a leadership transfer.
const TRANSFER_MS_MAX: i128 = 50;

/// The time between transfers, so that the followers have forgotten the previous leader.
const TRANSFER_INTERVAL: Duration = Duration::from_secs(1);

/// Measured durations.
#[derive(Default)]
struct Times(Vec<Duration>);

impl Times {
    fn median_ms(&self) -> Option<i128> {
        let mut times = self.0.clone();
        times.sort_unstable();
        Some(times.get(times.len() / 2)?.as_millis() as i128)
    }

    fn worst_ms(&self) -> Option<i128> {
        Some(self.0.iter().max()?.as_millis() as i128)
    }
}

/// A cluster, its clients and its results.
struct Measured<C> {
    cluster: C,
    load: Load,
    kills: Times,
}

impl<C: Contender> Measured<C> {
    fn new(cluster: C) -> Self {
        Self {
            load: Load::on(&cluster),
            cluster,
            kills: Times::default(),
        }
    }

    /// Measures one failover and returns its part of the progress line.
    async fn kill(&mut self) -> String {
        let took = self.load.kill_leader(&mut self.cluster).await;
        self.kills.0.push(took);
        format!("   {} {:>5} ms", C::NAME, took.as_millis())
    }

    fn print(&self) {
        print_row(C::NAME, &self.kills);
    }
}

impl Measured<Fermata> {
    /// Transfers leadership under load. Returns the longest gap between responses, up to the first
    /// submission that was sent after the transfer.
    async fn transfer_leadership(&mut self) -> Duration {
        self.load.resume();
        let before = self.cluster.wait_until_caught_up().await;
        let elected = Instant::now();
        while elected.elapsed() < TRANSFER_INTERVAL {
            self.load.wait_for_recovery().await;
        }
        let cluster: &Cluster = &self.cluster.0;
        let client = cluster.client();
        let mut last = Instant::now();
        let view = client.transfer(None).await.expect("a leadership transfer");
        assert_ne!(view.leader, Some(before), "the leader did not change");
        let done = Instant::now();
        let mut longest = Duration::ZERO;
        loop {
            let completion = self.load.next().await;
            longest = longest.max(completion.at.saturating_duration_since(last));
            last = completion.at.max(last);
            if completion.sent > done {
                self.load.pause();
                return longest;
            }
        }
    }
}

#[tokio::main]
async fn main() {
    let mut counts = std::env::args().skip(1).map(|text| text.parse::<usize>());
    let kills = counts.next().unwrap_or(Ok(30)).expect("a number of kills");
    let transfers = counts.next().unwrap_or(Ok(10));
    let transfers = transfers.expect("a number of transfers");
    println!("load before: {}", load_average());
    let mut fermata = Measured::new(Fermata::start().await);
    let mut bare = Measured::new(Bare::start().await);
    let mut etcd = etcd::start().await.map(Measured::new);

    println!("\ntime from killing the leader to the next completed launch:");
    for kill in 1..=kills {
        let mut line = fermata.kill().await;
        line += &bare.kill().await;
        if let Some(etcd) = &mut etcd {
            line += &etcd.kill().await;
        }
        println!("{kill:>3}:{line}");
    }
    println!("\nlongest stall during a fermata leadership transfer:");
    let mut transfer_times = Times::default();
    for transfer in 1..=transfers {
        let took = fermata.transfer_leadership().await;
        println!("{transfer:>3}:   {:>5} ms", took.as_millis());
        transfer_times.0.push(took);
    }
    println!(
        "\n{:<28} {:>9} {:>9} {:>5}",
        "", "median ms", "worst ms", "runs"
    );
    fermata.print();
    bare.print();
    if let Some(etcd) = &etcd {
        etcd.print();
    }
    print_row("fermata leadership transfer", &transfer_times);
    println!("load after: {}\n", load_average());
    check_targets(&fermata.kills, &bare.kills, &transfer_times);
    drop((fermata, bare, etcd));
    slow_disks::compare().await;
}

fn print_row(name: &str, times: &Times) {
    if let (Some(median), Some(worst)) = (times.median_ms(), times.worst_ms()) {
        println!("{name:<28} {median:>9} {worst:>9} {:>5}", times.0.len());
    }
}

/// Compares the results with the targets.
fn check_targets(fermata: &Times, bare: &Times, transfers: &Times) {
    let above = |own: Option<i128>, theirs: Option<i128>| Some(own? - theirs?);
    let (median, worst) = (fermata.median_ms(), fermata.worst_ms());
    let median_above = above(median, bare.median_ms());
    let worst_above = above(worst, bare.worst_ms());
    let transfer = (transfers.median_ms(), transfers.worst_ms());
    check_target(
        "median above bare openraft",
        median_above,
        MEDIAN_ABOVE_MS_MAX,
    );
    check_target("worst above bare openraft", worst_above, WORST_ABOVE_MS_MAX);
    check_target("median failover", median, MEDIAN_MS_MAX);
    check_target("worst failover", worst, WORST_MS_MAX);
    check_target("median transfer", transfer.0, TRANSFER_MS_MAX);
    check_target("worst transfer", transfer.1, TRANSFER_MS_MAX);
}

fn check_target(what: &str, measured_ms: Option<i128>, ms_max: i128) {
    if let Some(ms) = measured_ms {
        let check_target = if ms <= ms_max { "holds" } else { "FAILS" };
        println!("{what:<28} {ms:>5} ms (allowed {ms_max:>3}): {check_target}");
    }
}
