//! The state of each attempt, from its offer until its completion has a result. Part of the state machine.
//!
//! ```text
//! offered ──► admitted ──► confirming ──► running ──┬──────────────────┬──► ended ──► forgotten
//!    ├──── an offer that comes confirmed ────┤      ├──► uploading ────┤
//!    └──► held, if it comes ahead ───────────┘      └──► withheld ─────┘
//!           └──► returned ──► forgotten
//! ```

use std::collections::{BTreeMap, BTreeSet};

use fermata_api::bounds::{BODY_BYTES_MAX, POLL_ENTRIES_MAX};
use fermata_api::servers::{AttemptRef, CompletedAttempt, JobOffer};

use super::orders::StopReason;
use super::{NEVER, Time};
use crate::size::{json_bytes, take_batch};

const COMPLETIONS_MAX: usize = 256;
/// Of the completions in one poll. Proxies commonly limit a body to 1 MiB.
const RESULTS_BYTES_MAX: usize = 512 * 1024;
/// Of a poll's confirmations, of its returns, and of its declined retries. The rest go in the next poll.
const CONFIRMATIONS_MAX: usize = 4096;
const CONFIRMATIONS_BYTES_MAX: usize = 256 * 1024;
/// Enough for a full worker whose jobs have UUIDs.
const HOLDS_BYTES_MAX: usize = 6 * 1024 * 1024;
const _: () =
    assert!(HOLDS_BYTES_MAX + RESULTS_BYTES_MAX + 3 * CONFIRMATIONS_BYTES_MAX < BODY_BYTES_MAX);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum State {
    #[default]
    Offered,
    /// A handler could begin, so the next report confirms it.
    Admitted,
    /// The cluster may have accepted its confirmation.
    Confirming,
    /// It came ahead, and waits for a free place.
    Held,
    /// It must never begin, because the cluster may have requeued it.
    Returned,
    Running,
    /// A success whose children are being sent.
    Uploading,
    /// A failure that a signal may yet turn into an interruption.
    Withheld,
    Ended,
}

impl State {
    pub(super) fn has_begun(self) -> bool {
        self >= Self::Running
    }

    /// Whether a repeat of its offer can still change anything.
    pub(super) fn is_offer(self) -> bool {
        self <= Self::Confirming
    }
}

/// One attempt.
#[derive(Default)]
pub(super) struct Entry {
    state: State,
    /// Its key in the index of its state.
    place: u64,
    /// Until it begins.
    pub(super) offer: Option<Box<JobOffer>>,
    pub(super) traceparent: Option<String>,
    /// Set if it came ahead.
    pub(super) held_until: Option<Time>,
    pub(super) began_at: Time,
    /// Until when its result may wait for those of held jobs.
    pub(super) report_by: Time,
    /// What its handler was told, in order.
    pub(super) stops: Vec<StopReason>,
    pub(super) is_killed: bool,
    /// Set once its handler has returned.
    pub(super) completion: CompletedAttempt,
    pub(super) result_bytes: usize,
    /// Whether only its error declines a retry. An interruption undoes that, since it may be the cause.
    pub(super) is_permanent: bool,
    pub(super) withheld_until: Time,
    /// Whether its completion has asked for the next job, and so may bring one that is confirmed already.
    takes_next: bool,
}

impl Entry {
    pub(super) fn awaits_requeue(&self) -> bool {
        self.state == State::Ended && self.completion.requeue
    }
}

#[derive(Default)]
pub(super) struct Ledger {
    entries: BTreeMap<AttemptRef, Entry>,
    /// Each has the attempts in the order in which they have reached its state.
    by_state: [BTreeMap<u64, AttemptRef>; State::Ended as usize + 1],
    places: u64,
    holds_bytes: usize,
    /// The number of entries with `takes_next`.
    taking_next: usize,
    running_jobs: BTreeSet<String>,
    /// Running attempts that wait for the cluster to store their declined retry.
    pub(super) declining: BTreeSet<AttemptRef>,
    /// Attempts that began and will get no result. The cluster might refund one that is not listed.
    pub(super) abandoned: Vec<AttemptRef>,
}

impl Ledger {
    pub(super) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub(super) fn get(&self, key: &AttemptRef) -> Option<&Entry> {
        self.entries.get(key)
    }

    pub(super) fn get_mut(&mut self, key: &AttemptRef) -> Option<&mut Entry> {
        self.entries.get_mut(key)
    }

    pub(super) fn state(&self, key: &AttemptRef) -> Option<State> {
        self.get(key).map(|entry| entry.state)
    }

    pub(super) fn count(&self, state: State) -> usize {
        self.by_state[state as usize].len()
    }

    fn keys(&self, state: State) -> impl Iterator<Item = &AttemptRef> {
        self.by_state[state as usize].values()
    }

    pub(super) fn list(&self, state: State) -> Vec<AttemptRef> {
        self.keys(state).cloned().collect()
    }

    /// A job's next attempt waits for the handler of its last.
    pub(super) fn runs(&self, job: &str) -> bool {
        self.running_jobs.contains(job)
    }

    /// Ignores an offer that would not fit in a poll's `holds`. The cluster repeats it.
    pub(super) fn add(&mut self, key: &AttemptRef, offer: JobOffer) {
        let holds_bytes = self.holds_bytes + json_bytes(key);
        if holds_bytes > HOLDS_BYTES_MAX || self.entries.len() >= POLL_ENTRIES_MAX {
            return;
        }
        (self.holds_bytes, self.places) = (holds_bytes, self.places + 1);
        let entry = Entry {
            place: self.places,
            offer: Some(Box::new(offer)),
            ..Entry::default()
        };
        self.by_state[State::Offered as usize].insert(entry.place, key.clone());
        self.entries.insert(key.clone(), entry);
    }

    pub(super) fn move_to(&mut self, key: &AttemptRef, state: State) {
        let (Some(own_key), Some(entry)) = (self.leave_state(key), self.entries.get_mut(key))
        else {
            return;
        };
        self.places += 1;
        (entry.state, entry.place) = (state, self.places);
        self.by_state[state as usize].insert(entry.place, own_key);
        if state == State::Running {
            self.running_jobs.insert(key.job.clone());
        }
    }

    pub(super) fn remove(&mut self, key: &AttemptRef) {
        self.leave_state(key);
        if let Some(entry) = self.entries.remove(key) {
            self.holds_bytes -= json_bytes(key);
            self.taking_next -= usize::from(entry.takes_next);
        }
    }

    fn leave_state(&mut self, key: &AttemptRef) -> Option<AttemptRef> {
        let entry = self.entries.get(key)?;
        if entry.state == State::Running {
            self.running_jobs.remove(&key.job);
            self.declining.remove(key);
        }
        self.by_state[entry.state as usize].remove(&entry.place)
    }

    pub(super) fn holds(&self) -> Vec<AttemptRef> {
        let keys = self.entries.keys().chain(&self.abandoned);
        keys.cloned().collect()
    }

    pub(super) fn begun(&self) -> Vec<AttemptRef> {
        let begun = self.entries.iter().filter(|it| it.1.state.has_begun());
        begun.map(|(key, _)| key.clone()).collect()
    }

    /// Drops the offers whose confirmation was not sent.
    pub(super) fn drop_offers(&mut self) {
        self.drop_all(State::Offered);
        self.drop_all(State::Admitted);
    }

    pub(super) fn drop_all(&mut self, state: State) {
        for key in self.list(state) {
            self.remove(&key);
        }
    }

    /// Returns when the next one is due.
    pub(super) fn release_withheld(&mut self, time: Time) -> Time {
        for key in self.list(State::Withheld) {
            let until = self.entries[&key].withheld_until;
            if time < until {
                return until;
            }
            self.move_to(&key, State::Ended);
        }
        NEVER
    }

    /// When the oldest held job must have begun.
    pub(super) fn held_until(&self) -> Time {
        let oldest = self.keys(State::Held).next();
        (oldest.and_then(|key| self.entries[key].held_until)).unwrap_or(NEVER)
    }

    /// Returns all of them, so that none overtakes an older one.
    pub(super) fn return_held(&mut self) {
        for key in self.list(State::Held) {
            self.move_to(&key, State::Returned);
        }
    }

    /// The held job that can begin next. The cluster has counted a place for each offer.
    pub(super) fn next_held(&self, places: usize) -> Option<&AttemptRef> {
        let states = [
            State::Offered,
            State::Admitted,
            State::Confirming,
            State::Running,
        ];
        let taken: usize = states.map(|state| self.count(state)).iter().sum();
        let mut waiting = self.keys(State::Held).filter(|it| !self.runs(&it.job));
        (taken < places).then(|| waiting.next())?
    }

    /// Until when the results can wait for others. A report goes out once half of the held jobs have ended.
    pub(super) fn report_by(&self) -> Time {
        if self.has_other_reports() || self.count(State::Held) <= self.count(State::Ended) {
            return Time::ZERO;
        }
        let times = self.keys(State::Ended).map(|it| self.entries[it].report_by);
        times.min().unwrap_or(Time::ZERO)
    }

    /// How many more jobs may be on their way to a handler.
    fn room(&self, width: usize) -> usize {
        let confirmed = self.count(State::Admitted) + self.count(State::Confirming);
        width.saturating_sub(confirmed + self.taking_next)
    }

    /// The next offers, up to `width` with the jobs that are on their way already.
    fn admissible(&self, width: usize) -> impl Iterator<Item = &AttemptRef> {
        let waiting = self.keys(State::Offered).filter(|it| !self.runs(&it.job));
        waiting.take(self.room(width))
    }

    pub(super) fn admit(&mut self, width: usize) {
        for key in Vec::from_iter(self.admissible(width).cloned()) {
            self.move_to(&key, State::Admitted);
        }
    }

    pub(super) fn has_reports(&self) -> bool {
        self.count(State::Ended) > 0 || self.has_other_reports()
    }

    fn has_other_reports(&self) -> bool {
        self.count(State::Returned) > 0
            || !self.declining.is_empty()
            || self.confirmable().next().is_some()
    }

    fn confirmable(&self) -> impl Iterator<Item = &AttemptRef> {
        self.keys(State::Confirming)
            .chain(self.keys(State::Admitted))
            .filter(|key| !self.runs(&key.job))
    }

    pub(super) fn take_confirmations(&mut self) -> Vec<AttemptRef> {
        let keys = first_batch(self.confirmable());
        for key in &keys {
            self.move_to(key, State::Confirming);
        }
        keys
    }

    pub(super) fn due_declines(&self) -> Vec<AttemptRef> {
        first_batch(self.declining.iter())
    }

    pub(super) fn due_returns(&self) -> Vec<AttemptRef> {
        first_batch(self.keys(State::Returned))
    }

    /// Skips those that do not fit in one poll.
    pub(super) fn due_results(&self) -> Vec<AttemptRef> {
        let (mut fitting, mut room) = (Vec::new(), RESULTS_BYTES_MAX);
        for key in self.keys(State::Ended).take(COMPLETIONS_MAX) {
            let bytes = self.entries[key].result_bytes.min(RESULTS_BYTES_MAX);
            if bytes <= room {
                room -= bytes;
                fitting.push(key.clone());
            }
        }
        fitting
    }

    /// They ask for the next job, up to `width` with the jobs that are on their way already.
    pub(super) fn take_completions(
        &mut self,
        results: &[AttemptRef],
        width: usize,
    ) -> Vec<CompletedAttempt> {
        // Offers that wait for room go first.
        let mut room = self.room(width) - self.admissible(width).count();
        let completions = results.iter().filter_map(|key| {
            let entry = self.entries.get_mut(key)?;
            // An earlier report may have been applied, so its repeat must not ask for more.
            if !entry.takes_next && room > 0 {
                entry.takes_next = true;
                self.taking_next += 1;
                room -= 1;
            }
            let mut completion = entry.completion.clone();
            completion.take_next = entry.takes_next && width > 0;
            Some(completion)
        });
        completions.collect()
    }
}

fn first_batch<'a>(keys: impl Iterator<Item = &'a AttemptRef>) -> Vec<AttemptRef> {
    let mut keys = keys.cloned().peekable();
    take_batch(&mut keys, CONFIRMATIONS_MAX, CONFIRMATIONS_BYTES_MAX)
}

pub(super) fn key_of(job: &str, attempt: u32) -> AttemptRef {
    let job = job.to_owned();
    AttemptRef { job, attempt }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn holds_and_confirmations_stay_within_a_poll() {
        let mut ledger = Ledger::default();
        let key = |number: usize| key_of(&format!("{number:01000}"), 1);
        let fitting = HOLDS_BYTES_MAX / json_bytes(&key(0));
        for number in 0..=fitting {
            ledger.add(&key(number), JobOffer::default());
        }
        assert_eq!(ledger.holds().len(), fitting);
        ledger.remove(&key(0));
        ledger.add(&key(fitting), JobOffer::default());
        assert_eq!(ledger.state(&key(fitting)), Some(State::Offered));

        ledger.admit(usize::MAX);
        let expected = CONFIRMATIONS_BYTES_MAX / json_bytes(&key(0));
        assert_eq!(ledger.take_confirmations().len(), expected);
    }
}
