//! The sequential model that [`crate::linearizability`] checks against.
//!
//! It covers a pool with a rate whose window outlasts the run, no concurrency or queue limit, and
//! caller-executed jobs. Only client requests change such a pool, so a few rules determine every
//! response:
//!
//! - A submission starts if the window is below its rate, and is aborted otherwise (S16).
//! - A confirmed job keeps its start. Cancelling an unconfirmed job refunds the start to the window
//!   that was charged (S31, S48).
//! - A reset begins a new window (S32).
//! - A takeover or timeout requeues an unconfirmed job, which is refunded and then starts again or
//!   waits (S15, S39). Clients do not observe this, so the search allows it at any time.

use serde::{Deserialize, Serialize};

/// A pool with only a rate limit, checked for linearizability. Recorded by the test setup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Ration {
    /// The pool.
    pub pool: String,
    /// Maximum starts in its window.
    pub rate: u64,
}

/// A request to a [`Ration`] and its response. Recorded by the client once it has the response or
/// gives up.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Operation {
    /// The pool.
    pub pool: String,
    /// The request.
    pub ask: Ask,
    /// When the client first sent it.
    pub sent_us: i64,
    /// The response. Without one, the request may have taken effect at any later time, or never.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub answer: Option<Answered>,
}

/// A response and its arrival time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Answered {
    /// When it arrived.
    pub at_us: i64,
    /// The response.
    pub answer: Answer,
    /// The log index that it reflects, if reported.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub index: Option<u64>,
}

/// A request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Ask {
    /// Submit a job, once.
    Launch(String),
    /// Confirm its start.
    Confirm(String),
    /// Cancel it before it is confirmed.
    Cancel(String),
    /// Reset the window.
    Reset,
    /// Read the number of starts in the window.
    Count,
}

/// A response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Answer {
    /// The submission started its job.
    Started,
    /// The submission was aborted.
    Aborted,
    /// The confirmation, cancellation or reset succeeded.
    Done,
    /// The number of starts in the window.
    Count(u64),
}

/// The status of an unconfirmed job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Phase {
    /// Charged to the window with this number.
    Starting(u64),
    /// Requeued while the window was full.
    Waiting,
}

/// The pool between two operations. Jobs are numbered in submission order.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct State {
    window: u64,
    count: u64,
    /// Jobs that started but are neither confirmed nor ended, in submission order.
    unconfirmed: Vec<(u32, Phase)>,
}

/// An input to the model.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Event {
    Submit(u32),
    Confirm(u32),
    Cancel(u32),
    Reset,
    Count,
    /// An unconfirmed job is requeued, and starts again if it can.
    Requeue(u32),
}

impl State {
    /// The jobs whose requeue would change the state: their window has been reset, or another job
    /// waits for their refund.
    pub(crate) fn requeue_candidates(&self) -> impl Iterator<Item = u32> {
        let has_waiter = self.has_waiter();
        let matters = move |(job, phase): &(u32, Phase)| match phase {
            Phase::Starting(window) if *window != self.window || has_waiter => Some(*job),
            Phase::Starting(_) | Phase::Waiting => None,
        };
        self.unconfirmed.iter().filter_map(matters)
    }

    fn has_waiter(&self) -> bool {
        self.unconfirmed
            .iter()
            .any(|(_, phase)| *phase == Phase::Waiting)
    }

    /// The state after an event, or `None` if the event or its response is impossible. A missing
    /// response matches any.
    pub(crate) fn after(&self, rate: u64, event: Event, answer: Option<Answer>) -> Option<State> {
        let mut next = self.clone();
        let response = next.apply(rate, event)?;
        (answer.is_none() || answer == Some(response)).then_some(next)
    }

    fn apply(&mut self, rate: u64, event: Event) -> Option<Answer> {
        match event {
            Event::Submit(job) => Some(self.submit(rate, job)),
            Event::Confirm(job) => {
                let position = self.position(job)?;
                matches!(self.unconfirmed[position].1, Phase::Starting(_)).then(|| {
                    self.unconfirmed.remove(position);
                    Answer::Done
                })
            }
            Event::Cancel(job) => {
                let position = self.position(job)?;
                if self.unconfirmed[position].1 == Phase::Starting(self.window) {
                    self.count -= 1;
                }
                self.unconfirmed.remove(position);
                self.start_waiters(rate);
                Some(Answer::Done)
            }
            Event::Reset => {
                self.window += 1;
                self.count = 0;
                self.start_waiters(rate);
                Some(Answer::Done)
            }
            Event::Count => Some(Answer::Count(self.count)),
            Event::Requeue(job) => {
                let position = self.position(job)?;
                let Phase::Starting(window) = self.unconfirmed[position].1 else {
                    return None;
                };
                if window == self.window {
                    self.count -= 1;
                }
                self.unconfirmed[position].1 = Phase::Waiting;
                self.start_waiters(rate);
                Some(Answer::Done)
            }
        }
    }

    fn submit(&mut self, rate: u64, job: u32) -> Answer {
        if self.count < rate && !self.has_waiter() {
            self.count += 1;
            self.unconfirmed.push((job, Phase::Starting(self.window)));
            Answer::Started
        } else {
            Answer::Aborted
        }
    }

    fn position(&self, job: u32) -> Option<usize> {
        self.unconfirmed.iter().position(|(other, _)| *other == job)
    }

    /// Starts waiting jobs while the window has room.
    fn start_waiters(&mut self, rate: u64) {
        for (_, phase) in &mut self.unconfirmed {
            if *phase == Phase::Waiting && self.count < rate {
                self.count += 1;
                *phase = Phase::Starting(self.window);
            }
        }
    }
}
