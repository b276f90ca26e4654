//! The model's interruptions, retry placement and worker expiry (S75–S77), and scenarios for them.

use super::commands::Response;
use super::coverage::Case;
use super::history::{Fact, Job, Model, Number, Phase};
use super::job_spec;
use super::scenarios::{Advance, Leader, Operation, Scenario, Sender, Step, with_worker};
use super::strategies::id;
use fermata_pool::attribute::Attribute;
use fermata_pool::command::{Algo, Command, Event, JobRequest, Settings, WorkerDefinition};
use fermata_pool::format::FORMAT_LATEST;
use fermata_pool::limits::{JobLimit, Limit, LimitKind, QueueLimit, RetryLimit};
use fermata_pool::named_quota::VendorReading;
use fermata_pool::outcome::Reason;
use fermata_pool::time::Instant;
use proptest::prelude::*;
use proptest::sample::select;
use std::collections::BTreeSet;

impl Model {
    /// Ends an active attempt that no throttle requeues (S75).
    pub(crate) fn end_attempt(&mut self, number: Number, code: i32, is_interrupted: bool) {
        if !is_interrupted {
            self.end(number, Ok(code));
        } else if !self.interrupt(number) {
            self.end(number, Ok(if code == 0 { 75 } else { code }));
        }
    }

    fn may_run_again(&self, number: Number) -> bool {
        let job = self.job(number);
        let of_event = || {
            let (event, _) = self.event(job.plan.event.as_ref()?)?;
            let enabled = event.limits.iter().filter(|it| it.enabled);
            let mut retries = enabled.filter_map(|it| match &it.kind {
                LimitKind::Retry(retry) => Some(retry.amount),
                _ => None,
            });
            retries.next().filter(|_| self.has_format(9))
        };
        let retry = job.limits.and_then(job_spec::retry).map(|it| it.amount);
        job.stop.is_none()
            && !job.is_last_attempt
            && !(self.has_format(8) && retry.or_else(of_event) == Some(0))
    }

    /// Requeues an active job if it may run again (S75, S217).
    fn interrupt(&mut self, number: Number) -> bool {
        let is_own = |fact: &&Fact| matches!(fact, Fact::Interrupted(job) if *job == number);
        if !self.may_run_again(number) || self.facts.iter().filter(is_own).count() == 10 {
            return false;
        }
        self.push(Fact::Interrupted(number));
        self.push(Fact::Requeued {
            job: number,
            timeout: false,
        });
        true
    }

    /// Requeues or ends an active job that its worker no longer runs (S42, S217, S248).
    pub(crate) fn lose(&mut self, number: Number, worker: &str) {
        if self.has_format(9) && self.job(number).stop == Some(Reason::TimeLimit) {
            self.push(Fact::StopWithdrawn(number));
        }
        let requeues = self.requeues_if_lost(worker);
        let drains = !self.has_format(9) || self.worker(worker).is_some_and(|it| it.draining);
        if requeues && drains && self.interrupt(number) {
            return;
        }
        let is_own = |fact: &&Fact| matches!(fact, Fact::RequeuedByLoss(job) if *job == number);
        let has_losses_left = self.has_format(9) && self.facts.iter().filter(is_own).count() < 2;
        if !(requeues && has_losses_left && self.may_run_again(number)) {
            return self.end(number, Err(Reason::WorkerLost));
        }
        self.reach_if(true, Case::RequeuedLoss);
        self.push(Fact::RequeuedByLoss(number));
        self.push(Fact::Lost(number, true));
        self.push(Fact::Requeued {
            job: number,
            timeout: false,
        });
    }

    /// Whether a worker has asked for that since it was last lost (S217).
    pub(crate) fn requeues_if_lost(&self, worker: &str) -> bool {
        let last = self.facts.iter().rev().find_map(|fact| match fact {
            Fact::RequeueIfLost(of, requeues) if **of == *worker => Some(*requeues),
            Fact::Configured(Command::DeleteWorker { worker: of, .. }) if **of == *worker => {
                Some(false)
            }
            _ => None,
        });
        last.unwrap_or(false)
    }

    /// Records the worker of a job that is about to be retried (S76).
    pub(crate) fn remember_worker(&mut self, number: Number) {
        let job = self.job(number);
        let applies = job.phase == Phase::Active && self.has_format(3);
        let worker: Option<Box<str>> = job.worker().filter(|_| applies).map(Box::from);
        if let Some(worker) = worker {
            self.push(Fact::FailedOn(number, worker));
        }
    }

    /// The workers that a job remembers, the newest first (S76).
    fn failed_on(&self, job: &Job<'_>) -> Vec<&str> {
        let mut newest_first: Vec<&str> = Vec::new();
        for fact in self.facts.iter().rev() {
            if let Fact::FailedOn(number, worker) = fact
                && *number == job.number
                && !newest_first.contains(&&**worker)
            {
                newest_first.push(worker);
            }
        }
        newest_first.truncate(8);
        newest_first
    }

    /// Whether a worker on which the job has not failed could run it, once it has room.
    fn has_other_worker(&self, job: &Job<'_>) -> bool {
        self.targeted(job).iter().any(|(worker, _)| {
            let fits = worker
                .max_jobs
                .is_none_or(|max| job.weight() <= u64::from(max));
            fits && !self.failed_on(job).contains(&&*worker.id)
        })
    }

    fn worker_wait_s(&self, job: &Job<'_>) -> u64 {
        let failed_on = |job: &Job<'_>| BTreeSet::from_iter(self.failed_on(job));
        let is_ahead = |other: &&Job<'_>| {
            other.worker_wait.is_some()
                && matches!(other.phase, Phase::Delayed(_))
                && (&other.plan.event, &other.plan.targets) == (&job.plan.event, &job.plan.targets)
                && (other.weight(), failed_on(other)) == (job.weight(), failed_on(job))
                && !other.waits_as_suspect
        };
        600 + 10 * self.jobs().iter().filter(is_ahead).count() as u64
    }

    /// Whether a suspect still keeps away from this worker (S231).
    fn avoids_suspect_on(&self, job: &Job<'_>, worker: &str) -> bool {
        let is_suspect = |other: &Job<'_>| other.losses > 0 && other.worker() == Some(worker);
        job.waits_as_suspect
            && job.worker_wait.is_none_or(|due| self.now() < due)
            && self.jobs().iter().any(is_suspect)
    }

    /// Whether the next attempt is the last, and has a better worker than this to wait for (S204).
    fn avoids_failure_on(&self, job: &Job<'_>, worker: &str) -> bool {
        let retry = job.limits.and_then(job_spec::retry);
        self.has_format(7)
            && retry.is_some_and(|retry| u64::from(job.retries) >= retry.amount)
            && self.failed_on(job).contains(&worker)
            && self.has_other_worker(job)
    }

    fn avoids(&self, job: &Job<'_>, worker: &str) -> bool {
        self.avoids_suspect_on(job, worker) || self.avoids_failure_on(job, worker)
    }

    /// Delays a retry that could start, but only on a worker that it avoids (S204, S231).
    pub(crate) fn await_other_worker(&mut self, number: Number) -> bool {
        let job = self.job(number);
        let is_over = job.worker_wait.is_some_and(|due| due <= self.now());
        let waits = (job.waits_as_suspect || !is_over)
            && self.pick(&job).is_some_and(|it| self.avoids(&job, &it));
        if !waits {
            return false;
        }
        if is_over {
            self.push(Fact::SuspectWaitEnded(number));
        }
        let job = self.job(number);
        let (wait_s, case) = match (job.waits_as_suspect, job.losses) {
            (false, _) => (self.worker_wait_s(&job), Case::AwaitedOtherWorker),
            (true, 1) => (15, Case::AvoidedSuspects),
            (true, _) => (3600, Case::AvoidedSuspects),
        };
        let due = job.worker_wait.unwrap_or(self.now().plus_s(wait_s));
        self.reach_if(true, case);
        self.push(Fact::AwaitsWorker { job: number, due });
        true
    }

    /// The oldest such job for which a suitable worker has room, or that no longer avoids any.
    pub(crate) fn next_worker_waiter(&self) -> Option<Number> {
        let is_over = |job: &&Job<'_>| {
            let is_suitable = |it: &&WorkerDefinition| !self.avoids(job, &it.id);
            let avoids_any = || {
                let workers = self.workers();
                let ids = workers.iter().map(|it| &*it.definition.id);
                let mut ids = ids.chain(self.failed_on(job));
                ids.any(|id| self.avoids(job, id))
            };
            self.unreserved(job).iter().any(is_suitable) || !avoids_any()
        };
        // A later job of a group whose wait has run out is admitted in the order of due times instead.
        let mut groups = BTreeSet::new();
        let is_first_of_group = |job: &&Job<'_>| {
            let retry = job.limits.and_then(job_spec::retry);
            groups.insert((
                (
                    job.plan.event.clone(),
                    job.plan.targets.clone(),
                    job.weight(),
                ),
                BTreeSet::from_iter(self.failed_on(job).into_iter().map(str::to_owned)),
                retry.is_some_and(|retry| u64::from(job.retries) < retry.amount),
                job.waits_as_suspect,
            ))
        };
        let jobs = self.jobs();
        let waiting = jobs
            .iter()
            .filter(|job| job.worker_wait.is_some() && matches!(job.phase, Phase::Delayed(_)));
        waiting
            .filter(is_first_of_group)
            .find(is_over)
            .map(|job| job.number)
    }

    /// The eligible workers that `algo` chooses from (S76, S231).
    pub(crate) fn preferred(&self, job: &Job<'_>, mut eligible: Vec<Box<str>>) -> Vec<Box<str>> {
        if eligible.iter().any(|id| !self.avoids_suspect_on(job, id)) {
            eligible.retain(|id| !self.avoids_suspect_on(job, id));
        }
        let newest_first = self.failed_on(job);
        let age = |id: &str| {
            newest_first
                .iter()
                .position(|it| *it == id)
                .unwrap_or(usize::MAX)
        };
        let oldest = eligible.iter().map(|id| age(id)).max();
        eligible.retain(|id| Some(age(id)) == oldest);
        eligible
    }

    /// Stores a worker's own definition (S77).
    pub(crate) fn register(
        &mut self,
        id: &str,
        put: &Command,
        attributes: &[Attribute],
    ) -> Response {
        let may_expire = self.worker(id).is_none() || self.is_self_registered(id);
        let response = self.non_job_command(put, attributes);
        if matches!(response, Response::Stored(_)) {
            self.push(Fact::SelfRegistered(id.into(), may_expire));
        }
        response
    }

    fn is_self_registered(&self, id: &str) -> bool {
        let last = self.facts.iter().rev().find_map(|fact| match fact {
            Fact::SelfRegistered(worker, is) if **worker == *id => Some(*is),
            Fact::Configured(Command::PutWorker { worker, .. }) if *worker.id == *id => Some(false),
            _ => None,
        });
        last.unwrap_or(false)
    }

    /// When an existing worker expires (S77).
    pub(crate) fn worker_expires_at(&self, id: &str) -> Option<Instant> {
        if !self.is_self_registered(id) {
            return None;
        }
        let (mut now, mut since) = (Instant::EPOCH, Instant::EPOCH);
        let (mut online, mut held) = (false, Vec::new());
        for fact in &self.facts {
            let was_busy = online || !held.is_empty();
            match fact {
                Fact::Entry { at, .. } => now = *at,
                Fact::SelfRegistered(worker, _) if **worker == *id => since = now,
                Fact::Seen { worker, .. } if **worker == *id => online = true,
                Fact::Offline(worker) | Fact::Configured(Command::DeleteWorker { worker, .. })
                    if **worker == *id =>
                {
                    online = false;
                }
                Fact::Started(start) if start.worker.as_deref() == Some(id) => held.push(start.job),
                Fact::Requeued { job, .. }
                | Fact::Retried { job, .. }
                | Fact::Ended { job, .. } => {
                    held.retain(|other| other != job);
                }
                _ => {}
            }
            if was_busy {
                since = now;
            }
        }
        (!online && held.is_empty()).then(|| since.plus_s(86_400))
    }

    /// The workers that will expire, with the time.
    pub(crate) fn worker_expiries(&self) -> Vec<(Box<str>, Instant)> {
        let workers = self.workers();
        let ids = workers.iter().map(|worker| &*worker.definition.id);
        ids.filter_map(|id| Some((id.into(), self.worker_expires_at(id)?)))
            .collect()
    }

    pub(crate) fn expire_workers(&mut self) {
        for (worker, at) in self.worker_expiries() {
            if at <= self.now() {
                let delete = Command::DeleteWorker {
                    worker,
                    if_revision: None,
                };
                self.configure(&delete);
                self.store_controls(&delete, &[]);
            }
        }
    }
}

/// Adds attributes to some completions, takes and workers, from the point where the format allows
/// it. `position` is that of the entry.
pub(crate) fn add_attributes(commands: &mut [Command], mut format: u32, position: usize) {
    for (place, command) in (position..).zip(commands) {
        let attribute = match command {
            Command::RaiseFormat { to } => {
                format = format.max(*to);
                continue;
            }
            _ if format < 3 => continue,
            Command::UseQuota(_) if format >= 4 && !place.is_multiple_of(3) => Attribute::Lease(10),
            _ if format >= 4 && place.is_multiple_of(2) && is_throttle(command) => {
                Attribute::TenantOnly
            }
            Command::Completed { .. } | Command::CompletedWithReport { .. }
                if format >= 4 && place % 5 == 1 =>
            {
                exhausted_vendor()
            }
            Command::Completed { .. } if format >= 9 && place % 5 > 2 => Attribute::Finished,
            Command::WorkerDraining(_) if format >= 8 && !place.is_multiple_of(4) => {
                Attribute::RequeueIfLost
            }
            Command::PutWorker { .. } if !place.is_multiple_of(4) => Attribute::SelfRegistered,
            Command::Completed { .. } | Command::CompletedWithReport { .. }
                if place.is_multiple_of(5) =>
            {
                Attribute::Interrupted
            }
            _ => continue,
        };
        *command = match command.clone().for_format(format) {
            Command::With {
                command,
                mut attributes,
            } => {
                attributes.push(attribute);
                (*command).with(attributes)
            }
            plain => plain.with(vec![attribute]),
        };
    }
}

fn is_throttle(command: &Command) -> bool {
    let is_throttle = |it: &Attribute| matches!(it, Attribute::Throttle(_));
    matches!(command, Command::With { attributes, .. } if attributes.iter().any(is_throttle))
}

/// A reading that must change nothing, since no generated quota has `follow_vendor` (S134).
fn exhausted_vendor() -> Attribute {
    let mut reading = VendorReading::default();
    (reading.unit, reading.limit) = ("tokens".into(), 1);
    (reading.remaining, reading.reset_ms) = (Some(0), Some(5_000));
    Attribute::Vendor(vec![reading])
}

fn failing_event() -> impl Strategy<Value = Event> {
    let algo = select(vec![
        Algo::FewestJobs,
        Algo::RoundRobin,
        Algo::Random,
        Algo::PreferFirst,
        Algo::PreferLast,
    ]);
    let targets = select(vec![vec![], vec!["g0"], vec!["s1", "g0"]]);
    let (weight, retries) = (select(vec![1_u64, 1, 2, 3]), select(vec![1, 2, 20]));
    (algo, targets, weight, retries).prop_map(|(algo, targets, weight, retries)| {
        let kinds = [
            LimitKind::Job(JobLimit {
                amount: 9,
                weight: Some(weight),
                ..JobLimit::default()
            }),
            LimitKind::Queue(QueueLimit { amount: 9 }),
            LimitKind::Retry(RetryLimit {
                amount: retries,
                duration: 1,
                backoff: None,
            }),
        ];
        Event {
            id: "e".into(),
            enabled: true,
            limits: kinds
                .map(|kind| Limit {
                    enabled: true,
                    kind,
                })
                .into(),
            targets: targets.into_iter().map(Into::into).collect(),
            algo,
            ..Event::default()
        }
    })
}

/// A few jobs that fail again and again, on up to more workers than a job remembers.
pub(crate) fn failing_jobs() -> impl Strategy<Value = Scenario> {
    let advance_s = prop_oneof![9 => Just(1), 1 => Just(400)];
    let step =
        (advance_s, any::<u8>(), any::<u8>()).prop_map(|(advance_s, started, failed)| Step {
            advance: Advance::Us(advance_s * 1_000_000),
            leader: Leader::Same,
            operations: vec![
                Operation::Started {
                    job: started,
                    attempt: 0,
                    from: Sender::Unnamed,
                },
                Operation::Completed {
                    job: failed,
                    attempt: 0,
                    code: 1,
                    from: Sender::Unnamed,
                },
            ],
        });
    let workers = prop_oneof![
        prop::collection::vec((any::<bool>(), 1_u32..9), 1..12),
        // So few that a last attempt finds the others full.
        prop::collection::vec((any::<bool>(), 1_u32..4), 2..4),
    ];
    let steps = prop::collection::vec(step, 1..50);
    let inputs = (
        select(vec![3, 7, 7]),
        failing_event(),
        workers,
        1_u8..9,
        steps,
    );
    inputs.prop_map(|(format, event, workers, jobs, steps)| {
        let settings = Settings {
            start_timeout_s: 86_400,
            ..Settings::default()
        };
        let mut setup = vec![
            Command::RaiseFormat { to: format },
            Command::PutSettings {
                settings: Box::new(settings),
                if_revision: None,
            },
            Command::PutEvent {
                event: Box::new(event),
                if_revision: None,
            },
        ];
        for (number, (in_group, max_jobs)) in (0_u8..).zip(workers) {
            let worker = WorkerDefinition {
                id: id("s", number).into(),
                groups: Vec::from_iter(in_group.then(|| "g0".into())),
                max_jobs: Some(max_jobs),
                enabled: true,
            };
            setup.extend(with_worker(Command::PutWorker {
                worker,
                if_revision: None,
            }));
        }
        setup.extend((0..jobs).map(|number| {
            Command::Submit(Box::new(JobRequest {
                id: id("j", number),
                event: Some("e".into()),
                ..JobRequest::default()
            }))
        }));
        Scenario {
            zone: "UTC",
            begins_us: 1_772_452_790_000_000,
            setup,
            steps,
        }
    })
}

/// The same on the newest format, where most attempts are lost instead, and workers are busy at times.
pub(crate) fn lost_jobs() -> impl Strategy<Value = Scenario> {
    failing_jobs().prop_map(|mut scenario| {
        scenario.setup[0] = Command::RaiseFormat { to: FORMAT_LATEST };
        let holders = Vec::from_iter(scenario.setup.iter().filter_map(|it| match it {
            Command::WorkerSeen(holder) => Some(holder.clone()),
            _ => None,
        }));
        let requeuing = holders.iter().step_by(2).cloned();
        scenario.setup.extend(requeuing.map(Command::RequeueIfLost));
        for (position, step) in scenario.steps.iter_mut().enumerate() {
            if position % 3 == 0 {
                step.operations.push(Operation::Plain(Command::WorkerBusy {
                    holder: holders[position / 6 % holders.len()].clone(),
                    is_busy: position % 6 == 0,
                }));
            }
            if let Operation::Completed { job, attempt, .. } = step.operations[1]
                && position % 5 > 0
            {
                let from = Sender::Holder;
                step.operations[1] = Operation::Missing { job, attempt, from };
            }
        }
        scenario
    })
}
