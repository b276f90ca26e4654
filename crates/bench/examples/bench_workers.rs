//! Measures the leader's CPU and memory use with many idle workers.
//!
//! Run it with `scripts/bench/workers`, which describes the method.

#![expect(clippy::expect_used, reason = "a failed step ends the benchmark")]

use std::time::{Duration, Instant};

use fermata_api::servers::ServerDefinition;
use fermata_client::worker::{Ending, Run, WorkerOptions};
use fermata_client::{Client, ClientOptions};
use fermata_e2e::{Cluster, DEADLINE, load_average, wait_for};
use tokio::task::JoinSet;

/// `USER_HZ`, which is the same on every Linux system.
const TICKS_PER_S: f64 = 100.0;
/// The time limit for all workers to connect.
const CONNECT_DEADLINE: Duration = Duration::from_secs(180);

#[tokio::main]
async fn main() {
    let mut counts = std::env::args().skip(1).map(|text| text.parse::<u64>());
    let workers = counts.next().unwrap_or(Ok(2_000)).expect("a number");
    let seconds = counts.next().unwrap_or(Ok(60)).expect("seconds");
    println!("load before: {}", load_average());
    let cluster = Cluster::start().await;
    let leader = cluster.leader().await;
    let pid = cluster.node(leader).process().id();
    let idle = cpu_over(pid, seconds / 2).await;
    let rss_before = rss_kib(pid);

    let client = cluster.client();
    let mut polling = JoinSet::new();
    for number in 0..workers {
        let worker_id = format!("w{number}");
        let mut body = ServerDefinition::default();
        body.max_jobs = Some(1);
        client
            .save_server(&worker_id, &body)
            .await
            .expect("a server");
        // Each worker has its own connections, like a separate process.
        let own = ClientOptions {
            connections_max: 2,
            ..ClientOptions::default()
        };
        let own = Client::connect_with(cluster.urls(), own).expect("URLs");
        let execute = |_: Run| async { Ending::default() };
        let worker = own.worker(WorkerOptions::new(worker_id));
        polling.spawn(worker.run(execute));
    }
    cluster
        .wait_for_long_polls(leader, workers, CONNECT_DEADLINE)
        .await;
    let busy = cpu_over(pid, seconds).await;
    let rss_after = rss_kib(pid);
    assert_eq!(
        cluster.leader().await,
        leader,
        "the leader changed during the measurement"
    );
    println!(
        "leader without workers: {:.2}% of a core; with {workers} idle workers: {:.2}%; \
         for them: {:.2}%",
        idle * 100.0,
        busy * 100.0,
        (busy - idle) * 100.0
    );
    println!(
        "resident: {:.1} MB before, {:.1} MB with them; for them: {:.1} MB",
        rss_before / 1_024.0,
        rss_after / 1_024.0,
        (rss_after - rss_before) / 1_024.0
    );
    println!("load after: {}", load_average());
    polling.shutdown().await;
}

/// The share of one core that a process uses during the next `seconds`.
async fn cpu_over(pid: u32, seconds: u64) -> f64 {
    let (started_at, ticks) = (Instant::now(), cpu_ticks(pid));
    wait_for("the measurement ends", DEADLINE * 100, async || {
        (started_at.elapsed() >= Duration::from_secs(seconds)).then_some(())
    })
    .await;
    (cpu_ticks(pid) - ticks) / TICKS_PER_S / started_at.elapsed().as_secs_f64()
}

/// User and system time of a process, in ticks.
fn cpu_ticks(pid: u32) -> f64 {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).expect("a running process");
    // The process name can contain spaces.
    let (_, numbers) = stat.rsplit_once(')').expect("a name");
    let ticks = numbers.split_whitespace().skip(11).take(2);
    ticks
        .map(|ticks| ticks.parse::<f64>().expect("a number"))
        .sum()
}

/// The resident set of a process.
fn rss_kib(pid: u32) -> f64 {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).expect("a running process");
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    let number = line.and_then(|line| line.split_whitespace().next());
    number.expect("a size").parse().expect("a number")
}
