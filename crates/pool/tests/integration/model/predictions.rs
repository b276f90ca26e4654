//! Checks predictions by running a copy of the pool forward with empty entries.
//!
//! Starting jobs are confirmed, since a start timeout would be an outside event. Each job is
//! checked alone, among queued jobs, and among delayed jobs too. Alone, every prediction must be
//! exact. Among others, exact predictions must hold and the rest must be lower bounds.
//!
//! Batch dry runs are compared with the result of applying the batch.

use super::history::{Fact, Model};
use super::job_spec;
use super::run::restore_copy;
use super::windows::Opening;
use fermata_pool::ClusterState;
use fermata_pool::attribute::find_attribute;
use fermata_pool::command::{Command, Entry, JobRequest, Submission};
use fermata_pool::format::ATTRIBUTES;
use fermata_pool::job::Note;
use fermata_pool::job_spec::RateSettings;
use fermata_pool::outcome::{Applied, JobOutcome, JobStatus, Move, Outcome, Reason, Refusal};
use fermata_pool::query::{JobSelector, StateKind};
use fermata_pool::scope::Gate;
use fermata_pool::time::{Boundaries, Instant, Stamp};
use fermata_pool::why::{What, Why};
use std::collections::BTreeMap;

type Check = Result<(), String>;

/// Maximum entries simulated per job.
const ENTRIES_MAX: usize = 300;
/// More jobs than any scenario has.
const JOBS_MAX: usize = 1_000;

/// The local boundaries after an instant.
pub(crate) type Calendar<'a> = &'a dyn Fn(Instant) -> Boundaries;

impl Model {
    /// When a rate next allows a start, if only time passes.
    fn next_start(&self, scope: &str, calendar: Calendar<'_>) -> Option<Instant> {
        let r#override = self.overrides_of(scope).rate;
        let opening = |model: &Model| model.opening(scope, 1, None);
        let ends = r#override.and_then(|it| it.values.expires_at);
        match opening(self) {
            Opening::Open => return Some(self.now()),
            Opening::At(at) if ends.is_none_or(|ends| at < ends) => return Some(at),
            Opening::At(_) | Opening::Never => {}
        }
        let mut later = self.clone();
        later.push(Fact::Entry {
            index: self.entry().0,
            at: ends?,
            boundaries: calendar(ends?),
        });
        later.expire_overrides(scope);
        match opening(&later) {
            Opening::Open => ends,
            Opening::At(at) => Some(at),
            Opening::Never => None,
        }
    }
}

/// Checks the predicted opening of every pool's and bucket's rate.
pub(crate) fn rates(model: &Model, state: &ClusterState, calendar: Calendar<'_>) -> Check {
    for scope in model.scopes() {
        let expected = model.next_start(&scope, calendar);
        let found = state.rate_opens_at(&scope, model.now(), calendar);
        if expected != found {
            return Err(format!(
                "{scope} allows one more start: the model has {expected:?}, the pool {found:?}"
            ));
        }
    }
    Ok(())
}

/// Whether the entry's first command is denied, if it is a new take without a timeout and the pool
/// claims to know. A take that it lets through may be denied only if other work is due first.
pub(crate) fn denial(state: &ClusterState, entry: &Entry) -> Option<bool> {
    let Some(Command::UseQuota(take)) = entry.commands.first() else {
        return None;
    };
    let is_repeat = take
        .id
        .iter()
        .any(|id| state.holder_of_id(id).is_some() || state.takes_granted(id, &[]).is_some());
    if take.is_charge || take.timeout_s > 0 || is_repeat {
        return None;
    }
    let at = entry.stamp.at.max(state.stamp().at);
    let is_denied = state.denies_quota_use(take, at, &|_| entry.stamp.boundaries);
    (is_denied || state.next_deadline().is_none_or(|due| due > at)).then_some(is_denied)
}

pub(crate) fn matches_denial(predicted: Option<bool>, applied: &Applied) -> Check {
    let outcome = applied.outcomes.as_ref().ok().and_then(|all| all.first());
    match predicted.zip(outcome) {
        Some((is_denied, outcome))
            if is_denied != (*outcome == Outcome::Refused(Refusal::RateLimited)) =>
        {
            Err(format!("predicted denial: {is_denied}, got {outcome:?}"))
        }
        _ => Ok(()),
    }
}

/// A copy of the pool in which only time passes.
struct Simulation<'a> {
    state: ClusterState,
    index: u64,
    calendar: Calendar<'a>,
    /// Jobs delayed for a retry since the copy was made.
    delayed: Vec<Box<str>>,
}

impl<'a> Simulation<'a> {
    fn of(state: &mut ClusterState, index: u64, calendar: Calendar<'a>) -> Result<Self, String> {
        let mut simulation = Simulation {
            state: restore_copy(state)?,
            index,
            calendar,
            delayed: Vec::new(),
        };
        let now = simulation.state.stamp().at;
        simulation.confirm(now);
        Ok(simulation)
    }

    fn apply(&mut self, at: Instant, commands: Vec<Command>) -> Vec<Outcome> {
        self.index += 1;
        let entry = Entry {
            term: self.state.term(),
            stamp: Stamp {
                at,
                boundaries: (self.calendar)(at),
            },
            commands,
        };
        let applied = self.state.apply(self.index, &entry);
        let is_delayed = |it: &&Move| it.status == JobStatus::Delayed;
        let delayed = applied.moves.iter().filter(is_delayed);
        self.delayed.extend(delayed.map(|it| Box::from(&*it.job)));
        applied.outcomes.expect("the current term")
    }

    fn in_state(&self, state: StateKind) -> Vec<Box<str>> {
        let filter = JobSelector {
            state: Some(state),
            ..JobSelector::default()
        };
        let page = self.state.select_jobs(&filter, None, JOBS_MAX, JOBS_MAX);
        page.jobs.iter().map(|it| Box::from(&*it.job.id)).collect()
    }

    /// Confirms every starting job.
    fn confirm(&mut self, at: Instant) {
        let starting = self.in_state(StateKind::Starting);
        let attempt = |id: &str| self.state.job(id).map_or(0, |view| view.job.attempt);
        let confirmations = starting.iter().map(|id| Command::Started {
            job: id.clone(),
            attempt: attempt(id),
            from: None,
        });
        let confirmations: Vec<Command> = confirmations.collect();
        if !confirmations.is_empty() {
            self.apply(at, confirmations);
        }
    }

    /// Advances to the next deadline. Returns false if there is none.
    fn tick(&mut self, until: Option<Instant>) -> bool {
        let now = self.state.stamp().at;
        let next = self.state.next_deadline().map(|next| next.max(now));
        let next = match (next, until) {
            (Some(next), Some(until)) => next.min(until),
            (Some(next), None) => next,
            (None, until) => match until {
                Some(until) => until,
                None => return false,
            },
        };
        self.apply(next, Vec::new());
        self.confirm(next);
        true
    }

    /// Runs until the job stops waiting, and returns the time and its status. A queue timeout
    /// need not be predicted, since a slot or worker may become free before it.
    fn follow(&mut self, id: &str, predicted: &Prediction) -> Option<(Instant, JobStatus)> {
        for _ in 0..ENTRIES_MAX {
            match self.state.job_status(id)? {
                JobStatus::Queued | JobStatus::Delayed => {}
                JobStatus::Active { attempt, worker } => {
                    let started = JobStatus::Starting { attempt, worker };
                    return Some((self.state.stamp().at, started));
                }
                JobStatus::Aborted { .. } if predicted.aborts.is_none() && self.timed_out(id) => {
                    return None;
                }
                // A take completes when it passes.
                JobStatus::Complete { .. } => {
                    let (attempt, worker) = (1, None);
                    let started = JobStatus::Starting { attempt, worker };
                    return Some((self.state.stamp().at, started));
                }
                other => return Some((self.state.stamp().at, other)),
            }
            if !self.tick(None) {
                break;
            }
        }
        None
    }

    fn timed_out(&self, id: &str) -> bool {
        let mut meta = self
            .state
            .job(id)
            .into_iter()
            .flat_map(|view| &view.job.meta);
        meta.any(|line| matches!(line.note, Note::QueueTimeout { .. }))
    }

    /// Cancels all other delayed jobs, so that they cannot interfere.
    fn cancel_delayed(&mut self, except: &str) {
        let delayed = self.in_state(StateKind::Delayed).into_iter();
        let others = delayed.filter(|other| **other != *except);
        let cancel = others.map(|job| Command::Cancel { job }).collect();
        let now = self.state.stamp().at;
        self.apply(now, cancel);
        self.confirm(now);
    }

    /// Whether another job was scheduled for a retry.
    fn others_were_delayed(&self, id: &str) -> bool {
        self.delayed.iter().any(|delayed| **delayed != *id)
    }

    fn settings(&self) -> BTreeMap<u64, RateSettings> {
        let windows = self.state.windows("", Instant::EPOCH);
        windows.map(|it| (it.number, it.settings)).collect()
    }
}

/// A prediction for one job.
#[derive(Debug)]
struct Prediction {
    earliest: Option<Instant>,
    is_exact: bool,
    aborts: Option<(Instant, Reason)>,
    /// Whether the limits, and so the pool, are resolved.
    is_fixed: bool,
}

fn predict(simulation: &Simulation<'_>, id: &str) -> Option<Prediction> {
    let why = simulation
        .state
        .why(id, simulation.state.stamp().at, simulation.calendar)?;
    Some(Prediction {
        earliest: why.earliest,
        is_exact: why.is_exact,
        aborts: why.aborts,
        is_fixed: why.pool.is_some(),
    })
}

/// Whether an exact prediction came true.
fn came_true(predicted: &Prediction, actual: Option<&(Instant, JobStatus)>) -> bool {
    match (predicted.earliest, predicted.aborts, actual) {
        (Some(starts), None, Some((at, JobStatus::Starting { .. }))) => starts == *at,
        (None, Some((aborts, why)), Some((at, JobStatus::Aborted { reason }))) => {
            (aborts, why) == (*at, *reason)
        }
        (None, None, None) => true,
        _ => false,
    }
}

/// Checks the prediction for every queued or delayed job, alone and among the others.
pub(crate) fn jobs(
    model: &Model,
    state: &mut ClusterState,
    index: u64,
    calendar: Calendar<'_>,
) -> Check {
    // While a job's settings have yet to replace those of takes, its prediction is a bound (S89).
    let is_of_takes = |scope: &str| {
        let window = model.window(scope).filter(|_| scope.starts_with("rate:"));
        model.has_format(3) && window.is_some_and(|it| it.newest.is_none())
    };
    let is_bound = |id: &str| {
        let job = model.job_named(id).filter(|job| job.limits.is_some());
        job.is_some_and(|job| job_spec::rates(&job).iter().any(|it| is_of_takes(&it.0)))
    };
    let now = Simulation::of(state, index, calendar)?;
    let mut waiting = now.in_state(StateKind::Queued);
    waiting.extend(now.in_state(StateKind::Delayed));
    for id in &waiting {
        if !is_bound(id) {
            alone(Simulation::of(state, index, calendar)?, id, &waiting)?;
        }
        among_waiting(Simulation::of(state, index, calendar)?, id)?;
        among_others(Simulation::of(state, index, calendar)?, id)?;
    }
    Ok(())
}

fn alone(mut simulation: Simulation<'_>, id: &str, waiting: &[Box<str>]) -> Check {
    let others = waiting.iter().filter(|other| ***other != *id);
    let cancel = others.map(|job| Command::Cancel { job: job.clone() });
    let now = simulation.state.stamp().at;
    simulation.apply(now, cancel.collect());
    simulation.confirm(now);
    if !matches!(
        simulation.state.job_status(id),
        Some(JobStatus::Queued | JobStatus::Delayed)
    ) {
        return Ok(());
    }
    let predicted = predict(&simulation, id).ok_or("no prediction for a waiting job")?;
    // Another suspect may be on its worker by then, so its start is only a bound (S231).
    let is_bound = simulation.state.waits_as_suspect(id) && !predicted.is_exact;
    let actual = simulation.follow(id, &predicted);
    let is_correct = if predicted.is_fixed && !is_bound {
        came_true(&predicted, actual.as_ref())
            && (predicted.is_exact || predicted.earliest.is_none())
    } else {
        !predicted.is_exact
            && actual
                .as_ref()
                .is_none_or(|(at, _)| predicted.earliest <= Some(*at))
    };
    if is_correct {
        return Ok(());
    }
    Err(format!(
        "{id} alone: predicted {predicted:?}, got {actual:?}"
    ))
}

fn among_waiting(mut simulation: Simulation<'_>, id: &str) -> Check {
    simulation.cancel_delayed(id);
    if !matches!(
        simulation.state.job_status(id),
        Some(JobStatus::Queued | JobStatus::Delayed)
    ) {
        return Ok(());
    }
    let predicted = predict(&simulation, id).ok_or("no prediction for a waiting job")?;
    if !predicted.is_exact && predicted.aborts.is_none() {
        return Ok(());
    }
    let actual = simulation.follow(id, &predicted);
    if simulation.others_were_delayed(id) || came_true(&predicted, actual.as_ref()) {
        return Ok(());
    }
    Err(format!(
        "{id} among queued jobs: predicted {predicted:?}, got {actual:?}"
    ))
}

fn among_others(mut simulation: Simulation<'_>, id: &str) -> Check {
    if !matches!(
        simulation.state.job_status(id),
        Some(JobStatus::Queued | JobStatus::Delayed)
    ) {
        return Ok(());
    }
    let predicted = predict(&simulation, id).ok_or("no prediction for a waiting job")?;
    let settings = simulation.settings();
    let actual = simulation.follow(id, &predicted);
    // A retry's due time was unknown at the time of the prediction.
    let is_known = !simulation.others_were_delayed(id);
    let is_certain = predicted.is_exact || predicted.aborts.is_some();
    // Another job may change the settings of a sliding window or token bucket (S26).
    let now = simulation.settings();
    let resized = settings
        .iter()
        .any(|(window, settings)| now.get(window).is_some_and(|it| it != settings));
    let is_correct = match (&actual, predicted.earliest) {
        _ if is_certain && is_known => came_true(&predicted, actual.as_ref()),
        (Some((at, JobStatus::Starting { .. })), Some(earliest)) => resized || *at >= earliest,
        _ => true,
    };
    if is_correct {
        return Ok(());
    }
    Err(format!(
        "{id} among others: predicted {predicted:?}, got {actual:?}"
    ))
}

/// Resubmitting an aborted job succeeds at the predicted time and fails just before it.
pub(crate) fn retry(
    state: &mut ClusterState,
    index: u64,
    calendar: Calendar<'_>,
    request: &JobRequest,
) -> Check {
    for keeps_delayed in [false, true] {
        let mut simulation = Simulation::of(state, index, calendar)?;
        if !keeps_delayed {
            simulation.cancel_delayed(&request.id);
        }
        admitted(simulation, request, calendar)?;
    }
    Ok(())
}

fn admitted(mut simulation: Simulation<'_>, request: &JobRequest, calendar: Calendar<'_>) -> Check {
    let reason = |simulation: &Simulation<'_>, at| {
        let mut again = request.clone();
        again.id = "again".into();
        let would = simulation
            .state
            .dry_run(&Submission::new(&again, &[]), at, calendar)
            .ok()?;
        Some(match would.status {
            JobStatus::Aborted { reason } => Some(reason),
            _ => None,
        })
    };
    let now = simulation.state.stamp().at;
    let Some(admits) = simulation.state.admits_at(&request.id, now, calendar) else {
        return Ok(());
    };
    for (at, aborted) in [(admits.plus_us(-1), true), (admits, false)] {
        if at < now {
            continue;
        }
        for _ in 0..ENTRIES_MAX {
            if simulation.state.stamp().at >= at {
                break;
            }
            simulation.tick(Some(at));
        }
        if simulation.others_were_delayed(&request.id) {
            return Ok(());
        }
        let Some(actual) = reason(&simulation, at) else {
            // Rejected because its parent was cancelled with the delayed jobs.
            return Ok(());
        };
        if actual.is_some() != aborted {
            return Err(format!(
                "{} has retry time {admits:?}, but a launch at {at:?} gives {actual:?}",
                request.id
            ));
        }
    }
    Ok(())
}

/// Dry-runs an entry's submissions. Returns `None` if the entry has other commands, follows a pending
/// deadline, or is late.
pub(crate) fn dry_run(
    state: &ClusterState,
    entry: &Entry,
) -> Option<Vec<Result<JobStatus, Refusal>>> {
    let commands = entry.commands.iter().cloned();
    let commands: Vec<Command> = commands.map(|it| it.for_format(ATTRIBUTES)).collect();
    let submissions = commands.iter().map(|command| match command {
        Command::Submit(request) => Some(Submission::new(request, &[])),
        Command::With {
            command,
            attributes,
        } => match &**command {
            Command::Submit(request) => Some(Submission::new(request, attributes)),
            _ => None,
        },
        _ => None,
    });
    let submissions: Vec<Submission<'_>> = submissions.collect::<Option<_>>()?;
    let at = entry.stamp.at;
    let has_pending_tick = state.next_deadline().is_some_and(|next| next <= at);
    if submissions.is_empty()
        || has_pending_tick
        || at < state.stamp().at
        || entry.term != state.term()
    {
        return None;
    }
    let calendar = |_| entry.stamp.boundaries;
    let dry_run = state.dry_run_batch(&submissions, at, &calendar);
    let mut dry_run = dry_run.expect("a small batch");
    let mut predicted = Vec::new();
    for request in &submissions {
        let why = dry_run.predict(request);
        let ahead = why.as_ref().ok().and_then(|why| why.behind);
        let ahead = ahead.and_then(|id| dry_run.pool().why(id, at, &calendar));
        if ahead.is_some_and(|ahead| may_leave_worker_gate(&ahead)) {
            break;
        }
        let status = why.map(|why| why.status);
        // The prediction precedes the joined job's expediting and the replaced job's cancellation,
        // after which a waiting job may start (S101, S186).
        let waits = matches!(status, Ok(JobStatus::Queued | JobStatus::Delayed));
        if waits && find_attribute!(request.attributes, DedupKey).is_some() {
            break;
        }
        predicted.push(status);
        dry_run.submit(request);
    }
    Some(predicted)
}

/// Whether a head waits for a worker although another of its gates has closed since. A new lane makes
/// it due, and it then lets the job that was queued behind it start in the same entry (S170).
fn may_leave_worker_gate(head: &Why<'_>) -> bool {
    let mut closed = head.gates.iter().filter(|gate| !gate.is_open);
    head.waits_for == Some(Gate::Worker)
        && closed.any(|gate| !matches!(gate.what, What::Worker { .. }))
}

/// Whether a job started on a worker that the dry run did not name.
fn is_random(predicted: &Result<JobStatus, Refusal>, actual: &Outcome) -> bool {
    let Outcome::Job(actual) = actual else {
        return false;
    };
    match (predicted, &actual.status) {
        (Ok(JobStatus::Starting { worker, .. }), JobStatus::Starting { worker: on, .. }) => {
            worker.is_none() && on.is_some()
        }
        _ => false,
    }
}

/// Compares outcomes with the dry run, except for workers chosen by `random`.
pub(crate) fn matches_dry_run(
    predicted: &Option<Vec<Result<JobStatus, Refusal>>>,
    applied: &Applied,
) -> Check {
    let (Some(predicted), Ok(outcomes)) = (predicted, &applied.outcomes) else {
        return Ok(());
    };
    for (predicted, actual) in predicted.iter().zip(outcomes) {
        if is_random(predicted, actual) {
            // The capacity left for later submissions is unknown too.
            return Ok(());
        }
        let is_correct = match (predicted, actual) {
            (
                Ok(JobStatus::Starting { attempt, worker }),
                Outcome::Job(JobOutcome {
                    status:
                        JobStatus::Starting {
                            attempt: actual,
                            worker: on,
                        },
                    ..
                }),
            ) => attempt == actual && worker == on,
            (Ok(predicted), Outcome::Job(actual)) => *predicted == actual.status,
            (Err(predicted), Outcome::Refused(actual)) => predicted == actual,
            _ => false,
        };
        if !is_correct {
            return Err(format!("the dry run gave {predicted:?}, got {actual:?}"));
        }
    }
    Ok(())
}
