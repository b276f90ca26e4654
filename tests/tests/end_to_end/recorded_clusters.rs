//! Clusters of older releases, killed at different indexes, start with all their data.
//!
//! `tests/recorded-clusters/README.md` describes the recordings.

use std::fs;
use std::path::{Path, PathBuf};

use fermata_api::time::Timestamp;
use fermata_e2e::clock::WallClock;
use fermata_e2e::http::Response;
use fermata_e2e::{Cluster, ClusterOptions, DEADLINE, Host, copy_directory, now_us, wait_for};
use serde::Deserialize;
use serde_json::{Value, json};

/// The format to which a leader raises an older state without hearing from every member.
const FORMAT_SERVED_MIN: u64 = 8;
/// The time between the recording and the start, on the nodes' clocks.
const DOWNTIME_S: i64 = 30;
/// The event of the last entry in the longest log, which no other node has.
const UNACKNOWLEDGED_EVENT: &str = "/v1/events/unacknowledged";

/// The contents of `expected.json`.
#[derive(Deserialize)]
struct Recording {
    #[serde(skip)]
    directory: PathBuf,
    recorded_at: Timestamp,
    nodes: Vec<RecordedNode>,
    reads: Vec<Read>,
}

#[derive(Deserialize)]
struct RecordedNode {
    id: u64,
    last_index: u64,
}

/// A `GET` request, and a subset of the old release's response.
#[derive(Deserialize)]
struct Read {
    path: String,
    body: Value,
}

impl Recording {
    fn load(name: &str) -> Self {
        let recordings = Path::new(env!("CARGO_MANIFEST_DIR")).join("recorded-clusters");
        let directory = recordings.join(name);
        let bytes = fs::read(directory.join("expected.json")).expect("a recording");
        let recording: Self = serde_json::from_slice(&bytes).expect("a valid expected.json");
        Self {
            directory,
            ..recording
        }
    }

    /// A stopped cluster with copies of the recorded directories, new addresses, and a clock that
    /// shows a time soon after the recording.
    async fn stopped_cluster(&self) -> Cluster {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let clock = WallClock::new(directory.path(), "nodes");
        let host = Host {
            environment: clock.environment(),
            ..Host::loopback()
        };
        let options = ClusterOptions {
            nodes: 3,
            hosts: vec![host; 3],
            flags: vec!["--time-zone".to_owned(), "UTC".to_owned()],
        };
        // The nodes get their ports at their first start, and keep them when their data is replaced.
        let mut cluster = Cluster::start_in(directory, options).await;
        for node in &self.nodes {
            cluster.kill(node.id).await;
            let data = &cluster.node(node.id).data;
            fs::remove_dir_all(data).expect("a data directory");
            copy_directory(&self.directory.join(format!("node-{}", node.id)), data);
        }
        clock.set((self.recorded_at.unix_us() - now_us()) / 1_000_000 + DOWNTIME_S);
        cluster
    }

    /// Repeats the recorded reads, and reports all that differ.
    async fn assert_nothing_is_lost(&self, cluster: &Cluster) {
        let mut differences = Vec::new();
        for Read { path, body } in &self.reads {
            let actual = get(cluster, path).await.json;
            if !is_subset(body, &actual) {
                differences.push(format!("{path}\n  expected {body}\n  actual   {actual}"));
            }
        }
        assert!(differences.is_empty(), "{}", differences.join("\n"));
    }
}

/// Whether `actual` equals `expected`, apart from additional fields in its objects.
fn is_subset(expected: &Value, actual: &Value) -> bool {
    match (expected, actual) {
        (Value::Object(fields), Value::Object(_)) => fields
            .iter()
            .all(|(name, field)| is_subset(field, &actual[name])),
        (Value::Array(expected), Value::Array(actual)) => {
            let mut pairs = expected.iter().zip(actual);
            expected.len() == actual.len()
                && pairs.all(|(expected, actual)| is_subset(expected, actual))
        }
        _ => expected == actual,
    }
}

/// Sends a `GET` to node 1, which always runs, until the cluster serves it.
async fn get(cluster: &Cluster, path: &str) -> Response {
    wait_for(&format!("{path} is served"), DEADLINE, async || {
        let response = cluster.api(1).get(path).await;
        (!response.status.is_server_error()).then_some(response)
    })
    .await
}

async fn wait_for_newest_format(cluster: &Cluster) {
    wait_for("the cluster has the newest format", DEADLINE, async || {
        let status = get(cluster, "/v1/cluster/format").await.json;
        (status["format"].as_u64()? == status["format_max"].as_u64()?).then_some(())
    })
    .await;
}

async fn assert_new_job_starts(cluster: &Cluster, id: &str) {
    let job = json!({"id": id, "executor": "caller", "confirm": true, "lease_s": 3_600});
    let response = wait_for(&format!("{id} is submitted"), DEADLINE, async || {
        let response = cluster.api(1).post("/v1/jobs", &job).await;
        (!response.status.is_server_error()).then_some(response)
    })
    .await;
    assert_eq!(response.json["state"], "active", "{}", response.json);
}

async fn start_all_nodes(name: &str) {
    let recording = Recording::load(name);
    let mut cluster = recording.stopped_cluster().await;
    for node in &recording.nodes {
        cluster.start_node(node.id).await;
    }
    wait_for_newest_format(&cluster).await;
    recording.assert_nothing_is_lost(&cluster).await;
    assert_new_job_starts(&cluster, "new").await;
    cluster.assert_same_state().await;
}

/// The old leader is missing, so only one running node has the last acknowledged writes. When it
/// returns, its unacknowledged entry conflicts with the new leader's log.
async fn start_without_old_leader(name: &str) {
    let recording = Recording::load(name);
    let old_leader = recording.nodes.iter().max_by_key(|node| node.last_index);
    let old_leader = old_leader.expect("a recorded node").id;
    let mut cluster = recording.stopped_cluster().await;
    for node in recording.nodes.iter().filter(|node| node.id != old_leader) {
        cluster.start_node(node.id).await;
    }
    recording.assert_nothing_is_lost(&cluster).await;
    assert_new_job_starts(&cluster, "new-on-two-nodes").await;
    let status = get(&cluster, "/v1/cluster/format").await.json;
    assert_eq!(status["format"], FORMAT_SERVED_MIN, "{status}");

    cluster.start_node(old_leader).await;
    wait_for_newest_format(&cluster).await;
    recording.assert_nothing_is_lost(&cluster).await;
    assert_eq!(get(&cluster, UNACKNOWLEDGED_EVENT).await.status, 404);
    assert_new_job_starts(&cluster, "new-on-three-nodes").await;
    cluster.assert_same_state().await;
}

/// Defines a module with both tests for each recording.
macro_rules! recordings {
    ($($module:ident: $name:literal,)*) => {$(
        mod $module {
            #[tokio::test(flavor = "multi_thread")]
            #[ignore = "needs faketime"]
            async fn starts_with_all_nodes() {
                super::start_all_nodes($name).await;
            }

            #[tokio::test(flavor = "multi_thread")]
            #[ignore = "needs faketime"]
            async fn starts_with_one_node_missing() {
                super::start_without_old_leader($name).await;
            }
        }
    )*};
}

recordings! {
    release_0_1: "0.1.0",
    release_0_2: "0.2.0",
    release_0_3: "0.3.0",
    release_0_4: "0.4.0",
    release_0_5: "0.5.0",
    release_0_6: "0.6.0",
    release_0_7: "0.7.0",
    release_0_7_held: "0.7.0-held",
    release_0_8: "0.8.0",
}
