//! Nodes on a file system with the locks and renames of NFS, which `nfs.c` emulates.

use std::fs;
use std::path::Path;

use fermata_e2e::{Cluster, ClusterOptions, DEADLINE, Host, wait_for};
use serde_json::json;
use tempfile::TempDir;
use tokio::process::Command;

/// Starts one node. The returned directory holds the emulation.
async fn start_on_nfs() -> (Cluster, TempDir) {
    let directory = TempDir::new().expect("a directory");
    let library = directory.path().join("nfs.so");
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/end_to_end/nfs.c");
    // Building fermata needs a C compiler too.
    let mut compiler = Command::new("cc");
    compiler.args(["-shared", "-fPIC", "-o"]);
    let status = compiler.arg(&library).arg(source).status().await;
    assert!(status.expect("cc runs").success());
    let mut host = Host::loopback();
    host.environment = vec![("LD_PRELOAD".to_owned(), library.display().to_string())];
    let options = ClusterOptions {
        nodes: 1,
        hosts: vec![host],
        ..ClusterOptions::default()
    };
    let cluster = Cluster::start_with(options).await;
    cluster.define_event("e", json!({})).await;
    (cluster, directory)
}

#[tokio::test]
async fn node_restarts_and_its_directory_can_be_inspected() {
    let (mut cluster, _library) = start_on_nfs().await;
    let (host, data) = (cluster.node(1).host.clone(), cluster.node(1).data.clone());
    let inspect = async || {
        let output = host.command().arg("inspect").arg(&data).output().await;
        let output = output.expect("the binary runs");
        let error = String::from_utf8_lossy(&output.stderr).into_owned();
        (output.status.success(), error)
    };
    let (_, error) = inspect().await;
    assert!(error.contains("its node is running"), "{error}");

    cluster.stop(1).await;
    let (is_inspected, error) = inspect().await;
    assert!(is_inspected, "{error}");

    cluster.start_node(1).await;
    let api = cluster.api(cluster.leader().await);
    assert_eq!(api.get("/v1/events/e").await.status, 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn snapshot_database_shrinks() {
    const SMALL_BYTES: u64 = 4 << 20;
    let (cluster, _library) = start_on_nfs().await;
    let api = cluster.api(1);
    let settings = json!({"retention_s": 1, "params_bytes_max": 64 << 10});
    api.must_put("/v1/settings", &settings).await;
    let retention = json!({"failed_retention_s": 1});
    api.must_put("/v1/settings/retention", &retention).await;
    let job = json!({"event": "e", "delay_s": 3_600, "params": "x".repeat(60 << 10)});
    let batch = json!({"jobs": vec![job; 30]});
    for _ in 0..8 {
        assert_eq!(api.post("/v1/jobs", &batch).await.status, 200);
    }
    // A backup takes a snapshot, which the cancellation then makes obsolete.
    assert_eq!(api.get("/v1/backup").await.status, 200);
    let file = cluster.node(1).data.join("state/db");
    let bytes = || fs::metadata(&file).map(|it| it.len());
    assert!(bytes().expect("the database") > 3 * SMALL_BYTES);
    api.post("/v1/cancel", &json!({"event": "e"})).await;
    wait_for("a small database", 2 * DEADLINE, async || {
        bytes().ok().filter(|bytes| *bytes < SMALL_BYTES)
    })
    .await;
}
