//! Killed, partitioned and paused workers.
//!
//! Each round loses the two workers of one host. They run an ordinary job, and one of each kind that must
//! not run twice: with a retry limit of 0, with a declined retry, and on a worker that does not requeue.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use fermata_api::jobs::{AbortReason, Job, Launch};
use fermata_audit::Begin;
use serde_json::json;

use super::load::RATED;
use super::network::host_number;
use super::processes::transfer_leadership;
use super::testbed::Testbed;
use crate::fleet::{wait_until_offline, wait_until_online};
use crate::wait::{DEADLINE, now_us, wait_for};
use crate::{WorkerOptions, sleep_job};

/// The group of the workers that requeue.
const REQUEUING: &str = "requeuing";
/// Ends the id of a worker that does not.
const NO_REQUEUE: &str = "-no-requeue";
/// Starts the id of a job that runs until its worker is lost, and succeeds if it runs again.
const HELD: &str = "held-";
/// How often a lost job is requeued (S248). An overloaded machine can lose it more often.
const LOSSES_MAX: usize = 2;
/// Longer than any scenario.
const ENDLESS_S: &str = "36000";
/// Gets the binary in `$0` and the work log in `$1`. It lacks `set -e` on purpose.
const SCRIPT: &str = r#"read -r seconds
    case $FERMATA_JOB in held-declined-*) "$0" report --no-retry ;; esac
    case $FERMATA_JOB in held-*)
        grep -qsx "$FERMATA_JOB" "$1" && seconds=0
        echo "$FERMATA_JOB" >> "$1" ;;
    esac
    exec sleep "$seconds""#;

/// The ids of a host's workers, given that of the one that requeues.
pub(super) fn pair(worker: &str) -> [String; 2] {
    [worker.to_owned(), format!("{worker}{NO_REQUEUE}")]
}

/// Adapts one of a [`pair`] to these scenarios.
pub(super) fn configure(options: &mut WorkerOptions, directory: &Path) {
    let paths = [crate::binary(), work_log(directory)].map(|it| it.display().to_string());
    options.command = ["sh", "-c", SCRIPT].map(str::to_owned).to_vec();
    options.command.extend(paths);
    options.requeues = !options.worker.ends_with(NO_REQUEUE);
    options
        .groups
        .extend(options.requeues.then(|| REQUEUING.to_owned()));
}

pub(super) async fn kill(testbed: &mut Testbed) {
    let held = Held::start(testbed).await;
    for worker in &held.workers {
        testbed.fleet.kill(worker).await;
    }
    testbed.count_fault("a host's workers were killed");
    held.assert_outcomes(testbed).await;
}

/// The audit allows no overlap here: a running worker must stop its job before the slot is
/// reassigned (S41).
pub(super) async fn cut(testbed: &mut Testbed) {
    let held = Held::start(testbed).await;
    let is_host = |node: &u64| testbed.worker_on_host(*node) == held.workers[0];
    let leader = testbed.node_ids().into_iter().find(is_host);
    let leader = leader.expect("the worker's host");
    transfer_leadership(testbed, leader).await;
    testbed.network().cut(host_number(leader));
    testbed.count_fault("the leader was partitioned with its host's workers");
    for worker in &held.workers {
        wait_until_offline(&testbed.client, worker, true).await;
    }
    held.assert_outcomes(testbed).await;
    testbed.wait_for_progress().await;
    testbed.network().heal(host_number(leader));
    for worker in &held.workers {
        wait_until_online(&testbed.client, worker).await;
    }
}

pub(super) async fn pause(testbed: &mut Testbed) {
    let held = Held::start(testbed).await;
    for worker in &held.workers {
        let (fleet, client) = (&mut testbed.fleet, &testbed.client);
        fleet.pause_until_offline(client, worker, true).await;
        wait_until_online(client, worker).await;
    }
    testbed.count_fault("a host's workers were paused past their leases");
    held.assert_outcomes(testbed).await;
    testbed.wait_for_progress().await;
}

/// Checks the jobs of the load: one lost worker fails none, unless it does not requeue, and then none runs again.
pub(super) fn check(jobs: &BTreeMap<String, Job>, begins: &[Begin]) -> Vec<String> {
    let is_excused = |job: &Job| {
        let losses = job.meta.iter().filter(|it| it.text.ends_with("was lost"));
        job.id.starts_with(HELD)
            || losses.count() >= LOSSES_MAX
            || job.reason == Some(AbortReason::Cancelled)
            || job
                .server
                .as_ref()
                .is_some_and(|it| it.ends_with(NO_REQUEUE))
    };
    let failed = jobs
        .values()
        .filter(|job| !job.has_succeeded() && !is_excused(job));
    let failed = failed.map(|job| format!("a lost worker failed {}: {job:?}", job.id));
    let repeated = begins.iter().filter(|begin| {
        let has_later = |job: &Job| job.attempt > begin.attempt;
        begin.worker.ends_with(NO_REQUEUE) && jobs.get(&begin.job).is_some_and(has_later)
    });
    let repeated = repeated.map(|it| format!("{} ran on {}, and started again", it.job, it.worker));
    failed.chain(repeated).collect()
}

/// The jobs that run on one host when the fault begins.
struct Held {
    workers: [String; 2],
    ordinary: String,
    not_twice: Vec<String>,
}

impl Held {
    /// The cluster chooses the host, since the ordinary job must be free to run on another.
    async fn start(testbed: &Testbed) -> Self {
        let ordinary = start(testbed, "ordinary", REQUEUING, |_| {}).await;
        let workers = pair(ordinary.server.as_deref().expect("a worker"));
        let no_retries = |request: &mut Launch| {
            let limits = json!([{"type": "retry", "amount": 0, "duration": 0}]);
            request.limits = serde_json::from_value(limits).expect("limits");
        };
        let not_twice = [
            start(testbed, "no-retries", &workers[0], no_retries).await,
            start(testbed, "no-requeue", &workers[1], |_| {}).await,
            // It is last, so that the fault follows its decline closely.
            start(testbed, "declined", &workers[0], |_| {}).await,
        ];
        Self {
            workers,
            ordinary: ordinary.id,
            not_twice: not_twice.map(|job| job.id).to_vec(),
        }
    }

    async fn assert_outcomes(&self, testbed: &Testbed) {
        let not_twice = self.not_twice.iter().map(|id| (id, (false, 1)));
        for (id, expected) in not_twice.chain([(&self.ordinary, (true, 2))]) {
            let job = testbed.load.recorder.wait_for_job(id, DEADLINE).await;
            let job = job.expect("the job");
            assert_eq!(
                (job.has_succeeded(), runs(testbed, id)),
                expected,
                "{job:?}"
            );
        }
    }
}

/// Submits a job, and returns it once its work has begun.
async fn start(testbed: &Testbed, kind: &str, target: &str, edit: impl FnOnce(&mut Launch)) -> Job {
    let id = format!("{HELD}{kind}-{}", now_us());
    let mut request = sleep_job(RATED, ENDLESS_S);
    (request.id, request.targets) = (Some(id.clone()), vec![target.to_owned()]);
    edit(&mut request);
    testbed.load.recorder.submit(request).await.expect("a job");
    wait_for(&format!("{id} runs"), DEADLINE, async || {
        (runs(testbed, &id) > 0).then_some(())
    })
    .await;
    testbed.client.get_job(&id).await.expect("the job")
}

/// How often a held job has begun its work.
fn runs(testbed: &Testbed, id: &str) -> usize {
    let log = std::fs::read_to_string(work_log(testbed.cluster.directory()));
    log.unwrap_or_default()
        .lines()
        .filter(|it| *it == id)
        .count()
}

fn work_log(directory: &Path) -> PathBuf {
    directory.join("held-jobs.log")
}
