//! Runs the load generators for Node.js and Python against fermata or Redis.
//!
//! Paths are relative to the repository root, where `scripts/bench/all` runs this binary.

use std::time::Duration;

use fermata_e2e::{DEADLINE, Process, binary, free_addresses, wait_for};
use serde::Deserialize;
use serde_json::Value;
use tokio::net::TcpStream;
use tokio::process::Command;
use tokio::time::timeout;

use crate::client::{CLIENTS, WARM_UP};
use crate::contenders::contender::params;
use crate::fermata::{Fermata, Pools};
use crate::sample::Sample;

pub(crate) const LATENCY_METRICS: &[&str] =
    &["p50 ms", "p99 ms", "lone call p50 ms", "lone call p99 ms"];

pub(crate) const CONTENTION_METRICS: &[&str] = &["per second", "longest wait ms"];

const NODE_DIRECTORY: &str = "scripts/bench/node";
const PYTHON_DIRECTORY: &str = "scripts/bench/python";
/// Under full load, Node's compiler competes with the servers for the CPUs.
const THROUGHPUT_WARM_UP: Duration = Duration::from_secs(2);
/// Filling a backlog can take one sync for each job.
const SETUP_MAX: Duration = Duration::from_secs(120);
const LONE_DURATION: Duration = Duration::from_secs(1);

/// A library call that a load generator repeats.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Call {
    NodeSubmit,
    NodeTake,
    NodeTenantTake,
    NodeFamilyTake,
    NodePermit,
    NodeMeteredPermit,
    NodeContended,
    PythonTake,
    NodeWorker,
    PythonWorker,
    PythonProcesses,
    PythonComputing,
    BullmqAdd,
    BullmqWorker,
    Celery,
    Dramatiq,
    FlexibleConsume,
    FlexibleTenants,
    FlexibleFamily,
    Semaphore,
    SemaphoreMetered,
    SemaphoreContended,
    LimitsHit,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Mode {
    /// Yields items per second. Only [`Call::BullmqAdd`] has batches.
    Throughput { clients: usize, batch: u64 },
    /// Yields calls per second, with one node of fermata instead of three.
    OneNode,
    /// Yields [`CONTENTION_METRICS`].
    Contention,
    /// Yields [`LATENCY_METRICS`]: at this rate, and then with one call at a time.
    Latency { per_second: u32 },
}

/// The latencies are absent if no call succeeded.
#[derive(Deserialize)]
struct Output {
    per_second: f64,
    p50_ms: Option<f64>,
    p99_ms: Option<f64>,
    /// Only Node.js reports it.
    longest_wait_ms: Option<f64>,
    succeeded: u64,
    /// Absent if `succeeded` already is the server's count.
    server_count: Option<u64>,
    errors: u64,
    first_error: Option<String>,
}

impl Call {
    pub(crate) fn system(self) -> &'static str {
        match self {
            Self::NodeSubmit
            | Self::NodeTake
            | Self::NodeTenantTake
            | Self::NodeFamilyTake
            | Self::NodeContended
            | Self::NodePermit
            | Self::NodeMeteredPermit
            | Self::NodeWorker
            | Self::PythonWorker
            | Self::PythonProcesses
            | Self::PythonComputing
            | Self::PythonTake => "fermata",
            Self::Celery => "Celery",
            Self::Dramatiq => "Dramatiq",
            Self::BullmqAdd | Self::BullmqWorker => "BullMQ",
            Self::Semaphore | Self::SemaphoreContended => "redis-semaphore",
            Self::FlexibleConsume | Self::FlexibleTenants | Self::FlexibleFamily => {
                "rate-limiter-flexible"
            }
            Self::SemaphoreMetered => "redis-semaphore and rate-limiter-flexible",
            Self::LimitsHit => "limits",
        }
    }

    fn command(self) -> Command {
        match self {
            Self::NodeSubmit => node("submit"),
            Self::NodeTake => node("take"),
            Self::NodeTenantTake => node("take-tenants"),
            Self::NodePermit => node("permit"),
            Self::NodeMeteredPermit => node("permit-metered"),
            Self::NodeFamilyTake => node("take-family"),
            Self::NodeContended => node("permit-contended"),
            Self::PythonTake => python("take"),
            Self::BullmqAdd => node("add"),
            Self::NodeWorker => drain("node"),
            Self::PythonWorker => drain("python"),
            Self::PythonProcesses => drain("processes"),
            Self::PythonComputing => drain("computing"),
            Self::BullmqWorker => drain("bullmq"),
            Self::Celery => drain("celery"),
            Self::Dramatiq => drain("dramatiq"),
            Self::FlexibleConsume => node("consume"),
            Self::FlexibleTenants => node("consume-tenants"),
            Self::Semaphore => node("semaphore"),
            Self::SemaphoreMetered => node("semaphore-metered"),
            Self::FlexibleFamily => node("consume-family"),
            Self::SemaphoreContended => node("semaphore-contended"),
            Self::LimitsHit => python("hit"),
        }
    }

    /// Starts fresh servers, takes one sample and stops them.
    pub(crate) async fn measure(self, mode: Mode, duration: Duration) -> Sample {
        if self.system() == "fermata" {
            let fermata = match mode {
                Mode::OneNode => Fermata::start_one_node().await,
                _ => Fermata::start(&binary(), Pools::One).await,
            };
            let url = format!("http://{}", fermata.leader_address().await);
            let sample = self.sample(&url, mode, duration).await;
            return fermata.finish(sample).await;
        }
        let directory = tempfile::tempdir().expect("a temporary directory");
        let address = free_addresses(1)[0];
        let (host, port) = (address.ip().to_string(), address.port().to_string());
        let mut command = Command::new("redis-server");
        command.args(["--bind", &host, "--port", &port, "--save", ""]);
        command.args(["--appendonly", "yes", "--appendfsync", "always"]);
        command.arg("--dir").arg(directory.path());
        let redis = Process::start("redis", command, directory.path());
        wait_for("Redis listens", DEADLINE, async || {
            TcpStream::connect(address).await.ok()
        })
        .await;
        let url = format!("redis://{address}");
        let sample = self.sample(&url, mode, duration).await;
        // Unlike SIGKILL, SIGTERM also stops a child that rewrites the append-only file.
        redis.stop(DEADLINE).await;
        sample
    }

    async fn sample(self, url: &str, mode: Mode, duration: Duration) -> Sample {
        let command = |clients: usize| {
            let mut command = self.command();
            command.args([url, "--clients", &clients.to_string()]);
            command
        };
        let mut sample = Sample::default();
        match mode {
            Mode::Throughput { clients, batch } => {
                let mut command = command(clients);
                if batch > 1 {
                    command.args(["--batch", &batch.to_string()]);
                }
                let output = run(command, THROUGHPUT_WARM_UP, duration, &mut sample).await;
                sample.values.push(output.per_second);
            }
            Mode::OneNode | Mode::Contention => {
                let output = run(command(CLIENTS), THROUGHPUT_WARM_UP, duration, &mut sample).await;
                sample.values.push(output.per_second);
                sample.values.extend(
                    output
                        .longest_wait_ms
                        .filter(|_| matches!(mode, Mode::Contention)),
                );
            }
            Mode::Latency { per_second } => {
                let mut at_rate = command(CLIENTS);
                at_rate.args(["--rate", &per_second.to_string()]);
                for (command, duration) in [(at_rate, duration), (command(1), LONE_DURATION)] {
                    let output = run(command, WARM_UP, duration, &mut sample).await;
                    let latencies = [output.p50_ms, output.p99_ms];
                    let latencies = latencies.map(|ms| ms.unwrap_or(f64::INFINITY));
                    sample.values.extend(latencies);
                }
            }
        }
        sample
    }
}

fn node(workload: &str) -> Command {
    let mut command = Command::new("node");
    command.arg(format!("{NODE_DIRECTORY}/load.js"));
    command.args([workload, "--data", &params().to_string()]);
    command
}

fn python(workload: &str) -> Command {
    let mut command = Command::new(python_interpreter());
    command.arg(format!("{PYTHON_DIRECTORY}/load.py"));
    command.arg(workload);
    command
}

fn drain(system: &str) -> Command {
    let mut command = Command::new(python_interpreter());
    command.args([&format!("{PYTHON_DIRECTORY}/drain.py"), system]);
    command
}

/// The interpreter of the virtual environment that `scripts/bench/all` creates.
pub(crate) fn python_interpreter() -> String {
    let target = std::env::var("CARGO_TARGET_DIR").unwrap_or_else(|_| "target".to_owned());
    format!("{target}/bench/python/bin/python")
}

/// Runs a load generator, and adds its errors to the sample's notes.
async fn run(
    mut command: Command,
    warm_up: Duration,
    duration: Duration,
    sample: &mut Sample,
) -> Output {
    command.args(["--warm-up", &warm_up.as_secs().to_string()]);
    command.args(["--seconds", &duration.as_secs().to_string()]);
    let output = timeout(duration + SETUP_MAX, command.kill_on_drop(true).output()).await;
    let output = output
        .expect("the load generator ends in time")
        .expect("its interpreter is installed");
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{command:?} failed: {stderr}");
    let output: Output = serde_json::from_slice(&output.stdout).expect("a result as JSON");
    sample.note_errors(output.errors, output.first_error.as_deref());
    if let Some(count) = output.server_count.filter(|it| *it != output.succeeded) {
        sample.notes.push(format!(
            "the client counted {} successes, and the server {count}",
            output.succeeded
        ));
    }
    output
}

/// The installed version of an npm package.
pub(crate) fn node_package_version(name: &str) -> Option<String> {
    let path = format!("{NODE_DIRECTORY}/node_modules/{name}/package.json");
    let manifest: Value = serde_json::from_slice(&std::fs::read(path).ok()?).ok()?;
    Some(manifest["version"].as_str()?.to_owned())
}

/// The pinned version of a Python package.
pub(crate) fn python_package_version(name: &str) -> Option<String> {
    let pins = std::fs::read_to_string(format!("{PYTHON_DIRECTORY}/requirements.txt")).ok()?;
    pins.lines()
        .find_map(|line| Some(line.strip_prefix(name)?.strip_prefix("==")?.to_owned()))
}
