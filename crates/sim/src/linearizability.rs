//! Clients of a pool with only a rate. Each operation is recorded, and the audit searches for a
//! linearization. A submission whose response was lost must count once (F06), and a partitioned leader
//! must not return a stale count (F27).

use crate::clock::true_us;
use crate::protocol::{Request, Response};
use crate::users::User;
use fermata_audit::{Answer as OperationResult, Answered, Ask, Operation, Ration, Record};
use fermata_pool::command::{Command, Executor, JobRequest};
use fermata_pool::limits::{JobLimit, Limit, LimitKind, Style};
use fermata_pool::outcome::{JobStatus, Outcome, Reason, Refusal};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use std::time::Duration;
use tokio::time::sleep;

/// The event whose jobs make up the pool.
pub(crate) const RATIONED: &str = "rationed";
const RATE: u64 = 6;
/// Longer than any run, so only a reset lowers the count.
const WINDOW_S: u64 = 604_800;
/// Longer than any run, so no lease expires.
const LEASE_S: u64 = 86_400;
/// How often to read a requeued job and confirm its new attempt.
const CONFIRM_TRIES_MAX: u32 = 5;

fn pool() -> String {
    format!("cap:{RATIONED}")
}

/// The rate that the checker expects.
pub(crate) fn expectation() -> Record {
    Record::Ration(Ration {
        pool: pool(),
        rate: RATE,
    })
}

/// The limits of its event.
pub(crate) fn limits() -> Vec<Limit> {
    let job = JobLimit {
        cap_key: Some(RATIONED.into()),
        rate: RATE,
        window: Some(WINDOW_S),
        style: Some(Style::Sliding),
        ..JobLimit::default()
    };
    vec![Limit {
        enabled: true,
        kind: LimitKind::Job(job),
    }]
}

impl User {
    /// Submits, confirms, cancels, resets and reads until the faults end.
    pub(crate) async fn run_linearizable_client(self) -> turmoil::Result {
        let mut random = StdRng::seed_from_u64(self.seed);
        sleep(Duration::from_secs(3)).await;
        let mut number = 0;
        while turmoil::sim_elapsed().unwrap_or_default() < self.faults_end {
            sleep(Duration::from_millis(random.random_range(100..2_000))).await;
            match random.random_range(0..8) {
                0 => {
                    let reset = Command::Reset {
                        scope: pool().into(),
                    };
                    self.operate(Ask::Reset, &Request::Propose(reset), done_result)
                        .await;
                }
                1..=3 => {
                    let count = Request::Count(pool());
                    self.operate(Ask::Count, &count, count_result).await;
                }
                _ => {
                    number += 1;
                    let job = format!("{RATIONED}-{}-{number}", self.name);
                    self.submit_one(&job, random.random_bool(0.3)).await;
                }
            }
        }
        Ok(())
    }

    /// Submits a job, then cancels or runs it.
    async fn submit_one(&self, job: &str, is_cancelled: bool) {
        let job_request = JobRequest {
            id: job.into(),
            event: Some(RATIONED.into()),
            executor: Some(Executor::Caller),
            lease_s: Some(LEASE_S),
            ..JobRequest::default()
        };
        let request = Request::Propose(Command::Submit(Box::new(job_request)));
        let operation = Ask::Launch(job.to_owned());
        if self.operate(operation, &request, submission_result).await
            != Some(OperationResult::Started)
        {
            return;
        }
        if is_cancelled {
            let cancel = Request::Propose(Command::Cancel { job: job.into() });
            self.operate(Ask::Cancel(job.to_owned()), &cancel, done_result)
                .await;
        } else {
            self.confirm_one(job).await;
        }
    }

    /// Confirms a job's current attempt and completes it.
    async fn confirm_one(&self, job: &str) {
        let sent_us = true_us();
        let mut confirmed = None;
        for _ in 0..CONFIRM_TRIES_MAX {
            let info = self.send(Request::Show(job.to_owned())).await;
            let Response::Job(Some(info)) = info else {
                break;
            };
            let attempt = info.attempt;
            let started = Command::Started {
                job: job.into(),
                attempt,
                from: None,
            };
            match self.send(Request::Propose(started)).await {
                Response::Done(_) => confirmed = Some(attempt),
                // The job was requeued meanwhile.
                Response::Refused(Refusal::StaleAttempt) => continue,
                _ => {}
            }
            break;
        }
        let result = confirmed.map(|_| OperationResult::Done);
        self.record(Ask::Confirm(job.to_owned()), sent_us, result);
        if let Some(attempt) = confirmed {
            self.complete(job, attempt).await;
        }
    }

    /// Sends a request, and records the operation with its result.
    async fn operate(
        &self,
        operation: Ask,
        request: &Request,
        interpret: impl Fn(&Response) -> Option<OperationResult>,
    ) -> Option<OperationResult> {
        let sent_us = true_us();
        let response = interpret(&self.send(request.clone()).await);
        self.record(operation, sent_us, response);
        response
    }

    fn record(&self, operation: Ask, sent_us: i64, result: Option<OperationResult>) {
        self.observer.record(Record::Operation(Operation {
            pool: pool(),
            ask: operation,
            sent_us,
            answer: result.map(|response| Answered {
                at_us: true_us(),
                answer: response,
                index: None,
            }),
        }));
    }
}

fn submission_result(response: &Response) -> Option<OperationResult> {
    let Response::Done(Outcome::Job(job)) = response else {
        return None;
    };
    match job.status {
        // Without a queue limit, a queued job must have started and been requeued.
        JobStatus::Starting { .. } | JobStatus::Queued => Some(OperationResult::Started),
        JobStatus::Aborted {
            reason: Reason::RateLimited,
        } => Some(OperationResult::Aborted),
        _ => None,
    }
}

fn done_result(response: &Response) -> Option<OperationResult> {
    match response {
        // A repeated cancel finds the job already cancelled.
        Response::Done(_) | Response::Refused(Refusal::Final) => Some(OperationResult::Done),
        _ => None,
    }
}

fn count_result(response: &Response) -> Option<OperationResult> {
    match response {
        Response::Count(count) => Some(OperationResult::Count(*count)),
        _ => None,
    }
}
