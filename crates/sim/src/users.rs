//! The cluster's clients: an admin, users that submit jobs for workers, and callers that run their
//! own jobs.

use crate::clock::true_us;
use crate::invariants::Observer;
use crate::linearizability::{self, RATIONED};
use crate::network::Network;
use crate::protocol::{JobInfo, Request, Response, send};
use crate::trace::EventKind;
use fermata_audit::{
    End, Ended, Expectation, JobRequest as SubmissionRecord, Lost, LostReason, Rate, Record,
    SubmissionPlace, Windows,
};
use fermata_pool::command::{
    Command, Event, Executor, JobRequest, Override, Settings, WorkerDefinition,
};
use fermata_pool::limits::{JobLimit, Limit, LimitKind, Mode, QueueLimit, RateLimit, Style};
use fermata_pool::outcome::{JobStatus, Outcome, Reason, Refusal};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until};

/// A pool with an amount and fixed windows aligned to UTC.
pub(crate) const STEADY: &str = "steady";
const STEADY_AMOUNT: u64 = 3;
const STEADY_RATE: u64 = 6;
const STEADY_WINDOW_S: u32 = 2;
/// A pool with a sliding window.
pub(crate) const ROLLING: &str = "rolling";
pub(crate) const ROLLING_RATE: u64 = 5;
pub(crate) const ROLLING_WINDOW_S: u32 = 2;
/// A pool with a token bucket.
pub(crate) const PACED: &str = "paced";
pub(crate) const PACED_RATE: u64 = 3;
pub(crate) const PACED_WINDOW_S: u32 = 1;
pub(crate) const PACED_BURST: u64 = 4;
/// A pool that uses a shared rate and is reset at random.
pub(crate) const SHARED: &str = "shared";
/// A pool of callers.
pub(crate) const CALLED: &str = "called";
const CALLED_AMOUNT: u64 = 2;
const CALLER_LEASE_S: u64 = 3;
/// A silent worker goes offline after this time, and loses its jobs after twice this time.
const WORKER_TIMEOUT_S: u32 = 2;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);
/// Jobs that one user submits.
const JOBS_PER_USER: u32 = 40;
/// Jobs that one caller submits.
const JOBS_PER_CALLER: u32 = 8;

/// A client of the cluster.
#[derive(Clone)]
pub(crate) struct User {
    pub(crate) name: String,
    pub(crate) network: Network,
    pub(crate) observer: Observer,
    pub(crate) seed: u64,
    /// When the last fault may begin, and when the run must end.
    pub(crate) faults_end: Duration,
    pub(crate) deadline: Duration,
    /// When to stop submitting, even if jobs are left.
    pub(crate) last_submission: Duration,
}

/// The limits of the event whose jobs make up a pool.
fn limits_of(pool: &str) -> Vec<Limit> {
    if pool == RATIONED {
        return linearizability::limits();
    }
    let job = JobLimit {
        cap_key: Some(pool.into()),
        ..JobLimit::default()
    };
    let job = match pool {
        STEADY => JobLimit {
            amount: STEADY_AMOUNT,
            rate: STEADY_RATE,
            window: Some(u64::from(STEADY_WINDOW_S)),
            align: Some(fermata_pool::limits::Align::Utc),
            ..job
        },
        ROLLING => JobLimit {
            rate: ROLLING_RATE,
            window: Some(u64::from(ROLLING_WINDOW_S)),
            style: Some(Style::Sliding),
            ..job
        },
        PACED => JobLimit {
            rate: PACED_RATE,
            window: Some(u64::from(PACED_WINDOW_S)),
            style: Some(Style::TokenBucket),
            burst: Some(PACED_BURST),
            ..job
        },
        CALLED => JobLimit {
            amount: CALLED_AMOUNT,
            ..job
        },
        _ => JobLimit { amount: 4, ..job },
    };
    let mut kinds = vec![
        LimitKind::Job(job),
        LimitKind::Queue(QueueLimit { amount: 10_000 }),
    ];
    if pool == SHARED {
        kinds.push(LimitKind::Rate(RateLimit {
            key: "vendor".into(),
            count: 6,
            per_seconds: 2,
            style: Some(Style::Fixed),
            burst: None,
            mode: Some(Mode::Wait),
        }));
    }
    kinds
        .into_iter()
        .map(|kind| Limit {
            enabled: true,
            kind,
        })
        .collect()
}

impl User {
    /// Whether the time for new faults is over.
    pub(crate) fn faults_have_ended(&self) -> bool {
        turmoil::sim_elapsed().unwrap_or_default() >= self.faults_end
    }

    fn may_submit(&self) -> bool {
        turmoil::sim_elapsed().unwrap_or_default() < self.last_submission
    }

    pub(crate) async fn send(&self, request: Request) -> Response {
        let first = self.seed % crate::NODES + 1;
        let response = send(
            &self.network,
            &self.observer,
            first,
            &request,
            REQUEST_TIMEOUT,
        )
        .await;
        let message = format!("{request:?} {response:?}");
        self.network
            .trace
            .record(EventKind::Outcome, &self.name, message.as_bytes());
        response
    }

    /// Creates the definitions, then changes limits at random until the faults end.
    pub(crate) async fn run_admin(self) -> turmoil::Result {
        let mut random = StdRng::seed_from_u64(self.seed);
        let settings = Settings {
            start_timeout_s: 2,
            max_start_attempts: 1_000,
            server_timeout_s: WORKER_TIMEOUT_S,
            job_timeout_s: WORKER_TIMEOUT_S,
            ..Settings::default()
        };
        self.commit(Command::PutSettings {
            settings: Box::new(settings),
            if_revision: None,
        })
        .await;
        for worker in 1..=crate::WORKERS {
            self.commit(Command::PutWorker {
                worker: WorkerDefinition {
                    id: format!("w{worker}").into(),
                    max_jobs: Some(10),
                    enabled: true,
                    ..WorkerDefinition::default()
                },
                if_revision: None,
            })
            .await;
        }
        for pool in [STEADY, ROLLING, PACED, SHARED, CALLED, RATIONED] {
            self.commit(Command::PutEvent {
                event: Box::new(Event {
                    id: pool.into(),
                    enabled: true,
                    limits: limits_of(pool),
                    ..Event::default()
                }),
                if_revision: None,
            })
            .await;
        }
        while !self.faults_have_ended() {
            sleep(Duration::from_millis(random.random_range(500..4_000))).await;
            let scope = format!("cap:{STEADY}").into();
            let command = match random.random_range(0..4) {
                0 => Command::Reset {
                    scope: format!("cap:{SHARED}").into(),
                },
                1 | 2 => Command::PutOverride {
                    scope,
                    sizes: Override {
                        amount: Some(random.random_range(0..STEADY_AMOUNT as u32)),
                        count: random.random_bool(0.5).then_some(STEADY_RATE as u32 / 2),
                        note: "lowered".into(),
                        ..Override::default()
                    },
                },
                _ => Command::DeleteOverride { scope },
            };
            self.send(Request::Propose(command)).await;
        }
        self.commit(Command::DeleteOverride {
            scope: format!("cap:{STEADY}").into(),
        })
        .await;
        Ok(())
    }

    /// Retries a command until its outcome is known.
    pub(crate) async fn commit(&self, command: Command) -> Response {
        loop {
            match self.send(Request::Propose(command.clone())).await {
                Response::Unknown => {}
                response => return response,
            }
        }
    }

    /// Submits jobs during the faults, then waits for all of them to end.
    pub(crate) async fn run_submitter(self) -> turmoil::Result {
        let mut random = StdRng::seed_from_u64(self.seed);
        sleep(Duration::from_secs(3)).await;
        let mut submitted = Vec::new();
        let pause_ms = self.faults_end.as_millis() as u64 / u64::from(JOBS_PER_USER);
        for number in (1..=JOBS_PER_USER).take_while(|_| self.may_submit()) {
            sleep(Duration::from_millis(random.random_range(1..pause_ms * 2))).await;
            let pool = [STEADY, STEADY, ROLLING, PACED, SHARED][random.random_range(0..5)];
            let request = JobRequest {
                id: format!("{pool}-{}-{number}", self.name).into(),
                event: Some(pool.into()),
                priority: random.random_bool(0.2).then_some(1),
                ..JobRequest::default()
            };
            let sent_us = true_us();
            self.observer.submitted(&request.id, false);
            let response = self.send_submission(&request).await;
            submitted.push((request.clone(), sent_us, response));
            if random.random_bool(0.05) {
                self.send(Request::Propose(Command::Cancel { job: request.id }))
                    .await;
            }
        }
        for (request, sent_us, answered_us) in submitted {
            self.wait_for_end(&request, sent_us, answered_us).await;
        }
        Ok(())
    }

    /// Returns the time of the acknowledgement, if there was one.
    async fn send_submission(&self, request: &JobRequest) -> Option<i64> {
        let command = Command::Submit(Box::new(request.clone()));
        let response = self.send(Request::Propose(command)).await;
        match response {
            Response::Done(Outcome::Job(_)) => {
                self.observer.submitted(&request.id, true);
                Some(true_us())
            }
            Response::Unknown | Response::Refused(Refusal::EventMissing { .. }) => None,
            other => {
                self.observer
                    .violate(format!("launch of {} returned {other:?}", request.id));
                None
            }
        }
    }

    /// Reads a job until it has ended. Returns `None` if it is missing or the run is over.
    pub(crate) async fn read_end(&self, job: &str, must_exist: bool) -> Option<JobInfo> {
        while turmoil::sim_elapsed().unwrap_or_default() <= self.deadline {
            match self.send(Request::Show(job.to_owned())).await {
                Response::Job(Some(info)) if info.status.is_final() => return Some(info),
                Response::Job(None) => {
                    if must_exist {
                        self.observer
                            .violate(format!("acknowledged job {job} is missing"));
                    }
                    return None;
                }
                _ => sleep(Duration::from_millis(500)).await,
            }
        }
        None
    }

    /// Reads a job until it has ended, and records what was read.
    async fn wait_for_end(&self, request: &JobRequest, sent_us: i64, answered_us: Option<i64>) {
        let job = request.id.to_string();
        let Some(info) = self.read_end(&job, answered_us.is_some()).await else {
            return;
        };
        let pool = request.event.as_deref().unwrap_or_default();
        self.observer.record(Record::Launch(SubmissionRecord {
            job: job.clone(),
            pool: format!("cap:{pool}"),
            priority: request.priority.unwrap_or(0),
            sent_us,
            answered_us,
            was_aborted: false,
            place: Some(SubmissionPlace {
                number: info.number,
                at_us: info.submitted_us,
            }),
            due_us: None,
            retries: 0,
        }));
        self.record_end(&job, &info);
    }

    pub(crate) fn record_end(&self, job: &str, info: &JobInfo) {
        let (code, aborted) = match info.status {
            JobStatus::Complete { code } => (Some(code), None),
            JobStatus::Aborted { reason } => (None, Some(reason)),
            _ => return,
        };
        let lost = match aborted {
            Some(Reason::WorkerLost) => Some(LostReason::ServerLost),
            Some(Reason::LeaseExpired) => Some(LostReason::LeaseExpired),
            _ => None,
        };
        if let (Some(reason), Some(at_us)) = (lost, info.ended_us) {
            self.observer.record(Record::Lost(Lost {
                job: job.to_owned(),
                attempt: info.attempt,
                reason,
                at_us,
            }));
        }
        self.observer.record(Record::Ended(Ended {
            job: job.to_owned(),
            attempt: info.attempt,
            code,
            aborted: aborted.map(|reason| reason.code().to_owned()),
        }));
    }

    /// Acquires, holds and releases permits, one at a time.
    pub(crate) async fn run_caller(self) -> turmoil::Result {
        let mut random = StdRng::seed_from_u64(self.seed);
        sleep(Duration::from_secs(3)).await;
        for number in (1..=JOBS_PER_CALLER).take_while(|_| self.may_submit()) {
            sleep(Duration::from_millis(random.random_range(100..3_000))).await;
            let request = JobRequest {
                id: format!("{CALLED}-{}-{number}", self.name).into(),
                event: Some(CALLED.into()),
                executor: Some(Executor::Caller),
                lease_s: Some(CALLER_LEASE_S),
                ..JobRequest::default()
            };
            let sent_us = true_us();
            self.observer.submitted(&request.id, false);
            if let Some(answered_us) = self.send_submission(&request).await {
                self.hold(
                    &request.id,
                    Duration::from_millis(random.random_range(100..1_500)),
                )
                .await;
                self.wait_for_end(&request, sent_us, Some(answered_us))
                    .await;
            }
        }
        Ok(())
    }

    /// Waits for a permit, holds it for `length` and releases it.
    async fn hold(&self, job: &str, length: Duration) {
        let lease = Duration::from_secs(CALLER_LEASE_S);
        let mut lease_end = Instant::now() + lease;
        let mut using: Option<(u32, Instant)> = None;
        loop {
            let sent = Instant::now();
            let heartbeat = Request::Heartbeat(job.to_owned());
            let response = send(
                &self.network,
                &self.observer,
                self.seed % crate::NODES + 1,
                &heartbeat,
                lease / 4,
            )
            .await;
            match response {
                Response::Job(Some(info)) if !info.status.is_final() => {
                    lease_end = sent + lease;
                    if using.is_none() && self.begin(job, &info, lease_end).await {
                        using = Some((info.attempt, Instant::now() + length));
                    }
                }
                Response::Refused(_) => lease_end = Instant::now(),
                _ => {}
            }
            let now = Instant::now();
            if let Some((attempt, ends)) = using
                && (now >= ends || now >= lease_end)
            {
                self.end(job, attempt);
                self.complete(job, attempt).await;
                return;
            }
            if now >= lease_end {
                return;
            }
            let next = now + lease / 10;
            let ends = using.map_or(next, |(_, ends)| ends);
            sleep_until(next.min(ends).min(lease_end)).await;
        }
    }

    /// Confirms a start, and begins the execution only if the lease still holds.
    async fn begin(&self, job: &str, info: &JobInfo, lease_end: Instant) -> bool {
        let (JobStatus::Starting { attempt, .. }, Some(offer)) = (&info.status, &info.offer) else {
            return false;
        };
        let started = Request::Propose(Command::Started {
            job: job.into(),
            attempt: *attempt,
            from: None,
        });
        let left = lease_end.saturating_duration_since(Instant::now());
        let response = send(&self.network, &self.observer, 1, &started, left).await;
        if !matches!(response, Response::Done(_)) || Instant::now() >= lease_end {
            return false;
        }
        self.observer.record(offer.begin_record(&self.name, 0));
        true
    }

    fn end(&self, job: &str, attempt: u32) {
        self.observer.record(Record::End(End {
            job: job.to_owned(),
            attempt,
            worker: self.name.clone(),
            incarnation: 0,
            at_us: true_us(),
            code: 0,
        }));
    }

    pub(crate) async fn complete(&self, job: &str, attempt: u32) {
        self.send(Request::Propose(Command::Completed {
            job: job.into(),
            attempt,
            code: 0,
            description: "".into(),
            from: None,
        }))
        .await;
    }
}

/// The limits that the history checker expects.
pub(crate) fn expectations() -> [Expectation; 2] {
    [
        Expectation {
            pool: format!("cap:{STEADY}"),
            amount: Some(STEADY_AMOUNT),
            rate: Some(Rate {
                count: STEADY_RATE,
                windows: Windows::UtcS(STEADY_WINDOW_S),
            }),
        },
        Expectation {
            pool: format!("cap:{CALLED}"),
            amount: Some(CALLED_AMOUNT),
            rate: None,
        },
    ]
}
