//! When a worker polls, and what each poll says. Part of the state machine.
//!
//! The long poll and the report each go round:
//!
//! ```text
//! idle ──► pausing, unless the last made progress ──► sent ──► idle
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::mem::take;
use std::time::Duration;

use fermata_api::live::OutputChunk;
use fermata_api::problem::ErrorCode;
use fermata_api::servers::{AttemptRef, PollResponse, WorkerPoll};

use super::lease::Lease;
use super::ledger::{Ledger, State, key_of};
use super::orders::{Order, Poll, PollKind, Topic};
use super::{NEVER, Time};
use crate::error::ClientError;

const WAIT_MAX: Duration = Duration::from_secs(10);
const TIMEOUT_MIN: Duration = Duration::from_millis(500);
const PAUSE_MIN: Duration = Duration::from_millis(10);
/// Longer than for other requests, because a thousand workers would burden nodes during an election.
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// Covers a failover, or a hint to an unreachable node.
const WARN_AFTER: Duration = Duration::from_secs(5);
/// A report's response has the same updates, so a worker that gets jobs from it needs no long poll.
const QUIET: Duration = Duration::from_millis(5);
const SLOW_REPORT: Duration = Duration::from_millis(250);
/// Another node may accept a key that is being replaced, so it is tried this often and for this long.
const DENIALS_MIN: u32 = 5;
const DENIED_FOR: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Status {
    #[default]
    Open,
    Busy,
    Draining,
}

/// The longest waits for a response.
#[derive(Clone, Copy)]
pub(super) struct Timeouts {
    pub(super) response: Duration,
    /// For a report and the first poll.
    pub(super) commit: Duration,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum SlotState {
    #[default]
    Idle,
    Pausing(Time),
    Sent,
}

/// The one poll of its kind that may be in flight.
#[derive(Default)]
pub(super) struct Slot {
    state: SlotState,
    pause: Duration,
    pub(super) sent_at: Time,
    status: Status,
    results: Vec<AttemptRef>,
    has_output: bool,
    has_progress: bool,
    /// Whether it was sent before any response had come.
    is_first: bool,
    /// What was forgotten since it was sent. Its response may still offer or stop those.
    pub(super) forgotten: BTreeSet<AttemptRef>,
}

impl Slot {
    pub(super) fn is_sent(&self) -> bool {
        self.state == SlotState::Sent
    }

    fn send_at(&self) -> Time {
        match self.state {
            SlotState::Pausing(until) => until,
            SlotState::Idle | SlotState::Sent => NEVER,
        }
    }

    fn is_due(&mut self, time: Time, is_wanted: bool, jitter: f64) -> bool {
        if is_wanted && self.state == SlotState::Idle {
            self.state = SlotState::Pausing(time + self.pause.mul_f64(jitter));
        }
        time >= self.send_at()
    }

    pub(super) fn end_pause(&mut self) {
        self.pause = Duration::ZERO;
        if !self.is_sent() {
            self.state = SlotState::Idle;
        }
    }
}

pub(super) struct Polls {
    pub(super) lease: Lease,
    pub(super) report: Slot,
    long_poll: Slot,
    pub(super) status: Status,
    pub(super) has_new_progress: bool,
    /// Whether results ask for jobs to hold.
    pub(super) runs_ahead: bool,
    timeouts: Timeouts,
    requeue: bool,
    number: u64,
    long_poll_at: Time,
    responded_at: Option<Time>,
    reported_status: Status,
    failing_since: Option<Time>,
    has_warned: bool,
    denials: u32,
    denied_since: Option<Time>,
    /// From where the leader has last asked for the output of each followed attempt.
    offsets: BTreeMap<AttemptRef, u64>,
    /// The requests for output that the next poll responds to. If that fails, the leader asks again.
    asked: BTreeSet<AttemptRef>,
}

impl Polls {
    pub(super) fn new(lease: Lease, timeouts: Timeouts, requeue: bool) -> Self {
        Self {
            lease,
            report: Slot::default(),
            long_poll: Slot::default(),
            status: Status::Open,
            has_new_progress: false,
            runs_ahead: false,
            timeouts,
            requeue,
            number: 0,
            long_poll_at: Time::ZERO,
            responded_at: None,
            reported_status: Status::Open,
            failing_since: None,
            has_warned: false,
            denials: 0,
            denied_since: None,
            offsets: BTreeMap::new(),
            asked: BTreeSet::new(),
        }
    }

    pub(super) fn slot(&mut self, kind: PollKind) -> &mut Slot {
        match kind {
            PollKind::LongPoll => &mut self.long_poll,
            PollKind::Report => &mut self.report,
        }
    }

    pub(super) fn note_forgotten(&mut self, key: &AttemptRef) {
        for slot in [&mut self.long_poll, &mut self.report] {
            if slot.is_sent() {
                slot.forgotten.insert(key.clone());
            }
        }
    }

    /// Call this when a report is about to follow, which would end a long poll early.
    pub(super) fn postpone_long_poll(&mut self) {
        if let Some(responded_at) = self.responded_at {
            self.long_poll_at = self.long_poll_at.max(responded_at + QUIET);
        }
    }

    /// Orders the polls that are due. Returns when the next one is.
    pub(super) fn send(
        &mut self,
        time: Time,
        may_report: bool,
        next_jobs: usize,
        jitter: f64,
        ledger: &mut Ledger,
        orders: &mut Vec<Order>,
    ) -> Time {
        let has_news = self.has_new_progress || self.status != self.reported_status;
        let must_report = self.report.state == SlotState::Idle
            && (has_news || (may_report && ledger.has_reports()));
        if must_report {
            self.long_poll_at = time + SLOW_REPORT;
        }
        if self.report.is_due(time, must_report, jitter) {
            let (results, mut body) = (ledger.due_results(), WorkerPoll::default());
            body.started = ledger.take_confirmations();
            body.completed = ledger.take_completions(&results, next_jobs);
            body.no_retry = ledger.due_declines();
            body.returned = ledger.due_returns();
            body.run_ahead = self.runs_ahead && !results.is_empty();
            orders.push(self.build(time, PollKind::Report, results, body, ledger));
        }
        let is_wanted = time >= self.long_poll_at;
        if self.long_poll.is_due(time, is_wanted, jitter) {
            let mut body = WorkerPoll::default();
            // A report in flight may return another lease.
            let lease = self.lease.length().filter(|_| !self.report.is_sent());
            body.lease_ms = lease.map(millis);
            orders.push(self.build(time, PollKind::LongPoll, Vec::new(), body, ledger));
        }
        self.report.send_at().min(match self.long_poll.state {
            SlotState::Idle => self.long_poll_at,
            _ => self.long_poll.send_at(),
        })
    }

    pub(super) fn build(
        &mut self,
        time: Time,
        kind: PollKind,
        results: Vec<AttemptRef>,
        mut body: WorkerPoll,
        ledger: &Ledger,
    ) -> Order {
        let is_report = kind == PollKind::Report;
        let interval = (self.lease.worker_timeout / 3).min(WAIT_MAX);
        let is_first = interval.is_zero();
        let timeout = if is_first {
            self.timeouts.commit
        } else if is_report {
            self.timeouts.commit.min(interval.max(TIMEOUT_MIN))
        } else {
            self.timeouts.response.min(interval.max(TIMEOUT_MIN))
        };
        // After a failure, the lease needs a quick renewal.
        let waits = !is_report && self.failing_since.is_none();
        self.number += 1;
        body.number = Some(self.number);
        body.wait_ms = Some(if waits { millis(interval) } else { 0 });
        body.holds = ledger.holds();
        body.draining = self.status == Status::Draining;
        body.busy = self.status == Status::Busy;
        body.requeue = self.requeue;
        body.output = self.take_output(&results, ledger);
        let entries = results.iter().filter_map(|key| ledger.get(key));
        let result_bytes = entries.map(|entry| entry.result_bytes).sum();
        let has_progress = is_report && take(&mut self.has_new_progress);
        *self.slot(kind) = Slot {
            state: SlotState::Sent,
            pause: self.slot(kind).pause,
            sent_at: time,
            status: self.status,
            results,
            has_output: !body.output.is_empty(),
            has_progress,
            is_first,
            forgotten: BTreeSet::new(),
        };
        Order::Poll(Box::new(Poll {
            kind,
            body,
            timeout,
            result_bytes,
            must_list_progress: has_progress,
        }))
    }

    fn take_output(&mut self, results: &[AttemptRef], ledger: &Ledger) -> Vec<OutputChunk> {
        self.offsets.retain(|key, _| ledger.get(key).is_some());
        let asked = take(&mut self.asked);
        // A completion brings the last lines, because the leader cannot ask for them afterwards.
        let is_due = |key| asked.contains(key) || results.contains(key);
        let due = self.offsets.iter().filter(|(key, _)| is_due(*key));
        Vec::from_iter(due.map(|(key, offset)| OutputChunk {
            job: key.job.clone(),
            attempt: key.attempt,
            offset: *offset,
            text: String::new(),
        }))
    }

    /// Must follow the offers of the response, whose output it may ask for.
    pub(super) fn on_success(
        &mut self,
        time: Time,
        kind: PollKind,
        response: &PollResponse,
        has_changes: bool,
        has_jobs: bool,
        ledger: &Ledger,
    ) {
        let was_failing = self.failing_since.take().is_some();
        let mut made_progress = has_changes || was_failing || self.slot(kind).is_first;
        (self.has_warned, self.denials, self.denied_since) = (false, 0, None);
        self.responded_at = Some(time);
        if kind == PollKind::Report {
            made_progress |= self.report.has_progress || self.report.status != self.reported_status;
            self.reported_status = self.report.status;
            if self.report.has_progress || ledger.count(State::Held) > 0 {
                // This report has ended the long poll early, which is no reason to pause.
                self.long_poll.end_pause();
            }
            if made_progress {
                self.long_poll_at = if has_jobs { time + QUIET } else { time };
            }
        } else if ledger.count(State::Held) > 0 {
            // They begin without a confirmation, so a report follows soon.
            self.postpone_long_poll();
        }
        for request in &response.follow {
            // The leader paces these requests, so they need no pause.
            (self.long_poll_at, made_progress) = (time, true);
            let key = key_of(&request.job, request.attempt);
            if ledger.get(&key).is_some() {
                self.offsets.insert(key.clone(), request.offset);
                self.asked.insert(key);
            }
        }
        self.end(time, kind, made_progress);
    }

    pub(super) fn on_failure(
        &mut self,
        time: Time,
        kind: PollKind,
        cause: &dyn Display,
        orders: &mut Vec<Order>,
    ) {
        let since = *self.failing_since.get_or_insert(time);
        if time >= since + WARN_AFTER && !self.has_warned {
            self.has_warned = true;
            let message = format!("polls are failing; retrying: {cause}");
            orders.push(Order::Warn(Topic::Unreachable, message));
        }
        self.end(time, kind, false);
    }

    /// Returns whether the worker can go on.
    pub(super) fn on_rejection(
        &mut self,
        time: Time,
        kind: PollKind,
        error: &ClientError,
        ledger: &mut Ledger,
        orders: &mut Vec<Order>,
    ) -> bool {
        let (status, is_of_proxy) = match error {
            ClientError::Unexpected { status, .. } => (Some(*status), true),
            _ => (error.code().map(ErrorCode::status), false),
        };
        let is_unknown = error.code() == Some(ErrorCode::UnknownServer);
        if status == Some(413)
            && let Some(part) = self.reduce(kind, ledger)
        {
            let message = format!("repeating a poll without the {part} of its jobs: {error}");
            orders.push(Order::Warn(Topic::TooLarge, message));
            self.end(time, kind, true);
        } else if is_of_proxy || matches!(status, Some(413 | 429 | 500..)) {
            // Such a response says nothing about this worker.
            self.on_failure(time, kind, error, orders);
        } else if is_unknown && Some(self.slot(kind).sent_at) < self.lease.renewed_at {
            // It may have been registered since.
            self.end(time, kind, false);
        } else if is_unknown && self.lease.is_offline(time) {
            // Only an offline worker expires (S77), so any other was deleted on purpose.
            orders.push(Order::Register(kind));
        } else if error.is_denial() && self.may_retry_denial(time) {
            self.on_failure(time, kind, error, orders);
        } else {
            return false;
        }
        true
    }

    fn may_retry_denial(&mut self, time: Time) -> bool {
        self.denials += 1;
        let since = *self.denied_since.get_or_insert(time);
        self.denials < DENIALS_MIN || time < since + DENIED_FOR
    }

    /// Drops a part of a poll that was too large. Returns its name, if there was one.
    fn reduce(&mut self, kind: PollKind, ledger: &mut Ledger) -> Option<&'static str> {
        if self.slot(kind).has_output {
            self.offsets.clear();
            self.asked.clear();
            return Some("output");
        }
        let mut part = None;
        for key in &self.slot(kind).results {
            if let Some(entry) = ledger.get_mut(key)
                && entry.completion.value.take().is_some()
            {
                let why = "the request that reported it was rejected";
                (entry.completion.value_error, part) = (Some(why.to_owned()), Some("values"));
            }
        }
        part
    }

    pub(super) fn end(&mut self, time: Time, kind: PollKind, made_progress: bool) {
        let timeout = self.lease.worker_timeout;
        let slot = self.slot(kind);
        let has_waited = !timeout.is_zero() && time >= slot.sent_at + PAUSE_MAX.min(timeout / 6);
        slot.state = SlotState::Idle;
        slot.pause = if made_progress || has_waited {
            Duration::ZERO
        } else {
            (slot.pause * 2).clamp(PAUSE_MIN, PAUSE_MAX)
        };
    }
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}
