//! Clients that launch without a pause while they are let.

use std::time::{Duration, Instant};

use fermata_e2e::DEADLINE;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

use super::contender::{Contender, Launcher};

/// Clients that launch one job after the other.
const LAUNCHERS: usize = 16;
/// Launches that must be answered before the next disturbance: the cluster is as it was.
const CALM_LAUNCHES: usize = 500;
/// Answers that nobody has looked at yet: more than come while a member starts.
const ANSWERS_MAX: usize = 1_000_000;

/// A launch that was answered.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Answered {
    pub(crate) sent: Instant,
    pub(crate) at: Instant,
}

/// The clients of one cluster; they end with this.
pub(crate) struct Load {
    goes: watch::Sender<bool>,
    answers: mpsc::Receiver<Answered>,
    _clients: JoinSet<()>,
}

impl Load {
    /// Clients that wait to be let.
    pub(crate) fn on(cluster: &impl Contender) -> Self {
        let (goes, _) = watch::channel(false);
        let (answers, answered) = mpsc::channel(ANSWERS_MAX);
        let mut clients = JoinSet::new();
        for _ in 0..LAUNCHERS {
            clients.spawn(launch_on(
                cluster.launcher(),
                goes.subscribe(),
                answers.clone(),
            ));
        }
        Self {
            goes,
            answers: answered,
            _clients: clients,
        }
    }

    /// Kills the leader under load and returns the time until the first response to a launch that
    /// was sent later. Restarts the member and waits until it has caught up.
    pub(crate) async fn kill_leader(&mut self, cluster: &mut impl Contender) -> Duration {
        self.go();
        let leader = cluster.settled().await;
        self.is_calm().await;
        let killed = Instant::now();
        cluster.kill(leader).await;
        let next = self.first_sent_after(killed).await;
        cluster.start(leader).await;
        cluster.settled().await;
        self.pause();
        next.at - killed
    }

    pub(crate) fn go(&self) {
        self.goes.send_replace(true);
    }

    /// What is on its way comes to its end.
    pub(crate) fn pause(&self) {
        self.goes.send_replace(false);
    }

    /// Returns once launches are answered as ever.
    pub(crate) async fn is_calm(&mut self) {
        while self.answers.try_recv().is_ok() {}
        for _ in 0..CALM_LAUNCHES {
            self.next().await;
        }
    }

    pub(crate) async fn next(&mut self) -> Answered {
        let answer = tokio::time::timeout(DEADLINE, self.answers.recv()).await;
        answer
            .expect("launches are answered")
            .expect("launchers launch on")
    }

    /// The first answer of a launch that was sent after an instant.
    async fn first_sent_after(&mut self, instant: Instant) -> Answered {
        loop {
            let answer = self.next().await;
            if answer.sent > instant {
                return answer;
            }
        }
    }
}

/// Launches one job after the other whenever it may, until nobody looks any more.
async fn launch_on(
    mut launcher: impl Launcher,
    mut goes: watch::Receiver<bool>,
    answers: mpsc::Sender<Answered>,
) {
    while goes.wait_for(|goes| *goes).await.is_ok() {
        let sent = Instant::now();
        launcher.launch().await;
        let at = Instant::now();
        if answers.send(Answered { sent, at }).await.is_err() {
            return;
        }
    }
}
