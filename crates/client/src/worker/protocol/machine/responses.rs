//! The events of the polls.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::mem::take;

use fermata_api::jobs::JobState;
use fermata_api::problem::ErrorCode;
use fermata_api::servers::{
    self, AttemptRef, AttemptResult, CODE_INTERRUPTED, JobOffer, PollResponse,
};
use fermata_api::trace::PollTraces;

use super::{Machine, Phase};
use crate::error::ClientError;
use crate::worker::protocol::ledger::{Entry, State, key_of};
use crate::worker::protocol::orders::{Failure, Order, PollKind, StopReason, Topic};
use crate::worker::protocol::{NEVER, Time};

/// The attempts that one response starts.
struct Starts {
    traces: PollTraces,
    keys: BTreeSet<AttemptRef>,
}

impl Machine {
    pub(in crate::worker::protocol) fn on_response(
        &mut self,
        time: Time,
        kind: PollKind,
        mut response: PollResponse,
        traces: PollTraces,
    ) {
        let sent_at = self.polls.slot(kind).sent_at;
        if !self.polls.lease.renew(time, sent_at, &response) {
            return self.polls.end(time, kind, false);
        }
        if response.standby && !self.is_on_standby {
            let message = "waiting until the previous worker with this id has drained".to_owned();
            self.orders.push(Order::Warn(Topic::Standby, message));
        }
        self.is_on_standby = response.standby;
        self.places = response.places.unwrap_or(0) as usize;
        let has_jobs = !response.launches.is_empty() || !response.started.is_empty();
        let has_changes = self.apply(time, kind, &mut response, traces);
        self.polls
            .on_success(time, kind, &response, has_changes, has_jobs, &self.ledger);
    }

    /// The poll has got no response.
    pub(in crate::worker::protocol) fn on_failed(
        &mut self,
        time: Time,
        kind: PollKind,
        cause: &dyn Display,
    ) {
        self.polls.on_failure(time, kind, cause, &mut self.orders);
    }

    /// Returns whether the worker can go on.
    pub(in crate::worker::protocol) fn on_rejected(
        &mut self,
        time: Time,
        kind: PollKind,
        error: &ClientError,
    ) -> bool {
        let (ledger, orders) = (&mut self.ledger, &mut self.orders);
        let goes_on = self.polls.on_rejection(time, kind, error, ledger, orders);
        if !goes_on {
            self.on_fatal(time, error);
        }
        goes_on
    }

    pub(in crate::worker::protocol) fn on_registered(&mut self, time: Time, kind: PollKind) {
        self.polls.end(time, kind, false);
    }

    /// No further poll can succeed.
    pub(in crate::worker::protocol) fn on_fatal(&mut self, time: Time, cause: &dyn Display) {
        self.is_rejected = true;
        self.on_stop(time, cause);
    }

    /// Returns whether the response has changed anything.
    fn apply(
        &mut self,
        time: Time,
        kind: PollKind,
        response: &mut PollResponse,
        traces: PollTraces,
    ) -> bool {
        // The cluster holds a long poll back while it has only the same offers.
        let mut has_changes = !response.launches.is_empty();
        let keys = BTreeSet::new();
        let mut starts = Starts { traces, keys };
        for result in &response.completed {
            has_changes |= self.apply_completed(result);
        }
        for result in &response.no_retry {
            has_changes |= self.apply_declined(time, result);
        }
        for result in &response.started {
            has_changes |= self.apply_confirmed(time, result, &mut starts);
        }
        for order in &response.stop {
            let reason = match order.reason {
                servers::StopReason::Cancelled => StopReason::Cancelled,
                servers::StopReason::TimeLimit => StopReason::TimeLimit,
                servers::StopReason::Stale => StopReason::Stale,
            };
            let key = key_of(&order.job, order.attempt);
            // An order that a later response has overtaken will not come again, so it is no reason to pause.
            let is_overtaken = self.polls.slot(kind).forgotten.contains(&key);
            has_changes |= is_overtaken || self.apply_stop(time, &key, reason);
        }
        if response.drain {
            self.on_drain(time, None);
        }
        for offer in take(&mut response.launches) {
            let key = key_of(&offer.job, offer.attempt);
            if self.phase == Phase::Working && !self.polls.slot(kind).forgotten.contains(&key) {
                self.apply_offer(time, key, offer, &mut starts);
            }
        }
        if !starts.keys.is_empty() {
            (self.last_started, self.linger_ends) = (starts.keys, NEVER);
        }
        has_changes
    }

    fn apply_completed(&mut self, result: &AttemptResult) -> bool {
        if !is_definite(result) {
            return false;
        }
        for warning in &result.warnings {
            let message = format!("job {}: {warning}", result.job);
            self.orders.push(Order::Warn(Topic::Result, message));
        }
        // A job that has failed instead has ended, or is delayed until its retry.
        let has_failed = matches!(
            result.state,
            Some(JobState::Complete | JobState::Aborted | JobState::Delayed)
        );
        // A repeated completion is stale if the first one has requeued the job.
        let is_repeat = result.error == Some(ErrorCode::StaleAttempt);
        let key = key_of(&result.job, result.attempt);
        if has_failed && !is_repeat && self.awaits_requeue(&key) {
            self.note_not_requeued();
        }
        self.forget(&key);
        true
    }

    fn apply_declined(&mut self, time: Time, result: &AttemptResult) -> bool {
        let key = key_of(&result.job, result.attempt);
        if !is_definite(result) || !self.ledger.declining.remove(&key) {
            return false;
        }
        let is_stored = result.error.is_none();
        if !is_stored {
            self.apply_stop(time, &key, StopReason::Stale);
        }
        self.orders.push(Order::DeclineResult { key, is_stored });
        true
    }

    fn apply_confirmed(&mut self, time: Time, result: &AttemptResult, starts: &mut Starts) -> bool {
        let key = key_of(&result.job, result.attempt);
        if result.error.is_some_and(has_ended) {
            self.forget(&key);
            return true;
        }
        let is_active = result.error.is_none() && result.state == Some(JobState::Active);
        let is_awaited = self.ledger.state(&key) == Some(State::Confirming);
        if !is_active || !is_awaited || self.ledger.runs(&key.job) {
            return false;
        }
        self.set_trace(&key, starts);
        self.start(time, key.clone(), &mut starts.keys);
        if self.phase == Phase::Stopping {
            let grace_ends = time.saturating_add(self.settings.grace);
            self.require_stop(&key, StopReason::Shutdown, grace_ends);
        }
        true
    }

    /// A confirmed offer may come more than once, and only this worker can prevent a second run.
    fn apply_offer(&mut self, time: Time, key: AttemptRef, offer: JobOffer, starts: &mut Starts) {
        if !self.ledger.state(&key).is_none_or(State::is_offer) || self.recent_starts.covers(&offer)
        {
            return;
        }
        let events = &self.settings.events;
        let has_handler = offer.event.as_ref().is_some_and(|it| events.contains(it));
        if !events.is_empty() && !has_handler {
            // Only a drain returns an offer without a failure or a timeout.
            return self.on_drain(time, Some(Failure::ForeignJob(key.job)));
        }
        let (is_ahead, is_confirmed) = (offer.ahead, offer.confirmed);
        let can_begin = is_confirmed && !self.ledger.runs(&key.job);
        match self.ledger.get_mut(&key) {
            Some(entry) if can_begin => entry.offer = Some(Box::new(offer)),
            Some(_) => {}
            None => self.ledger.add(&key, offer),
        }
        self.set_trace(&key, starts);
        if is_ahead {
            self.hold(time, &key, is_confirmed);
        } else if can_begin {
            self.start(time, key, &mut starts.keys);
        }
    }

    fn apply_stop(&mut self, time: Time, key: &AttemptRef, reason: StopReason) -> bool {
        match (self.ledger.state(key), reason) {
            (Some(State::Running), _) => {
                let is_new = !self.grace_ends.contains_key(key);
                self.require_stop(key, reason, time.saturating_add(self.settings.grace));
                return is_new;
            }
            // After a time limit the children still start, because the handler has finished.
            (Some(State::Uploading), StopReason::Cancelled) => {
                self.fail_upload(key, CODE_INTERRUPTED.into());
            }
            (Some(State::Held), StopReason::Cancelled | StopReason::TimeLimit) => {
                self.ledger.move_to(key, State::Returned);
            }
            // Only the completion's result says whether the job was requeued.
            (_, StopReason::Stale) if !self.awaits_requeue(key) => self.forget(key),
            _ => return false,
        }
        true
    }

    pub(super) fn awaits_requeue(&self, key: &AttemptRef) -> bool {
        self.ledger.get(key).is_some_and(Entry::awaits_requeue)
    }

    fn set_trace(&mut self, key: &AttemptRef, starts: &Starts) {
        if let Some(entry) = self.ledger.get_mut(key) {
            entry.traceparent = starts.traces.traceparents.get(&key.job).cloned();
        }
    }

    pub(super) fn start(
        &mut self,
        time: Time,
        key: AttemptRef,
        started: &mut BTreeSet<AttemptRef>,
    ) {
        let Some(entry) = self.ledger.get_mut(&key) else {
            return;
        };
        let (offer, traceparent) = (entry.offer.take(), entry.traceparent.take());
        entry.began_at = time;
        self.ledger.move_to(&key, State::Running);
        if let Some(offer) = offer {
            self.recent_starts.record(&offer);
            self.orders.push(Order::Start { offer, traceparent });
        }
        started.insert(key);
    }
}

/// Whether the attempt must not run after this error.
fn has_ended(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::Final | ErrorCode::StaleAttempt | ErrorCode::UnknownJob
    )
}

/// Whether a completion or a declined retry needs no repeat.
fn is_definite(result: &AttemptResult) -> bool {
    result
        .error
        .is_none_or(|code| has_ended(code) || code == ErrorCode::NotActive)
}
