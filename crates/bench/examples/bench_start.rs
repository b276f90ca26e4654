//! Measures the time from a job's start to its process: for single jobs on an idle cluster, and for
//! a window that releases 1,000 jobs to four workers.
//!
//! Run it with `scripts/bench/start`, which describes the method. The jobs run `bench_stamp`.

#![expect(clippy::expect_used, reason = "a failed step ends the benchmark")]

use std::collections::HashMap;
use std::path::Path;
use std::time::Duration;

use fermata_api::jobs::{Job, JobsQuery, Wait};
use fermata_client::Client;
use fermata_e2e::{
    Cluster, ClusterOptions, DEADLINE, Worker, WorkerOptions, load_average, now_us, wait_for,
};
use serde_json::json;
use tokio::net::UnixDatagram;
use tokio::time::timeout;

/// Jobs per window.
const WINDOW_JOBS: usize = 1_000;
/// Long enough for the jobs of the previous window to finish.
const WINDOW_S: i64 = 20;
const WORKERS: usize = 4;
/// The longest message from `bench_stamp`.
const MESSAGE_BYTES_MAX: usize = 256;

/// A job's start timestamp, and the time at which its process ran.
struct Spawned {
    job: String,
    start_us: i64,
    at_us: i64,
}

#[tokio::main]
async fn main() {
    let rounds = std::env::args().nth(1).map_or(Ok(200), |text| text.parse());
    let rounds = rounds.expect("a number of jobs");
    println!("load before: {}", load_average());
    let cluster = Cluster::start_with(ClusterOptions {
        flags: ["--profile", "fast"].map(str::to_owned).to_vec(),
        ..ClusterOptions::default()
    })
    .await;
    let socket = cluster.directory().join("stamps");
    let reports = UnixDatagram::bind(&socket).expect("a socket");
    let workers: Vec<Worker> = (1..=WORKERS)
        .map(|number| worker(&cluster, number, &socket))
        .collect();
    let client = cluster.client();
    wait_for("the workers are online", DEADLINE, async || {
        let worker_ids = client.list_servers(&Default::default()).await.ok()?.items;
        (worker_ids
            .iter()
            .filter(|worker_id| worker_id.online)
            .count()
            == WORKERS)
            .then_some(())
    })
    .await;
    one_by_one(&client, &reports, rounds).await;
    window(&cluster, &client, &reports).await;
    println!("load after: {}", load_average());
    for worker in workers {
        worker.stop(DEADLINE).await;
    }
}

fn worker(cluster: &Cluster, number: usize, socket: &Path) -> Worker {
    let program = std::env::current_exe().expect("the path of this binary");
    let program = program.with_file_name("bench_stamp");
    let words = [program.as_path(), socket];
    let options = WorkerOptions {
        max_jobs: WINDOW_JOBS as u64,
        command: words.map(|word| word.display().to_string()).to_vec(),
        has_journal: false,
        ..WorkerOptions::sleeping(&format!("w{number}"), cluster.urls())
    };
    Worker::start(options, cluster.directory())
}

async fn next(reports: &UnixDatagram) -> Spawned {
    let mut message = [0; MESSAGE_BYTES_MAX];
    let length = timeout(DEADLINE, reports.recv(&mut message)).await;
    let length = length
        .expect("a process starts in time")
        .expect("a message");
    let message = String::from_utf8_lossy(&message[..length]);
    let mut parts = message.split(' ');
    let mut part = || parts.next().expect("three fields");
    Spawned {
        job: part().to_owned(),
        start_us: part().parse().expect("microseconds"),
        at_us: part().parse().expect("microseconds"),
    }
}

/// Runs one job at a time.
async fn one_by_one(client: &Client, reports: &UnixDatagram, rounds: usize) {
    let (mut from_timestamp, mut from_response) = (Vec::new(), Vec::new());
    for _ in 0..rounds {
        let job = client.submit_ad_hoc().send().await;
        let responded_us = now_us();
        let job = job.expect("a launch");
        let spawned = next(reports).await;
        assert_eq!(spawned.job, job.id);
        from_timestamp.push(spawned.at_us - spawned.start_us);
        from_response.push(spawned.at_us - responded_us);
        client
            .wait_for_job(&job.id, Wait::End)
            .timeout(DEADLINE)
            .send()
            .await
            .expect("the job finishes");
    }
    print_percentiles(
        "start timestamp → process (includes the commit)",
        from_timestamp,
    );
    print_percentiles(
        "launch response (after the commit) → process",
        from_response,
    );
}

/// Measures a window of 1,000 starts that opens for 1,000 queued jobs.
async fn window(cluster: &Cluster, client: &Client, reports: &UnixDatagram) {
    let limits = json!([
        {"type": "job", "rate": WINDOW_JOBS, "window": WINDOW_S, "align": "utc"},
        {"type": "queue", "amount": WINDOW_JOBS},
    ]);
    cluster
        .define_event("burst", json!({"limits": limits}))
        .await;
    let window_us = WINDOW_S * 1_000_000;
    // Submit early in a window, so that the first batch finishes within it.
    wait_for("a window begins", DEADLINE, async || {
        (now_us() % window_us < window_us / 4).then_some(())
    })
    .await;
    for half in ["first", "second"] {
        let jobs = (0..WINDOW_JOBS).map(|number| {
            let id = format!("{half}-{number}");
            client.submit("burst").id(id).into_launch()
        });
        client
            .submit_batch(jobs.collect())
            .send()
            .await
            .expect("a batch");
    }
    let mut spawned = HashMap::new();
    while spawned.len() < 2 * WINDOW_JOBS {
        let process = next(reports).await;
        spawned.insert(process.job.clone(), process);
    }
    let second = |job: &str| job.starts_with("second-");
    let ends = spawned.values().filter(|it| second(&it.job));
    let ends: Vec<&Spawned> = ends.collect();
    let opened_us = ends.iter().map(|it| it.start_us).min().expect("a start");
    println!(
        "window of {WINDOW_JOBS} over {WORKERS} workers, from its boundary: first start {} ms",
        (opened_us - opened_us / window_us * window_us) / 1_000
    );
    let spawned_ms = |at: usize| {
        let mut times: Vec<i64> = ends.iter().map(|it| it.at_us - opened_us).collect();
        times.sort_unstable();
        times[at * (times.len() - 1) / 100] / 1_000
    };
    println!(
        "from the first start: half spawned {} ms, all spawned {} ms",
        spawned_ms(50),
        spawned_ms(100)
    );
    let confirmed = confirmed(client).await;
    let mut dispatched: Vec<i64> = confirmed
        .iter()
        .filter(|job| second(&job.id))
        .filter_map(|job| Some(job.active_at?.unix_us() - opened_us))
        .collect();
    dispatched.sort_unstable();
    println!(
        "all dispatched and confirmed by {} ms (half by {} ms): an upper bound for dispatch",
        dispatched[dispatched.len() - 1] / 1_000,
        dispatched[dispatched.len() / 2] / 1_000
    );
}

/// All jobs of the event.
async fn confirmed(client: &Client) -> Vec<Job> {
    let mut jobs = Vec::new();
    let mut after = None;
    loop {
        let query = JobsQuery {
            event: Some("burst".to_owned()),
            after: after.take(),
            ..JobsQuery::default()
        };
        let page = client
            .list_jobs()
            .query(query)
            .send()
            .await
            .expect("a page");
        jobs.extend(page.items);
        after = page.after;
        if after.is_none() {
            return jobs;
        }
    }
}

fn print_percentiles(what: &str, mut times_us: Vec<i64>) {
    times_us.sort_unstable();
    let at = |percent: usize| {
        let us = times_us[percent * (times_us.len() - 1) / 100];
        Duration::from_micros(u64::try_from(us).unwrap_or(0)).as_secs_f64() * 1_000.0
    };
    println!(
        "{what}: median {:.2} ms, 99% {:.2} ms, worst {:.2} ms of {}",
        at(50),
        at(99),
        at(100),
        times_us.len()
    );
}
