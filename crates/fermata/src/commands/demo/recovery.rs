//! Follows one full window through the failover and a restart from sled.
//!
//! The demo runs this pool's jobs itself, so it can leave one unconfirmed when it kills the leader.

use fermata_api::events::EventDefinition;
use fermata_api::jobs::{Executor, Job, JobState, Launch};
use fermata_api::limits::{JobLimit, Style};
use fermata_api::problem::ErrorCode;
use fermata_client::Client;
use serde::Serialize;

use super::progress::{Progress, Update};
use super::{DemoError, until};

const EVENT: &str = "invoices";
pub(super) const WINDOW: &str = "event:invoices";
/// Starts per hour. The window slides, so it cannot end during the demo.
pub(super) const RATE: u64 = 3;
const WINDOW_S: u64 = 3_600;

/// What the audit checks. Field names are part of the JSON output.
#[derive(Default, Serialize)]
pub(super) struct Recovery {
    /// The window's count just before the kill.
    count_before: u64,
    /// The starts that the new leader reports as refunded to it.
    refunds: usize,
    /// The attempt of the starting job that ran.
    attempt: u32,
    count_after: u64,
    refused_after: bool,
    /// The log index that the stopped node had applied, and the one up to which sled has its state.
    applied_index: u64,
    saved_index: u64,
    count_after_restart: u64,
}

impl Recovery {
    /// Fills the window, and leaves its last job starting.
    pub(super) async fn fill_window(
        &mut self,
        client: &Client,
        progress: &mut Progress,
    ) -> Result<(), DemoError> {
        let mut event = EventDefinition::new(EVENT);
        let limit = JobLimit {
            style: Some(Style::Sliding),
            ..JobLimit::new(0).with_rate(RATE, WINDOW_S)
        };
        event.limits = vec![limit.into()];
        client.save_event(EVENT, &event).await?;
        for number in 1..=RATE {
            client.submit_launch(submit(number)).send().await?;
            if number < RATE {
                run(client, &id(number)).await?;
            }
        }
        self.count_before = client.get_window(WINDOW).await?.count;
        progress.print_or_ignore(&Update::Starting {
            job: &id(RATE),
            count: self.count_before,
        });
        Ok(())
    }

    /// Runs the job that the new leader has started again, and then tries one job too many.
    pub(super) async fn follow_refund(
        &mut self,
        client: &Client,
        progress: &mut Progress,
    ) -> Result<(), DemoError> {
        let job = run(client, &id(RATE)).await?;
        for line in job
            .meta
            .iter()
            .filter(|line| line.text.contains(" refunded: "))
        {
            self.refunds += 1;
            let (job, log) = (&*job.id, &*line.text);
            progress.print_or_ignore(&Update::Refunded { job, log });
        }
        self.attempt = job.attempt;
        self.count_after = client.get_window(WINDOW).await?.count;
        self.refused_after = match client.submit_launch(submit(RATE + 1)).send().await {
            Err(error) if error.code() == Some(ErrorCode::RateLimited) => true,
            response => response.map(|_| false)?,
        };
        progress.print_or_ignore(&Update::StartedAgain {
            job: &job.id,
            attempt: job.attempt,
            count: self.count_after,
            refused_next: self.refused_after,
        });
        Ok(())
    }

    pub(super) fn record_stop(&mut self, applied_index: u64, saved_index: u64) {
        (self.applied_index, self.saved_index) = (applied_index, saved_index);
    }

    /// Call this once the restarted node leads, so that the count is its own.
    pub(super) async fn read_restored_count(&mut self, client: &Client) -> Result<u64, DemoError> {
        self.count_after_restart = client.get_window(WINDOW).await?.count;
        Ok(self.count_after_restart)
    }

    /// Each claim, and whether it holds.
    pub(super) fn checks(&self) -> [(&'static str, bool); 3] {
        // A slow machine may elect twice, and each new leader refunds one attempt.
        let is_refunded = self.refunds > 0 && self.refunds + 1 == self.attempt as usize;
        let has_survived = [self.count_before, self.count_after] == [RATE; 2] && self.refused_after;
        let is_saved = self.applied_index > 0 && self.saved_index >= self.applied_index;
        [
            (
                "the starting job was refunded, and ran in the full window",
                is_refunded,
            ),
            (
                "the window's count survived the failover, with no start counted twice",
                has_survived,
            ),
            (
                "a stopped node saved its state to sled, and restarted with the count",
                is_saved && self.count_after_restart == RATE,
            ),
        ]
    }

    pub(super) fn holds(&self) -> bool {
        self.checks().iter().all(|(_, holds)| *holds)
    }
}

fn id(number: u64) -> String {
    format!("invoice-{number}")
}

fn submit(number: u64) -> Launch {
    let mut request = Launch::default();
    request.id = Some(id(number));
    request.event = Some(EVENT.to_owned());
    request.executor = Some(Executor::Caller);
    request
}

/// Confirms and completes the job's current attempt, whichever that is after a failover.
async fn run(client: &Client, id: &str) -> Result<Job, DemoError> {
    until(&format!("{id} to run"), async || {
        let job = client.get_job(id).await.ok()?;
        match job.state {
            JobState::Starting => drop(client.confirm_job(id, job.attempt).await),
            JobState::Active => drop(client.complete_job(id, job.attempt, 0).send().await),
            state => return state.is_final().then_some(job),
        }
        None
    })
    .await
}
