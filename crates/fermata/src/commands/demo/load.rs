//! Submits the demo's jobs and records the requests and responses.

use std::collections::BTreeMap;
use std::io::Write;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use fermata_api::events::EventDefinition;
use fermata_api::jobs::{Job, JobState, Launch, Priority, Wait};
use fermata_api::limits::{Align, JobLimit, QueueLimit};
use fermata_api::params::Params;
use fermata_audit::{Ended, Expectation, Rate, Record, SubmissionPlace, Windows};
use fermata_client::{Client, ClientError};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::{AMOUNT, DemoError, JOBS, KEY, RATE, STEP_S_MAX, WINDOW_S, until};
use crate::config::time::now_us;

/// Both events share one pool.
const EVENTS: [&str; 2] = ["sync-contacts", "push-orders"];
const QUEUE: u64 = 1_000;
/// Jobs in the initial burst.
const BURST: usize = 50;
/// Interval between submissions after the burst.
const TRICKLE_MS: u64 = 350;
const JOB_MS: std::ops::RangeInclusive<u32> = 200..=1_200;
/// One job in this many gets a higher priority.
const URGENT_ONE_OF: u32 = 10;
const URGENT: i64 = 10;

pub(super) struct Load {
    client: Client,
    jobs: Vec<Launch>,
    record: Mutex<Ledger>,
}

#[derive(Default)]
struct Ledger {
    submissions: BTreeMap<String, fermata_audit::JobRequest>,
    ends: Vec<Ended>,
    /// Request and response time of the most recently sent submission that succeeded.
    last_answered: Option<(Instant, Instant)>,
    accepted: usize,
    refused: Option<ClientError>,
}

impl Load {
    pub(super) fn new(client: Client, seed: u64) -> Self {
        let mut random = StdRng::seed_from_u64(seed);
        Self {
            client,
            jobs: (1..=JOBS).map(|number| job(number, &mut random)).collect(),
            record: Mutex::default(),
        }
    }

    pub(super) async fn define(&self) -> Result<(), DemoError> {
        for id in EVENTS {
            self.client.save_event(id, &event(id)).await?;
        }
        Ok(())
    }

    pub(super) async fn submit_all(self: Arc<Self>) {
        let mut submissions = JoinSet::new();
        for number in 0..self.jobs.len() {
            if number >= BURST {
                sleep(Duration::from_millis(TRICKLE_MS)).await;
            }
            submissions.spawn(Arc::clone(&self).submit(number));
        }
        while submissions.join_next().await.is_some() {}
    }

    /// Retries until the outcome is known. The job id makes retries idempotent.
    async fn submit(self: Arc<Self>, number: usize) {
        let request = self.jobs[number].clone();
        let mut job_request = fermata_audit::JobRequest {
            job: request.id.clone().unwrap_or_default(),
            pool: fermata_ids::join(fermata_ids::CAPACITY, KEY),
            priority: request.priority.unwrap_or_default().get(),
            sent_us: now_us(),
            answered_us: None,
            was_aborted: false,
            place: None,
            due_us: None,
            retries: 0,
        };
        let sent = Instant::now();
        self.ledger()
            .submissions
            .insert(job_request.job.clone(), job_request.clone());
        let response = loop {
            match self.client.submit_launch(request.clone()).send().await {
                Err(ClientError::Unavailable { .. } | ClientError::Unknown { .. }) => {}
                response => break response,
            }
        };
        job_request.answered_us = Some(now_us());
        let mut ledger = self.ledger();
        match response {
            Ok(job) => {
                job_request.place = Some(SubmissionPlace {
                    number: job.launch_number,
                    at_us: job.launched_at.unix_us(),
                });
                ledger.accepted += 1;
                ledger.last_answered = ledger.last_answered.max(Some((sent, Instant::now())));
            }
            Err(error) => {
                job_request.was_aborted = true;
                ledger.refused = Some(error);
            }
        }
        ledger
            .submissions
            .insert(job_request.job.clone(), job_request);
    }

    pub(super) fn accepted(&self) -> usize {
        self.ledger().accepted
    }

    /// Fails if a submission was rejected, since the queue has room for every job.
    pub(super) fn check(&self) -> Result<(), DemoError> {
        self.ledger()
            .refused
            .take()
            .map_or(Ok(()), |error| Err(error.into()))
    }

    /// Time from `begun` to the response to a submission sent after it, if there is one yet.
    pub(super) fn answered_since(&self, begun: Instant) -> Option<Duration> {
        let (sent, answered) = self.ledger().last_answered?;
        (sent > begun).then(|| answered - begun)
    }

    pub(super) async fn read_ends(&self) -> Result<(), DemoError> {
        let jobs: Vec<String> = self.ledger().submissions.keys().cloned().collect();
        for id in jobs {
            let hold = Duration::from_secs(STEP_S_MAX);
            let job = until("all jobs to finish", async || {
                let wait = self.client.wait_for_job(&id, Wait::End).timeout(hold);
                let job = wait.send().await.ok()?;
                job.state.is_final().then_some(job)
            })
            .await?;
            self.ledger().ends.push(ended(&job));
        }
        Ok(())
    }

    /// Writes the client history for the audit.
    pub(super) fn write(&self, path: &Path) -> Result<(), DemoError> {
        let ledger = self.ledger();
        let submissions = ledger.submissions.values().cloned().map(Record::Launch);
        let ends = ledger.ends.iter().cloned().map(Record::Ended);
        let records = [Record::Expect(expectation())].into_iter();
        let mut text = String::new();
        for record in records.chain(submissions).chain(ends) {
            let line = record
                .to_line()
                .map_err(|error| write_error(path, error.into()))?;
            text.push_str(&line);
        }
        let mut file = std::fs::File::create(path).map_err(|error| write_error(path, error))?;
        let written = file.write_all(text.as_bytes());
        written.map_err(|error| write_error(path, error))
    }

    fn ledger(&self) -> MutexGuard<'_, Ledger> {
        // Every update leaves the ledger consistent.
        self.record.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn write_error(path: &Path, source: std::io::Error) -> DemoError {
    DemoError::System {
        action: format!("write {}", path.display()),
        source,
    }
}

fn ended(job: &Job) -> Ended {
    let is_aborted = job.state == JobState::Aborted;
    Ended {
        job: job.id.clone(),
        attempt: job.attempt,
        code: job.code,
        aborted: is_aborted.then(|| format!("{:?}", job.reason)),
    }
}

/// The limits that the audit checks.
fn expectation() -> Expectation {
    Expectation {
        pool: fermata_ids::join(fermata_ids::CAPACITY, KEY),
        amount: Some(AMOUNT),
        rate: Some(Rate {
            count: RATE,
            windows: Windows::UtcS(WINDOW_S),
        }),
    }
}

fn event(id: &str) -> EventDefinition {
    let job = JobLimit {
        align: Some(Align::Utc),
        ..JobLimit::new(AMOUNT)
            .with_rate(RATE, WINDOW_S.into())
            .with_cap_key(KEY)
    };
    let mut event = EventDefinition::new(id);
    event.limits = vec![job.into(), QueueLimit::new(QUEUE).into()];
    event
}

fn job(number: usize, random: &mut StdRng) -> Launch {
    let ms = random.random_range(JOB_MS);
    let is_urgent = random.random_ratio(1, URGENT_ONE_OF);
    let mut request = Launch::default();
    request.id = Some(format!("job-{number:03}"));
    request.event = Some(EVENTS[number % EVENTS.len()].to_owned());
    request.priority = is_urgent.then(|| Priority::new(URGENT)).flatten();
    request.params = Params::from_json(&format!("{}.{:03}", ms / 1_000, ms % 1_000)).ok();
    request
}
