//! Compares submission throughput with and without API keys and TLS. See `scripts/bench/secure`.

#![expect(clippy::expect_used, reason = "a failed benchmark panics")]

use std::time::{Duration, Instant};

use fermata_e2e::http::Http;
use fermata_e2e::{Cluster, load_average};
use http::Method;
use serde_json::json;
use tokio::task::JoinSet;

const CONNECTIONS: [usize; 3] = [1, 64, 256];
/// Many short rounds spread drift and snapshots evenly over both clusters.
const ROUNDS: u32 = 14;
const PAYLOAD_BYTES: usize = 200;
const JOBS_MAX: u64 = 10_000_000;

/// A cluster, its clients and their totals.
struct Subject {
    cluster: Cluster,
    /// One for each connection.
    clients: Vec<Http>,
    submissions: u32,
    refused: u32,
    elapsed: Duration,
}

#[tokio::main]
async fn main() {
    let seconds = std::env::args().nth(1).map_or(Ok(1.0), |text| text.parse());
    let time = Duration::from_secs_f64(seconds.expect("a number of seconds"));
    println!("load before: {}", load_average());
    println!("connections   plain/s  secure/s  ratio  rounds: min  median    max");
    for connections in CONNECTIONS {
        let mut plain = Subject::new(Cluster::start().await, connections).await;
        let mut secure = Subject::new(Cluster::secured(3).await, connections).await;
        let mut ratios = Vec::new();
        for round in 0..ROUNDS {
            // Neither cluster always goes first.
            ratios.push(if round % 2 == 0 {
                let plain = plain.measure(time).await;
                secure.measure(time).await / plain
            } else {
                secure.measure(time).await / plain.measure(time).await
            });
        }
        ratios.sort_by(f64::total_cmp);
        println!(
            "{connections:>11} {:>9.0} {:>9.0} {:>6.2} {:>12.2} {:>7.2} {:>6.2}",
            plain.rate(),
            secure.rate(),
            secure.rate() / plain.rate(),
            ratios[0],
            ratios[ratios.len() / 2],
            ratios[ratios.len() - 1],
        );
        if plain.refused + secure.refused > 0 {
            println!("    refused {:>9} {:>9}", plain.refused, secure.refused);
        }
    }
    println!("load after: {}", load_average());
}

impl Subject {
    async fn new(cluster: Cluster, connections: usize) -> Self {
        let client = cluster.client();
        let mut settings = client.settings().await.expect("settings");
        settings.unfinished_max = JOBS_MAX;
        client.put_settings(&settings).await.expect("new settings");
        let limits = json!([{"type": "job", "amount": 1}, {"type": "queue", "amount": JOBS_MAX}]);
        cluster
            .define_event("waiting", json!({"limits": limits}))
            .await;
        let clients: Vec<Http> = if cluster.is_secured() {
            let request = json!({"id": "bench", "role": "submitter"});
            let (_, key) = cluster.create_key(request).await;
            let trust = cluster.security().trust();
            (0..connections)
                .map(|_| Http::new(&trust, Some(&key)))
                .collect()
        } else {
            (0..connections).map(|_| Http::default()).collect()
        };
        Self {
            cluster,
            clients,
            submissions: 0,
            refused: 0,
            elapsed: Duration::ZERO,
        }
    }

    /// Runs one round and returns its submissions per second.
    async fn measure(&mut self, time: Duration) -> f64 {
        let leader = self.cluster.leader().await;
        // Connect before the clock starts.
        for http in &self.clients {
            http.get(&self.cluster.url(leader, "/livez")).await;
        }
        let began = Instant::now();
        let mut tasks = JoinSet::new();
        for http in &self.clients {
            let url = self.cluster.url(leader, "/v1/jobs");
            tasks.spawn(submit_until(http.clone(), url, began + time));
        }
        let counts = tasks.join_all().await;
        let elapsed = began.elapsed();
        let submissions: u32 = counts.iter().map(|(submissions, _)| submissions).sum();
        self.refused += counts.iter().map(|(_, refused)| refused).sum::<u32>();
        self.submissions += submissions;
        self.elapsed += elapsed;
        f64::from(submissions) / elapsed.as_secs_f64()
    }

    fn rate(&self) -> f64 {
        assert!(self.submissions > 0, "every launch was refused");
        f64::from(self.submissions) / self.elapsed.as_secs_f64()
    }
}

/// Returns the numbers of accepted and refused submissions.
async fn submit_until(http: Http, url: String, ends: Instant) -> (u32, u32) {
    let body = json!({"event": "waiting", "params": "x".repeat(PAYLOAD_BYTES)}).to_string();
    let (mut accepted, mut refused) = (0, 0);
    while Instant::now() < ends {
        let request = http.request(Method::POST, &url).bytes(body.clone().into());
        match request.send().await.status.is_success() {
            true => accepted += 1,
            false => refused += 1,
        }
    }
    (accepted, refused)
}
