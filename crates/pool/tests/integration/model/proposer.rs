//! Resolves generated steps against the current state to build log entries.

use super::history::{Model, Phase};
use super::scenarios::{Advance, JOBS_MAX, Leader, Operation, Scenario, Sender, Step, ZONES};
use super::strategies::id;
use fermata_calendar::Zone;
use fermata_pool::command::{Command, Entry, Holder, Parent, Term};
use fermata_pool::time::{Boundaries, Instant, Stamp};
use std::sync::LazyLock;

/// Maximum time jump per entry, in seconds.
const AHEAD_S_MAX: u64 = 400 * 86_400;

/// Caches zones, because loading one takes longer than a scenario.
fn zone(name: &str) -> Zone {
    static LOADED: LazyLock<Vec<Zone>> = LazyLock::new(|| {
        let load = |name: &&str| Zone::built_in(name).expect("a built-in zone");
        ZONES.iter().map(load).collect()
    });
    let zone = LOADED.iter().find(|zone| zone.name() == name);
    zone.expect("one of ZONES").clone()
}

/// Builds entries as a leader would.
pub(crate) struct Proposer {
    zone: Zone,
    term: u64,
}

impl Proposer {
    pub(crate) fn new(scenario: &Scenario) -> Proposer {
        Proposer {
            zone: zone(scenario.zone),
            term: 0,
        }
    }

    pub(crate) fn stamp(&self, at: Instant) -> Stamp {
        let local = self.zone.boundaries_after(at.us());
        let boundaries = Boundaries {
            second: Instant::from_us(local.second_us),
            minute: Instant::from_us(local.minute_us),
            hour: Instant::from_us(local.hour_us),
            day: Instant::from_us(local.day_us),
        };
        Stamp { at, boundaries }
    }

    pub(crate) fn begin(&mut self, scenario: &Scenario) -> Entry {
        self.term = 1;
        let mut commands = vec![Command::Takeover];
        commands.extend(scenario.setup.iter().cloned());
        Entry {
            term: Term(self.term),
            stamp: self.stamp(Instant::from_us(scenario.begins_us)),
            commands,
        }
    }

    pub(crate) fn entry(&mut self, step: &Step, model: &Model) -> Entry {
        let mut commands = Vec::new();
        let mut term = self.term;
        match step.leader {
            Leader::Same => {}
            Leader::New { zone: name } => {
                self.term += 1;
                term = self.term;
                self.zone = zone(name);
                commands.push(Command::Takeover);
            }
            Leader::Old { takes_over } => {
                term -= 1;
                commands.extend(takes_over.then_some(Command::Takeover));
            }
        }
        let at = self.instant(&step.advance, model);
        let submitted = model.jobs().len();
        for operation in &step.operations {
            let ahead = commands.iter().filter(|it| is_submission(it));
            let next = submitted + ahead.count();
            commands.extend(command(operation, model, next, at));
        }
        Entry {
            term: Term(term),
            stamp: self.stamp(at),
            commands,
        }
    }

    fn instant(&self, advance: &Advance, model: &Model) -> Instant {
        let now = model.now();
        let (ahead, offset_us) = match advance {
            Advance::Us(us) => return now.plus_us(*us),
            Advance::ToDeadline(offset_us) => (model.next_deadline(), *offset_us),
            Advance::ToEnd(nth, offset_us) => {
                let windows = model.scopes();
                let windows = windows.iter().filter_map(|scope| model.window(scope));
                let mut ends: Vec<Instant> = windows.filter_map(|it| it.expires_at()).collect();
                ends.sort();
                let end = ends.get(usize::from(*nth) % ends.len().max(1));
                (end.copied(), *offset_us)
            }
        };
        // A million-token bucket may refill only after the maximum instant.
        let near = |ahead: &Instant| *ahead < now.plus_s(AHEAD_S_MAX);
        ahead
            .filter(near)
            .map_or(now, |ahead| ahead.plus_us(offset_us))
    }
}

fn is_submission(command: &Command) -> bool {
    match command {
        Command::With { command, .. } => is_submission(command),
        other => matches!(
            other,
            Command::Submit(_) | Command::SubmitWithOptions { .. }
        ),
    }
}

/// Picks a job, usually one in a matching state.
fn pick_job(model: &Model, choice: u8, fits: impl Fn(Phase) -> bool) -> Option<usize> {
    let jobs = model.jobs();
    let fitting: Vec<usize> = jobs
        .iter()
        .filter(|job| fits(job.phase))
        .map(|job| job.number)
        .collect();
    let choice = usize::from(choice);
    if fitting.is_empty() || choice % 8 == 7 {
        return (!jobs.is_empty()).then(|| choice / 8 % jobs.len());
    }
    Some(fitting[choice / 8 % fitting.len()])
}

fn unfinished(phase: Phase) -> bool {
    !matches!(phase, Phase::Ended(_))
}

/// Picks a job, an attempt number and a sender.
fn pick_attempt(
    model: &Model,
    job: u8,
    fits: Phase,
    attempt: i8,
    from: Sender,
) -> Option<(Box<str>, u32, Option<Holder>)> {
    let job = model.job(pick_job(model, job, |phase| phase == fits)?);
    let attempt = job.attempt.saturating_add_signed(attempt.into());
    let worker = match from {
        Sender::Unnamed => None,
        Sender::Holder => job.worker().map(Into::into),
        Sender::Other(number) => Some(id("s", number % 3)),
    };
    let from = worker.map(|worker: Box<str>| {
        let known = model.worker(&worker);
        let incarnations = known.map_or(Vec::new(), |it| it.incarnations);
        let incarnation = match from {
            Sender::Other(number) if number > 127 => incarnations.first(),
            _ => incarnations.last(),
        };
        let incarnation = incarnation.map_or("i0", |it| it).into();
        Holder {
            worker,
            incarnation,
        }
    });
    let job: Box<str> = job.id().into();
    Some((job, attempt, from))
}

fn command(operation: &Operation, model: &Model, next: usize, at: Instant) -> Option<Command> {
    let named = |job: &u8| {
        let number = pick_job(model, *job, unfinished)?;
        Some(model.job(number).id().into())
    };
    let pick = |job: &u8, fits: Phase, attempt: i8, from: Sender| {
        pick_attempt(model, *job, fits, attempt, from)
    };
    Some(match operation {
        Operation::Plain(command) => command.clone(),
        Operation::WithQuotas(plain, additions) => {
            additions.apply(command(plain, model, next, at)?, model)
        }
        Operation::Named(operation) => {
            let plain = |operation: &Operation| command(operation, model, next, at);
            operation.command(model, at.max(model.now()), plain)?
        }
        Operation::Events(operation) => {
            operation.command(model, next, |plain| command(plain, model, next, at))?
        }
        Operation::Triggers(operation) => operation.command(model, next, at)?,
        Operation::Submit(_, _) if next >= JOBS_MAX => return None,
        Operation::Submit(request, parent) => {
            let mut request = request.clone();
            request.id = format!("j{next}").into();
            request.parent = parent.and_then(|(job, node)| {
                let parents = model.jobs();
                let parents: Vec<_> = parents.iter().filter(|it| it.plan.workflow).collect();
                let parent = parents.get(usize::from(job) % parents.len().max(1))?;
                Some(Parent {
                    job: parent.id().into(),
                    node: id("n", node),
                })
            });
            Command::Submit(request)
        }
        Operation::Resubmit { job, other } => {
            let number = usize::from(*job) % model.jobs().len().max(1);
            let jobs = model.jobs();
            let mut request = jobs.get(number)?.request.clone();
            if *other {
                request.delay_s = Some(request.delay_s.map_or(3, |it| it + 1));
            }
            Command::Submit(Box::new(request))
        }
        Operation::Started { job, attempt, from } => {
            let (job, attempt, from) = pick(job, Phase::Starting, *attempt, *from)?;
            Command::Started { job, attempt, from }
        }
        Operation::Completed {
            job,
            attempt,
            code,
            from,
        } => {
            let (job, attempt, from) = pick(job, Phase::Active, *attempt, *from)?;
            Command::Completed {
                job,
                attempt,
                code: *code,
                description: "".into(),
                from,
            }
        }
        Operation::Missing { job, attempt, from } => {
            let (job, attempt, from) = pick(job, Phase::Active, *attempt, *from)?;
            Command::AttemptMissing {
                job,
                attempt,
                from: from?,
            }
        }
        Operation::StartActionFailed { job, attempt } => {
            let (job, attempt, _) = pick(job, Phase::Starting, *attempt, Sender::Unnamed)?;
            Command::StartActionFailed {
                job,
                attempt,
                description: "".into(),
            }
        }
        Operation::Cancel(job) => Command::Cancel { job: named(job)? },
        Operation::CallerSeen(job) => Command::CallerSeen { job: named(job)? },
        Operation::LeaseExpired(job) => Command::LeaseExpired { job: named(job)? },
        Operation::Override {
            scope,
            sizes,
            ends_ms,
        } => {
            let mut sizes = sizes.clone();
            let now = at.max(model.now());
            sizes.expires_at = ends_ms.map(|ms| now.plus_us(ms * 1_000));
            Command::PutOverride {
                scope: scope.clone(),
                sizes,
            }
        }
    })
}
