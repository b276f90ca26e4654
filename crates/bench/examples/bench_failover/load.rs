//! Closed-loop clients that can be paused.

use std::time::{Duration, Instant};

use fermata_e2e::DEADLINE;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

use super::contender::{Contender, Submitter};

/// Concurrent clients.
const SUBMITTERS: usize = 16;
/// Successful submissions before the next fault, so that the cluster has recovered.
const RECOVERY_SUBMISSIONS: usize = 500;
/// The capacity of the channel: more submissions than complete while a member restarts.
const COMPLETIONS_MAX: usize = 1_000_000;

/// A completed submission.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Completion {
    pub(crate) sent: Instant,
    pub(crate) at: Instant,
}

/// The clients of one cluster. Dropping this stops them.
pub(crate) struct Load {
    is_running: watch::Sender<bool>,
    completions: mpsc::Receiver<Completion>,
    _clients: JoinSet<()>,
}

impl Load {
    /// Starts the clients, paused.
    pub(crate) fn on(cluster: &impl Contender) -> Self {
        let (is_running, _) = watch::channel(false);
        let (completions, receiver) = mpsc::channel(COMPLETIONS_MAX);
        let mut clients = JoinSet::new();
        for _ in 0..SUBMITTERS {
            clients.spawn(submit_continuously(
                cluster.submitter(),
                is_running.subscribe(),
                completions.clone(),
            ));
        }
        Self {
            is_running,
            completions: receiver,
            _clients: clients,
        }
    }

    /// Kills the leader under load and returns the time until the first response to a submission that
    /// was sent later. Restarts the member and waits until it has caught up.
    pub(crate) async fn kill_leader(&mut self, cluster: &mut impl Contender) -> Duration {
        self.resume();
        let leader = cluster.wait_until_caught_up().await;
        self.wait_for_recovery().await;
        let killed = Instant::now();
        cluster.kill(leader).await;
        let next = self.first_sent_after(killed).await;
        cluster.start(leader).await;
        cluster.wait_until_caught_up().await;
        self.pause();
        next.at - killed
    }

    pub(crate) fn resume(&self) {
        self.is_running.send_replace(true);
    }

    /// Submissions in flight still complete.
    pub(crate) fn pause(&self) {
        self.is_running.send_replace(false);
    }

    /// Waits for [`RECOVERY_SUBMISSIONS`] new submissions.
    pub(crate) async fn wait_for_recovery(&mut self) {
        while self.completions.try_recv().is_ok() {}
        for _ in 0..RECOVERY_SUBMISSIONS {
            self.next().await;
        }
    }

    pub(crate) async fn next(&mut self) -> Completion {
        let completion = tokio::time::timeout(DEADLINE, self.completions.recv()).await;
        completion
            .expect("a launch completes")
            .expect("the clients are running")
    }

    /// The first completed submission that was sent after `instant`.
    async fn first_sent_after(&mut self, instant: Instant) -> Completion {
        loop {
            let completion = self.next().await;
            if completion.sent > instant {
                return completion;
            }
        }
    }
}

/// Submits while the load is running, until it is dropped.
async fn submit_continuously(
    mut submitter: impl Submitter,
    mut is_running: watch::Receiver<bool>,
    completions: mpsc::Sender<Completion>,
) {
    while is_running.wait_for(|is_running| *is_running).await.is_ok() {
        let sent = Instant::now();
        submitter.submit_job().await;
        let at = Instant::now();
        if completions.send(Completion { sent, at }).await.is_err() {
            return;
        }
    }
}
