//! When to check why each job of a watch waits, and what the client has been told.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use fermata_api::watches::WaitCause;
use tokio::time::Instant;

use crate::convert::waits::SETTLEMENT_DELAY_MS;

/// Most waits end before the first check.
const FIRST_PAUSE: Duration = Duration::from_millis(250);
const PAUSE_MAX: Duration = Duration::from_secs(30);
const PAUSE_GROWTH: u32 = 4;

/// Invariant: `due` has each job of `jobs` once.
#[derive(Default)]
pub(super) struct Explanations {
    jobs: HashMap<Arc<str>, Schedule>,
    due: BTreeSet<(Instant, Arc<str>)>,
}

struct Schedule {
    due: Instant,
    pause: Duration,
    /// The last message that the client got.
    sent_message: Option<String>,
}

impl Explanations {
    pub(super) fn add(&mut self, id: Arc<str>, now: Instant) {
        self.schedule(id, FIRST_PAUSE, None, now);
    }

    pub(super) fn remove(&mut self, id: &str) {
        self.take(id);
        if self.jobs.capacity() > 8 * self.jobs.len().max(4) {
            self.jobs.shrink_to(2 * self.jobs.len());
        }
    }

    /// The job to check next, and when.
    pub(super) fn next(&self) -> Option<(Instant, Arc<str>)> {
        self.due.first().cloned()
    }

    /// Records a check, and returns its result if the message has changed.
    pub(super) fn record(
        &mut self,
        id: &str,
        cause: Option<WaitCause>,
        now: Instant,
    ) -> Option<WaitCause> {
        let (id, last) = self.take(id)?;
        let cause = cause?;
        // A settlement can leave too little at any moment.
        let awaits_settlement = cause.message.is_some() && !cause.times_out;
        let pause_max = if awaits_settlement {
            Duration::from_millis(SETTLEMENT_DELAY_MS)
        } else {
            PAUSE_MAX
        };
        let pause = pause_max.min(last.pause * PAUSE_GROWTH);
        self.schedule(id, pause, cause.message.clone(), now);
        (cause.message != last.sent_message).then_some(cause)
    }

    fn schedule(
        &mut self,
        id: Arc<str>,
        pause: Duration,
        sent_message: Option<String>,
        now: Instant,
    ) {
        let due = now + pause;
        self.due.insert((due, Arc::clone(&id)));
        self.jobs.insert(
            id,
            Schedule {
                due,
                pause,
                sent_message,
            },
        );
    }

    fn take(&mut self, id: &str) -> Option<(Arc<str>, Schedule)> {
        let (id, schedule) = self.jobs.remove_entry(id)?;
        self.due.remove(&(schedule.due, Arc::clone(&id)));
        Some((id, schedule))
    }
}
