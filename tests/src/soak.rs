//! Runs many jobs while workers are killed or paused and leaders are killed, and checks the
//! history.
//!
//! A test runs a short soak, and `scripts/bench/soak` a long one.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use fermata_api::jobs::{Job, JobState};
use fermata_api::settings::Settings;
use fermata_audit::{Expectation, Report};
use fermata_client::Client;
use rand::rngs::StdRng;
use rand::seq::IteratorRandom;
use rand::{RngExt, SeedableRng};
use serde_json::json;
use tokio::task::JoinSet;

use crate::fleet::Fleet;
use crate::{Cluster, DEADLINE, Recorder, WorkerOptions, sleep_job, wait_for};

/// Concurrent submission tasks.
const SUBMITTERS: usize = 8;
/// The event and its pool.
const EVENT: &str = "soak";
const POOL: &str = "event:soak";
/// The duration of the final jobs, which run until they are cancelled.
const ENDLESS_S: &str = "600";
/// The maximum number of jobs to wait for between faults.
const JOBS_BETWEEN_FAULTS_MAX: u64 = 25;
/// The time limit for all jobs to finish.
const RUN_MAX: Duration = Duration::from_secs(1_800);

/// The size of a run.
#[derive(Clone, Copy, Debug)]
pub struct SoakOptions {
    /// The total number of jobs.
    pub jobs: usize,
    /// The number of workers.
    pub workers: usize,
    /// Capacity of each worker.
    pub max_jobs: u64,
    /// The concurrency limit. It must be below the workers' total capacity.
    pub amount: u64,
    /// The seed of the random choices.
    pub seed: u64,
}

/// The result of a run.
#[derive(Debug)]
pub struct SoakReport {
    /// The result of the history check.
    pub audit: Report,
    /// Workers that were killed and restarted.
    pub worker_kills: usize,
    /// Workers that were paused until they were offline.
    pub short_pauses: usize,
    /// Workers that were paused until their leases expired.
    pub long_pauses: usize,
    /// Leaders that were killed and restarted.
    pub leader_kills: usize,
    /// Jobs that ended with code 0.
    pub succeeded: u64,
    /// Jobs that were lost with their worker.
    pub lost: u64,
    /// The ids and command lines of leftover processes.
    pub leftover_processes: Vec<String>,
    /// The jobs that could run at once after the soak.
    pub active_afterwards: u64,
}

impl fmt::Display for SoakReport {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(formatter, "{}", self.audit)?;
        writeln!(
            formatter,
            "workers killed {}, paused until offline {}, paused past their lease {}; leaders killed {}",
            self.worker_kills, self.short_pauses, self.long_pauses, self.leader_kills
        )?;
        write!(
            formatter,
            "jobs ended with code 0: {}, lost with their workers: {}; ran at once afterwards: {}; \
             processes left behind: {}",
            self.succeeded,
            self.lost,
            self.active_afterwards,
            self.leftover_processes.len()
        )
    }
}

/// The job command. It starts a process in a new session, which the worker must kill.
const DAEMONIZING_COMMAND: [&str; 3] = [
    "sh",
    "-c",
    "read -r seconds; (setsid sleep 600 &); exec sleep \"$seconds\"",
];

struct Soak {
    cluster: Cluster,
    client: Client,
    fleet: Fleet,
    options: SoakOptions,
    random: StdRng,
    counts: [usize; 4],
}

/// Runs a soak. Panics if a wait times out.
pub async fn soak(options: SoakOptions) -> SoakReport {
    let mut soak = Soak::start(options).await;
    let expectation = Expectation {
        pool: POOL.to_owned(),
        amount: Some(options.amount),
        rate: None,
    };
    let recorder = Arc::new(Recorder::new(soak.cluster.client(), expectation));
    let submitters = submit_all(&recorder, options);
    soak.inject_faults(u64::try_from(options.jobs).unwrap_or(u64::MAX))
        .await;
    submitters.join_all().await;
    let ended = recorder.wait_for_jobs(RUN_MAX).await;
    let succeeded = count(&ended, |job| {
        job.state == JobState::Complete && job.code == Some(0)
    });
    let lost = count(&ended, is_lost);
    for job in ended.values() {
        if job.code != Some(0) && job.reason.is_none() {
            println!("job {} failed: {:?}", job.id, job.description);
        }
    }
    let active_afterwards = soak.fill_all_slots(&recorder).await;
    soak.finish(&recorder, succeeded, lost, active_afterwards)
        .await
}

/// A worker's lease ends before the cluster gives up on it, so the worker may report the loss first.
fn is_lost(job: &Job) -> bool {
    let description = job.description.as_deref().unwrap_or_default();
    job.reason.is_some() || (job.code != Some(0) && description.contains("lease expired"))
}

fn count(jobs: &BTreeMap<String, Job>, matches: impl Fn(&Job) -> bool) -> u64 {
    jobs.values().filter(|job| matches(job)).count() as u64
}

/// Submits the jobs, each of 20 to 250 ms.
fn submit_all(recorder: &Arc<Recorder>, options: SoakOptions) -> JoinSet<()> {
    let mut submitters = JoinSet::new();
    for submitter in 0..SUBMITTERS {
        let recorder = Arc::clone(recorder);
        let mut random = StdRng::seed_from_u64(options.seed ^ submitter as u64);
        let jobs = options.jobs / SUBMITTERS + usize::from(submitter < options.jobs % SUBMITTERS);
        submitters.spawn(async move {
            for _ in 0..jobs {
                let ms = random.random_range(20..=250_u32);
                // Submissions with an unknown outcome are audited too.
                let _ = recorder
                    .submit(sleep_job(EVENT, &format!("0.{ms:03}")))
                    .await;
            }
        });
    }
    submitters
}

impl Soak {
    async fn start(options: SoakOptions) -> Self {
        let cluster = Cluster::start().await;
        let client = cluster.client();
        let settings = Settings {
            server_timeout_s: 1,
            job_timeout_s: 2,
            ..Settings::default()
        };
        client.put_settings(&settings).await.expect("settings");
        let limits = json!([{"type": "job", "amount": options.amount},
            {"type": "queue", "amount": 1_000_000}]);
        cluster.define_event(EVENT, json!({"limits": limits})).await;
        let mut fleet = Fleet::new(cluster.directory());
        for number in 1..=options.workers {
            // Unique on this machine.
            let worker = format!("w{number}-{}", std::process::id());
            fleet.start(WorkerOptions {
                max_jobs: options.max_jobs,
                command: DAEMONIZING_COMMAND.map(str::to_owned).to_vec(),
                ..WorkerOptions::sleeping(&worker, cluster.urls())
            });
        }
        fleet.wait_until_online(&client).await;
        Self {
            cluster,
            client,
            fleet,
            options,
            random: StdRng::seed_from_u64(options.seed),
            counts: [0; 4],
        }
    }

    /// Injects faults until all jobs have finished, with some progress between them.
    async fn inject_faults(&mut self, jobs: u64) {
        loop {
            let ended = self.ended().await;
            if ended >= jobs {
                return;
            }
            let worker = self.fleet.workers().choose(&mut self.random);
            let worker = worker.expect("a worker").to_owned();
            match self.random.random_range(0..10) {
                0..4 => self.kill_worker(&worker).await,
                4..6 => self.pause_worker(&worker, false).await,
                6..8 => self.pause_worker(&worker, true).await,
                _ => self.kill_leader().await,
            }
            let expected =
                (ended + self.random.random_range(1..=JOBS_BETWEEN_FAULTS_MAX)).min(jobs);
            wait_for("some jobs have ended", RUN_MAX, async || {
                (self.ended().await >= expected).then_some(())
            })
            .await;
        }
    }

    /// The number of finished jobs. None expire during a run.
    async fn ended(&self) -> u64 {
        wait_for("the statistics are available", DEADLINE, async || {
            let stats = self.client.stats().await.ok()?;
            Some(stats.jobs.finished)
        })
        .await
    }

    async fn kill_worker(&mut self, worker: &str) {
        self.counts[0] += 1;
        self.fleet.kill(worker).await;
    }

    async fn pause_worker(&mut self, worker: &str, loses_jobs: bool) {
        self.counts[1 + usize::from(loses_jobs)] += 1;
        let paused = self
            .fleet
            .pause_until_offline(&self.client, worker, loses_jobs);
        paused.await;
    }

    async fn kill_leader(&mut self) {
        self.counts[3] += 1;
        let leader = self.cluster.leader().await;
        self.cluster.kill(leader).await;
        self.cluster.start_node(leader).await;
    }

    /// Checks that no slot leaked, by filling all of them. Returns the number of active jobs.
    async fn fill_all_slots(&mut self, recorder: &Recorder) -> u64 {
        let mut jobs = Vec::new();
        for _ in 0..self.options.amount + 5 {
            let submitted = recorder
                .submit(sleep_job(EVENT, ENDLESS_S))
                .await
                .expect("a launch");
            jobs.push(submitted.id);
        }
        let running = wait_for("every slot is in use", DEADLINE, async || {
            let stats = self.client.stats().await.ok()?;
            let is_full = stats.jobs.active >= self.options.amount;
            is_full.then_some(stats.jobs.active)
        })
        .await;
        // Cancel the queued jobs first, or they would start.
        for id in jobs.iter().rev() {
            self.client.cancel_job(id).await.expect("a cancellation");
        }
        recorder.wait_for_jobs(DEADLINE).await;
        running
    }

    async fn finish(
        self,
        recorder: &Recorder,
        succeeded: u64,
        lost: u64,
        active_afterwards: u64,
    ) -> SoakReport {
        let workers = self.fleet.stop(DEADLINE).await;
        for disturbed in workers.disturbed {
            recorder.disturbed(disturbed);
        }
        let [worker_kills, short_pauses, long_pauses, leader_kills] = self.counts;
        SoakReport {
            audit: recorder.audit(workers.journals.iter().map(PathBuf::as_path)),
            worker_kills,
            short_pauses,
            long_pauses,
            leader_kills,
            succeeded,
            lost,
            leftover_processes: workers.leftover_processes,
            active_afterwards,
        }
    }
}
