//! The records of one named quota.

use std::collections::BTreeMap;

use crate::quota::history::{Span, seconds_to_us};
use crate::record::LogPlace;

/// Everything that was recorded about the quota.
#[derive(Clone, Debug, Default)]
pub struct History {
    /// Its definitions, oldest first.
    pub definitions: Vec<Definition>,
    /// Every submission and take that was sent, by ID.
    pub requests: BTreeMap<String, Request>,
    /// Every committed start of a job and charge of a take, in any order.
    pub grants: Vec<Grant>,
}

/// The quota after it was created or edited.
#[derive(Clone, Debug)]
pub struct Definition {
    /// When it took effect.
    pub when: Span,
    /// The limits of all work together.
    pub shared: Limits,
    /// The limits of each tenant.
    pub per_tenant: Limits,
    /// The share of the shared limits that work of negative priority must leave.
    pub reserve_percent: u64,
    /// The limits that replace `per_tenant` for the tenants that have a plan.
    pub planned: BTreeMap<String, Limits>,
}

/// Concurrency and rate limits.
#[derive(Clone, Debug, Default)]
pub struct Limits {
    /// The most jobs at once.
    pub max: Option<u64>,
    /// The rates.
    pub rates: Vec<Rate>,
}

/// A rate.
#[derive(Clone, Debug)]
pub struct Rate {
    /// What it counts.
    pub unit: String,
    /// Units per window.
    pub count: u64,
    /// Its windows.
    pub window: Window,
}

/// How a rate divides time.
#[derive(Clone, Debug)]
pub enum Window {
    /// Windows of this many seconds, aligned to UTC.
    Fixed(u32),
    /// The last so many seconds.
    Sliding(u32),
    /// Calendar periods that begin at these instants.
    Periods(Vec<i64>),
}

/// A submission or take.
#[derive(Clone, Debug, Default)]
pub struct Request {
    /// Whether it needs no slot.
    pub is_take: bool,
    /// Its tenant.
    pub tenant: Option<String>,
    /// Its priority.
    pub priority: i8,
    /// Its costs by unit. The default is 1.
    pub costs: BTreeMap<String, u64>,
    /// Whether its client saw it queued.
    pub has_waited: bool,
    /// When it was denied or timed out, if its client was told so.
    pub denied: Option<Span>,
}

/// The start of a job, or the charge of a take.
#[derive(Clone, Debug)]
pub struct Grant {
    /// The request's ID.
    pub id: String,
    /// Its timestamp.
    pub at_us: i64,
    /// Its position in the log.
    pub place: LogPlace,
    /// The log index at which the job ended, if that was observed.
    pub end_index: Option<u64>,
}

impl Definition {
    /// A definition without limits.
    #[must_use]
    pub fn new(when: Span) -> Self {
        Self {
            when,
            shared: Limits::default(),
            per_tenant: Limits::default(),
            reserve_percent: 0,
            planned: BTreeMap::new(),
        }
    }
}

impl Rate {
    /// A rate of `count` units per window.
    #[must_use]
    pub fn new(unit: &str, count: u64, window: Window) -> Self {
        let unit = unit.to_owned();
        Self {
            unit,
            count,
            window,
        }
    }

    /// The earliest timestamp that still counts at `at_us`.
    pub(super) fn counts_from(&self, at_us: i64) -> i64 {
        match &self.window {
            Window::Fixed(seconds) => at_us - at_us.rem_euclid(seconds_to_us((*seconds).max(1))),
            Window::Sliding(seconds) => at_us - seconds_to_us(*seconds) + 1,
            Window::Periods(starts) => {
                let begun = starts.iter().copied().filter(|start| *start <= at_us);
                begun.max().unwrap_or(i64::MIN)
            }
        }
    }
}

impl Request {
    pub(super) fn cost(&self, rate: &Rate) -> u64 {
        self.costs.get(&rate.unit).copied().unwrap_or(1)
    }
}

impl Grant {
    /// A grant whose end is not known.
    #[must_use]
    pub fn new(id: &str, at_us: i64, place: LogPlace) -> Self {
        Self {
            id: id.to_owned(),
            at_us,
            place,
            end_index: None,
        }
    }
}

impl History {
    /// The grants of known requests.
    pub(super) fn granted(&self) -> impl Iterator<Item = (&Grant, &Request)> {
        let grants = self.grants.iter();
        grants.filter_map(|grant| Some((grant, self.requests.get(&grant.id)?)))
    }

    /// The definitions that may have been in effect at some instant of `when`.
    pub(super) fn definitions_during(&self, when: Span) -> impl Iterator<Item = &Definition> {
        let replaced = self
            .definitions
            .iter()
            .skip(1)
            .map(|next| next.when.latest_us);
        let lives = self.definitions.iter().zip(replaced.chain([i64::MAX]));
        lives
            .filter(move |(it, until_us)| Span::new(it.when.earliest_us, *until_us).overlaps(when))
            .map(|(it, _)| it)
    }
}
