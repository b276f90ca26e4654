//! A client that records its requests and responses for the audit.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::BufReader;
use std::path::Path;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use fermata_api::jobs::{AbortReason, Job, JobState, Launch, Wait};
use fermata_api::limits::Limit;
use fermata_api::problem::ErrorCode;
use fermata_audit::{
    Disturbed, Ended, Expectation, History, Lost, LostReason, Record, SubmissionPlace,
};
use fermata_audit::{Report, check};
use fermata_client::{Client, ClientError};

use crate::wait::now_us;

/// The length of one long poll. It is short because the node may be partitioned.
const LONG_POLL: Duration = Duration::from_secs(1);

/// Submits jobs and records their outcomes.
#[derive(Debug)]
pub struct Recorder {
    client: Client,
    pool: String,
    /// Pools of events that do not submit into `pool`.
    pools: BTreeMap<String, String>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    records: Vec<Record>,
    submitted: u64,
    /// Jobs that must finish.
    accepted: Vec<String>,
    /// Jobs with an unknown submission outcome, which must finish if they exist.
    unknown: Vec<String>,
}

impl Recorder {
    /// A recorder for one pool with the given limits.
    #[must_use]
    pub fn new(client: Client, expectation: Expectation) -> Self {
        let pool = expectation.pool.clone();
        let state = State {
            records: vec![Record::Expect(expectation)],
            ..State::default()
        };
        Self {
            client,
            pool,
            pools: BTreeMap::new(),
            state: Mutex::new(state),
        }
    }

    /// Adds an event that submits into the pool of `expectation`.
    #[must_use]
    pub fn with_event(mut self, event: &str, expectation: Expectation) -> Self {
        self.pools
            .insert(event.to_owned(), expectation.pool.clone());
        self.state().records.push(Record::Expect(expectation));
        self
    }

    /// Submits a job and records the outcome, even an error. Assigns an id if the request has
    /// none.
    pub async fn submit(&self, mut request: Launch) -> Result<Job, ClientError> {
        let number = {
            let mut state = self.state();
            state.submitted += 1;
            state.submitted
        };
        let id = request.id.get_or_insert_with(|| format!("job-{number}"));
        let pool = request.event.as_ref().and_then(|it| self.pools.get(it));
        let mut job_request = fermata_audit::JobRequest {
            job: id.clone(),
            pool: pool.unwrap_or(&self.pool).clone(),
            priority: request.priority.unwrap_or_default().get(),
            sent_us: now_us(),
            answered_us: None,
            was_aborted: false,
            place: None,
            due_us: None,
            retries: 0,
        };
        let result = self.client.submit_launch(request).send().await;
        match &result {
            Ok(job) => {
                job_request.answered_us = Some(now_us());
                job_request.priority = job.priority.get();
                job_request.retries = retries(job);
                job_request.place = Some(SubmissionPlace {
                    number: job.launch_number,
                    at_us: job.launched_at.unix_us(),
                });
            }
            // A rejected job must never run, like one that was aborted at submission.
            Err(error)
                if error.is_refused() || matches!(error, ClientError::Unavailable { .. }) =>
            {
                job_request.answered_us = Some(now_us());
                job_request.was_aborted = true;
            }
            Err(_) => {}
        }
        let mut state = self.state();
        if result.is_ok() {
            state.accepted.push(job_request.job.clone());
        } else if !job_request.was_aborted {
            state.unknown.push(job_request.job.clone());
        }
        state.records.push(Record::Launch(job_request));
        drop(state);
        result
    }

    /// The number of accepted jobs.
    #[must_use]
    pub fn accepted(&self) -> usize {
        self.state().accepted.len()
    }

    /// Records that the test paused, partitioned or killed a worker.
    pub fn disturbed(&self, disturbed: Disturbed) {
        self.record(Record::Disturbed(disturbed));
    }

    /// Adds a record.
    pub fn record(&self, record: Record) {
        self.state().records.push(record);
    }

    /// Waits for all submitted jobs to finish and records their outcomes. Returns the accepted jobs
    /// by id.
    ///
    /// Panics if an accepted job is missing, or a job exceeds `deadline`.
    pub async fn wait_for_jobs(&self, deadline: Duration) -> BTreeMap<String, Job> {
        let (accepted, unknown) = {
            let state = self.state();
            (state.accepted.clone(), state.unknown.clone())
        };
        for id in unknown {
            if let Some(job) = self.wait_for_job(&id, deadline).await {
                self.record_end(&job);
            }
        }
        let mut ended = BTreeMap::new();
        for id in accepted {
            let job = self.wait_for_job(&id, deadline).await;
            let job = job.unwrap_or_else(|| panic!("{id} was accepted but does not exist"));
            self.record_end(&job);
            ended.insert(id, job);
        }
        ended
    }

    /// Waits for a job to finish, or returns `None` if it does not exist. Panics after `deadline`.
    pub async fn wait_for_job(&self, id: &str, deadline: Duration) -> Option<Job> {
        let ended = async {
            loop {
                // The client retries with backoff, so this loop does not spin.
                let poll = self.client.wait_for_job(id, Wait::End).timeout(LONG_POLL);
                match poll.send().await {
                    Ok(job) if job.state.is_final() => return Some(job),
                    Err(error) if error.code() == Some(ErrorCode::UnknownJob) => return None,
                    Err(error) if error.is_refused() => panic!("{id}: {error}"),
                    Ok(_) | Err(_) => {}
                }
            }
        };
        let ended = tokio::time::timeout(deadline, ended).await;
        ended.unwrap_or_else(|_| panic!("{id} did not finish within {deadline:?}"))
    }

    fn record_end(&self, job: &Job) {
        let reason = match job.reason {
            Some(AbortReason::ServerLost) => Some(LostReason::ServerLost),
            Some(AbortReason::LeaseExpired) => Some(LostReason::LeaseExpired),
            Some(AbortReason::Cancelled) => Some(LostReason::Stopped),
            _ => None,
        };
        let mut state = self.state();
        if let (Some(reason), Some(at), true) = (reason, job.ended_at, job.active_at.is_some()) {
            state.records.push(Record::Lost(Lost {
                job: job.id.clone(),
                attempt: job.attempt,
                reason,
                at_us: at.unix_us(),
            }));
        }
        state
            .records
            .extend(requeued_attempts(job).map(Record::Lost));
        let is_aborted = job.state == JobState::Aborted;
        state.records.push(Record::Ended(Ended {
            job: job.id.clone(),
            attempt: job.attempt,
            code: job.code,
            aborted: is_aborted.then(|| format!("{:?}", job.reason)),
        }));
    }

    /// Writes the records as JSON lines.
    pub fn save(&self, path: &Path) {
        let records = self.state().records.clone();
        let lines = records.iter().map(Record::to_line);
        let text: Result<String, _> = lines.collect();
        let written = std::fs::write(path, text.expect("records are JSON"));
        written.unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    }

    /// Checks the records and the workers' journals against every invariant.
    pub fn audit<'a>(&self, journals: impl IntoIterator<Item = &'a Path>) -> Report {
        let mut history = History::default();
        for record in self.state().records.iter().cloned() {
            history.add(record).expect("consistent records");
        }
        for path in journals {
            let file = File::open(path).expect("the worker has a journal");
            let read = history.read(BufReader::new(file));
            read.unwrap_or_else(|error| panic!("{}: {error}", path.display()));
        }
        check(&history)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no recorder panicked")
    }
}

/// The active attempts after which the job was requeued. Only its log has them.
fn requeued_attempts(job: &Job) -> impl Iterator<Item = Lost> {
    job.meta.iter().filter_map(|line| {
        let (attempt, cause) = line
            .text
            .strip_prefix("attempt ")?
            .split_once(" requeued: ")?;
        let was_active = cause.contains("lost") || cause.contains("interrupted");
        Some(Lost {
            job: job.id.clone(),
            attempt: attempt.parse().ok().filter(|_| was_active)?,
            reason: LostReason::ServerLost,
            at_us: line.at.unix_us(),
        })
    })
}

/// The job's retry limit.
fn retries(job: &Job) -> u64 {
    let retries = job
        .limits
        .iter()
        .filter_map(|sourced| match &sourced.limit {
            Limit::Retry(retry) if retry.enabled => Some(retry.amount),
            _ => None,
        });
    retries.sum()
}
