//! Forces snapshots and snapshot transfers. A running node takes a snapshot only after 64 MiB of
//! log, so the test has to write that much.

use std::path::{Path, PathBuf};

use fermata_api::bounds::PARAMS_BYTES_MAX;
use fermata_e2e::{Cluster, DEADLINE, wait_for};
use http::Method;

use crate::nodes::{self, NODES};
use crate::version::Version;

/// Enables [`INSTALLED`], the only report of a received snapshot in the released binary.
pub(crate) const LOG_FILTER: &str =
    "warn,fermata_replica=info,openraft=error,chunked_wal=error,openraft::core::sm::worker=info";
const INSTALLED: &str = "Done install complete snapshot";

/// Starts a stopped node after its peers have discarded the log entries that it needs.
pub(crate) async fn catch_up(cluster: &mut Cluster, id: u64, version: Version) {
    let peers: Vec<u64> = NODES.into_iter().filter(|peer| *peer != id).collect();
    compact_logs(cluster, &peers).await;
    let log = cluster.directory().join(format!("node-{id}.log"));
    let installs = || {
        let text = std::fs::read_to_string(&log).expect("the node has a log file");
        text.matches(INSTALLED).count()
    };
    let before = installs();
    nodes::start(cluster, id, version, &[]).await;
    let what = format!("node {id} reports an installed snapshot");
    wait_for(&what, DEADLINE, async || {
        (installs() > before).then_some(())
    })
    .await;
}

/// Writes until the given nodes have replaced everything now in their logs with a snapshot.
pub(crate) async fn compact_logs(cluster: &Cluster, ids: &[u64]) {
    let segments = ids.iter().map(|id| newest_segment(&cluster.node(*id).data));
    let segments: Vec<PathBuf> = segments.collect();
    // An edit with a wrong revision is the cheapest request that grows the log but not the state.
    let body = format!(r#"{{"params": "{}"}}"#, "x".repeat(PARAMS_BYTES_MAX - 2));
    let url = cluster.url(cluster.leader().await, "/v1/events/filler");
    let write = async || {
        let request = cluster
            .http()
            .request(Method::PUT, &url)
            .bytes(body.clone().into_bytes());
        let response = request.header("if-match", "\"1\"").send().await;
        assert!(
            matches!(response.status.as_u16(), 412 | 503),
            "{}",
            response.json
        );
    };
    wait_for("the logs are compacted", 8 * DEADLINE, async || {
        tokio::join!(write(), write(), write(), write());
        segments.iter().all(|path| !path.exists()).then_some(())
    })
    .await;
}

fn newest_segment(data: &Path) -> PathBuf {
    let entries = std::fs::read_dir(data.join("log")).expect("the log directory");
    entries
        .map(|entry| entry.expect("a directory entry").path())
        .filter(|path| path.extension().is_some_and(|extension| extension == "wal"))
        .max()
        .expect("the log has a segment")
}
