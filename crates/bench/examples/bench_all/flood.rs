//! Measures submissions beside a flood of denied takes from an unrelated quota.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use fermata_e2e::binary;
use memchr::memmem;
use serde_json::json;

use crate::client::{CLIENTS, Client, Outcome};
use crate::connection::{Connection, encode_post};
use crate::fermata::{Fermata, Submissions};
use crate::sample::Sample;
use crate::{closed_loop, open_loop};

/// Without the flood, a sample has only the first two.
pub(crate) const METRICS: &[&str] = &[
    "p50 ms",
    "p99 ms",
    "denials per second at full speed",
    "log entries that they wrote",
];
const SUBMISSIONS_PER_SECOND: u32 = 500;
/// A fixed rate, because at full speed the flood would take all CPUs however cheap a denial is.
const DENIALS_PER_SECOND: u32 = 5_000;
const FULL_SPEED_DURATION: Duration = Duration::from_secs(1);

const QUOTA: &str = "/v1/quotas/flood";
const TAKE: &str = "/v1/quotas/flood/take";

/// Counts a denial as a success.
struct Taker {
    connection: Connection,
    address: SocketAddr,
}

impl Client for Taker {
    async fn send(&mut self) -> io::Result<Outcome> {
        let key = format!("idempotency-key: {:032x}\r\n", rand::random::<u128>());
        let request = encode_post(self.address, TAKE, &key, "{}");
        let response = self.connection.send(&request).await?;
        let is_denied =
            response.status == 429 && memmem::find(response.body, b"rate_limited").is_some();
        Ok(Outcome {
            accepted: u64::from(is_denied),
            rejection: (!is_denied).then(|| format!("a take got status {}", response.status)),
        })
    }
}

pub(crate) async fn measure(has_flood: bool, duration: Duration) -> Sample {
    let fermata = Fermata::start(&binary(), Submissions::SINGLE.pools).await;
    let address = fermata.leader_address().await;
    let submitters = Submissions::SINGLE.connect(address).await;
    let submissions = open_loop::run(submitters, SUBMISSIONS_PER_SECOND, duration);
    if !has_flood {
        return fermata.finish(submissions.await).await;
    }

    exhaust_quota(&fermata, address).await;
    let flood = open_loop::run(connect(address).await, DENIALS_PER_SECOND, duration);
    let (mut sample, flood) = tokio::join!(submissions, flood);
    sample.notes.extend(flood.notes);
    if flood.values[1].is_infinite() {
        let note = format!("the flood fell below {DENIALS_PER_SECOND} a second");
        sample.notes.push(note);
    }

    // The flood runs alone, so that no submission adds entries.
    let takers = connect(address).await;
    let before = last_index(&fermata).await;
    let alone = closed_loop::run(takers, FULL_SPEED_DURATION).await;
    let entries = last_index(&fermata).await - before;
    sample.values.extend([alone.values[0], entries as f64]);
    sample.notes.extend(alone.notes);
    fermata.finish(sample).await
}

async fn exhaust_quota(fermata: &Fermata, address: SocketAddr) {
    let http = fermata.cluster.http();
    let quota = json!({"rates": [{"count": 1, "per_seconds": 3_600}]});
    let reply = http.put(&format!("http://{address}{QUOTA}"), &quota).await;
    assert!(reply.status.is_success(), "quota: {}", reply.json);
    let url = format!("http://{address}{TAKE}");
    let reply = http.post(&url, &json!({})).await;
    assert!(reply.status.is_success(), "take: {}", reply.json);
}

async fn connect(address: SocketAddr) -> Vec<Taker> {
    let mut takers = Vec::new();
    for _ in 0..CLIENTS {
        let connection = Connection::open(address).await.expect("the node listens");
        takers.push(Taker {
            connection,
            address,
        });
    }
    takers
}

async fn last_index(fermata: &Fermata) -> u64 {
    let view = fermata.cluster.view(fermata.cluster.leader().await).await;
    let nodes = view.expect("the leader responds").nodes;
    let last = nodes.iter().filter_map(|node| node.last_index).max();
    last.expect("the leader has a log")
}
