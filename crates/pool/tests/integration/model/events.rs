//! The model's event gates, pauses, dedicated workers and event results (S182–S185).

use std::collections::{BTreeMap, BTreeSet};

use fermata_pool::attribute::{Attribute, find_attribute};
use fermata_pool::command::{Command, Executor, WorkerDefinition};
use fermata_pool::outcome::Reason;
use fermata_pool::query::JobResult;
use fermata_pool::time::Instant;

use super::commands::Response;
use super::coverage::Case;
use super::gates::gates_of;
use super::history::{Fact, Gate, Job, Model, Number, Scope};
use super::named_quotas::is_tenant_backoff;

const RESULTS_MAX: usize = 20;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Pause {
    pub(crate) since: Instant,
    pub(crate) until: Option<Instant>,
    pub(crate) note: Box<str>,
}

/// A job's ID and result, when its last attempt was confirmed, when it ended, and its retries.
pub(crate) type EventResult<'a> = (&'a str, Result<i32, Reason>, Option<Instant>, Instant, u32);

/// The latest `max` of each event, pause of each scope, and filter of each worker.
#[derive(Default)]
pub(crate) struct Controls<'a> {
    maxes: BTreeMap<&'a str, Option<u32>>,
    pauses: BTreeMap<&'a str, Option<&'a Pause>>,
    filters: BTreeMap<&'a str, &'a [Box<str>]>,
    dedicated: BTreeMap<&'a str, bool>,
}

impl<'a> Controls<'a> {
    pub(crate) fn note(&mut self, fact: &'a Fact) {
        match fact {
            Fact::EventMax(event, max) => _ = self.maxes.insert(event, *max),
            Fact::Pause(scope, pause) => _ = self.pauses.insert(scope, pause.as_ref()),
            Fact::Filter(worker, events) => _ = self.filters.insert(worker, events),
            Fact::Dedicated(event, is) => _ = self.dedicated.insert(event, *is),
            _ => {}
        }
    }

    /// Whether a job's event has a `max`, a pause and a dedicated worker, and whether it is dedicated.
    fn of(&self, job: &Job<'_>) -> [bool; 4] {
        let Some(event) = job.plan.event.as_deref() else {
            return [false; 4];
        };
        let is_paused = |(scope, pause): (&&str, &Option<&Pause>)| {
            pause.is_some() && scope.strip_prefix("event:") == Some(event)
        };
        let mut filtered = self.filters.values().copied().flatten();
        [
            self.maxes.get(event).is_some_and(Option::is_some),
            self.pauses.iter().any(is_paused),
            filtered.any(|listed| **listed == *event),
            self.dedicated.get(event) == Some(&true),
        ]
    }

    pub(crate) fn mark(&self, job: &mut Job<'_>) {
        let [has_max, is_paused, has_worker, is_dedicated] = self.of(job);
        job.has_event_gate = has_max || is_paused;
        job.has_dedicated = has_worker || is_dedicated;
    }
}

/// One rate of a quota cannot be paused.
fn may_be_paused(scope: &str) -> bool {
    !scope.starts_with("quota:") || is_tenant_backoff(&Gate::Rate(scope.into()))
}

impl Model {
    pub(crate) fn controls(&self) -> Controls<'_> {
        let mut controls = Controls::default();
        self.facts.iter().for_each(|fact| controls.note(fact));
        controls
    }

    pub(crate) fn event_max(&self, event: &str) -> Option<u32> {
        *self.controls().maxes.get(event)?
    }

    pub(crate) fn filter_of(&self, worker: &str) -> &[Box<str>] {
        let filter = self.controls().filters.get(worker).copied();
        filter.unwrap_or_default()
    }

    /// The pauses by ID, including those that the current entry has yet to remove.
    pub(crate) fn pauses(&self) -> Vec<(&str, &Pause)> {
        let pauses = self.controls().pauses.into_iter();
        Vec::from_iter(pauses.filter_map(|(scope, pause)| Some((scope, pause?))))
    }

    /// The pause that is in effect.
    pub(crate) fn pause(&self, scope: &str) -> Option<&Pause> {
        let pause = *self.controls().pauses.get(scope)?;
        pause.filter(|pause| pause.until.is_none_or(|until| until > self.now()))
    }

    pub(crate) fn is_suspended(&self, scope: &str) -> bool {
        self.backoff(scope).is_some() || self.pause(scope).is_some()
    }

    pub(crate) fn event_is_paused(&self, job: &Job<'_>) -> bool {
        let event = job.plan.event.as_ref();
        event.is_some_and(|event| self.pause(&format!("event:{event}")).is_some())
    }

    /// Whether any pause stops the job.
    pub(crate) fn is_paused(&self, job: &Job<'_>) -> bool {
        let has_pause = |gate: &Gate| matches!(gate, Gate::Rate(it) if self.pause(it).is_some());
        self.event_is_paused(job) || gates_of(job).iter().any(has_pause)
    }

    pub(crate) fn running_of_event(&self, event: &str) -> u32 {
        let runs = |job: &&Job<'_>| job.is_running() && job.plan.event.as_deref() == Some(event);
        self.jobs().iter().filter(runs).count() as u32
    }

    /// Whether the job's event lets this many more jobs start.
    pub(crate) fn event_admits(&self, job: &Job<'_>, starts: u32) -> bool {
        let has_room = |event: &str| {
            let max = self.event_max(event);
            max.is_none_or(|max| self.running_of_event(event) + starts <= max)
        };
        !self.event_is_paused(job) && job.plan.event.as_deref().is_none_or(has_room)
    }

    /// Whether both the job's targets and the worker's filter match (S18, S184).
    pub(crate) fn may_run(&self, job: &Job<'_>, worker: &WorkerDefinition) -> bool {
        let filter = self.filter_of(&worker.id);
        let is_listed = || job.plan.event.iter().any(|event| filter.contains(event));
        job.targets(worker) && (is_listed() || (filter.is_empty() && !self.needs_filter(job)))
    }

    fn is_dedicated(&self, event: &str) -> bool {
        self.controls().dedicated.get(event) == Some(&true)
    }

    /// Whether only the workers that list the job's event may run it (S218).
    pub(crate) fn needs_filter(&self, job: &Job<'_>) -> bool {
        job.has_dedicated
            && job.plan.targets.is_empty()
            && job.plan.event.iter().any(|it| self.is_dedicated(it))
    }

    /// Whether a worker that has been seen names an event that exists (S218).
    pub(crate) fn names(&self, worker: &str, event: &str) -> bool {
        let is_workers = self.facts.iter().rev().find_map(|fact| match fact {
            Fact::FilteredByWorker(of, is) if **of == *worker => Some(*is),
            _ => None,
        });
        is_workers == Some(true)
            && self.filter_of(worker).iter().any(|it| **it == *event)
            && self.event(event).is_some()
            && self
                .worker(worker)
                .is_some_and(|it| !it.incarnations.is_empty())
    }

    pub(crate) fn set_dedicated(&mut self, event: &str, is_dedicated: bool) {
        if self.is_dedicated(event) != is_dedicated {
            self.control(Fact::Dedicated(event.into(), is_dedicated));
        }
    }

    pub(crate) fn store_dedication(&mut self, command: &Command, creates_event: bool) {
        match command {
            Command::PutEvent { event, .. } if creates_event => {
                let workers = self.workers();
                let is_named = workers
                    .iter()
                    .any(|it| self.names(&it.definition.id, &event.id));
                self.set_dedicated(&event.id, is_named);
            }
            Command::DeleteEvent { event, .. } | Command::ReleaseEvent { event } => {
                self.set_dedicated(event, false);
            }
            _ => {}
        }
    }

    /// Records a fact of [`Controls`]. A head whose event gains or loses one of them is due.
    fn control(&mut self, fact: Fact) {
        self.facts.push(Fact::LanesCompete);
        let states = |model: &Model| {
            let controls = model.controls();
            Vec::from_iter(model.jobs().iter().map(|job| controls.of(job)))
        };
        let (heads, before) = (self.heads(), states(self));
        self.facts.push(fact);
        let after = states(self);
        self.drop_lost_turns(|_| false);
        for head in heads.iter().filter(|it| before[it.job] != after[it.job]) {
            self.facts.push(Fact::Due(head.job));
            if !(self.heads().iter()).any(|it| it.job == head.job && it.is_managed) {
                self.facts.push(Fact::Deposed(head.job));
            }
        }
    }

    /// Replaces the `max` or the filter of the event or worker that a command has stored or deleted.
    pub(crate) fn store_controls(&mut self, command: &Command, attributes: &[Attribute]) {
        self.store_triggers(command, attributes);
        let (event, worker) = match command {
            Command::PutEvent { event, .. } => (Some(&*event.id), None),
            Command::DeleteEvent { event, .. } => (Some(&**event), None),
            Command::PutWorker { worker, .. } => (None, Some(&*worker.id)),
            Command::DeleteWorker { worker, .. } => (None, Some(&**worker)),
            _ => return,
        };
        let max = find_attribute!(attributes, Max).copied();
        if let Some(event) = event.filter(|event| self.event_max(event) != max) {
            self.control(Fact::EventMax(event.into(), max));
        }
        if let Command::DeleteEvent { event, .. } = command {
            self.wake_paused_heads(event);
        }
        let of_worker = find_attribute!(attributes, EventFilters).map(|it| &it.worker);
        let events = of_worker.or(find_attribute!(attributes, Events));
        let events = events.map_or(&[][..], |it| it);
        if let Some(worker) = worker.filter(|_| self.has_format(8)) {
            let fact = Fact::FilteredByWorker(worker.into(), of_worker.is_some());
            self.facts.push(fact);
        }
        if let Some(worker) = worker.filter(|worker| self.filter_of(worker) != events) {
            self.control(Fact::Filter(worker.into(), events.to_vec()));
        }
    }

    /// The pause of a deleted event stays, but its queued jobs are aborted without waiting for its end.
    fn wake_paused_heads(&mut self, event: &str) {
        for head in self.heads() {
            let job = self.job(head.job);
            if job.plan.event.as_deref() == Some(event) && self.event_is_paused(&job) {
                self.facts.push(Fact::Due(head.job));
            }
        }
    }

    pub(crate) fn start_pause(&mut self, scope: &str, for_s: Option<u64>, note: &str) -> Response {
        if !may_be_paused(scope) || !(1..=32 * 86_400).contains(&for_s.unwrap_or(1)) {
            return Response::Refused("invalid_request");
        }
        let mut pause = Pause {
            since: self.now(),
            until: for_s.map(|for_s| self.now().plus_s(for_s)),
            note: note.into(),
        };
        if let Some(old) = self.pause(scope).cloned() {
            self.reach_if(true, Case::SecondPause);
            pause.since = old.since;
            pause.until = old.until.and_then(|until| Some(until.max(pause.until?)));
            if note.is_empty() {
                pause.note = old.note;
            }
        }
        self.control(Fact::Pause(scope.into(), Some(pause)));
        Response::Done
    }

    pub(crate) fn resume(&mut self, scope: &str) -> Response {
        if !may_be_paused(scope) {
            return Response::Refused("invalid_request");
        }
        let max = self.overrides_of(scope).max;
        if max.is_some_and(|max| max.values.amount == Some(0)) {
            self.change_overrides(scope, |overrides| overrides.max = None);
        }
        if self.backoff(scope).is_some() {
            self.push(Fact::Backoff(scope.into(), None));
        }
        if self.pause(scope).is_some() {
            self.reach_if(true, Case::Resumed);
            self.control(Fact::Pause(scope.into(), None));
        }
        Response::Done
    }

    pub(crate) fn expire_pauses(&mut self) {
        let scopes = self.pauses().into_iter().map(|(scope, _)| scope);
        let ended = scopes.filter(|scope| self.pause(scope).is_none());
        for scope in Vec::from_iter(ended.map(Scope::from)) {
            self.reach_if(true, Case::PauseExpired);
            self.control(Fact::Pause(scope, None));
        }
    }

    /// The ID of every event that was ever defined.
    pub(crate) fn event_ids(&self) -> BTreeSet<&str> {
        BTreeSet::from_iter(self.facts.iter().filter_map(|fact| match fact {
            Fact::Configured(Command::PutEvent { event, .. }) => Some(&*event.id),
            _ => None,
        }))
    }

    /// An event's last results, oldest first, and its last success.
    pub(crate) fn results_of(&self, id: &str) -> (Vec<EventResult<'_>>, Option<EventResult<'_>>) {
        let jobs = self.jobs();
        let shown = |ending: &Ending| {
            let job = &jobs[ending.job];
            let started_at = ending.was_active.then_some(job.confirmed_at);
            (
                &*job.request.id,
                ending.result,
                started_at,
                job.ended_at,
                job.retries,
            )
        };
        let (results, _) = self.endings(&jobs);
        let (recent, success) = last_of(results.get(id).map_or(&[], |it| it));
        (recent.iter().map(shown).collect(), success.map(shown))
    }

    /// The jobs that are kept as long as failures, whatever their result (S212).
    pub(crate) fn kept_jobs(&self, jobs: &[Job<'_>]) -> BTreeSet<Number> {
        let (results, mut kept) = self.endings(jobs);
        for (recent, success) in results.values().map(|all| last_of(all)) {
            let last = recent.iter().chain(success);
            kept.extend(last.filter(|it| it.format >= 7).map(|it| it.job));
        }
        kept
    }

    /// All results of each existing event, and the permits of events that failed after they had started.
    fn endings(&self, jobs: &[Job<'_>]) -> (BTreeMap<&str, Vec<Ending>>, BTreeSet<Number>) {
        let (mut results, mut permits) = (BTreeMap::<&str, Vec<_>>::new(), BTreeSet::new());
        let (mut started, mut active, mut ran) =
            (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
        let mut format = 0;
        for fact in &self.facts {
            match fact {
                Fact::Configured(Command::RaiseFormat { to }) => format = format.max(*to),
                Fact::Configured(Command::PutEvent { event, .. }) => {
                    _ = results.entry(&event.id).or_default();
                }
                Fact::Configured(Command::DeleteEvent { event, .. }) => {
                    _ = results.remove(&**event);
                }
                Fact::Started(start) => _ = started.insert(start.job),
                Fact::Confirmed(job) => _ = (active.insert(*job), ran.insert(*job)),
                Fact::Requeued { job, .. } | Fact::Retried { job, .. } => {
                    _ = (started.remove(job), active.remove(job));
                }
                Fact::Ended { job, result, .. } if format >= 6 => {
                    let (number, job) = (*job, &jobs[*job]);
                    let Some(event) = job.plan.event.as_deref() else {
                        continue;
                    };
                    let is_cancelled = *result == Err(Reason::Cancelled);
                    let is_left_out = (job.is_replaced && job.attempt == 0)
                        || (format >= 7 && is_cancelled && !ran.contains(&number))
                        || (format >= 7 && self.result_of(job) == Some(JobResult::Rejected));
                    if let Some(all) = results.get_mut(event).filter(|_| !is_left_out) {
                        all.push(Ending {
                            job: number,
                            result: *result,
                            was_active: active.contains(&number),
                            format,
                        });
                    }
                    let is_permit = job.plan.executor == Executor::Caller;
                    let has_failed = !is_cancelled && !matches!(result, Ok(0 | 75));
                    if format >= 7 && is_permit && has_failed && started.contains(&number) {
                        permits.insert(number);
                    }
                }
                _ => {}
            }
        }
        (results, permits)
    }
}

struct Ending {
    job: Number,
    result: Result<i32, Reason>,
    was_active: bool,
    format: u32,
}

/// The last 20 results and the last success.
fn last_of(all: &[Ending]) -> (&[Ending], Option<&Ending>) {
    let success = all.iter().rfind(|it| it.result == Ok(0));
    (&all[all.len().saturating_sub(RESULTS_MAX)..], success)
}
