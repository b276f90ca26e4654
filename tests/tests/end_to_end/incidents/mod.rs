//! The incidents of the runbook, resolved with the commands that it gives.

mod backlog;
mod failed_jobs;
mod usage;

use fermata_e2e::{Cluster, DEADLINE, Worker, WorkerOptions, fleet};
use serde_json::Value;
use tokio::time::timeout;

/// What a command printed.
struct Printed {
    stdout: String,
    stderr: String,
}

/// Runs a command that must succeed. Its arguments are separated by spaces.
async fn run(cluster: &Cluster, line: &str) -> Printed {
    let mut command = cluster.cli();
    command.env("FERMATA_DEADLINE_S", DEADLINE.as_secs().to_string());
    let running = command.args(line.split(' ')).kill_on_drop(true).output();
    let output = timeout(2 * DEADLINE, running).await;
    let output = output.expect("the command ends").expect("the binary runs");
    let [stdout, stderr] =
        [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes).into_owned());
    assert!(output.status.success(), "{line}: {stdout}{stderr}");
    Printed { stdout, stderr }
}

async fn text(cluster: &Cluster, line: &str) -> String {
    run(cluster, line).await.stdout
}

async fn json(cluster: &Cluster, line: &str) -> Value {
    let printed = text(cluster, &format!("{line} --output json")).await;
    serde_json::from_str(&printed).unwrap_or_else(|error| panic!("{line}: {error}: {printed}"))
}

/// The items of a command that lists something.
async fn items(cluster: &Cluster, line: &str) -> Vec<Value> {
    let page = json(cluster, line).await;
    page["items"].as_array().expect("a page").clone()
}

/// Submits jobs that differ, which one command cannot.
async fn submit_all(cluster: &Cluster, jobs: impl Iterator<Item = Value>) {
    let submissions = jobs.map(|job| serde_json::from_value(job).expect("a launch"));
    let submitted = cluster
        .client()
        .submit_batch(submissions.collect())
        .send()
        .await;
    submitted.expect("the batch is accepted");
}

/// The first line of a table below its header.
fn first_row(table: &str) -> Vec<&str> {
    let row = table.lines().nth(1).unwrap_or_default();
    row.split_whitespace().collect()
}

/// Starts a worker whose capacity never binds, and which runs a shell script for each job.
async fn start_worker(cluster: &Cluster, script: &str) -> Worker {
    let options = WorkerOptions {
        max_jobs: 1_000,
        command: ["sh", "-c", script].map(str::to_owned).to_vec(),
        has_journal: false,
        ..WorkerOptions::sleeping("worker", cluster.urls())
    };
    let worker = Worker::start(options, cluster.directory());
    fleet::wait_until_online(&cluster.client(), "worker").await;
    worker
}
