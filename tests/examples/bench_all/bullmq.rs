//! Starts Redis and runs the BullMQ load generator, `scripts/bench/bullmq/load.js`.

use std::time::Duration;

use fermata_e2e::{DEADLINE, Process, free_addresses, wait_for};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::net::TcpStream;
use tokio::process::Command;
use tokio::time::timeout;

use crate::cycle;
use crate::failover::contender::params;
use crate::load::WARM_UP;
use crate::rows::CLIENTS;
use crate::sample::Sample;

/// Relative to the repository root, where `scripts/bench/all` runs this binary.
const DIRECTORY: &str = "scripts/bench/bullmq";

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Output {
    per_second: f64,
    errors: u64,
    first_error: Option<String>,
}

/// The installed version of BullMQ.
pub(crate) fn version() -> Option<String> {
    let manifest = std::fs::read(format!("{DIRECTORY}/node_modules/bullmq/package.json")).ok()?;
    let manifest: Value = serde_json::from_slice(&manifest).ok()?;
    Some(manifest["version"].as_str()?.to_owned())
}

pub(crate) async fn measure_adds(clients: usize, batch: u64, duration: Duration) -> Sample {
    measure(json!({"clients": clients, "batch": batch}), duration).await
}

pub(crate) async fn measure_cycles(duration: Duration) -> Sample {
    let worker = json!({"concurrency": cycle::CONCURRENCY, "backlogMax": cycle::BACKLOG_MAX});
    measure(json!({"clients": CLIENTS, "worker": worker}), duration).await
}

async fn measure(mut options: Value, duration: Duration) -> Sample {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let address = free_addresses(1)[0];
    let (host, port) = (address.ip().to_string(), address.port());
    let mut command = Command::new("redis-server");
    command.args(["--bind", &host, "--port", &port.to_string()]);
    command.args([
        "--appendonly",
        "yes",
        "--appendfsync",
        "always",
        "--save",
        "",
    ]);
    command.arg("--dir").arg(directory.path());
    let redis = Process::start("redis", command, directory.path());
    wait_for("Redis listens", DEADLINE, async || {
        TcpStream::connect(address).await.ok()
    })
    .await;

    options["host"] = json!(host);
    options["port"] = json!(port);
    options["data"] = params();
    options["warmUpMs"] = json!(WARM_UP.as_millis());
    options["measureMs"] = json!(duration.as_millis());
    let mut node = Command::new("node");
    node.arg(format!("{DIRECTORY}/load.js"))
        .arg(options.to_string());
    let output = timeout(duration + DEADLINE, node.output()).await;
    let output = output
        .expect("load.js ends in time")
        .expect("node is installed");
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "load.js failed: {stderr}");
    // Unlike SIGKILL, SIGTERM also stops a child that rewrites the append-only file.
    redis.stop(DEADLINE).await;

    let output: Output = serde_json::from_slice(&output.stdout).expect("load.js prints JSON");
    let mut sample = Sample::of(&[output.per_second]);
    sample.note_errors(output.errors, output.first_error.as_deref());
    sample
}
