//! A worker process with its journal.

use std::path::{Path, PathBuf};
use std::time::Duration;

use fermata_api::jobs::Launch;
use fermata_api::params::Params;

use crate::cluster::Host;
use crate::process::{Exit, Process};

/// The configuration of a worker.
#[derive(Clone, Debug)]
pub struct WorkerOptions {
    /// The worker id.
    pub worker: String,
    /// The worker's groups.
    pub groups: Vec<String>,
    /// The worker's capacity.
    pub max_jobs: u64,
    /// The command to run for each job.
    pub command: Vec<String>,
    /// The URLs of the nodes.
    pub urls: Vec<String>,
    /// The host to run on.
    pub host: Option<Host>,
    /// Whether to journal each execution before it starts.
    pub has_journal: bool,
    /// Whether the jobs that it loses are requeued.
    pub requeues: bool,
}

impl WorkerOptions {
    /// A worker whose jobs sleep for the number of seconds in their params.
    #[must_use]
    pub fn sleeping(worker: &str, urls: Vec<String>) -> Self {
        let command = ["sh", "-c", "read -r seconds; exec sleep \"$seconds\""];
        Self {
            worker: worker.to_owned(),
            groups: Vec::new(),
            max_jobs: 10,
            command: command.map(str::to_owned).to_vec(),
            urls,
            host: None,
            has_journal: true,
            requeues: true,
        }
    }
}

/// A job that keeps a [`WorkerOptions::sleeping`] worker busy for `seconds`, a JSON number.
#[must_use]
pub fn sleep_job(event: &str, seconds: &str) -> Launch {
    let mut request = Launch::default();
    request.event = Some(event.to_owned());
    request.params = Some(Params::from_json(seconds).expect("a number"));
    request
}

/// A worker process.
#[derive(Debug)]
pub struct Worker {
    /// The configuration.
    pub options: WorkerOptions,
    journal: PathBuf,
    process: Process,
}

impl Worker {
    /// Starts a worker that writes its journal and log to `directory`.
    #[must_use]
    pub fn start(options: WorkerOptions, directory: &Path) -> Self {
        Self::start_binary(&crate::binary(), options, directory)
    }

    /// Like [`Worker::start`], but runs `binary`.
    #[must_use]
    pub fn start_binary(binary: &Path, options: WorkerOptions, directory: &Path) -> Self {
        let journal = directory.join(format!("{}.journal", options.worker));
        let process = process(binary, &options, &journal, directory);
        Self {
            options,
            journal,
            process,
        }
    }

    /// The process.
    #[must_use]
    pub fn process(&self) -> &Process {
        &self.process
    }

    /// The path of the journal.
    #[must_use]
    pub fn journal(&self) -> &Path {
        &self.journal
    }

    /// Sends SIGTERM, and waits until the worker has finished its jobs and exited.
    pub async fn stop(self, deadline: Duration) -> Exit {
        self.process.stop(deadline).await
    }

    /// Sends SIGKILL and waits for the exit.
    pub async fn kill(self) {
        self.process.kill().await;
    }
}

fn process(binary: &Path, options: &WorkerOptions, journal: &Path, directory: &Path) -> Process {
    let mut command = match &options.host {
        Some(host) => host.command_for(binary),
        None => tokio::process::Command::new(binary),
    };
    command.arg("worker");
    command.args(["--server", &options.worker]);
    for group in &options.groups {
        command.args(["--group", group]);
    }
    command.args(["--max-jobs", &options.max_jobs.to_string()]);
    if options.has_journal {
        command.arg("--journal").arg(journal);
    }
    if !options.requeues {
        command.arg("--requeue-interrupted=false");
    }
    command.args(["--url", &options.urls.join(",")]);
    command.arg("--").args(&options.command);
    Process::start(&options.worker, command, directory)
}
