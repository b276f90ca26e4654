//! The load that runs throughout the upgrade: recorded submissions for released workers, and released
//! `exec` commands, and permits with costs and a named quota if the release has them. None of them
//! may fail.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;

use fermata_client::Client;
use fermata_e2e::{
    Cluster, DEADLINE, RatedPool, Recorder, Worker, WorkerOptions, fleet, sleep_job, wait_for,
};
use tokio::task::JoinSet;
use tokio::time::MissedTickBehavior;

use crate::named_quotas;
use crate::quotas::{self, TENANTS};
use crate::version::Version::Released;

pub(crate) const WORKERS: [&str; 2] = ["worker-1", "worker-2"];
pub(crate) const EXEC_KEY: &str = "exclusive";
const EVENT: &str = "sync";
/// The submitters ask for more than this, so both limits bind.
const LIMITS: RatedPool = RatedPool {
    amount: 3,
    starts_per_window: 10,
    window_s: 1,
};
const SUBMITTERS: usize = 6;
const EXEC_LOOPS: u64 = 2;
/// No limit binds these jobs, so the load paces them itself.
const METERED_JOB_INTERVAL: Duration = Duration::from_millis(200);

pub(crate) struct Load {
    recorder: Arc<Recorder>,
    progress: Arc<Progress>,
    workers: [Worker; 2],
    tasks: JoinSet<()>,
}

#[derive(Default)]
struct Progress {
    stopping: AtomicBool,
    jobs: AtomicU64,
    execs: AtomicU64,
    metered_jobs: AtomicU64,
}

impl Load {
    pub(crate) async fn start(cluster: &Cluster) -> Self {
        cluster.define_event(EVENT, LIMITS.event(Some("crm"))).await;
        let workers = WORKERS.map(|worker| {
            let options = WorkerOptions::sleeping(worker, cluster.urls());
            Worker::start_binary(&Released.binary(), options, cluster.directory())
        });
        for worker in WORKERS {
            fleet::wait_until_online(&cluster.client(), worker).await;
        }
        let recorder = Arc::new(Recorder::new(
            cluster.client(),
            LIMITS.expectation("cap:crm"),
        ));
        let progress = Arc::new(Progress::default());
        let mut tasks = JoinSet::new();
        for _ in 0..SUBMITTERS {
            tasks.spawn(submit_jobs(Arc::clone(&recorder), Arc::clone(&progress)));
        }
        for _ in 0..EXEC_LOOPS {
            let lock = cluster.directory().join("exec.lock");
            tasks.spawn(run_execs(cluster.urls(), lock, Arc::clone(&progress)));
        }
        named_quotas::define(cluster).await;
        quotas::define_event(cluster).await;
        for tenant in TENANTS {
            tasks.spawn(run_metered_jobs(
                cluster.client(),
                tenant,
                Arc::clone(&progress),
            ));
        }
        let mut load = Self {
            recorder,
            progress,
            workers,
            tasks,
        };
        load.wait_for_progress().await;
        load
    }

    /// Waits for more completions than the work already in flight can account for.
    pub(crate) async fn wait_for_progress(&mut self) {
        let Progress {
            jobs,
            execs,
            metered_jobs,
            ..
        } = &*self.progress;
        let jobs_target = jobs.load(Relaxed) + 2 * LIMITS.starts_per_window;
        let execs_target = execs.load(Relaxed) + EXEC_LOOPS + 1;
        let metered_target = metered_jobs.load(Relaxed) + TENANTS.len() as u64 + 1;
        wait_for(
            "jobs and exec commands complete",
            2 * DEADLINE,
            async || {
                if let Some(result) = self.tasks.try_join_next() {
                    panic!("a load task ended early: {result:?}");
                }
                (jobs.load(Relaxed) >= jobs_target
                    && execs.load(Relaxed) >= execs_target
                    && metered_jobs.load(Relaxed) >= metered_target)
                    .then_some(())
            },
        )
        .await;
    }

    /// Stops the load and checks the recorded history.
    pub(crate) async fn finish(self, cluster: &Cluster) {
        self.progress.stopping.store(true, Relaxed);
        self.tasks.join_all().await;
        self.recorder.wait_for_jobs(DEADLINE).await;
        self.recorder
            .save(&cluster.directory().join("clients.jsonl"));
        let mut journals = Vec::new();
        for worker in self.workers {
            journals.push(worker.journal().to_owned());
            let exit = worker.stop(DEADLINE).await;
            assert!(exit.status.success(), "{}", exit.output);
        }
        let report = self.recorder.audit(journals.iter().map(PathBuf::as_path));
        println!("{report}");
        println!(
            "{} exec commands succeeded",
            self.progress.execs.load(Relaxed)
        );
        assert!(report.holds(), "the history check failed");
        assert!(report.counts.ends >= self.progress.jobs.load(Relaxed));
        let jobs = self.progress.metered_jobs.load(Relaxed);
        quotas::assert_charged_for(&cluster.client(), jobs).await;
        println!("{jobs} jobs with costs were each charged once");
        named_quotas::assert_charged_for(cluster, jobs).await;
        println!("{jobs} permits, takes and charges of a named quota each counted once");
    }
}

async fn submit_jobs(recorder: Arc<Recorder>, progress: Arc<Progress>) {
    while !progress.stopping.load(Relaxed) {
        let request = sleep_job(EVENT, "0.1");
        let job = recorder.submit(request).await.expect("the launch succeeds");
        let job = recorder.wait_for_job(&job.id, 4 * DEADLINE).await;
        let job = job.expect("an accepted job exists");
        assert_eq!(job.code, Some(0), "{job:?}");
        progress.jobs.fetch_add(1, Relaxed);
    }
}

async fn run_metered_jobs(client: Client, tenant: &str, progress: Arc<Progress>) {
    let mut interval = tokio::time::interval(METERED_JOB_INTERVAL);
    interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
    while !progress.stopping.load(Relaxed) {
        interval.tick().await;
        quotas::run_job(&client, tenant).await;
        // Boxed to keep this task's future small.
        Box::pin(named_quotas::run_round(&client, tenant)).await;
        progress.metered_jobs.fetch_add(1, Relaxed);
    }
}

async fn run_execs(urls: Vec<String>, lock: PathBuf, progress: Arc<Progress>) {
    // `mkdir` fails if two commands ever hold the one permit together.
    let script = r#"mkdir "$0" && sleep 0.3 && rmdir "$0""#;
    let line = format!("exec --key {EXEC_KEY} --max 1 --rate 1000/60 --style sliding -- sh -c");
    let lock = lock.to_string_lossy();
    let args: Vec<&str> = line.split(' ').chain([script, &lock]).collect();
    while !progress.stopping.load(Relaxed) {
        Released.run(&urls, &args).await.expect("exec succeeds");
        progress.execs.fetch_add(1, Relaxed);
    }
}
