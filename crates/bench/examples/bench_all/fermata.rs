//! Starts fermata and submits jobs over HTTP.

use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::rc::Rc;
use std::sync::LazyLock;
use std::time::Duration;

use fermata_api::bounds::{AMOUNT_MAX, BUDGET_BYTES_MAX, JOBS_KEPT_MAX};
use fermata_api::stats::StatsView;
use fermata_e2e::{Cluster, ClusterOptions, DelayedPeers, binary};
use http::StatusCode;
use memchr::memmem::{self, Finder};
use serde_json::{Value, json};

use crate::client::{CLIENTS, Client, Outcome};
use crate::connection::{Connection, encode_post};
use crate::contenders::contender::params;
use crate::load::Load;
use crate::sample::Sample;

const EVENT: &str = "bench";
const MANY_POOLS: usize = 1_000;
const STARTS_PER_SECOND: u64 = 1_000;
const EXCERPT_BYTES_MAX: usize = 160;

/// Marks a rejected item of a batch.
static PROBLEM: LazyLock<Finder<'static>> = LazyLock::new(|| Finder::new(r#""problem":"#));

#[derive(Clone, Copy, Debug)]
pub(crate) struct Submissions {
    pub(crate) clients: usize,
    /// Jobs per request.
    pub(crate) batch: u64,
    /// Whether to send `Prefer: return=minimal`.
    pub(crate) minimal: bool,
    pub(crate) pools: Pools,
}

/// Where the jobs go.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Pools {
    /// One pool, in which they queue.
    One,
    /// One pool with a rate. The caller is the executor, so jobs start without a worker.
    Rated,
    /// One pool per capacity key, in which they queue.
    Many,
}

impl Pools {
    fn event(self) -> Value {
        let queue = json!({"type": "queue", "amount": AMOUNT_MAX});
        match self {
            Pools::One | Pools::Many => json!({"limits": [{"type": "job", "amount": 1}, queue]}),
            Pools::Rated => json!({"limits": [queue, {
                "type": "job", "amount": 100_000,
                "rate": STARTS_PER_SECOND, "window": 1, "style": "sliding",
            }]}),
        }
    }

    /// The submissions that each client sends in rotation.
    fn jobs(self) -> Vec<Value> {
        match self {
            Pools::One => vec![json!({"event": EVENT, "params": params()})],
            Pools::Rated => vec![json!({"event": EVENT, "params": params(), "executor": "caller"})],
            Pools::Many => (0..MANY_POOLS)
                .map(|key| json!({"type": "job", "amount": 1, "cap_key": format!("tenant-{key}")}))
                .map(|limit| json!({"event": EVENT, "params": params(), "limits": [limit]}))
                .collect(),
        }
    }
}

impl Submissions {
    pub(crate) const SINGLE: Self = Self {
        clients: CLIENTS,
        batch: 1,
        minimal: false,
        pools: Pools::One,
    };

    /// Opens the connections.
    pub(crate) async fn connect(self, address: SocketAddr) -> Vec<Submitter> {
        let jobs = self.pools.jobs();
        let requests: Rc<[_]> = jobs.iter().map(|job| self.encode(address, job)).collect();
        let mut submitters = Vec::new();
        for client in 0..self.clients {
            submitters.push(Submitter {
                connection: Connection::open(address).await.expect("the node listens"),
                requests: Rc::clone(&requests),
                next: client * requests.len() / self.clients,
                batch: self.batch,
            });
        }
        submitters
    }

    fn encode(self, address: SocketAddr, job: &Value) -> Vec<u8> {
        let body = match self.batch {
            1 => job.to_string(),
            batch => json!({"jobs": vec![job; batch as usize]}).to_string(),
        };
        let prefer = if self.minimal {
            "prefer: return=minimal\r\n"
        } else {
            ""
        };
        encode_post(address, "/v1/jobs", prefer, &body)
    }
}

pub(crate) struct Submitter {
    connection: Connection,
    requests: Rc<[Vec<u8>]>,
    next: usize,
    batch: u64,
}

impl Submitter {
    /// Sends one request, and describes how the response differs from what the row claims.
    async fn probe(&mut self, submissions: Submissions) -> Option<String> {
        let response = self
            .connection
            .send(&self.requests[0])
            .await
            .expect("a response");
        if submissions.minimal && memmem::find(response.body, br#""params":"#).is_some() {
            return Some("the binary ignores `Prefer: return=minimal`".to_owned());
        }
        let has_rate = memmem::find(response.head, b"\r\nratelimit:").is_some();
        let lacks_rate = submissions.pools == Pools::Rated && !has_rate;
        lacks_rate.then(|| "the responses have no RateLimit header".to_owned())
    }
}

impl Client for Submitter {
    async fn send(&mut self) -> io::Result<Outcome> {
        self.next = (self.next + 1) % self.requests.len();
        let response = self.connection.send(&self.requests[self.next]).await?;
        let rejected = match response.status {
            200..300 if self.batch == 1 => 0,
            200..300 => PROBLEM.find_iter(response.body).count() as u64,
            _ => self.batch,
        };
        let rejection = (rejected > 0).then(|| {
            let problem = &response.body[PROBLEM.find(response.body).unwrap_or(0)..];
            let excerpt = String::from_utf8_lossy(&problem[..problem.len().min(EXCERPT_BYTES_MAX)]);
            format!("status {} `{excerpt}`", response.status)
        });
        Ok(Outcome {
            accepted: self.batch - rejected,
            rejection,
        })
    }
}

/// A cluster with room for any backlog that a benchmark builds.
pub(crate) struct Fermata {
    pub(crate) cluster: Cluster,
    /// The term after the setup.
    term: Option<u64>,
}

impl Fermata {
    pub(crate) async fn start(binary: &Path, pools: Pools) -> Self {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let cluster = Cluster::start_binary(binary, directory, cluster_options()).await;
        Self::set_up(cluster, pools).await
    }

    pub(crate) async fn start_one_node() -> Self {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let options = ClusterOptions {
            nodes: 1,
            ..cluster_options()
        };
        Self::set_up(
            Cluster::start_binary(&binary(), directory, options).await,
            Pools::One,
        )
        .await
    }

    async fn set_up(cluster: Cluster, pools: Pools) -> Self {
        let leader = cluster.leader().await;
        let put = async |path, body| cluster.http().put(&cluster.url(leader, path), &body).await;

        let settings = json!({"unfinished_max": JOBS_KEPT_MAX, "start_timeout_s": 3_600});
        let reply = put("/v1/settings", settings).await;
        assert!(reply.status.is_success(), "settings: {}", reply.json);
        let reply = put(
            "/v1/settings/memory",
            json!({"budget_bytes": BUDGET_BYTES_MAX}),
        )
        .await;
        // The released binary has no memory budget.
        let is_unlimited = reply.status.is_success() || reply.status == StatusCode::NOT_FOUND;
        assert!(is_unlimited, "memory budget: {}", reply.json);
        cluster.define_event(EVENT, pools.event()).await;

        let term = cluster.view(leader).await.map(|view| view.term);
        Self { cluster, term }
    }

    pub(crate) async fn leader_address(&self) -> SocketAddr {
        self.cluster.node(self.cluster.leader().await).client
    }

    pub(crate) async fn stats(&self) -> StatsView {
        self.cluster.client().stats().await.expect("statistics")
    }

    /// Stops the nodes, and notes elections and unsuccessful jobs in the sample.
    pub(crate) async fn finish(mut self, mut sample: Sample) -> Sample {
        let stats = self.stats().await;
        if stats.failed > 0 || stats.aborted.values().any(|count| *count > 0) {
            let note = format!("{} jobs failed, aborted: {:?}", stats.failed, stats.aborted);
            sample.notes.push(note);
        }
        let view = self.cluster.view(self.cluster.leader().await).await;
        sample.note_election(self.term, view.map(|view| view.term));
        stop(&mut self.cluster).await;
        sample
    }
}

fn cluster_options() -> ClusterOptions {
    ClusterOptions {
        flags: ["--profile", "fast"].map(str::to_owned).to_vec(),
        ..ClusterOptions::default()
    }
}

/// Waits for the nodes to exit, so that they cannot disturb the next measurement.
pub(crate) async fn stop(cluster: &mut Cluster) {
    for id in 1..=cluster.nodes().len() as u64 {
        cluster.kill(id).await;
    }
}

pub(crate) async fn measure(submissions: Submissions, load: Load) -> Sample {
    let fermata = Fermata::start(&binary(), submissions.pools).await;
    measure_on(fermata, submissions, load).await
}

/// Like [`measure`], with latency between the nodes.
pub(crate) async fn measure_distant(
    submissions: Submissions,
    load: Load,
    round_trip: Duration,
) -> Sample {
    let (cluster, _proxies) = DelayedPeers::start(cluster_options(), round_trip).await;
    let fermata = Fermata::set_up(cluster, submissions.pools).await;
    measure_on(fermata, submissions, load).await
}

async fn measure_on(fermata: Fermata, submissions: Submissions, load: Load) -> Sample {
    let mut submitters = submissions.connect(fermata.leader_address().await).await;
    let mismatch = submitters[0].probe(submissions).await;
    let mut sample = load.run(submitters).await;
    sample.notes.extend(mismatch);
    fermata.finish(sample).await
}
