//! Follows a job through the times at which its gates are open, assuming that only time passes.
//!
//! Time replenishes rates, which can only open a gate. It also expires overrides, which can open or
//! close one. A gate therefore has at most two [`OpenIntervals`]: one before its override expires
//! and one after.
//!
//! [`Forecast::predict`] goes from gate to gate as the scheduler would (S20). Each step advances to a
//! later interval, so there are few steps. Other jobs are not simulated and can change the result in
//! either direction; [`super::contention`] detects those already waiting.
//!
//! `why`, dry runs, `Retry-After` and `RateLimit` all use this forecast. If other jobs compete, the
//! result is a lower bound, which [`super::backlog`] raises by the summed costs ahead.

use crate::model::limits::Mode;
use crate::model::outcome::Reason;
use crate::model::scope::Gate;
use crate::model::time::Instant;
use crate::model::window::Opening;
use crate::parts::gates::Blocked;
use crate::parts::waiters::last_to_open;
use alloc::vec::Vec;

/// The times at which a gate is open.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct OpenIntervals {
    /// When the gate opens under the current settings, if ever.
    pub(super) first: Option<Instant>,
    /// When the override expires, and when the gate opens after that.
    pub(super) then: Option<(Instant, Option<Instant>)>,
}

impl OpenIntervals {
    /// A gate that stays open once it opens.
    pub(super) fn always(first: Option<Instant>) -> OpenIntervals {
        OpenIntervals { first, then: None }
    }

    /// Keeps the gate closed until `from`, or for good if that is `None`.
    pub(super) fn not_before(self, from: Option<Instant>) -> OpenIntervals {
        let later = |at: Option<Instant>| Some(at?.max(from?));
        OpenIntervals {
            first: later(self.first),
            then: self.then.map(|(ends, after)| (ends, later(after))),
        }
    }

    /// The first open time at or after `from`.
    pub(crate) fn next(&self, from: Instant) -> Option<Instant> {
        let first = self.first.map(|at| at.max(from));
        let Some((ends, after)) = self.then else {
            return first;
        };
        let first = first.filter(|at| *at < ends);
        first.or_else(|| after.map(|at| at.max(from)))
    }

    /// When the gate opens under the settings in effect at `at`.
    fn opening(&self, at: Instant) -> Opening {
        match self
            .then
            .filter(|(ends, _)| *ends <= at)
            .map_or(self.first, |it| it.1)
        {
            Some(opens) if opens <= at => Opening::Open,
            opens => opens.map_or(Opening::Never, Opening::At),
        }
    }

    /// When a waiter is next evaluated: the gate opens, or its override expires and wakes all
    /// waiters (S33).
    pub(crate) fn next_wakeup(&self, from: Instant) -> Option<Instant> {
        let wakes = self.then.map(|(ends, _)| ends);
        let wakes = wakes.filter(|ends| *ends > from);
        self.next(from).into_iter().chain(wakes).min()
    }

    /// The times at which the gate may open or close.
    fn changes(&self) -> impl Iterator<Item = Instant> + use<> {
        let then = self.then.map(|(ends, after)| [Some(ends), after]);
        self.first
            .into_iter()
            .chain(then.into_iter().flatten().flatten())
    }

    pub(crate) fn is_open(&self, at: Instant) -> bool {
        self.next(at) == Some(at)
    }
}

/// The open intervals of a job's gates, in evaluation order (S12).
#[derive(Clone, Debug)]
pub(crate) struct Forecast {
    pub(super) gates: Vec<(Blocked, OpenIntervals)>,
    /// The gate that an earlier head holds, and when that head is next woken (S64).
    pub(super) hold: Option<(Blocked, Option<Instant>)>,
    /// The earliest time at which that head may let go before it is woken.
    pub(super) hold_may_end: Option<Instant>,
    /// The ends of the backoffs and pauses during which a queued job waits even in `skip` mode (S96, S175).
    pub(super) backoffs: Vec<(Gate, Instant)>,
    /// Whether the job waits for the closed rate that opens last (S91).
    pub(super) awaits_last: bool,
    /// Whether a reserved worker may keep the job waiting, or come free (S94).
    pub(super) meets_reservation: bool,
    /// The event was deleted, so the next evaluation aborts the job (S10).
    pub(super) event_is_missing: bool,
}

/// What happens to a job if only time passes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Prediction {
    Starts(Instant),
    Aborted(Instant, Reason),
    /// The job waits indefinitely.
    Waits,
}

impl Forecast {
    pub(crate) fn first_blocked(&self, at: Instant) -> Option<Blocked> {
        let blocked = self.gates.iter().find(|(_, opens)| !opens.is_open(at));
        let hold = self
            .hold
            .filter(|(_, ends)| ends.is_none_or(|ends| at < ends));
        blocked
            .map(|(gate, _)| *gate)
            .or(hold.map(|(gate, _)| gate))
    }

    pub(crate) fn event_is_missing(&self) -> bool {
        self.event_is_missing
    }

    /// A gate that the job does not use is always open.
    pub(crate) fn opens(&self, gate: Gate) -> OpenIntervals {
        let found = self.gates.iter().find(|(blocked, _)| blocked.gate == gate);
        let always = OpenIntervals::always(Some(Instant::EPOCH));
        let opens = found.map_or(always, |(_, opens)| *opens);
        match self.hold {
            Some((held, ends)) if held.gate == gate => opens.not_before(ends),
            _ => opens,
        }
    }

    /// Predicts the result for a head that waits at `gate`. [`Gate::Due`] means that it is
    /// evaluated at `from`.
    pub(crate) fn predict(&self, from: Instant, mut gate: Gate, is_requeued: bool) -> Prediction {
        let mut at = from;
        loop {
            match self.opens(gate).next_wakeup(at) {
                Some(considered_at) => at = considered_at,
                None => return Prediction::Waits,
            }
            if self.event_is_missing {
                return Prediction::Aborted(at, Reason::EventMissing);
            }
            match self.first_blocked(at) {
                None => return Prediction::Starts(at),
                Some(blocked)
                    if blocked.mode == Some(Mode::Skip)
                        && !is_requeued
                        && !self.spares_head(blocked.gate, at) =>
                {
                    return Prediction::Aborted(at, blocked.reason());
                }
                Some(blocked) => gate = self.awaited(blocked.gate, at),
            }
        }
    }

    /// Whether a queued job waits at this gate although it is in `skip` mode (S96, S175).
    fn spares_head(&self, gate: Gate, at: Instant) -> bool {
        let is_slot = |gate| !matches!(gate, Gate::Rate(_) | Gate::Worker);
        let mut closed = self.gates.iter().filter(|(_, opens)| !opens.is_open(at));
        let mut backoffs = self.backoffs.iter();
        backoffs.any(|(of, until)| *of == gate && at < *until)
            || (is_slot(gate) && closed.any(|(other, _)| !is_slot(other.gate)))
    }

    /// The gate that a head waits for, given the first that blocks it.
    pub(crate) fn awaited(&self, first: Gate, at: Instant) -> Gate {
        // A slot gate lies between a tenant's rates and the shared ones, so this compares only one
        // group.
        let from_first = self
            .gates
            .iter()
            .skip_while(|(it, opens)| it.gate != first || opens.is_open(at));
        let rates =
            from_first.take_while(|(it, _)| self.awaits_last && matches!(it.gate, Gate::Rate(_)));
        let rates =
            rates.map(|(it, opens)| (opens.opening(at), it.mode == Some(Mode::Skip), it.gate));
        last_to_open(rates).unwrap_or(first)
    }

    /// The first time at or after `from` when all gates are open.
    pub(crate) fn all_open(&self, from: Instant) -> Option<Instant> {
        match self.predict(from, Gate::Due, true) {
            Prediction::Starts(at) => Some(at),
            Prediction::Aborted(..) | Prediction::Waits => None,
        }
    }

    /// The first time at which a new job would start or queue, given an empty queue (S16). A
    /// closing gate can cause this too, if the job may wait there and it precedes the gate that
    /// would abort the job.
    pub(crate) fn admits_from(&self, from: Instant, has_queue: bool) -> Option<Instant> {
        if self.event_is_missing {
            return None;
        }
        let changes = self.gates.iter().flat_map(|(_, opens)| opens.changes());
        let mut changes: Vec<Instant> = changes.filter(|at| *at > from).collect();
        changes.push(from);
        changes.sort_unstable();
        changes.into_iter().find(|at| {
            self.first_blocked(*at)
                .is_none_or(|blocked| match blocked.mode {
                    Some(Mode::Skip) => false,
                    Some(Mode::Wait) => true,
                    None => has_queue,
                })
        })
    }
}
