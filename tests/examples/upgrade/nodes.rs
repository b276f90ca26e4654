//! Starts and stops nodes of either version, and compares their state.

use fermata_e2e::{Cluster, ClusterOptions, DEADLINE, Process, wait_for};

use crate::snapshots;
use crate::version::Version::{self, Current, Released};

pub(crate) const NODES: [u64; 3] = [1, 2, 3];

pub(crate) async fn start_released(flags: &[String]) -> Cluster {
    let log = ["--log", snapshots::LOG_FILTER].map(str::to_owned);
    let options = ClusterOptions {
        flags: [&log, flags].concat(),
        ..ClusterOptions::default()
    };
    let directory = tempfile::tempdir().expect("a temporary directory");
    Cluster::start_binary(&Released.binary(), directory, options).await
}

/// Starts a stopped node and waits until it has caught up.
pub(crate) async fn start(cluster: &mut Cluster, id: u64, version: Version, flags: &[&str]) {
    let target = applied(cluster, cluster.leader().await).await;
    cluster.set_binary(id, &version.binary(), flags);
    cluster.start_node(id).await;
    wait_for(&format!("node {id} catches up"), 4 * DEADLINE, async || {
        (applied(cluster, id).await >= target).then_some(())
    })
    .await;
    cluster.leader().await;
}

/// Also fails if the node has already halted, as it does when its digest differs from its peers'.
pub(crate) async fn stop(cluster: &mut Cluster, id: u64) {
    let exit = cluster.stop(id).await;
    assert!(exit.status.success(), "node {id}: {}", exit.output);
}

/// Stops a node and checks that both versions compute the same state from its snapshot and log.
pub(crate) async fn stop_and_compare_digests(cluster: &mut Cluster, id: u64) {
    stop(cluster, id).await;
    let data = &cluster.node(id).data;
    let released = Released.inspect(data).await;
    let current = Current.inspect(data).await;
    assert!(released["state"]["digest"].is_string(), "{released}");
    for field in ["applied", "digest"] {
        assert_eq!(current["state"][field], released["state"][field], "{field}");
    }
}

/// Checks that the released binary refuses a stopped node's directory and leaves its data intact, then
/// restarts the node. Returns the last log index that its snapshot covers.
pub(crate) async fn assert_rollback_refused(cluster: &mut Cluster, id: u64, message: &str) -> u64 {
    let before = Current.inspect(&cluster.node(id).data).await;
    cluster.set_binary(id, &Released.binary(), &[]);
    let name = format!("refused-at-{}", before["state"]["applied"]["index"]);
    let process = Process::start(&name, cluster.serve_command(id), cluster.directory());
    let exit = process.wait_for_exit(DEADLINE).await;
    assert!(exit.output.contains(message), "{}", exit.output);
    assert_eq!(exit.status.code(), Some(1), "{}", exit.output);
    assert_eq!(Current.inspect(&cluster.node(id).data).await, before);
    start(cluster, id, Current, &[]).await;
    let snapshot = before["snapshots"][0]["last"]["index"].as_u64();
    snapshot.expect("the node has a snapshot")
}

/// Runs `action` while `leader` leads, and repeats it if an election interferes.
pub(crate) async fn with_leader<T>(
    cluster: &Cluster,
    leader: u64,
    mut action: impl AsyncFnMut() -> T,
) -> T {
    let what = format!("node {leader} serves as leader");
    wait_for(&what, 4 * DEADLINE, async || {
        let before = cluster.view(leader).await?;
        if before.leader != Some(leader) {
            // The next round sees whether the transfer worked.
            let _ = cluster.client().transfer(Some(leader)).await;
            return None;
        }
        let result = action().await;
        (cluster.view(leader).await?.term == before.term).then_some(result)
    })
    .await
}

pub(crate) async fn applied(cluster: &Cluster, id: u64) -> u64 {
    wait_for(&format!("node {id} responds"), DEADLINE, async || {
        let view = cluster.view(id).await?;
        view.nodes.iter().find(|node| node.id == id)?.applied
    })
    .await
}

/// The newest format that the node's binary supports.
pub(crate) async fn newest_format(cluster: &Cluster, id: u64) -> u32 {
    wait_for(&format!("node {id} responds"), DEADLINE, async || {
        let view = cluster.view(id).await?;
        view.nodes.iter().find(|node| node.id == id)?.format_max
    })
    .await
}

pub(crate) async fn wait_for_format(cluster: &Cluster, format: u32) {
    for id in NODES {
        let what = format!("node {id} is on format {format}");
        wait_for(&what, DEADLINE, async || {
            (cluster.view(id).await?.format == format).then_some(())
        })
        .await;
    }
}
