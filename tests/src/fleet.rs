//! A set of workers, with a record of their kills and pauses.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use fermata_audit::{Begin, Disturbed, Record};
use fermata_client::Client;

use crate::wait::{DEADLINE, now_us, wait_for};
use crate::worker::{Worker, WorkerOptions};

/// The environment variable that identifies a worker's commands and their descendants.
const SERVER_VARIABLE: &str = "FERMATA_SERVER";

/// One run of a worker process.
#[derive(Debug)]
struct Run {
    worker: String,
    from_us: i64,
    killed_us: Option<i64>,
    was_paused: bool,
}

/// Workers by ID.
#[derive(Debug)]
pub struct Fleet {
    workers: BTreeMap<String, Worker>,
    runs: Vec<Run>,
    directory: PathBuf,
}

/// The records of a stopped fleet.
#[derive(Debug)]
pub struct FleetReport {
    /// The workers' journals.
    pub journals: Vec<PathBuf>,
    /// Every job execution in the journals.
    pub begins: Vec<Begin>,
    /// Which incarnations were killed or paused.
    pub disturbed: Vec<Disturbed>,
    /// The ids and command lines of job processes that outlived their worker.
    pub leftover_processes: Vec<String>,
}

impl Fleet {
    /// An empty fleet that writes journals and logs to `directory`.
    #[must_use]
    pub fn new(directory: &Path) -> Self {
        Self {
            workers: BTreeMap::new(),
            runs: Vec::new(),
            directory: directory.to_owned(),
        }
    }

    /// Starts a worker, replacing any with the same ID.
    pub fn start(&mut self, options: WorkerOptions) {
        let worker_id = options.worker.clone();
        self.runs.push(Run {
            worker: worker_id.clone(),
            from_us: now_us(),
            killed_us: None,
            was_paused: false,
        });
        let worker = Worker::start(options, &self.directory);
        self.workers.insert(worker_id, worker);
    }

    /// Waits until all workers are online. A worker that never connected cannot go offline.
    pub async fn wait_until_online(&self, client: &Client) {
        for worker in self.workers() {
            wait_until_online(client, worker).await;
        }
    }

    /// The worker ids.
    pub fn workers(&self) -> impl Iterator<Item = &str> {
        self.workers.keys().map(String::as_str)
    }

    /// Kills a worker with SIGKILL and starts a new one with the same id.
    pub async fn kill(&mut self, worker_id: &str) {
        let worker = self.workers.remove(worker_id).expect("a running worker");
        let options = worker.options.clone();
        worker.kill().await;
        self.last_run(worker_id).killed_us = Some(now_us());
        self.start(options);
    }

    /// Pauses a worker with SIGSTOP until it is offline and, if `loses_jobs`, its jobs are lost.
    pub async fn pause_until_offline(&mut self, client: &Client, worker: &str, loses_jobs: bool) {
        self.last_run(worker).was_paused = true;
        self.workers[worker].process().pause();
        wait_until_offline(client, worker, loses_jobs).await;
        self.workers[worker].process().resume();
    }

    /// Stops the workers gracefully. Panics if one fails or exceeds `deadline`.
    pub async fn stop(self, deadline: Duration) -> FleetReport {
        let workers: Vec<String> = self.workers.keys().cloned().collect();
        let mut journals = Vec::new();
        for (worker_id, worker) in self.workers {
            journals.push(worker.journal().to_owned());
            let exit = worker.stop(deadline).await;
            assert!(exit.status.success(), "{worker_id}: {exit}");
        }
        let begins = begins(&journals);
        FleetReport {
            disturbed: disturbances(&begins, &self.runs),
            leftover_processes: leftover_processes(&workers),
            journals,
            begins,
        }
    }

    fn last_run(&mut self, worker: &str) -> &mut Run {
        let run = self.runs.iter_mut().rev().find(|it| it.worker == worker);
        run.expect("a worker that was started")
    }
}

/// Waits until a worker is online.
pub async fn wait_until_online(client: &Client, worker: &str) {
    wait_for(&format!("{worker} is online"), DEADLINE, async || {
        let view = client.get_server(worker).await.ok()?;
        view.online.then_some(())
    })
    .await;
}

/// Waits until a worker is offline and, if `loses_jobs`, its jobs are lost.
pub async fn wait_until_offline(client: &Client, worker: &str, loses_jobs: bool) {
    wait_for(&format!("{worker} is offline"), DEADLINE, async || {
        let view = client.get_server(worker).await.ok()?;
        let is_offline = !view.online && (!loses_jobs || view.active == 0);
        is_offline.then_some(())
    })
    .await;
}

fn begins(journals: &[PathBuf]) -> Vec<Begin> {
    let mut begins = Vec::new();
    for path in journals {
        let text = std::fs::read_to_string(path).expect("the worker has a journal");
        for line in text.lines() {
            if let Ok(Record::Begin(begin)) = serde_json::from_str(line) {
                begins.push(begin);
            }
        }
    }
    begins
}

/// Finds the killed and paused incarnations. An incarnation number is the worker's start time.
fn disturbances(begins: &[Begin], runs: &[Run]) -> Vec<Disturbed> {
    let mut found = BTreeMap::new();
    for begin in begins {
        let began_us = i64::try_from(begin.incarnation).unwrap_or(i64::MAX);
        let mut of_worker = runs.iter().filter(|run| run.worker == begin.worker);
        let run = of_worker.rfind(|run| run.from_us <= began_us);
        let run = run.expect("a run for every incarnation");
        if run.was_paused || run.killed_us.is_some() {
            found.insert((begin.worker.clone(), begin.incarnation), run.killed_us);
        }
    }
    let found = found.into_iter();
    let disturbed = found.map(|((worker, incarnation), killed_us)| Disturbed {
        worker,
        incarnation,
        killed_us,
    });
    disturbed.collect()
}

/// Lists the processes that belong to jobs of these workers.
fn leftover_processes(workers: &[String]) -> Vec<String> {
    let marks: Vec<String> = workers
        .iter()
        .map(|it| format!("{SERVER_VARIABLE}={it}"))
        .collect();
    let processes = std::fs::read_dir("/proc").expect("a readable /proc");
    let mut left = Vec::new();
    for process in processes.filter_map(Result::ok) {
        let of = |name: &str| std::fs::read(Path::new(&process.path()).join(name));
        // The process may have exited.
        let Ok(environment) = of("environ") else {
            continue;
        };
        let mut variables = environment.split(|byte| *byte == 0);
        if variables.any(|variable| marks.iter().any(|mark| mark.as_bytes() == variable)) {
            let command = of("cmdline").unwrap_or_default();
            let command = String::from_utf8_lossy(&command).replace('\0', " ");
            left.push(format!("{}: {command}", process.path().display()));
        }
    }
    left
}
