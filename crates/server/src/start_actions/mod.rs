//! Runs start actions: HTTP requests that the leader sends before it offers an attempt (S13).
//!
//! The attempt is pending until the request finishes, and can be neither offered nor confirmed.
//! Only the leader knows that it has finished. That is enough, because a takeover requeues every
//! `starting` attempt (S39). Delivery is at least once for every offered attempt, and the receiver
//! may also see attempts that are never offered.
//!
//! One task follows the applied entries while the node is the leader. Concurrency is limited
//! overall and per URL, so that a hanging receiver does not block the others. Each URL's actions
//! are sent in start order. A request is cancelled if its attempt ends.
//!
//! The receiver may close a pooled connection just as it is reused. The request is then retried
//! once on a new connection, within the action's timeout.
//!
//! # Caveats
//!
//! - Queueing and sending count toward `start_timeout` (S15), so an action fails after at most two
//!   thirds of it, and `on_failure` applies. If it was queued for too long, it runs again for the
//!   next attempt.
//! - A failure that ends the job is proposed only once. If that proposal fails without a leader
//!   change, the attempt stays pending until `start_timeout`.

mod sender;

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use fermata_api::servers::StartNotification;
use fermata_pool::ClusterState;
use fermata_pool::command::{Command, OnFailure, StartAction, Term};
use fermata_pool::job::State;
use fermata_pool::outcome::{Applied, JobStatus};
use fermata_pool::query::JobView;
use fermata_replica::Leadership;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinSet;

use self::sender::{Failure, Http, endpoint, send};
use crate::convert::to_api;
use crate::convert::triggers::add_local_due_time;
use crate::state::AppState;
use crate::state::applied_entries::{AppliedEntries, Change};
use crate::state::start_actions::{Progress, Tracked};

/// Maximum concurrent requests. Further actions are queued.
const REQUESTS_MAX: usize = 256;
/// Maximum concurrent requests to one URL.
const REQUESTS_PER_URL_MAX: usize = 32;

/// The actions that go to one URL.
struct UrlQueue {
    /// Each request in flight holds one permit.
    permits: Arc<Semaphore>,
    due: VecDeque<QueuedAction>,
}

/// An action that is waiting for a permit.
struct QueuedAction {
    notice: StartNotification,
    action: Arc<StartAction>,
    /// The request timeout.
    time: Duration,
}

struct FinishedAction {
    notice: StartNotification,
    action: Arc<StartAction>,
    result: Result<(), Failure>,
}

impl UrlQueue {
    fn new() -> Self {
        Self {
            permits: Arc::new(Semaphore::new(REQUESTS_PER_URL_MAX)),
            due: VecDeque::new(),
        }
    }

    /// Whether any action is queued or in flight.
    fn is_used(&self) -> bool {
        !self.due.is_empty() || Arc::strong_count(&self.permits) > 1
    }

    /// Takes the next action if a permit is free.
    fn next(&mut self) -> Option<(QueuedAction, OwnedSemaphorePermit)> {
        let permit = Arc::clone(&self.permits).try_acquire_owned().ok()?;
        Some((self.due.pop_front()?, permit))
    }
}

/// Runs start actions whenever this node is the leader, until the replica closes.
pub(crate) async fn run(app: AppState) {
    let mut leadership = app.replica.leadership();
    let mut entries = AppliedEntries::subscribe(&app.replica);
    let mut runner = Runner::new(app);
    loop {
        let term = match *leadership.borrow_and_update() {
            Leadership::Leader { term } => Some(term),
            Leadership::Follower { .. } | Leadership::Unknown => None,
        };
        runner.set_term(term);
        runner.dispatch();
        tokio::select! {
            changed = leadership.changed() => if changed.is_err() { return },
            change = entries.next() => match change {
                Some(_) if term.is_none() => {}
                Some(Change::Applied(applied)) => runner.follow(&applied),
                Some(Change::Missed) => runner.rescan(),
                None => return,
            },
            // A cancelled request has released its permit.
            Some(joined) = runner.requests.join_next() => if let Ok(finished) = joined {
                runner.finish(finished);
            },
        }
    }
}

struct Runner {
    app: AppState,
    http: Http,
    term: Option<Term>,
    /// By URL, without the query.
    queues: BTreeMap<Box<str>, UrlQueue>,
    requests: JoinSet<FinishedAction>,
}

impl Runner {
    fn new(app: AppState) -> Self {
        Self {
            http: Http::new(&app.options),
            app,
            term: None,
            queues: BTreeMap::new(),
            requests: JoinSet::new(),
        }
    }

    /// Resets all progress when the term changes.
    fn set_term(&mut self, term: Option<Term>) {
        if self.term == term {
            return;
        }
        self.term = term;
        self.queues.clear();
        self.requests = JoinSet::new();
        *self.app.start_actions.lock() = Tracked {
            term,
            attempts: HashMap::new(),
        };
        self.rescan();
    }

    /// Tracks the state changes of an applied entry.
    fn follow(&mut self, applied: &Applied) {
        let starts = |status: &JobStatus| matches!(status, JobStatus::Starting { .. });
        let mut tracked = self.app.start_actions.lock();
        if !tracked.attempts.is_empty() {
            for moved in applied.moves.iter().filter(|it| !starts(&it.status)) {
                tracked.attempts.remove(&moved.job);
            }
        }
        drop(tracked);
        if applied.moves.iter().any(|moved| starts(&moved.status)) {
            let app = self.app.clone();
            app.replica.read(|state| {
                let started = applied.moves.iter().filter(|it| starts(&it.status));
                started
                    .filter_map(|moved| state.job(&moved.job))
                    .for_each(|view| self.enqueue(state, &view));
            });
        }
    }

    /// Scans all `starting` attempts after missed notifications.
    fn rescan(&mut self) {
        if self.term.is_none() {
            return;
        }
        let app = self.app.clone();
        app.replica.read(|state| {
            let is_current = |job: &str, attempt: u32| {
                state.job(job).is_some_and(|view| {
                    view.job.attempt == attempt && matches!(view.job.state, State::Starting(_))
                })
            };
            let mut tracked = app.start_actions.lock();
            tracked
                .attempts
                .retain(|job, progress| is_current(job, progress.attempt));
            drop(tracked);
            state.starting().for_each(|view| self.enqueue(state, &view));
        });
    }

    /// Queues the action of a `starting` attempt, unless it is already tracked.
    fn enqueue(&mut self, state: &ClusterState, view: &JobView<'_>) {
        let (State::Starting(attempt), Some(action)) = (&view.job.state, &view.spec.on_start)
        else {
            return;
        };
        let number = view.job.attempt;
        let mut tracked = self.app.start_actions.lock();
        let before = tracked.attempts.get(&view.job.id);
        if before.is_some_and(|progress| progress.attempt == number) {
            return;
        }
        let progress = Progress {
            attempt: number,
            is_finished: false,
            request: None,
        };
        tracked.attempts.insert(view.job.id.clone(), progress);
        drop(tracked);
        // `dispatch` adds the parameters, so that the queue holds no copies of them.
        let brief = JobView {
            params: None,
            ..*view
        };
        let offer = to_api::offer(state, &brief, attempt);
        let notice = StartNotification::new(offer, view.worker.map(Into::into));
        let queue = self.queues.entry(endpoint(&action.url).into());
        queue
            .or_insert_with(UrlQueue::new)
            .due
            .push_back(QueuedAction {
                notice,
                action: Arc::new(StartAction::clone(action)),
                time: time(action, state.settings().start_timeout_s),
            });
    }

    /// Sends queued actions while permits are free.
    fn dispatch(&mut self) {
        self.queues.retain(|_, queue| queue.is_used());
        while self.requests.len() < REQUESTS_MAX
            && let Some((due, permit)) = self.next()
        {
            let QueuedAction {
                mut notice,
                action,
                time,
            } = due;
            let app = self.app.clone();
            let params = app.replica.read(|state| {
                Some(
                    state
                        .job(&notice.offer.job)?
                        .params
                        .and_then(to_api::params),
                )
            });
            let Some(params) = params else { continue };
            notice.offer.params = params;
            add_local_due_time(&app.replica, &mut notice.offer);
            let mut tracked = app.start_actions.lock();
            let Some(progress) = current_attempt(&mut tracked, &notice) else {
                continue;
            };
            let http = self.http.clone();
            progress.request = Some(self.requests.spawn(async move {
                let _permit = permit;
                let result = send(&http, &notice, &action, time).await;
                FinishedAction {
                    notice,
                    action,
                    result,
                }
            }));
        }
    }

    /// Takes an action for the URL with the most free permits.
    fn next(&mut self) -> Option<(QueuedAction, OwnedSemaphorePermit)> {
        let waiting = self
            .queues
            .values_mut()
            .filter(|queue| !queue.due.is_empty());
        let queue = waiting.max_by_key(|queue| queue.permits.available_permits());
        queue?.next()
    }

    fn finish(&mut self, finished: FinishedAction) {
        let FinishedAction {
            notice,
            action,
            result,
        } = finished;
        let (job, attempt) = (&notice.offer.job, notice.offer.attempt);
        // Applying entries can block on this lock, so do not log while holding it.
        if current_attempt(&mut self.app.start_actions.lock(), &notice).is_none() {
            return;
        }
        if let Err(failure) = result {
            let aborts = action.on_failure == OnFailure::Abort;
            let Failure { cause, excerpt } = &failure;
            tracing::warn!(
                job,
                attempt,
                cause,
                said = excerpt,
                aborts,
                "start action failed"
            );
            if aborts {
                return self.abort(&notice, &failure);
            }
        }
        if let Some(progress) = current_attempt(&mut self.app.start_actions.lock(), &notice) {
            progress.is_finished = true;
        }
        if let Some(worker) = &notice.server {
            self.app.notifications.workers.wake(worker);
        }
        // A caller's confirmation may be waiting.
        self.app.notifications.jobs.wake(job);
    }

    /// Ends the job in the background, so that other actions continue.
    fn abort(&self, notice: &StartNotification, failure: &Failure) {
        let command = Command::StartActionFailed {
            job: notice.offer.job.as_str().into(),
            attempt: notice.offer.attempt,
            description: failure.description().into(),
        };
        let replica = self.app.replica.clone();
        tokio::spawn(async move {
            if let Err(error) = replica.propose(command).await {
                tracing::warn!(%error, "cannot commit the start action failure");
            }
        });
    }
}

/// Returns the attempt's progress, unless the attempt has ended.
fn current_attempt<'a>(
    tracked: &'a mut Tracked,
    notice: &StartNotification,
) -> Option<&'a mut Progress> {
    let progress = tracked.attempts.get_mut(&*notice.offer.job);
    progress.filter(|progress| progress.attempt == notice.offer.attempt)
}

/// Returns the action's timeout, leaving a third of the start timeout to the executor.
fn time(action: &StartAction, start_timeout_s: u32) -> Duration {
    let longest = Duration::from_secs(start_timeout_s.into()) * 2 / 3;
    longest.min(Duration::from_secs(action.timeout_s.into()))
}
