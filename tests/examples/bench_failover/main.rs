//! How long launches stand still when the leader is killed, beside bare openraft and etcd in the
//! same run, and when it hands over.
//!
//! `scripts/bench/failover` builds what this needs, says what it measures and what its caveats are,
//! and runs it; the arguments are the numbers of kills and of hand-overs.
//!
//! The clusters are killed in turn, so that whatever else the machine does strikes all of them; only
//! the one whose turn it is has load.

#![expect(
    clippy::expect_used,
    reason = "a measurement that cannot go on says where"
)]

mod bare;
mod contender;
mod etcd;
mod fermata;
mod load;

use std::time::{Duration, Instant};

use fermata_e2e::{Cluster, load as machine_load};

use crate::bare::Bare;
use crate::contender::Contender;
use crate::fermata::Fermata;
use crate::load::Load;

/// How far the median and the worst may be above those of bare openraft, in ms.
const MEDIAN_ABOVE_MS_MAX: i128 = 60;
const WORST_ABOVE_MS_MAX: i128 = 200;
/// What they may be in all, in ms.
const MEDIAN_MS_MAX: i128 = 600;
const WORST_MS_MAX: i128 = 900;
/// How long a hand-over may leave launches without an answer, in ms.
const HAND_OVER_MS_MAX: i128 = 50;

/// For how long a leader has led before it hands over: the others' traces of the leader before are
/// gone by then.
const LED_MIN: Duration = Duration::from_secs(1);

/// Times, and what they come to.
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

/// One cluster, its clients, and what was measured of it.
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

    fn tell(&self) {
        tell_row(C::NAME, &self.kills);
    }
}

impl Measured<Fermata> {
    /// Has leadership handed over under load; takes the longest time between two answers from the
    /// call on until one to a launch that was sent after it.
    async fn hand_over(&mut self) -> Duration {
        self.load.go();
        let before = self.cluster.settled().await;
        let settled = Instant::now();
        while settled.elapsed() < LED_MIN {
            self.load.is_calm().await;
        }
        let cluster: &Cluster = &self.cluster.0;
        let client = cluster.client();
        let mut last = Instant::now();
        let view = client.transfer(None).await.expect("a hand-over");
        assert_ne!(view.leader, Some(before), "another one leads");
        let done = Instant::now();
        let mut longest = Duration::ZERO;
        loop {
            let answer = self.load.next().await;
            longest = longest.max(answer.at.saturating_duration_since(last));
            last = answer.at.max(last);
            if answer.sent > done {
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
    let hand_overs = counts.next().unwrap_or(Ok(10));
    let hand_overs = hand_overs.expect("a number of hand-overs");
    println!("load before: {}", machine_load());
    let mut fermata = Measured::new(Fermata::start().await);
    let mut bare = Measured::new(Bare::start().await);
    let mut etcd = etcd::start().await.map(Measured::new);

    println!("\nleader killed, to the next answered launch:");
    for kill in 1..=kills {
        let mut line = fermata.kill().await;
        line += &bare.kill().await;
        if let Some(etcd) = &mut etcd {
            line += &etcd.kill().await;
        }
        println!("{kill:>3}:{line}");
    }
    println!("\nleadership of fermata handed over, longest time without an answer:");
    let mut handed_over = Times::default();
    for hand_over in 1..=hand_overs {
        let took = fermata.hand_over().await;
        println!("{hand_over:>3}:   {:>5} ms", took.as_millis());
        handed_over.0.push(took);
    }
    println!(
        "\n{:<28} {:>9} {:>9} {:>5}",
        "", "median ms", "worst ms", "runs"
    );
    fermata.tell();
    bare.tell();
    if let Some(etcd) = &etcd {
        etcd.tell();
    }
    tell_row("hand-over of fermata", &handed_over);
    println!("load after: {}\n", machine_load());
    judge(&fermata.kills, &bare.kills, &handed_over);
}

fn tell_row(name: &str, times: &Times) {
    if let (Some(median), Some(worst)) = (times.median_ms(), times.worst_ms()) {
        println!("{name:<28} {median:>9} {worst:>9} {:>5}", times.0.len());
    }
}

/// Holds what was measured against what is asked for.
fn judge(fermata: &Times, bare: &Times, hand_overs: &Times) {
    let above = |own: Option<i128>, theirs: Option<i128>| Some(own? - theirs?);
    let (median, worst) = (fermata.median_ms(), fermata.worst_ms());
    let median_above = above(median, bare.median_ms());
    let worst_above = above(worst, bare.worst_ms());
    let over = (hand_overs.median_ms(), hand_overs.worst_ms());
    verdict(
        "median above bare openraft",
        median_above,
        MEDIAN_ABOVE_MS_MAX,
    );
    verdict("worst above bare openraft", worst_above, WORST_ABOVE_MS_MAX);
    verdict("median in all", median, MEDIAN_MS_MAX);
    verdict("worst in all", worst, WORST_MS_MAX);
    verdict("median of hand-overs", over.0, HAND_OVER_MS_MAX);
    verdict("worst of hand-overs", over.1, HAND_OVER_MS_MAX);
}

fn verdict(what: &str, measured_ms: Option<i128>, ms_max: i128) {
    if let Some(ms) = measured_ms {
        let verdict = if ms <= ms_max { "holds" } else { "FAILS" };
        println!("{what:<28} {ms:>5} ms (allowed {ms_max:>3}): {verdict}");
    }
}
