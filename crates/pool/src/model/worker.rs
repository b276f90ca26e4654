//! A worker's definition, liveness and load.

use crate::model::attribute::{Attribute, find_attribute};
use crate::model::definitions::WorkerDefinition;
use crate::model::id::check_id;
use crate::model::limits::InvalidField;
use crate::model::time::Instant;
use alloc::boxed::Box;
use alloc::format;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

/// Maximum number of superseded incarnations kept per worker.
pub const SUPERSEDED_MAX: usize = 64;

/// How long a worker that no admin configured stays offline and without jobs before it is deleted,
/// in seconds (S77).
pub const WORKER_EXPIRY_S: u64 = 86_400;

/// Maximum number of events in a worker's filter (S184).
pub(crate) const EVENT_FILTER_MAX: usize = 1_024;
/// The same before format 8.
pub(crate) const SHORT_EVENT_FILTER_MAX: usize = 32;

/// A target that executes jobs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Worker {
    /// The configuration.
    pub definition: WorkerDefinition,
    /// Increases with each update of the definition.
    pub revision: u64,
    /// The worker's current incarnation.
    pub incarnation: Option<Box<str>>,
    /// Fenced incarnations, oldest first (S42). An even older one would be accepted as new, but its
    /// jobs have long since ended.
    pub superseded: Vec<Box<str>>,
    /// False before the first heartbeat and after a timeout (S42, S55).
    pub online: bool,
    /// Whether the worker is finishing its active jobs before it exits.
    pub draining: bool,
    /// The takeover under which it was last seen, counted from 1.
    pub seen_under: u64,
    /// The last replicated renewal: the first heartbeat under a leader, or a takeover. The leader
    /// may know a later one (S41).
    pub heard_at: Instant,
    /// Until when the worker may rely on a lease granted before the settings shortened it (S41).
    /// Cleared when the worker acknowledges the new settings.
    pub told_until: Instant,
    /// Jobs in `starting` and `active`.
    pub jobs: u32,
    /// The total weight of those jobs.
    pub used: u32,
    /// Whether it cannot begin jobs for now (S232). A row of its own stores this.
    #[serde(skip)]
    pub is_busy: bool,
    /// Whether it has room for one job even while it is full (S253). That never outlasts a command.
    #[serde(skip)]
    pub has_extra_place: bool,
}

impl Worker {
    /// Free capacity in weight units; 0 if the worker is offline, draining, disabled or busy.
    #[must_use]
    pub fn room(&self) -> u32 {
        if !self.is_available() || self.is_busy {
            return 0;
        }
        match self.definition.max_jobs {
            None => u32::MAX,
            Some(max_jobs) => (max_jobs.saturating_sub(self.used)).max(self.has_extra_place.into()),
        }
    }

    /// The weight that it has no room for. To the scheduler, a busy worker is full.
    pub(crate) fn load(&self) -> u32 {
        if self.is_busy { u32::MAX } else { self.used }
    }

    /// Whether it accepts jobs when it has room.
    pub(crate) fn is_available(&self) -> bool {
        self.online && !self.draining && self.definition.enabled
    }

    /// Whether it is offline and has no jobs (S77).
    pub(crate) fn is_idle(&self) -> bool {
        !self.online && self.jobs == 0
    }

    /// The targets that match this worker: the wildcard, its id and its groups.
    pub(crate) fn target_names(&self) -> impl Iterator<Item = &str> {
        let own = [ANY_WORKER, &self.definition.id];
        let groups = self.definition.groups.iter().map(|group| &**group);
        own.into_iter().chain(groups)
    }
}

/// The target that matches every worker.
pub(crate) const ANY_WORKER: &str = "";

/// The wildcard of an owner's isolated workers, which [`ANY_WORKER`] does not match (S229). No ID has an at sign.
pub(crate) fn owner_target(owner: &str) -> Box<str> {
    ["@", owner].concat().into()
}

/// The targets of a job that names none, and whose owner has isolated workers.
pub(crate) fn wildcards_of(owner: &str) -> Vec<Box<str>> {
    Vec::from([ANY_WORKER.into(), owner_target(owner)])
}

/// The workers and groups among a job's targets.
pub(crate) fn named_targets(targets: &[Box<str>]) -> &[Box<str>] {
    let are_wildcards = targets.first().is_some_and(|first| **first == *ANY_WORKER);
    if are_wildcards { &[] } else { targets }
}

/// A job's targets, or the wildcard if it has none.
pub(crate) fn job_targets(targets: &[Box<str>]) -> impl Iterator<Item = &str> {
    let every = targets.is_empty().then_some(ANY_WORKER);
    every
        .into_iter()
        .chain(targets.iter().map(|target| &**target))
}

/// Whether a job with these targets can run on the worker.
pub(crate) fn is_targeted(worker: &Worker, targets: &[Box<str>]) -> bool {
    job_targets(targets).any(|target| worker.target_names().any(|name| name == target))
}

/// A target as it applies to the jobs of one event. A worker with an event filter is indexed only under
/// such names, so that the index needs no second kind of lookup. No ID has a slash.
pub(crate) fn event_target(event: &str, target: &str) -> Box<str> {
    [event, "/", target].concat().into()
}

/// The targets of an event's job, in both forms.
pub(crate) fn event_targets(event: &str, targets: &[Box<str>]) -> Vec<Box<str>> {
    let dedicated = job_targets(targets).map(|target| event_target(event, target));
    dedicated
        .chain(job_targets(targets).map(Box::from))
        .collect()
}

/// The targets of a dedicated event's job. Without any of its own, it matches only the workers that list the event (S218).
pub(crate) fn dedicated_targets(event: &str, targets: &[Box<str>]) -> Vec<Box<str>> {
    if named_targets(targets).is_empty() {
        Vec::from_iter(job_targets(targets).map(|wildcard| event_target(event, wildcard)))
    } else {
        event_targets(event, targets)
    }
}

pub(crate) fn is_event_target(target: &str) -> bool {
    target.contains('/')
}

pub(crate) fn check_event_filter(events: &[Box<str>]) -> Result<(), InvalidField> {
    if !(1..=EVENT_FILTER_MAX).contains(&events.len()) {
        let given = format!("{} events", events.len());
        let allowed = format!("1 to {EVENT_FILTER_MAX}");
        return Err(InvalidField::new("events", given, allowed));
    }
    let mut events = events.iter().enumerate();
    events.try_for_each(|(position, event)| check_id(&format!("events[{position}]"), event))
}

/// The filter of a worker whose two lists have nothing in common. No event can have this ID.
const NO_EVENT: &str = "(none)";

/// The events that an admin allows a worker, and those that it takes (S205). An empty list
/// allows all. Stored since format 7.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EventFilters {
    /// The events that an admin allows.
    pub admin: Vec<Box<str>>,
    /// The events that the worker takes.
    pub worker: Vec<Box<str>>,
}

impl EventFilters {
    /// The events that both lists allow, or an empty list for all.
    #[must_use]
    pub fn effective(&self) -> Vec<Box<str>> {
        if self.admin.is_empty() || self.worker.is_empty() {
            return [&self.admin[..], &self.worker].concat();
        }
        let mut both = self.worker.clone();
        both.retain(|event| self.admin.contains(event));
        if both.is_empty() {
            both.push(NO_EVENT.into());
        }
        both
    }

    pub(crate) fn check(&self) -> Result<(), InvalidField> {
        let lists = [&self.admin, &self.worker].into_iter();
        lists
            .filter(|events| !events.is_empty())
            .try_for_each(|events| check_event_filter(events))
    }
}

/// The filter that the attributes of a worker's definition give it.
pub(crate) fn event_filter_of(attributes: &[Attribute]) -> Vec<Box<str>> {
    match find_attribute!(attributes, EventFilters) {
        Some(filters) => filters.effective(),
        None => find_attribute!(attributes, Events)
            .cloned()
            .unwrap_or_default(),
    }
}
