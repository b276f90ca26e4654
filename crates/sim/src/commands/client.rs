//! What all clients of the workload do: send commands, wait for jobs and decide when to stop.

use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use fermata_pool::ClusterState;
use fermata_pool::command::{Command, Holder};
use fermata_pool::format::FORMAT_SERVED_MIN;
use fermata_pool::outcome::{JobStatus, Outcome, Refusal};
use fermata_pool::quota::Cost;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::time::sleep;

use crate::protocol::Response;
use crate::users::User;

/// How long clients may go on after the faults, to exercise what the faults prevented.
const OVERTIME: Duration = Duration::from_secs(30);
/// How long a job may wait after that.
const DRAIN: Duration = Duration::from_secs(30);
const WAIT_INTERVAL: Duration = Duration::from_millis(20);

pub(super) struct Client {
    pub(super) user: User,
    name: &'static str,
    random: Mutex<StdRng>,
    ids: AtomicU64,
}

impl Client {
    pub(super) fn new(user: &User, name: &'static str, seed: u64) -> Client {
        Client {
            user: User {
                seed,
                ..user.clone()
            },
            name,
            random: Mutex::new(StdRng::seed_from_u64(seed)),
            ids: AtomicU64::new(0),
        }
    }

    pub(super) fn draw(&self, range: Range<u64>) -> u64 {
        let mut random = self.random.lock().unwrap_or_else(PoisonError::into_inner);
        random.random_range(range)
    }

    pub(super) fn one_in(&self, count: u64) -> bool {
        self.draw(0..count) == 0
    }

    pub(super) fn pick<T: Copy>(&self, choices: &[T]) -> T {
        choices[self.draw(0..choices.len() as u64) as usize]
    }

    pub(super) async fn pause(&self, range_ms: Range<u64>) {
        sleep(Duration::from_millis(self.draw(range_ms))).await;
    }

    pub(super) fn new_id(&self) -> String {
        format!("{}-{}", self.name, self.ids.fetch_add(1, Ordering::Relaxed))
    }

    /// Reads the newest state without a request, which keeps the run short.
    pub(super) fn read<R: Default>(&self, read: impl FnOnce(&ClusterState) -> R) -> R {
        self.user.observer.replay(|replay| read(replay.pool()))
    }

    /// Whether to begin more work.
    pub(super) fn continues(&self) -> bool {
        let observer = &self.user.observer;
        !self.user.faults_have_ended()
            || !self.is_past(OVERTIME) && observer.replay(|it| it.missing().next().is_some())
    }

    /// Whether every job has had time to end.
    pub(super) fn is_past_drain(&self) -> bool {
        self.is_past(OVERTIME + DRAIN)
    }

    fn is_past(&self, after_faults: Duration) -> bool {
        turmoil::sim_elapsed().unwrap_or_default() >= self.user.faults_end + after_faults
    }

    pub(super) fn has_format(&self, format: u32) -> bool {
        self.user.observer.cluster_format() >= format
    }

    pub(super) async fn wait_for_cluster(&self) -> turmoil::Result {
        while !self.has_format(FORMAT_SERVED_MIN) {
            if self.is_past(OVERTIME) {
                return Err("the cluster was never founded".into());
            }
            sleep(WAIT_INTERVAL).await;
        }
        Ok(())
    }

    /// Commits a valid command, unless the format is too old for it. Returns its outcome if it was
    /// accepted. Faults and other clients can cause any other rejection.
    pub(super) async fn commit(&self, command: Command) -> Option<Outcome> {
        match self.try_commit(command.clone()).await? {
            Ok(outcome) => return Some(outcome),
            Err(Refusal::Invalid(error)) => self.violate(format!("{command:?}: {error}")),
            Err(_) => {}
        }
        None
    }

    /// The same for a command whose validity depends on the state.
    pub(super) async fn try_commit(&self, command: Command) -> Option<Result<Outcome, Refusal>> {
        if !self.has_format(command.format()) {
            return None;
        }
        match self.user.commit(command).await {
            Response::Done(outcome) => Some(Ok(outcome)),
            Response::Refused(refusal) => Some(Err(refusal)),
            _ => None,
        }
    }

    /// Commits a command that leaves this client's name in the audit log.
    pub(super) async fn commit_audited(&self, command: Command) -> Option<Outcome> {
        self.commit(self.audited(command)).await
    }

    pub(super) fn audited(&self, command: Command) -> Command {
        Command::By {
            actor: self.name.into(),
            command: Box::new(command),
        }
    }

    /// Waits until a job has left the queue, and returns its attempt if it has started.
    ///
    /// This checks liveness: every permit, nested or not, starts or ends once the faults stop.
    pub(super) async fn wait_for_start(&self, job: &str) -> Option<u32> {
        while !self.is_past_drain() {
            match self.read(|state| state.job_status(job))? {
                JobStatus::Delayed | JobStatus::Queued => sleep(WAIT_INTERVAL).await,
                JobStatus::Starting { attempt, .. } | JobStatus::Active { attempt, .. } => {
                    return Some(attempt);
                }
                JobStatus::Complete { .. } | JobStatus::Aborted { .. } => return None,
            }
        }
        self.violate(format!("{job} neither started nor ended"));
        None
    }

    pub(super) fn violate(&self, what: String) {
        self.user.observer.violate(what);
    }
}

pub(super) fn costs(window: &str, amount: u64) -> Vec<Cost> {
    let window = window.into();
    vec![Cost { window, amount }]
}

pub(super) fn started(job: &str, attempt: u32, from: Option<&Holder>) -> Command {
    Command::Started {
        job: job.into(),
        attempt,
        from: from.cloned(),
    }
}

pub(super) fn completed(job: &str, attempt: u32, code: i32, from: Option<&Holder>) -> Command {
    Command::Completed {
        job: job.into(),
        attempt,
        code,
        description: "".into(),
        from: from.cloned(),
    }
}
