//! The model's tenant queues, turns and holds (S64, S69, S70).

use super::gates::{Blocked, gates_of, wakes};
use super::history::{Fact, Gate, Job, Model, Number, Scope};
use super::job_spec;
use super::named_quotas::is_tenant_window;
use fermata_pool::command::{Command, Executor};
use std::sync::Arc;

/// A pool or a snapshot, a tenant, and whether the queue is that of takes (S86).
pub(crate) type Queue = (Scope, Option<Arc<str>>, bool);

/// Priority, then the last job launched before the turn, the turn's place in the history, and the
/// job. Without a turn, the job stands for itself.
pub(crate) type Rank = (i16, Number, usize, Number);

/// A queue and priority, the last job launched before the turn, and the turn's place in the history.
type Turn = (Queue, i8, Number, usize);

fn rank(turns: &[Turn], job: &Job<'_>) -> Rank {
    let (queue, priority) = (queue_of(job), job.plan.priority);
    let turn = turns.iter().find(|it| it.1 == priority && it.0 == queue);
    let (after, place) = turn.map_or((job.number, 0), |it| (it.2, it.3));
    (job.order().0, after, place, job.number)
}

/// Whether the job shares its queue with jobs of other pools.
fn queues_by_snapshot(job: &Job<'_>) -> bool {
    job.plan.options.tenant.is_some() && job_spec::pool_of(job).starts_with("job:")
}

pub(crate) fn queue_of(job: &Job<'_>) -> Queue {
    let owner = if queues_by_snapshot(job) {
        let own = job.request.limits.iter().filter(|it| it.enabled).count();
        let (targets, executor) = (&job.plan.targets, job.plan.executor);
        format!("{:?}", (job.limits, own, targets, executor)).into()
    } else {
        job_spec::pool_of(job)
    };
    (owner, job.plan.options.tenant.clone(), job.is_take())
}

/// The gates of a pool that are held as one (S64, S80).
#[derive(PartialEq, Eq)]
enum Hold<'a> {
    Pool,
    QuotaSlot,
    QuotaRates,
    TenantSlot,
    TenantRates,
    Bucket(&'a str),
    Server,
}

fn hold_of<'a>(job: &Job<'_>, gate: &'a Gate) -> Hold<'a> {
    match gate {
        Gate::Server => Hold::Server,
        Gate::Rate(scope) if scope.starts_with("rate:") => Hold::Bucket(scope),
        _ if job.quota.is_none() => Hold::Pool,
        Gate::TenantSlot => Hold::TenantSlot,
        // Only a hold blocks a take here (S86).
        Gate::Slot if job.is_take() => Hold::QuotaRates,
        Gate::Slot => Hold::QuotaSlot,
        Gate::Rate(scope) if is_tenant_window(scope) => Hold::TenantRates,
        Gate::Rate(_) => Hold::QuotaRates,
    }
}

fn is_tenant_gate(job: &Job<'_>, gate: &Gate) -> bool {
    matches!(hold_of(job, gate), Hold::TenantSlot | Hold::TenantRates)
}

/// Whether two jobs would meet at the gate that the first one holds.
fn shares(holder: &Job<'_>, gate: &Gate, other: &Job<'_>) -> bool {
    let servers = |job: &Job<'_>| {
        let weight = job_spec::weight(job.limits.expect("resolved"));
        (job.plan.executor, job.plan.targets.clone(), weight)
    };
    let same_pool = || job_spec::pool_of(holder) == job_spec::pool_of(other);
    let same_tenant = || same_pool() && holder.tenant() == other.tenant();
    match hold_of(holder, gate) {
        Hold::Bucket(scope) => uses(other, scope),
        Hold::Pool | Hold::QuotaRates => same_pool(),
        Hold::QuotaSlot => same_pool() && !other.is_take(),
        Hold::TenantRates => same_tenant(),
        Hold::TenantSlot => same_tenant() && !other.is_take(),
        Hold::Server => servers(holder) == servers(other),
    }
}

fn uses(job: &Job<'_>, scope: &str) -> bool {
    job_spec::rates(job).iter().any(|(it, ..)| **it == *scope)
}

/// Takes count as jobs with a tenant (S86).
fn tenants_wait_in(jobs: &[Job<'_>], pool: &Scope) -> bool {
    let has_tenant = |job: &&Job<'_>| job.in_queue && (job.tenant().is_some() || job.is_take());
    let mut waiting = jobs.iter().filter(has_tenant);
    waiting.any(|job| job_spec::pool_of(job) == *pool)
}

/// Whether a queue can have a turn at this priority.
fn takes_turns(jobs: &[Job<'_>], queue: &Queue, priority: i8) -> bool {
    let mut waiting = jobs.iter().filter(|job| job.in_queue);
    waiting.any(|job| job.plan.priority == priority && queue_of(job) == *queue)
        && (queue.1.is_some() || tenants_wait_in(jobs, &queue.0))
}

/// The first job of a queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Head {
    pub(crate) rank: Rank,
    pub(crate) job: Number,
    pub(crate) is_managed: bool,
}

impl Model {
    /// Without options or quotas there are no turns or holds, and the searches for them can be skipped.
    fn has_options(&self) -> bool {
        self.facts.iter().any(|fact| match fact {
            Fact::Launched { plan, .. } => !plan.options.is_default(),
            other => matches!(other, Fact::Configured(Command::PutQuota { .. })),
        })
    }

    /// Records a fact, and what it means for turns and holds.
    pub(crate) fn push(&mut self, fact: Fact) {
        if !self.has_options() {
            return self.facts.push(fact);
        }
        let moves_jobs = matches!(
            fact,
            Fact::Queued(_)
                | Fact::Requeued { .. }
                | Fact::Started(_)
                | Fact::Retried { .. }
                | Fact::Ended { .. }
                | Fact::Turn(..)
        );
        if !moves_jobs {
            if matches!(
                fact,
                Fact::Reset(_) | Fact::Configured(_) | Fact::OverrideExpired(_)
            ) {
                let woken = self.holds().into_iter().map(|(_, gate)| gate);
                let woken = woken.filter(|gate| wakes(&fact, gate, ""));
                self.facts.extend(woken.map(Fact::Contended));
            }
            return self.facts.push(fact);
        }
        let before = self.heads();
        self.facts.push(fact);
        let jobs = self.jobs();
        let mut lost = self.turns();
        lost.retain(|(queue, priority, ..)| !takes_turns(&jobs, queue, *priority));
        let lost = lost.into_iter();
        self.facts
            .extend(lost.map(|(queue, priority, ..)| Fact::TurnLost(queue, priority)));
        let after = self.heads();
        let changed = before.into_iter().filter(|head| !after.contains(head));
        self.facts.extend(changed.map(|head| Fact::Due(head.job)));
    }

    fn turns(&self) -> Vec<Turn> {
        let mut turns: Vec<Turn> = Vec::new();
        let mut launched = 0;
        for (place, fact) in self.facts.iter().enumerate() {
            match fact {
                Fact::Launched { job, .. } => launched = *job,
                Fact::Turn(queues, priority) => {
                    turns.retain(|it| !(queues.contains(&it.0) && it.1 == *priority));
                    let taken = queues.iter().cloned();
                    turns.extend(taken.map(|queue| (queue, *priority, launched, place)));
                }
                Fact::TurnLost(queue, priority) => {
                    turns.retain(|it| (&it.0, it.1) != (queue, *priority));
                }
                _ => {}
            }
        }
        turns
    }

    /// The head of every queue, by rank.
    pub(crate) fn heads(&self) -> Vec<Head> {
        let jobs = self.jobs();
        let mut waiting: Vec<&Job<'_>> = jobs.iter().filter(|job| job.in_queue).collect();
        waiting.sort_by_key(|job| job.order());
        let (turns, mut queues, mut heads) = (self.turns(), Vec::new(), Vec::new());
        for job in waiting {
            let queue = queue_of(job);
            if !queues.contains(&queue) {
                queues.push(queue);
                heads.push(Head {
                    rank: rank(&turns, job),
                    job: job.number,
                    is_managed: !job.plan.options.costs.is_empty()
                        || job.quota.is_some()
                        || tenants_wait_in(&jobs, &job_spec::pool_of(job)),
                });
            }
        }
        heads.sort();
        heads
    }

    /// Whether the job's cost exceeds the capacity in effect at this gate (S62, S81).
    pub(crate) fn is_oversized(&self, job: &Job<'_>, gate: &Gate) -> bool {
        let Gate::Rate(scope) = gate else {
            return false;
        };
        let demand = self.demand(job, scope);
        matches!(demand, Some((needed, Some(capacity))) if (1..needed).contains(&capacity))
    }

    /// The heads that hold a gate, by rank.
    pub(crate) fn holds(&self) -> Vec<(Head, Gate)> {
        if !self.has_options() {
            return Vec::new();
        }
        let managed = self.heads().into_iter().filter(|head| head.is_managed);
        let waiting = managed.filter_map(|head| Some((head, self.waits_for(head.job)?)));
        let holds = |(head, gate): &(Head, Gate)| !self.is_oversized(&self.job(head.job), gate);
        waiting.filter(holds).collect()
    }

    /// The gates that earlier heads hold and the job needs, by the holder's rank.
    pub(crate) fn held_against(&self, job: &Job<'_>) -> Vec<Gate> {
        self.held_among(&self.holds(), job)
    }

    pub(crate) fn held_among(&self, holds: &[(Head, Gate)], job: &Job<'_>) -> Vec<Gate> {
        let is_against = |(head, gate): &&(Head, Gate)| {
            head.rank < rank(&self.turns(), job) && shares(&self.job(head.job), gate, job)
        };
        holds
            .iter()
            .filter(is_against)
            .map(|(_, gate)| gate.clone())
            .collect()
    }

    /// Records the gate that blocked a head. A managed head takes it over from a later one.
    pub(crate) fn block(&mut self, number: Number, blocked: Blocked) {
        let job = self.job(number);
        let gate = blocked.gate;
        let mut displaced = Vec::new();
        if self.has_options()
            && self
                .heads()
                .iter()
                .any(|it| it.job == number && it.is_managed)
        {
            if !self.held_against(&job).is_empty() {
                return;
            }
            if !self.is_oversized(&job, &gate) {
                displaced = self.holds();
                displaced.retain(|(head, held)| {
                    let holder = self.job(head.job);
                    hold_of(&holder, held) == hold_of(&job, &gate) && shares(&holder, held, &job)
                });
            }
        }
        for (head, _) in displaced {
            self.push(Fact::Due(head.job));
        }
        self.push(Fact::Blocked { job: number, gate });
    }

    pub(crate) fn wake_holders(&mut self) {
        for (head, gate) in self.holds() {
            let job = self.job(head.job);
            let is_closed = |own: &Gate| is_tenant_gate(&job, own) && !self.is_open(&job, own);
            if self.is_open(&job, &gate) {
                self.push(Fact::Due(head.job));
                self.push(Fact::Contended(gate));
            } else if !is_tenant_gate(&job, &gate) && gates_of(&job).iter().any(is_closed) {
                // A tenant at its own limit holds nothing that others need (S84).
                self.push(Fact::Due(head.job));
            }
        }
    }

    /// The contended gates that a start used and another job needs (S70).
    fn contended_by(&self, started: &Job<'_>, other: &Job<'_>) -> Vec<&Gate> {
        let facts = self.facts.iter().rev();
        let of_entry = facts.take_while(|fact| !matches!(fact, Fact::Entry { .. }));
        let contended = of_entry.filter_map(|fact| match fact {
            Fact::Contended(gate) => Some(gate),
            _ => None,
        });
        let server = started.server().and_then(|id| self.server(id));
        let is_shared = |gate: &&Gate| match (gate, &server) {
            (Gate::Rate(scope), _) => {
                scope.starts_with("rate:") && uses(started, scope) && uses(other, scope)
            }
            (Gate::Server, Some(server)) => {
                other.plan.executor == Executor::Server && other.targets(server.definition)
            }
            (Gate::TenantSlot | Gate::Slot | Gate::Server, _) => false,
        };
        contended.filter(is_shared).collect()
    }

    /// Moves the tenant of a head that just started to the back.
    pub(crate) fn take_turn(&mut self, number: Number) {
        let jobs = self.jobs();
        let started = &jobs[number];
        let (own, priority) = (queue_of(started), started.plan.priority);
        let mut queues = Vec::new();
        for head in self.heads() {
            let other = &jobs[head.job];
            let queue = queue_of(other);
            if own.1.is_none() || queue.1 != own.1 || other.plan.priority != priority {
                continue;
            }
            let contended = self.contended_by(started, other);
            let blocked = self.first_blocked(head.job);
            if !contended.is_empty() && blocked.is_none_or(|it| contended.contains(&&it.gate)) {
                queues.push(queue);
            }
        }
        if !queues.contains(&own) && takes_turns(&jobs, &own, priority) {
            queues.push(own);
        }
        self.push(Fact::Turn(queues, priority));
    }
}
