//! The model's tenant queues, turns and ranks (S64, S69, S70).

use std::sync::Arc;

use fermata_pool::command::{Command, Executor};

use super::history::{Fact, Gate, Job, Model, Number, Scope, override_change};
use super::job_spec;
use super::lanes::{Lane, Migration, flow_of, has_several_lanes, lane_of};

/// A pool or a snapshot, a tenant, whether the queue is that of takes (S86), and a lane's gates (S169).
pub(crate) type Queue = (Scope, Option<Arc<str>>, bool, Option<Lane>);

/// How many jobs and turns there had been once a turn was taken. Without a turn, the job stands for
/// itself.
pub(crate) type Place = (usize, usize);

/// Priority, place, tag (S95), age (S187) with ticket (S189), and number.
pub(crate) type Rank = (i16, Place, i64, (isize, Number), Number);

/// A queue's turn at a priority.
type Turn = (Queue, i8, Place);

fn turn_of(turns: &[Turn], job: &Job<'_>) -> Place {
    let (queue, priority) = (queue_of(job), job.priority);
    let turn = turns.iter().find(|it| it.1 == priority && it.0 == queue);
    turn.map_or((job.age(), 0), |it| it.2)
}

/// Whether the job shares its queue with jobs of other pools.
pub(crate) fn queues_by_snapshot(job: &Job<'_>) -> bool {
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
    (
        owner,
        job.plan.options.tenant.clone(),
        job.is_take(),
        lane_of(job),
    )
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

/// Whether a job's queue goes to the back after a start.
fn takes_turns(jobs: &[Job<'_>], job: &Job<'_>) -> bool {
    job.has_relatives || job.tenant().is_some() || tenants_wait_in(jobs, &job_spec::pool_of(job))
}

/// The first job of a queue at this priority.
fn first_at<'a>(jobs: &'a [Job<'a>], queue: &Queue, priority: i8) -> Option<&'a Job<'a>> {
    let mut waiting = jobs.iter().filter(|job| job.is_waiting());
    waiting.find(|job| job.priority == priority && queue_of(job) == *queue)
}

fn is_managed(jobs: &[Job<'_>], job: &Job<'_>) -> bool {
    let is_heavy = job.plan.executor == Executor::Worker && job.weight() > 1;
    !job.plan.options.costs.is_empty()
        || job.quota.is_some()
        || job.has_event_gate
        || job.has_dedicated
        || job.promotion.is_some()
        || job.is_nested_work
            && job_spec::rates(job)
                .iter()
                .any(|it| it.0.starts_with("rate:"))
        || tenants_wait_in(jobs, &job_spec::pool_of(job))
        || lane_of(job).is_some() && (is_heavy || has_several_lanes(jobs, job))
}

impl Job<'_> {
    /// Whether it is queued, and could become a head.
    fn is_waiting(&self) -> bool {
        self.in_queue && self.migration != Migration::Splitting
    }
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
    pub(crate) fn has_options(&self) -> bool {
        self.facts.iter().any(|fact| match fact {
            Fact::Submitted { plan, .. } => !plan.options.is_default(),
            Fact::LanesCompete => true,
            other => matches!(other, Fact::Configured(Command::PutQuota { .. })),
        })
    }

    /// Records a fact, and what it means for turns and holds.
    pub(crate) fn push(&mut self, fact: Fact) {
        self.note_competing_lanes(&fact);
        if !self.has_options() {
            return self.facts.push(fact);
        }
        let moves_jobs = matches!(
            fact,
            Fact::Queued(_)
                | Fact::Dequeued(_)
                | Fact::Inherited { .. }
                | Fact::Requeued { .. }
                | Fact::Started(_)
                | Fact::Retried { .. }
                | Fact::AwaitsWorker { .. }
                | Fact::Ended { .. }
                | Fact::Turn(..)
                | Fact::TurnJoined(..)
                | Fact::Migrated(..)
        );
        if !moves_jobs && override_change(&fact).is_none() {
            return self.push_waking(fact);
        }
        let turned = match &fact {
            Fact::Turn(queues, _) => queues.clone(),
            _ => Vec::new(),
        };
        let starting = match &fact {
            Fact::Started(start) => Some(start.job),
            _ => None,
        };
        let (before, queued) = (self.heads(), self.queued_pools());
        let lanes = self.lanes();
        self.push_waking(fact);
        self.follow_lanes(&lanes, &before);
        let still_queued = self.queued_pools();
        let size = |pools: &[Scope], pool: &Scope| pools.iter().filter(|it| *it == pool).count();
        self.drop_lost_turns(|pool| size(&queued, pool) != size(&still_queued, pool));
        self.update_accounts(&turned, starting);
        let after = self.heads();
        for head in before.into_iter().filter(|head| !after.contains(head)) {
            self.facts.push(Fact::Due(head.job));
            if !after.iter().any(|it| it.job == head.job && it.is_managed) {
                self.facts.push(Fact::Deposed(head.job));
            }
        }
    }

    /// The pool of each queued job.
    fn queued_pools(&self) -> Vec<Scope> {
        let jobs = self.jobs();
        Vec::from_iter(jobs.iter().filter(|it| it.in_queue).map(job_spec::pool_of))
    }

    /// From format 5, a quota that loses its last child keeps its turns until it has changed itself (S147).
    pub(crate) fn drop_lost_turns(&mut self, has_changed: impl Fn(&Scope) -> bool) {
        let (jobs, mut lost) = (self.jobs(), self.turns());
        let is_quota = |pool: &Scope| self.bucket_prefix_of_pool(pool).is_some();
        lost.retain(|((pool, ..), ..)| has_changed(pool) || !self.has_format(5) || !is_quota(pool));
        lost.retain(|turn| !self.keeps_turn(&jobs, turn));
        // A quota's edit or override may have made another job the head of a lane.
        lost.extend(
            self.turns()
                .into_iter()
                .filter(|it| self.is_outgrown(&jobs, it)),
        );
        self.facts.extend(
            lost.into_iter()
                .map(|(queue, priority, ..)| Fact::TurnLost(queue, priority)),
        );
    }

    fn keeps_turn(&self, jobs: &[Job<'_>], (queue, priority, _): &Turn) -> bool {
        let Some(job) = first_at(jobs, queue, *priority) else {
            return false;
        };
        let is_kept_by_lane = || {
            let head = self.head_of_queue(jobs, queue).expect("a waiting job");
            has_several_lanes(jobs, job) || is_managed(jobs, head) && self.has_flow(&queue.0)
        };
        takes_turns(jobs, job) || queue.3.is_some() && is_kept_by_lane()
    }

    /// Whether a lane's head was submitted after its turn (S169).
    fn is_outgrown(&self, jobs: &[Job<'_>], (queue, priority, (submitted, _)): &Turn) -> bool {
        let head = self
            .head_of_queue(jobs, queue)
            .filter(|_| queue.3.is_some());
        head.is_some_and(|head| head.priority == *priority && head.age() > *submitted)
    }

    fn head_of_queue<'a>(&self, jobs: &'a [Job<'a>], queue: &Queue) -> Option<&'a Job<'a>> {
        let waiting = jobs
            .iter()
            .filter(|job| job.is_waiting() && queue_of(job) == *queue);
        waiting.min_by_key(|job| (self.is_passed_over(job), job.order()))
    }

    pub(crate) fn turn(&self, job: &Job<'_>) -> Place {
        turn_of(&self.turns(), job)
    }

    /// The rank that a job has as a head, or would get.
    pub(crate) fn rank(&self, job: &Job<'_>) -> Rank {
        match job.quota {
            Some(_) => {
                let placement = self.placement_in_flow(job, self.turn(job), None, &[]);
                (
                    job.order().0,
                    placement.place,
                    placement.tag,
                    job.seniority(),
                    job.number,
                )
            }
            None => self.rank_at(self.turn(job), job),
        }
    }

    fn rank_at(&self, turn: Place, job: &Job<'_>) -> Rank {
        let (place, tag) = match job.quota {
            Some(_) => self.place_and_tag(job, turn),
            None => (turn, 0),
        };
        (job.order().0, place, tag, job.seniority(), job.number)
    }

    fn turns(&self) -> Vec<Turn> {
        let mut turns: Vec<Turn> = Vec::new();
        let (mut submitted, mut place) = (0, 0);
        for fact in &self.facts {
            match fact {
                Fact::Submitted { job, .. } => submitted = *job + 1,
                Fact::Turn(queues, priority) => {
                    place += 1;
                    turns.retain(|it| !(queues.contains(&it.0) && it.1 == *priority));
                    let taken = queues.iter().cloned();
                    turns.extend(taken.map(|queue| (queue, *priority, (submitted, place))));
                }
                Fact::TurnJoined(queue, priority, place) => {
                    turns.retain(|it| (&it.0, it.1) != (queue, *priority));
                    turns.push((queue.clone(), *priority, *place));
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
        let mut waiting: Vec<&Job<'_>> = jobs.iter().filter(|job| job.is_waiting()).collect();
        waiting.sort_by_cached_key(|job| (self.is_passed_over(job), job.order()));
        let (turns, mut queues, mut heads) = (self.turns(), Vec::new(), Vec::new());
        for job in waiting {
            let queue = queue_of(job);
            if !queues.contains(&queue) {
                queues.push(queue);
                heads.push(Head {
                    rank: self.rank_at(turn_of(&turns, job), job),
                    job: job.number,
                    is_managed: is_managed(&jobs, job),
                });
            }
        }
        heads.sort();
        heads
    }

    /// The contended gates that a start used and another job needs (S70).
    fn contended_by(&self, started: &Job<'_>, other: &Job<'_>) -> Vec<&Gate> {
        let facts = self.facts.iter().rev();
        let of_entry = facts.take_while(|fact| !matches!(fact, Fact::Entry { .. }));
        let contended = of_entry.filter_map(|fact| match fact {
            Fact::Contended(gate) => Some(gate),
            _ => None,
        });
        let worker = started.worker().and_then(|id| self.worker(id));
        let is_shared = |gate: &&Gate| match (gate, &worker) {
            (Gate::Rate(scope), _) => {
                scope.starts_with("rate:") && uses(started, scope) && uses(other, scope)
            }
            (Gate::Worker, Some(worker)) => {
                other.plan.executor == Executor::Worker && self.may_run(other, worker.definition)
            }
            (Gate::Event | Gate::TenantSlot(_) | Gate::Slot(_) | Gate::Worker, _) => false,
        };
        contended.filter(is_shared).collect()
    }

    /// Moves the tenant of a head that just started to the back.
    pub(crate) fn take_turn(&mut self, first: Head) {
        let jobs = self.jobs();
        let started = &jobs[first.job];
        let (own, priority) = (queue_of(started), started.priority);
        let mut queues = Vec::new();
        for head in self.heads() {
            let other = &jobs[head.job];
            let queue = queue_of(other);
            if own.1.is_none() || queue.1 != own.1 || other.priority != priority {
                continue;
            }
            let is_same_flow = queue.3.is_some() && flow_of(other) == flow_of(started);
            if is_same_flow || self.is_fair() && head.rank < first.rank {
                continue;
            }
            let contended = self.contended_by(started, other);
            let blocked = self.first_blocked(head.job);
            if !contended.is_empty() && blocked.is_none_or(|it| contended.contains(&&it.gate)) {
                queues.push(queue);
            }
        }
        let has_turns = takes_turns(&jobs, started);
        if !queues.contains(&own) && has_turns && first_at(&jobs, &own, priority).is_some() {
            queues.push(own);
        }
        let is_tracked = self.tracks_flow(&jobs, started);
        let takes_turn = !queues.is_empty() || has_turns && is_tracked;
        if is_tracked {
            let taken = self.facts.iter().filter(|it| matches!(it, Fact::Turn(..)));
            let turn = has_turns.then(|| (jobs.len(), taken.count() + 1));
            self.record_start(first.job, turn);
        }
        if takes_turn {
            self.push(Fact::Turn(queues, priority));
        }
    }
}
