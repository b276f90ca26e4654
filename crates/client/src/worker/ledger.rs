//! Tracks each attempt from its offer until its completion is acknowledged.
//!
//! ```text
//! offered ──confirmed──► running ──ended──► ended ──acknowledged──► forgotten
//!    └────────discard───────┴───────────────────────────────────────────┘
//! ```
//!
//! The ledger also remembers the log position of each recent job's latest start, and drops offers
//! at or below it. A delayed offer therefore cannot run an attempt twice. Attempt numbers would not
//! work for this, because they restart at 1 when a job id is reused.

use std::collections::{BTreeMap, HashMap, VecDeque};

use fermata_api::bounds::{BODY_BYTES_MAX, POLL_ENTRIES_MAX};
use fermata_api::jobs::LogPlace;
use fermata_api::servers::{AttemptRef, CompletedAttempt, JobOffer};

use crate::endpoints::report::{drop_value, reduce};
use crate::size::{json_bytes, take_batch};

/// Maximum jobs whose latest start is remembered.
const REMEMBERED_JOBS_MAX: usize = POLL_ENTRIES_MAX;
/// Maximum size of a poll's `holds`: enough for a full worker with UUID-length ids.
const HOLDS_BYTES_MAX: usize = 6 * 1024 * 1024;
/// Maximum size of a poll's confirmations, and of its completions. The rest go in the next poll.
const REPORTS_BYTES_MAX: usize = 768 * 1024;
const _: () = assert!(HOLDS_BYTES_MAX + 2 * REPORTS_BYTES_MAX < BODY_BYTES_MAX);

#[derive(Default)]
pub(super) struct Ledger {
    attempts: BTreeMap<AttemptRef, AttemptState>,
    /// The latest start of each remembered job; `order` has the same jobs, oldest first.
    latest: HashMap<String, LogPlace>,
    order: VecDeque<String>,
}

enum AttemptState {
    Offered {
        offer: Box<JobOffer>,
        /// Whether the confirmation was sent, and so may have been accepted.
        is_sent: bool,
    },
    Running {
        /// Whether the completion still needs to be reported.
        is_reported: bool,
    },
    Ended(CompletedAttempt),
}

impl Ledger {
    /// Records offers and returns whether any was new. Drops duplicates and those that would not
    /// fit in a poll.
    pub(super) fn offered(&mut self, offers: Vec<JobOffer>) -> bool {
        let mut room = HOLDS_BYTES_MAX.saturating_sub(self.attempts.keys().map(json_bytes).sum());
        let mut is_new = false;
        for offer in offers {
            let attempt = AttemptRef {
                job: offer.job.clone(),
                attempt: offer.attempt,
            };
            match room.checked_sub(json_bytes(&attempt)) {
                Some(left) if self.take(attempt, offer) => {
                    room = left;
                    is_new = true;
                }
                _ => {}
            }
        }
        is_new
    }

    fn take(&mut self, attempt: AttemptRef, offer: JobOffer) -> bool {
        let latest = self.latest.get(&offer.job);
        let is_old = latest.is_some_and(|latest| offer.start_index <= *latest);
        // An earlier job with the same id and attempt number may still be unreported.
        if is_old || self.has(&attempt) || self.attempts.len() >= POLL_ENTRIES_MAX {
            return false;
        }
        self.remember(&offer.job, offer.start_index);
        let state = AttemptState::Offered {
            offer: Box::new(offer),
            is_sent: false,
        };
        self.attempts.insert(attempt, state);
        true
    }

    /// Marks the attempt as running and returns its offer, at most once.
    pub(super) fn confirmed(&mut self, attempt: &AttemptRef) -> Option<JobOffer> {
        let state = self.attempts.get_mut(attempt)?;
        let running = AttemptState::Running { is_reported: true };
        match std::mem::replace(state, running) {
            AttemptState::Offered { offer, .. } => Some(*offer),
            other => {
                *state = other;
                None
            }
        }
    }

    /// Keeps the completion to report it, unless the attempt was discarded.
    pub(super) fn ended(&mut self, attempt: &AttemptRef, completion: CompletedAttempt) {
        match self.attempts.get_mut(attempt) {
            Some(state @ AttemptState::Running { is_reported: true }) => {
                *state = AttemptState::Ended(completion);
            }
            Some(AttemptState::Running { .. }) => {
                self.attempts.remove(attempt);
            }
            Some(AttemptState::Offered { .. } | AttemptState::Ended(_)) | None => {}
        }
    }

    /// Reduces a report that the cluster rejected. Returns false if there was none.
    pub(super) fn reduce_report(&mut self, attempt: &AttemptRef) -> bool {
        match self.attempts.get_mut(attempt) {
            Some(AttemptState::Ended(it)) => {
                reduce(&mut it.cost, &mut it.throttled, &mut it.code)
                    || drop_value(&mut it.value, &mut it.value_error)
            }
            _ => false,
        }
    }

    /// Removes an attempt whose completion was acknowledged.
    pub(super) fn acknowledged(&mut self, attempt: &AttemptRef) {
        if let Some(AttemptState::Ended(_)) = self.attempts.get(attempt) {
            self.attempts.remove(attempt);
        }
    }

    pub(super) fn has(&self, attempt: &AttemptRef) -> bool {
        self.attempts.contains_key(attempt)
    }

    /// Abandons an attempt without reporting it. Returns whether anything changed.
    pub(super) fn discard(&mut self, attempt: &AttemptRef) -> bool {
        match self.attempts.get_mut(attempt) {
            Some(AttemptState::Running { is_reported }) => std::mem::replace(is_reported, false),
            Some(AttemptState::Offered { .. } | AttemptState::Ended(_)) => {
                self.attempts.remove(attempt).is_some()
            }
            None => false,
        }
    }

    /// Drops offers whose confirmation has not been sent. The others may have been accepted, so
    /// they stay until the result is known.
    pub(super) fn discard_offers(&mut self) {
        self.attempts
            .retain(|_, state| !matches!(state, AttemptState::Offered { is_sent: false, .. }));
    }

    /// Forgets all offers after the lease has expired, even those with a confirmation sent. A
    /// resubmitted job may have the same id and attempt number.
    pub(super) fn forget_offers(&mut self) {
        let Self {
            attempts,
            latest,
            order,
        } = self;
        attempts.retain(|attempt, state| {
            let is_offered = matches!(state, AttemptState::Offered { .. });
            if is_offered {
                latest.remove(&attempt.job);
            }
            !is_offered
        });
        order.retain(|job| latest.contains_key(job));
    }

    pub(super) fn holds(&self) -> Vec<AttemptRef> {
        self.attempts.keys().cloned().collect()
    }

    /// Returns the attempts to confirm next. Skips jobs with another attempt still running here, so
    /// that a worker never runs a job twice concurrently.
    pub(super) fn confirm(&mut self) -> Vec<AttemptRef> {
        let attempts = take_batch(
            &mut self.confirmable().cloned().peekable(),
            usize::MAX,
            REPORTS_BYTES_MAX,
        );
        for attempt in &attempts {
            if let Some(AttemptState::Offered { is_sent, .. }) = self.attempts.get_mut(attempt) {
                *is_sent = true;
            }
        }
        attempts
    }

    /// Returns the completions to report next.
    pub(super) fn completions(&self) -> Vec<CompletedAttempt> {
        let ends = self.attempts.values().filter_map(|state| match state {
            AttemptState::Ended(completion) => Some(completion.clone()),
            AttemptState::Offered { .. } | AttemptState::Running { .. } => None,
        });
        take_batch(&mut ends.peekable(), usize::MAX, REPORTS_BYTES_MAX)
    }

    pub(super) fn has_reports(&self) -> bool {
        let has_ended = |state: &AttemptState| matches!(state, AttemptState::Ended(_));
        self.attempts.values().any(has_ended) || self.confirmable().next().is_some()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.attempts.is_empty()
    }

    pub(super) fn len(&self) -> usize {
        self.attempts.len()
    }

    fn confirmable(&self) -> impl Iterator<Item = &AttemptRef> {
        self.attempts.iter().filter_map(|(attempt, state)| {
            let is_offered = matches!(state, AttemptState::Offered { .. });
            (is_offered && !self.runs(&attempt.job)).then_some(attempt)
        })
    }

    fn runs(&self, job: &str) -> bool {
        let first = AttemptRef {
            job: job.to_owned(),
            attempt: 0,
        };
        self.attempts
            .range(first..)
            .take_while(|(attempt, _)| attempt.job == job)
            .any(|(_, state)| matches!(state, AttemptState::Running { .. }))
    }

    fn remember(&mut self, job: &str, start: LogPlace) {
        if self.latest.insert(job.to_owned(), start).is_some() {
            return;
        }
        self.order.push_back(job.to_owned());
        while self.order.len() > REMEMBERED_JOBS_MAX {
            if let Some(oldest) = self.order.pop_front() {
                self.latest.remove(&oldest);
            }
        }
    }
}
