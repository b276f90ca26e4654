//! `fermata inspect` reports a data directory's state, rejects damage, and changes nothing.

use std::fs;
use std::path::Path;

use crate::snapshots::{FILLER, purge_log, wal_files};
use fermata_e2e::{Cluster, binary, copy_directory, read_files};
use serde_json::{Value, json};
use tokio::process::Command;

struct Inspection {
    code: Option<i32>,
    report: Value,
    error: String,
}

/// Inspects a directory, and asserts that it is unchanged.
async fn inspect(data: &Path) -> Inspection {
    let before = data.is_dir().then(|| read_files(data));
    let mut command = Command::new(binary());
    command.arg("inspect").arg(data).args(["--output", "json"]);
    let output = command.output().await.expect("the binary runs");
    if let Some(before) = before {
        assert!(read_files(data) == before, "{} was changed", data.display());
    }
    Inspection {
        code: output.status.code(),
        report: serde_json::from_slice(&output.stdout).unwrap_or_default(),
        error: String::from_utf8_lossy(&output.stderr).into_owned(),
    }
}

/// Asserts that inspection fails, and names the file and the remedy.
async fn assert_rejected(data: &Path, file: &Path, remedy: &str) {
    let inspection = inspect(data).await;
    let error = &inspection.error;
    assert_eq!(inspection.code, Some(1), "{error}");
    let file = data.join(file).display().to_string();
    assert!(error.contains(&file), "{file} is not in {error}");
    assert!(error.contains(remedy), "{remedy} is not in {error}");
    assert_eq!(inspection.report, Value::Null);
}

const DAMAGED: &str = "fermata recover --accept-data-loss";
const INCOMPLETE: &str = "with an empty data directory and a new node id";

/// A single node with one starting job and nine queued ones.
async fn node_with_jobs() -> Cluster {
    let cluster = Cluster::with_nodes(1).await;
    let limits = json!([{"type": "job", "amount": 1}, {"type": "queue", "amount": 100}]);
    cluster
        .define_event("hold", json!({"limits": limits}))
        .await;
    for number in 0..10 {
        submit(&cluster, number).await;
    }
    cluster
}

async fn submit(cluster: &Cluster, number: u64) {
    let request = json!({"id": format!("job-{number}"), "event": "hold", "executor": "caller",
        "lease_s": 3_600});
    let request = serde_json::from_value(request).expect("a launch");
    cluster
        .client()
        .submit_launch(request)
        .send()
        .await
        .expect("a launch");
}

#[tokio::test]
async fn reports_stopped_nodes_and_rejects_running_ones() {
    let mut cluster = node_with_jobs().await;
    let data = cluster.node(1).data.clone();

    let running = Command::new(binary())
        .arg("inspect")
        .arg(&data)
        .output()
        .await;
    let running = running.expect("the binary runs");
    let error = String::from_utf8_lossy(&running.stderr);
    assert_eq!(running.status.code(), Some(2), "{error}");
    assert!(error.contains("its node is running"), "{error}");

    let cluster_id = cluster.view(1).await.expect("a running worker").cluster_id;
    cluster.stop(1).await;
    let stopped = inspect(&data).await;
    assert_eq!(stopped.code, Some(0), "{}", stopped.error);
    let report = &stopped.report;
    assert_eq!(report["identity"]["cluster_id"], json!(cluster_id));
    assert_eq!(report["identity"]["node"], json!(1));
    assert_eq!(report["members"]["voters"], json!([[1]]));
    assert_eq!(report["log"]["torn_bytes"], json!(0));
    assert_eq!(report["state"]["pools"], json!(1));
    assert_eq!(report["flaw"], Value::Null);
    let jobs = &report["state"]["jobs"];
    assert_eq!(jobs["starting"], json!(1), "{report}");
    assert_eq!(jobs["queued"], json!(9), "{report}");
    assert_eq!(inspect(&data).await.report, stopped.report);
    let mut within = Command::new(binary());
    within.arg("inspect").arg(&data).arg("--scratch").arg(&data);
    let within = within.output().await.expect("the binary runs");
    assert_eq!(within.status.code(), Some(2));

    cluster.start_node(1).await;
    cluster.leader().await;
    submit(&cluster, 10).await;
    cluster.kill(1).await;
    let killed = inspect(&data).await;
    assert_eq!(killed.code, Some(0), "{}", killed.error);
    assert_ne!(killed.report["state"]["digest"], report["state"]["digest"]);
    cluster.start_node(1).await;
    cluster.leader().await;
}

#[tokio::test]
async fn damage_is_reported_with_a_remedy() {
    let mut cluster = node_with_jobs().await;
    let mut other = node_with_jobs().await;
    cluster.stop(1).await;
    other.stop(1).await;
    let (origin, theirs) = (&cluster.node(1).data, &other.node(1).data);
    let log = wal_files(origin).remove(0);
    let log = log.strip_prefix(origin).expect("a path in the directory");
    let bytes = fs::read(origin.join(log)).expect("the log");
    let corrupted_copy = |name: &str, corrupt: &dyn Fn(&Path)| {
        let data = cluster.directory().join(name);
        copy_directory(origin, &data);
        corrupt(&data);
        data
    };

    let torn = corrupted_copy("torn", &|data| {
        fs::write(data.join(log), &bytes[..bytes.len() - 3]).expect("a file");
    });
    let inspection = inspect(&torn).await;
    assert_eq!(inspection.code, Some(0), "{}", inspection.error);
    assert!(inspection.report["log"]["torn_bytes"].as_u64() > Some(0));

    let flipped = corrupted_copy("flipped", &|data| {
        let mut bytes = bytes.clone();
        let middle = bytes.len() / 2;
        bytes[middle] ^= 0x40;
        fs::write(data.join(log), bytes).expect("a file");
    });
    assert_rejected(&flipped, log, DAMAGED).await;

    let no_log = corrupted_copy("no-log", &|data| {
        fs::remove_file(data.join(log)).expect("a file");
    });
    assert_rejected(&no_log, Path::new("log"), INCOMPLETE).await;

    let identity = Path::new("log/IDENTITY");
    let no_identity = corrupted_copy("nameless", &|data| {
        fs::remove_file(data.join(identity)).expect("a file");
    });
    assert_rejected(&no_identity, identity, INCOMPLETE).await;

    let no_state = corrupted_copy("no-state", &|data| {
        fs::remove_dir_all(data.join("state")).expect("a directory");
    });
    assert_rejected(&no_state, Path::new("state"), INCOMPLETE).await;

    let mixed = corrupted_copy("mixed", &|data| {
        fs::remove_dir_all(data.join("state")).expect("a directory");
        copy_directory(&theirs.join("state"), &data.join("state"));
    });
    assert_rejected(&mixed, identity, INCOMPLETE).await;

    for nothing in ["absent", "empty"] {
        let data = cluster.directory().join(nothing);
        if nothing == "empty" {
            fs::create_dir(&data).expect("a directory");
        }
        let inspection = inspect(&data).await;
        assert_eq!(inspection.code, Some(2), "{}", inspection.error);
        assert!(
            inspection.error.contains(&data.display().to_string()),
            "{}",
            inspection.error
        );
    }
    assert!(!cluster.directory().join("absent").exists());
}

#[tokio::test]
async fn corrupt_snapshot_is_reported_with_a_remedy() {
    let mut cluster = Cluster::with_nodes(1).await;
    purge_log(&cluster, 1).await;
    cluster.stop(1).await;
    let data = cluster.node(1).data.clone();
    let whole = inspect(&data).await;
    assert_eq!(whole.code, Some(0), "{}", whole.error);
    let report = &whole.report;
    let snapshots = report["snapshots"].as_array().expect("a list");
    assert_eq!(snapshots.len(), 1, "{report}");
    let index = |position: &Value| position["index"].as_u64();
    assert!(
        index(&snapshots[0]["last"]) >= index(&report["log"]["purged"]),
        "{report}"
    );

    // Every job in the snapshot contains the event's name.
    let file = data.join("state/db");
    let mut bytes = fs::read(&file).expect("the database");
    let offsets: Vec<usize> = (0..bytes.len())
        .filter(|at| bytes[*at..].starts_with(FILLER.as_bytes()))
        .collect();
    assert!(!offsets.is_empty(), "the event name is not in the database");
    for at in offsets {
        bytes[at] ^= 0x20;
    }
    fs::write(&file, bytes).expect("the database");
    assert_rejected(&data, Path::new("state"), "new node id").await;
}
