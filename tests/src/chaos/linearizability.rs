//! Clients of a rate-limited pool. They record every request and response for the audit's
//! linearizability check.

use std::sync::Arc;
use std::time::Duration;

use fermata_api::jobs::{Executor, JobState};
use fermata_api::problem::ErrorCode;
use fermata_api::query::PageQuery;
use fermata_audit::{Answer, Answered, Ask, Operation, Ration, Record};
use fermata_client::Client;
use rand::RngExt;
use rand::rngs::StdRng;
use serde_json::{Value, json};
use tokio::time::{MissedTickBehavior, interval};

use crate::{Recorder, now_us};

/// The event of the pool's jobs.
pub(super) const EVENT: &str = "rationed";
const POOL: &str = "cap:ration";
const RATE: u64 = 6;
/// Longer than any run, so only a reset clears the count.
const WINDOW_S: u64 = 604_800;
/// Long enough that no lease expires.
const LEASE: Duration = Duration::from_secs(86_400);
/// The minimum time between a client's operations, which keeps the search short.
const INTERVAL: Duration = Duration::from_millis(150);
/// Tries to confirm a job that keeps being requeued.
const CONFIRM_TRIES_MAX: u32 = 5;

/// The event's definition.
pub(super) fn definition() -> Value {
    json!({"limits": [{"type": "job", "rate": RATE, "window": WINDOW_S, "style": "sliding",
        "cap_key": "ration"}]})
}

/// The rate that the audit checks.
pub(super) fn expectation() -> Record {
    Record::Ration(Ration {
        pool: POOL.to_owned(),
        rate: RATE,
    })
}

/// One client.
pub(super) struct RateClient {
    pub(super) name: String,
    pub(super) client: Client,
    pub(super) recorder: Arc<Recorder>,
    pub(super) random: StdRng,
}

impl RateClient {
    /// Submits, confirms, cancels, resets and reads the count until `is_done`.
    pub(super) async fn run(mut self, is_done: impl Fn() -> bool) {
        let mut number = 0;
        let mut ticks = interval(INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        while !is_done() {
            ticks.tick().await;
            let sent_us = now_us();
            match self.random.random_range(0..8) {
                0 => {
                    let reset = self.client.reset_window(POOL).await;
                    self.record(Ask::Reset, sent_us, reset.ok().map(|()| Answer::Done));
                }
                1..=3 => {
                    let count = self.count().await.map(Answer::Count);
                    self.record(Ask::Count, sent_us, count);
                }
                _ => {
                    number += 1;
                    let job = format!("{EVENT}-{}-{number}", self.name);
                    self.submit(job).await;
                }
            }
        }
    }

    /// The window's current count.
    async fn count(&self) -> Option<u64> {
        let page = self.client.list_windows(&PageQuery::default()).await.ok()?;
        let window = page.items.iter().find(|window| window.id == POOL);
        Some(window.map_or(0, |window| window.count))
    }

    /// Submits a job, then cancels or confirms it.
    async fn submit(&mut self, job: String) {
        let request = self
            .client
            .submit(EVENT)
            .id(&job)
            .executor(Executor::Caller)
            .lease(LEASE);
        let sent_us = now_us();
        let answer = match request.send().await {
            // The pool has no queue, so a queued job was started and requeued.
            Ok(job) if matches!(job.state, JobState::Starting | JobState::Queued) => {
                Some(Answer::Started)
            }
            Err(error) if error.code() == Some(ErrorCode::RateLimited) => Some(Answer::Aborted),
            // The pool never saw it. As an unknown outcome, it would only lengthen the search.
            Err(error) if error.code() == Some(ErrorCode::ClusterFull) => return,
            _ => None,
        };
        self.record(Ask::Launch(job.clone()), sent_us, answer);
        if answer != Some(Answer::Started) {
            return;
        }
        if self.random.random_bool(0.3) {
            let sent_us = now_us();
            let answer = match self.client.cancel_job(&job).await {
                Ok(_) => Some(Answer::Done),
                // A retry finds the job already cancelled.
                Err(error) if error.code() == Some(ErrorCode::Final) => Some(Answer::Done),
                Err(_) => None,
            };
            self.record(Ask::Cancel(job), sent_us, answer);
        } else {
            self.confirm(job).await;
        }
    }

    /// Confirms the job's current attempt and completes it.
    async fn confirm(&self, job: String) {
        let sent_us = now_us();
        let mut confirmed = None;
        for _ in 0..CONFIRM_TRIES_MAX {
            let Ok(view) = self.client.get_job(&job).await else {
                break;
            };
            match self.client.confirm_job(&job, view.attempt).await {
                Ok(_) => confirmed = Some(view.attempt),
                // The job was requeued after the read.
                Err(error) if error.code() == Some(ErrorCode::StaleAttempt) => {
                    continue;
                }
                Err(_) => {}
            }
            break;
        }
        let answer = confirmed.map(|_| Answer::Done);
        self.record(Ask::Confirm(job.clone()), sent_us, answer);
        if let Some(attempt) = confirmed {
            // Completion does not change the count.
            let _ = self.client.complete_job(&job, attempt, 0).send().await;
        }
    }

    fn record(&self, ask: Ask, sent_us: i64, answer: Option<Answer>) {
        self.recorder.record(Record::Operation(Operation {
            pool: POOL.to_owned(),
            ask,
            sent_us,
            answer: answer.map(|answer| Answered {
                at_us: now_us(),
                answer,
                index: None,
            }),
        }));
    }
}
