//! Lets many waiters share one long poll, `POST /v1/watches/{id}`.
//!
//! A task per runtime owns the watch. It adds jobs by sending a second request, which ends the
//! first. After any failure it starts a new watch with all jobs, since a report may have been lost.
//!
//! The watch only delivers jobs. In every other case, such as an unknown job or a rejected
//! key, the waiter is dismissed and learns the reason from its own long poll.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use fermata_api::bounds::ID_BYTES_MAX;
use fermata_api::jobs::{Job, Wait};
use fermata_api::problem::ErrorCode;
use fermata_api::routes;
use fermata_api::watches::{JOBS_MAX, REQUEST_IDS_MAX, WatchRequest};
use http::Method;
use serde::Deserialize;
use serde_json::value::RawValue;
use tokio::runtime::{self, Handle};
use tokio::sync::{Semaphore, SemaphorePermit, mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};
use tracing::debug;
use uuid::Uuid;

use super::backoff::{jitter, next_backoff};
use super::request::ApiRequest;
use super::support::Support;
use super::{ApiResponse, AttemptError, Bounds, Client};
use crate::error::{Cause, ClientError};
use crate::response::decode;

/// Maximum waiters with their own long polls.
const OWN_POLLS_MAX: usize = 4;
/// The duration of each long poll, and the interval at which departed waiters are swept.
const HOLD: Duration = Duration::from_secs(10);
/// Keeps a request below 1 MiB, the default body limit of common proxies.
const ADDITIONS_MAX: usize = 10_000;
const _: () = assert!(ADDITIONS_MAX <= REQUEST_IDS_MAX);
/// The least time between idle polls, since a node that is shutting down responds immediately.
const PAUSE: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(super) struct JobWatch {
    support: Support,
    own_polls: Semaphore,
    tasks: Mutex<HashMap<runtime::Id, mpsc::Sender<Subscription>>>,
}

/// The right to send a long poll for one job.
pub(crate) struct OwnPoll<'a> {
    _turn: Option<SemaphorePermit<'a>>,
}

/// A job that has reached the awaited state.
#[derive(Clone, Debug)]
pub(crate) struct Reported {
    pub(crate) job: Job,
    /// Set if a limit aborted the job while it waited.
    pub(crate) retry_after_ms: Option<u64>,
}

#[derive(Debug)]
struct Subscription {
    id: String,
    wait: Wait,
    /// Dropping it dismisses the waiter.
    reply: oneshot::Sender<Result<Reported, ClientError>>,
}

struct Waiter {
    reply: oneshot::Sender<Result<Reported, ClientError>>,
    since: Instant,
    /// Whether a report may predate this waiter, and the job be queued again by now.
    may_get_stale_report: bool,
}

/// A job stays in the watch until it is reported, even without waiters.
struct Watched {
    wait: Wait,
    waiters: Vec<Waiter>,
}

/// The state of the task.
struct Watcher {
    client: Client,
    jobs: HashMap<String, Watched>,
    watch: Watch,
    responded_at: Instant,
    backoff: Duration,
    paused_until: Option<Instant>,
}

/// One watch on the leader. Dropping it aborts its requests.
struct Watch {
    path: String,
    unsent: Vec<String>,
    /// The number of requests sent, and the time of the last.
    sent: u64,
    sent_at: Instant,
    /// Whether the first request has succeeded.
    exists: bool,
    requests: JoinSet<(u64, Result<ApiResponse, AttemptError>)>,
}

/// Unlike the API's type, this ignores the fields of newer servers.
#[derive(Deserialize)]
struct Reports<'a> {
    #[serde(borrow, default)]
    full_jobs: Vec<&'a RawValue>,
    /// Jobs whose retention has ended.
    jobs: Vec<Named>,
    unknown: Vec<String>,
    #[serde(default)]
    retry_after_ms: HashMap<String, u64>,
    #[serde(default)]
    expired: bool,
}

#[derive(Deserialize)]
struct Named {
    id: String,
}

impl JobWatch {
    pub(super) fn new(is_enabled: bool) -> Self {
        Self {
            support: Support::new(is_enabled),
            own_polls: Semaphore::new(OWN_POLLS_MAX),
            tasks: Mutex::default(),
        }
    }
}

impl Client {
    /// Returns `None` if the caller should use [`Client::watch_job`].
    pub(crate) fn own_poll(&self) -> Option<OwnPoll<'_>> {
        let watch = &self.shared.job_watch;
        let turn = watch.own_polls.try_acquire().ok();
        (turn.is_some() || !watch.support.is_likely()).then_some(OwnPoll { _turn: turn })
    }

    /// Waits for a job in the shared watch. Returns `None` if the caller must poll by itself.
    pub(crate) async fn watch_job(
        &self,
        id: &str,
        wait: Wait,
    ) -> Result<Option<Reported>, ClientError> {
        if id.len() > ID_BYTES_MAX {
            return Ok(None);
        }
        let (reply, replied) = oneshot::channel();
        let id = id.to_owned();
        let inbox = self.watch_task();
        // A subscription that is not accepted is dropped, which dismisses it.
        let _ = inbox.try_send(Subscription { id, wait, reply });
        tokio::select! {
            biased;
            reply = replied => reply.ok().transpose(),
            // A subscription that races with the end of the task stays in the channel.
            () = inbox.closed() => Ok(None),
        }
    }

    /// Returns the inbox of this runtime's task. Another runtime may be idle or shut down.
    fn watch_task(&self) -> mpsc::Sender<Subscription> {
        let runtime = Handle::current();
        let tasks = self.shared.job_watch.tasks.lock();
        let mut tasks = tasks.unwrap_or_else(PoisonError::into_inner);
        tasks.retain(|_, inbox| !inbox.is_closed());
        let inbox = tasks.entry(runtime.id()).or_insert_with(|| {
            let (inbox, subscriptions) = mpsc::channel(JOBS_MAX);
            runtime.spawn(Watcher::new(self.clone()).run(subscriptions));
            inbox
        });
        inbox.clone()
    }
}

impl Watch {
    fn new(unsent: Vec<String>) -> Self {
        Self {
            path: routes::path(routes::WATCH, &Uuid::now_v7().to_string()),
            unsent,
            sent: 0,
            sent_at: Instant::now(),
            exists: false,
            requests: JoinSet::new(),
        }
    }
}

impl Watcher {
    fn new(client: Client) -> Self {
        Self {
            client,
            jobs: HashMap::new(),
            watch: Watch::new(Vec::new()),
            responded_at: Instant::now(),
            backoff: Duration::ZERO,
            paused_until: None,
        }
    }

    /// Runs until a sweep finds no waiter, or the watch turns out to be unavailable.
    async fn run(mut self, mut inbox: mpsc::Receiver<Subscription>) {
        let mut sweep_at = Instant::now() + HOLD;
        let mut arrived = Vec::new();
        while self.support().is_likely() {
            while self.needs_request() {
                self.send();
            }
            tokio::select! {
                // `self` owns the sender, so the channel cannot close.
                _ = inbox.recv_many(&mut arrived, ADDITIONS_MAX) => {
                    arrived.drain(..).for_each(|subscription| self.add(subscription));
                }
                Some(joined) = self.watch.requests.join_next() => match joined {
                    Ok((number, Ok(response))) => self.on_response(number, &response),
                    Ok((_, Err(failure))) => self.on_failure(&failure.cause),
                    Err(_) => return,
                },
                () = sleep_until(self.paused_until.unwrap_or(sweep_at).min(sweep_at)) => {
                    self.paused_until = None;
                    if Instant::now() >= sweep_at {
                        sweep_at = Instant::now() + HOLD;
                        self.sweep();
                        if self.jobs.is_empty() && inbox.is_empty() {
                            return;
                        }
                    }
                }
            }
        }
    }

    fn support(&self) -> &Support {
        &self.client.shared.job_watch.support
    }

    /// Dismisses the waiter if the watch is full, or watches its job for the other state.
    fn add(&mut self, Subscription { id, wait, reply }: Subscription) {
        let has_room = self.jobs.len() < JOBS_MAX;
        let waiter = |may_get_stale_report| Waiter {
            reply,
            since: Instant::now(),
            may_get_stale_report,
        };
        match self.jobs.entry(id) {
            Entry::Occupied(mut job) if job.get().wait == wait => {
                job.get_mut().waiters.push(waiter(wait == Wait::Start));
            }
            Entry::Vacant(job) if has_room => {
                self.watch.unsent.push(job.key().clone());
                let waiters = vec![waiter(false)];
                job.insert(Watched { wait, waiters });
            }
            _ => {}
        }
    }

    fn needs_request(&self) -> bool {
        let is_needed = match self.watch.requests.len() {
            0 => !self.jobs.is_empty(),
            1 => self.watch.exists && !self.watch.unsent.is_empty(),
            _ => false,
        };
        is_needed && self.paused_until.is_none()
    }

    fn send(&mut self) {
        let watch = &mut self.watch;
        let hold = if watch.exists { HOLD } else { Duration::ZERO };
        (watch.sent, watch.sent_at) = (watch.sent + 1, Instant::now());
        let mut body = WatchRequest::default();
        body.new = !watch.exists;
        body.number = Some(watch.sent);
        body.full = true;
        body.wait_ms = hold.as_secs() * 1_000;
        let count = watch.unsent.len().min(ADDITIONS_MAX);
        for id in watch.unsent.drain(..count) {
            match self.jobs.get(&id).map(|job| job.wait) {
                Some(Wait::Start) => body.start.push(id),
                Some(Wait::End) => body.end.push(id),
                None => {}
            }
        }
        let mut call = ApiRequest::new(Method::POST, watch.path.clone());
        // Strings and numbers always serialize.
        call.body = serde_json::to_vec(&body).ok().map(Into::into);
        let call = call.long_poll(hold).unlimited();
        let (client, number) = (self.client.clone(), watch.sent);
        watch.requests.spawn(async move {
            let ends = Bounds::new(
                &call,
                client.options().answer_timeout,
                client.shared.nodes.epoch(),
            );
            (number, client.attempt(&call, ends).await)
        });
    }

    fn on_response(&mut self, number: u64, response: &ApiResponse) {
        let reports = serde_json::from_slice::<Reports<'_>>(&response.body).ok();
        let Some(reports) = reports.filter(|_| response.status.is_success()) else {
            let status = response.status.as_u16();
            debug!(status, "a watch was rejected; polling jobs separately");
            return self.support().record_rejection();
        };
        self.support().record_success();
        self.responded_at = Instant::now();
        if reports.expired {
            return self.restart();
        }
        let mut gone = reports.unknown;
        gone.extend(reports.jobs.into_iter().map(|job| job.id));
        if std::mem::replace(&mut self.watch.exists, true) {
            self.backoff = Duration::ZERO;
            let is_idle = reports.full_jobs.is_empty() && gone.is_empty();
            if is_idle && number == self.watch.sent {
                self.paused_until = Some(self.watch.sent_at + PAUSE);
            }
        }
        for id in &gone {
            self.jobs.remove(id);
        }
        for json in reports.full_jobs {
            self.deliver(json, &reports.retry_after_ms);
        }
    }

    fn deliver(&mut self, json: &RawValue, delays_ms: &HashMap<String, u64>) {
        let Ok(job) = decode::<Job>(json.get().as_bytes()) else {
            return self.support().record_rejection();
        };
        let waiters = self.jobs.remove(&job.id).map(|it| it.waiters);
        let retry_after_ms = delays_ms.get(&job.id).copied();
        let reported = Reported {
            job,
            retry_after_ms,
        };
        for waiter in waiters.into_iter().flatten() {
            // The report of a duplicate has the requested id, not that of the job that it joined.
            if !waiter.may_get_stale_report && !reported.job.deduplicated {
                // The waiter may be gone.
                let _ = waiter.reply.send(Ok(reported.clone()));
            }
        }
    }

    /// Fails the waiters whose own long polls would have failed by now.
    fn on_failure(&mut self, cause: &Cause) {
        debug!(%cause, "the watch failed");
        match cause {
            // The leader may lack room for the watch, but have some for long polls.
            Cause::Answered {
                code: Some(ErrorCode::Overloaded),
                ..
            } => self.support().record_rejection(),
            cause => self.support().record_failure(cause),
        }
        let patience = HOLD + self.client.options().deadline;
        let waited = |waiter: &Waiter| waiter.since.max(self.responded_at).elapsed();
        for job in self.jobs.values_mut() {
            for waiter in job.waiters.extract_if(.., |it| waited(it) >= patience) {
                let (waited, cause) = (waited(&waiter), cause.duplicate());
                let error = ClientError::Unavailable { waited, cause };
                let _ = waiter.reply.send(Err(error));
            }
        }
        self.restart();
    }

    /// Forgets departed waiters. Once most jobs have none, a new watch drops those jobs.
    fn sweep(&mut self) {
        let mut abandoned = 0;
        for job in self.jobs.values_mut() {
            job.waiters.retain(|waiter| !waiter.reply.is_closed());
            abandoned += usize::from(job.waiters.is_empty());
        }
        if abandoned > self.jobs.len() / 2 {
            self.restart();
        }
    }

    fn restart(&mut self) {
        self.jobs.retain(|_, job| !job.waiters.is_empty());
        self.watch = Watch::new(self.jobs.keys().cloned().collect());
        self.backoff = next_backoff(self.backoff);
        self.paused_until = Some(Instant::now() + jitter(self.backoff));
    }
}
