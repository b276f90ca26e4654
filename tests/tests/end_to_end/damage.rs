//! What a lone node keeps through a graceful stop, and through damage to its only copy.

use std::fs;
use std::path::Path;

use fermata_e2e::{Cluster, binary, copy_directory, last_log_file};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use serde_json::{Value, json};
use tokio::process::Command;

const JOBS: u64 = 40;

async fn node_with_jobs() -> Cluster {
    let cluster = Cluster::with_nodes(1).await;
    cluster.define_event("hold", json!({})).await;
    for number in 0..JOBS {
        let job = json!({"id": format!("job-{number}"), "event": "hold", "delay_s": 3_600});
        assert_eq!(cluster.api(1).post("/v1/jobs", &job).await.status, 201);
    }
    cluster
}

/// The exit code, the JSON output and the error.
async fn run(arguments: &[&str], data: &Path) -> (Option<i32>, Value, String) {
    let mut command = Command::new(binary());
    command.args(arguments).arg(data).args(["--output", "json"]);
    let output = command.output().await.expect("the binary runs");
    let report = serde_json::from_slice(&output.stdout).unwrap_or_default();
    let error = String::from_utf8_lossy(&output.stderr).into_owned();
    (output.status.code(), report, error)
}

#[tokio::test]
async fn graceful_stop_saves_the_state_that_a_restart_loads() {
    let mut cluster = node_with_jobs().await;
    let exit = cluster.stop(1).await;
    assert!(exit.status.success(), "{}", exit.output);
    let (_, report, error) = run(&["inspect"], &cluster.node(1).data).await;
    assert_eq!(report["state"]["jobs"]["delayed"], JOBS, "{error}");
    assert_eq!(report["snapshots"][0]["last"], report["log"]["last"]);
    cluster.start_node(1).await;
    cluster.leader().await;
    assert_eq!(cluster.api(1).job_status("job-39").await, "delayed");
}

#[tokio::test]
async fn recovery_keeps_the_jobs_before_the_damage_and_says_what_it_dropped() {
    let mut cluster = node_with_jobs().await;
    cluster.kill(1).await;
    let data = cluster.node(1).data.clone();
    let file = last_log_file(&data);
    let mut bytes = fs::read(&file).expect("the log");
    let at = bytes.windows(6).position(|it| it == b"job-30");
    bytes[at.expect("a job in the log")] ^= 1;
    fs::write(&file, &bytes).expect("the log");
    let (code, _, error) = run(&["inspect"], &data).await;
    assert!(
        code == Some(1) && error.contains("fermata recover"),
        "{error}"
    );

    let (code, report, error) = run(&["recover", "--accept-data-loss"], &data).await;
    assert_eq!(
        (code, &report["jobs"]["waiting"]),
        (Some(0), &json!(30)),
        "{error}"
    );
    assert!(
        report["warnings"].to_string().contains("were dropped"),
        "{report}"
    );
    let kept = Path::new(report["dropped_log"]["kept_in"].as_str().expect("a path"));
    let kept = fs::read(kept.join(file.file_name().expect("a name")));
    assert_eq!(kept.expect("the damaged file"), bytes);
    cluster.start_node(1).await;
    cluster.leader().await;
    assert_eq!(cluster.api(1).job_status("job-29").await, "delayed");
    assert_eq!(cluster.api(1).get("/v1/jobs/job-30").await.status, 404);
}

#[tokio::test]
async fn flipped_bit_in_the_database_loses_nothing_or_names_the_remedy() {
    let mut cluster = node_with_jobs().await;
    // sled panics only on damage to a file of several segments, with data newer than its own index.
    let job = json!({"event": "hold", "delay_s": 3_600, "params": "x".repeat(3_000)});
    let batch = json!({"jobs": vec![job; 100]});
    for _ in 0..3 {
        cluster.stop(1).await;
        cluster.start_node(1).await;
        cluster.leader().await;
        assert_eq!(cluster.api(1).post("/v1/jobs", &batch).await.status, 200);
    }
    cluster.stop(1).await;
    let origin = &cluster.node(1).data;
    let bytes = fs::read(origin.join("state/db")).expect("the database");
    let used = Vec::from_iter((bytes.len() / 2..bytes.len()).filter(|at| bytes[*at] != 0));
    let mut random = StdRng::seed_from_u64(fermata_e2e::seed());
    for flip in 0..20 {
        let data = cluster.directory().join(format!("flip-{flip}"));
        copy_directory(origin, &data);
        let mut bytes = bytes.clone();
        bytes[*used.choose(&mut random).expect("data")] ^= 1 << random.random_range(0..8);
        fs::write(data.join("state/db"), bytes).expect("the database");
        let (code, report, error) = run(&["inspect"], &data).await;
        if code == Some(0) {
            assert_eq!(report["state"]["jobs"]["delayed"], JOBS + 300, "{report}");
        } else {
            assert_eq!(code, Some(1), "{error}");
            let directory = data.display().to_string();
            assert!(
                error.contains(&directory) && error.contains("new node id"),
                "{error}"
            );
        }
    }
}

#[tokio::test]
async fn whole_log_is_recovered_without_the_damaged_database() {
    let mut cluster = node_with_jobs().await;
    cluster.stop(1).await;
    let data = cluster.node(1).data.clone();
    fs::write(data.join("state/db"), "damaged").expect("the database");
    let (code, _, error) = run(&["recover", "--accept-data-loss"], &data).await;
    assert!(code == Some(1) && error.contains("move `state`"), "{error}");

    fs::remove_dir_all(data.join("state")).expect("the database");
    let (_, report, error) = run(&["recover", "--accept-data-loss"], &data).await;
    assert_eq!(report["jobs"]["waiting"], JOBS, "{error}");
    cluster.start_node(1).await;
    cluster.leader().await;
    assert_eq!(cluster.api(1).job_status("job-39").await, "delayed");

    // A recovered log begins at its snapshot.
    cluster.stop(1).await;
    fs::remove_dir_all(data.join("state")).expect("the database");
    let (code, _, error) = run(&["recover", "--accept-data-loss"], &data).await;
    assert!(
        code == Some(1) && error.contains("no snapshot reaches"),
        "{error}"
    );
}
