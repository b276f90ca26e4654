//! The model's lanes, flows, offers and modes (S169–S175).
//!
//! No scenario gives a tenant more than 16 lanes, so there are no followers. `crate::lanes` tests those.

use std::collections::BTreeSet;
use std::sync::Arc;

use fermata_pool::command::Executor;
use fermata_pool::limits::{LimitKind, Mode};

use super::accounts::{Ledger, Placement, account_in};
use super::coverage::Case;
use super::gates::gates_of;
use super::history::{Fact, Gate, Job, Model, Number, Scope, Wait};
use super::job_spec;
use super::turns::{Head, Place, Queue, Rank, queue_of, queues_by_snapshot};

type Names = BTreeSet<Box<str>>;

/// Its event, whether its `job` limit has a rate, its keys, and its targets and weight if it needs a worker.
pub(crate) type Lane = (Option<Box<str>>, bool, Names, Option<(Names, u64)>);

/// A pool, a tenant, whether it consists of takes, and a priority.
pub(crate) type Flow = (Scope, Option<Arc<str>>, bool, i8);

/// A place, a tag, and the pool of the tag's clock.
pub(crate) type Position = (Place, i64, Scope);

#[derive(Clone, Debug, Default)]
pub(crate) struct FlowState {
    /// The age of the job that started last.
    last_start: usize,
    turn: Option<Place>,
    /// Unset until a head has given way since the last start.
    position: Option<Position>,
}

impl FlowState {
    /// Whether a head must give way after the last start. A promoted one is never too old for that.
    fn concerns(&self, head: &Job<'_>) -> bool {
        head.promotion.is_some() || self.last_start < head.age()
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Migration {
    /// The job is in a queue of format 5, or would be.
    Pending,
    /// That queue has lost its head.
    Splitting,
    Done,
}

pub(crate) fn lane_of(job: &Job<'_>) -> Option<Lane> {
    if job.migration != Migration::Done || queues_by_snapshot(job) {
        return None;
    }
    let limits = job.limits.expect("resolved");
    let keys = limits.iter().filter_map(|limit| match &limit.kind {
        LimitKind::Rate(rate) => Some(rate.key.clone()),
        _ => None,
    });
    let has_rate = job_spec::pool_rate(limits).is_some() && job_spec::quota_name(limits).is_none();
    let targets = || BTreeSet::from_iter(job.plan.targets.iter().cloned());
    let workers = (job.plan.executor == Executor::Worker).then(|| (targets(), job.weight()));
    Some((job.plan.event.clone(), has_rate, keys.collect(), workers))
}

pub(crate) fn flow_of(job: &Job<'_>) -> Flow {
    let tenant = job.plan.options.tenant.clone();
    (job_spec::pool_of(job), tenant, job.is_take(), job.priority)
}

/// Whether two queues are different ones of the same pool, tenant and class.
fn are_neighbours(one: &Queue, other: &Queue) -> bool {
    (&one.0, &one.1, one.2) == (&other.0, &other.1, other.2) && one.3 != other.3
}

/// Whether the job's tenant has another queue of its class in its pool.
pub(crate) fn has_several_lanes(jobs: &[Job<'_>], job: &Job<'_>) -> bool {
    let own = queue_of(job);
    let mut waiting = jobs.iter().filter(|other| other.in_queue);
    waiting.any(|other| are_neighbours(&own, &queue_of(other)))
}

fn other_lanes<'a>(lanes: &'a BTreeSet<Queue>, lane: &Queue) -> Vec<&'a Queue> {
    let others = lanes.iter().filter(|other| are_neighbours(lane, other));
    Vec::from_iter(others.filter(|_| lane.3.is_some()))
}

pub(crate) fn slot_mode(job: &Job<'_>) -> Option<Mode> {
    let limits = job.limits.expect("resolved");
    job_spec::pool_mode(limits).filter(|_| job_spec::pool_rate(limits).is_none())
}

pub(crate) fn waits_for_worker(job: &Job<'_>) -> bool {
    let mut limits = job.limits.expect("resolved").iter();
    limits.any(|limit| match &limit.kind {
        LimitKind::Job(job) => job.mode.is_some(),
        other => matches!(other, LimitKind::Rate(_)),
    })
}

pub(crate) fn awaits_offer(job: &Job<'_>, gate: &Gate) -> bool {
    *gate == Gate::Worker && job.weight() == 1 && lane_of(job).is_some()
}

/// Whether a hold stops no other job, so that it outlasts the tenant's limit.
pub(crate) fn obstructs_nobody(job: &Job<'_>, wait: &Wait) -> bool {
    let needs_one_unit = matches!(&wait.gate, Gate::Rate(scope)
        if scope.starts_with("rate:") && job_spec::cost(job, scope) == 1);
    (awaits_offer(job, &wait.gate) || needs_one_unit && lane_of(job).is_some())
        && wait.kept.is_empty()
        && wait.reservation.is_none()
}

impl Job<'_> {
    pub(crate) fn is_ranked(&self) -> bool {
        self.quota.is_some() || !self.plan.options.is_default()
    }

    /// Whether S170 concerns the job.
    fn keeps_worker_order(&self) -> bool {
        self.quota.is_none()
            && self.plan.executor == Executor::Worker
            && job_spec::job_limit(self.limits.expect("resolved")).is_some()
    }
}

impl Model {
    /// The lanes that have jobs.
    pub(crate) fn lanes(&self) -> BTreeSet<Queue> {
        let jobs = self.jobs();
        let queues = jobs.iter().filter(|job| job.in_queue).map(queue_of);
        queues.filter(|queue| queue.3.is_some()).collect()
    }

    /// Ends the shortcut of `has_options` if a job is about to wait where lanes or weights matter.
    pub(crate) fn note_competing_lanes(&mut self, fact: &Fact) {
        if let Fact::Queued(number) | Fact::Requeued { job: number, .. } = fact
            && self.has_format(6)
            && !self.has_options()
        {
            let jobs = self.jobs();
            let job = &jobs[*number];
            if job.weight() > 1 || job.is_nested_work || has_several_lanes(&jobs, job) {
                self.facts.push(Fact::LanesCompete);
            }
        }
    }

    /// Forgets empty flows, and wakes a head whose tenant's second lane has begun or ended (S170).
    pub(crate) fn follow_lanes(&mut self, before: &BTreeSet<Queue>, heads: &[Head]) {
        let (jobs, after, mut facts) = (self.jobs(), self.lanes(), Vec::new());
        for lane in before.symmetric_difference(&after) {
            if let [other] = other_lanes(&after, lane)[..] {
                let waiting = jobs
                    .iter()
                    .filter(|it| it.in_queue && queue_of(it) == *other);
                let head = waiting.min_by_key(|job| job.order());
                let was_managed = |job| heads.iter().any(|it| it.job == job && it.is_managed);
                let head = head.filter(|it| it.keeps_worker_order() && was_managed(it.number));
                let awaits_worker =
                    |head: &&Job<'_>| self.waits_for(head.number) == Some(Gate::Worker);
                if let Some(head) = head.filter(awaits_worker) {
                    facts.extend([
                        Fact::Due(head.number),
                        Fact::Cleared(head.number, Gate::Worker),
                    ]);
                }
            }
        }
        for flow in self.flows() {
            if !jobs.iter().any(|job| job.in_queue && flow_of(job) == *flow) {
                facts.push(Fact::Flow(flow.clone(), None));
            }
        }
        self.facts.extend(facts);
    }

    /// Moves the jobs that were queued on an older format. One entry moves more than any scenario has.
    pub(crate) fn migrate_to_lanes(&mut self) {
        let jobs = self.jobs();
        let mut pending = Vec::from_iter(jobs.iter().filter(|it| it.migration != Migration::Done));
        if !self.has_format(6) || pending.is_empty() {
            return;
        }
        // A pool without a quota is as old as its first job.
        let first_submission_in = |pool: &Scope| {
            let is_in_pool =
                |job: &Job<'_>| job.limits.is_some() && job_spec::pool_of(job) == *pool;
            let mut facts = self.facts.iter();
            facts
                .position(|it| matches!(it, Fact::Submitted { job, .. } if is_in_pool(&jobs[*job])))
        };
        pending.sort_by_cached_key(|job| {
            let (pool, tenant, is_take, _) = queue_of(job);
            let created = self
                .creation_of(&pool)
                .or_else(|| first_submission_in(&pool));
            (is_take, created, pool, tenant, job.order())
        });
        let mut facts = vec![Fact::LanesCompete];
        let events = BTreeSet::from_iter(pending.iter().filter_map(|job| job.plan.event.as_ref()));
        facts.extend((events.len() > 1).then_some(Fact::Reached(Case::EventsMigrated)));
        for queue in pending.chunk_by(|one, other| queue_of(one) == queue_of(other)) {
            let is_split = !queues_by_snapshot(queue[0]);
            let split = || queue.iter().filter(|_| is_split);
            facts.extend(
                split()
                    .rev()
                    .map(|job| Fact::Migrated(job.number, Migration::Splitting)),
            );
            // A job that was displaced as a head may still have that wait on record.
            facts.extend(split().map(|job| Fact::Due(job.number)));
            let skipped = split().filter(|job| slot_mode(job) == Some(Mode::Skip));
            facts.extend(skipped.map(|job| Fact::Exempted(job.number)));
            facts.extend(
                queue
                    .iter()
                    .map(|job| Fact::Migrated(job.number, Migration::Done)),
            );
        }
        facts.into_iter().for_each(|fact| self.push(fact));
    }

    /// The pool and tenant whose jobs share one worker gate with this one (S170).
    pub(crate) fn workers_of(&self, job: &Job<'_>) -> Option<(Scope, Option<Arc<str>>)> {
        let own = queue_of(job);
        (own.3.is_some()
            && job.keeps_worker_order()
            && !other_lanes(&self.lanes(), &own).is_empty())
        .then_some((own.0, own.1))
    }

    /// The job of another lane that a job must wait behind (S170).
    pub(crate) fn first_lacking_worker(&self, job: &Job<'_>) -> Option<Number> {
        let (workers, jobs, holds) = (self.workers_of(job)?, self.jobs(), self.holds());
        let holder = holds.iter().find(|(head, gate)| {
            *gate == Gate::Worker && self.workers_of(&jobs[head.job]).as_ref() == Some(&workers)
        });
        if let Some((holder, _)) = holder {
            return (holder.rank < self.rank(job)).then_some(holder.job);
        }
        let lanes = self.lanes();
        let [lane] = other_lanes(&lanes, &queue_of(job))[..] else {
            return None;
        };
        let mut heads = self.heads().into_iter();
        let head = heads.find(|head| queue_of(&jobs[head.job]) == *lane)?;
        let first = &jobs[head.job];
        let held_back_at = || {
            let held = self.held_against(first);
            gates_of(first).into_iter().find(|gate| held.contains(gate))
        };
        let gate = self.waits_for(head.job).or_else(held_back_at)?;
        (gate == Gate::Worker && first.keeps_worker_order() && first.order() < job.order())
            .then_some(head.job)
    }

    pub(crate) fn has_no_usable_worker(&self, job: &Job<'_>) -> bool {
        lane_of(job).is_some() && !job.keeps_worker_order() && self.lacks_usable_worker(job)
    }

    /// Whether a job without a worker would be aborted instead of waiting (S174).
    pub(crate) fn would_abort(&self, job: &Job<'_>) -> bool {
        let limits = job.limits.expect("resolved");
        self.has_format(6)
            && !job.was_requeued
            && !job.is_triggered()
            && !waits_for_worker(job)
            && !self.waits_by_default(job)
            && job_spec::quota_name(limits).is_none()
            && job_spec::non_zero_queue(limits).is_none()
    }

    /// Whether a queued job in `skip` mode waits for a slot (S175).
    pub(crate) fn waits_for_slot_anyway(&self, job: &Job<'_>, gate: &Gate) -> bool {
        let pool = match gate {
            Gate::Slot(pool) => pool.clone(),
            _ => job_spec::pool_of(job),
        };
        let is_closed = |gate: &Gate| matches!(gate, Gate::Rate(_)) && !self.is_open(job, gate);
        self.effective_amount(job, &pool) == Some(0)
            || gates_of(job).iter().any(is_closed)
            || job.plan.executor == Executor::Worker && self.unreserved(job).is_empty()
    }

    pub(crate) fn can_compete(&self, job: &Job<'_>) -> bool {
        let is_open = |gate: &Gate| match gate {
            Gate::Rate(scope) if scope.starts_with("rate:") => self.is_open(job, gate),
            Gate::Event | Gate::Worker => self.is_open(job, gate),
            _ => true,
        };
        lane_of(job).is_none() || gates_of(job).iter().all(is_open) && !self.is_passed_over(job)
    }

    fn flows(&self) -> BTreeSet<&Flow> {
        let flows = self.facts.iter().filter_map(|fact| match fact {
            Fact::Flow(flow, _) => Some(flow),
            _ => None,
        });
        let flows = BTreeSet::from_iter(flows).into_iter();
        flows.filter(|flow| self.flow(flow).is_some()).collect()
    }

    fn flow(&self, flow: &Flow) -> Option<&FlowState> {
        self.facts.iter().rev().find_map(|fact| match fact {
            Fact::Flow(of, state) if of == flow => Some(state.as_ref()),
            _ => None,
        })?
    }

    /// Whether a flow without a tenant has a last start in this pool.
    pub(crate) fn has_flow(&self, pool: &Scope) -> bool {
        self.flows()
            .iter()
            .any(|it| it.0 == *pool && it.1.is_none())
    }

    pub(crate) fn tracks_flow(&self, jobs: &[Job<'_>], started: &Job<'_>) -> bool {
        let flow = flow_of(started);
        let has_work = jobs.iter().any(|job| job.in_queue && flow_of(job) == flow);
        self.flow(&flow).is_some()
            || has_work && !other_lanes(&self.lanes(), &queue_of(started)).is_empty()
    }

    pub(crate) fn record_start(&mut self, started: Number, turn: Option<Place>) {
        let job = self.job(started);
        let flow = flow_of(&job);
        let state = FlowState {
            last_start: job.age(),
            turn: turn.or(self.flow(&flow).and_then(|old| old.turn)),
            position: None,
        };
        self.facts.push(Fact::Flow(flow, Some(state)));
    }

    /// Lets a head keep the rank that S136 gives it.
    pub(crate) fn exemption_from_flow(&self, number: Number) -> Option<Fact> {
        let flow = flow_of(&self.job(number));
        let mut state = self.flow(&flow)?.clone();
        state.last_start = state.last_start.max(self.job(number).age());
        Some(Fact::Flow(flow, Some(state)))
    }

    /// The tagged heads of the lanes of a job's tenant and priority, of any class, oldest first.
    fn tagged_heads(&self, job: &Job<'_>) -> Vec<(Job<'_>, &Placement)> {
        let (jobs, (pool, tenant, _, priority)) = (self.jobs(), flow_of(job));
        let heads = self
            .placements()
            .into_iter()
            .map(|it| (jobs[it.job].clone(), it));
        let mut heads = Vec::from_iter(heads.filter(|(head, _)| {
            let flow = flow_of(head);
            (&flow.0, &flow.1, flow.3) == (&pool, &tenant, priority) && lane_of(head).is_some()
        }));
        heads.sort_by_key(|(head, _)| head.seniority());
        heads
    }

    /// The present and the `deposed` head of a job's lane.
    fn former_heads(&self, job: &Job<'_>, deposed: &[Number]) -> Vec<Job<'_>> {
        let (jobs, placed) = (self.jobs(), self.placements().into_iter().map(|it| it.job));
        let heads = placed
            .chain(deposed.iter().copied())
            .map(|it| jobs[it].clone());
        heads
            .filter(|head| queue_of(head) == queue_of(job))
            .collect()
    }

    /// Whether a job opens a lane while its account in this pool has only heads that cannot compete.
    pub(crate) fn is_stalled(&self, job: &Job<'_>, pool: &Scope, deposed: &[Number]) -> bool {
        // A head that a new quota tags has opened its lane earlier.
        let is_edit = |fact: &Fact| matches!(fact, Fact::Configured(_));
        let is_move = |fact: &&Fact| {
            is_edit(fact)
                || matches!(
                    fact,
                    Fact::Queued(_) | Fact::Requeued { .. } | Fact::Migrated(..)
                )
        };
        let is_edited = job.in_queue && self.facts.iter().rfind(is_move).is_some_and(is_edit);
        if lane_of(job).is_none() || is_edited || !self.former_heads(job, deposed).is_empty() {
            return false;
        }
        let heads = self.placements().into_iter().filter_map(|it| {
            let head = self.job(it.job);
            let uses_pool = it.ledger.0 == *pool || flow_of(&head).0 == *pool;
            let shares_account = uses_pool && account_in(&head, pool) == account_in(job, pool);
            (shares_account && lane_of(&head).is_some()).then_some(head)
        });
        let heads = Vec::from_iter(heads);
        !heads.is_empty() && !heads.iter().any(|head| self.can_compete(head))
    }

    fn siblings(&self, job: &Job<'_>, ledger: &Ledger) -> Vec<(Job<'_>, &Placement)> {
        let mut heads = self.tagged_heads(job);
        heads.retain(|(head, it)| {
            it.ledger == *ledger && are_neighbours(&queue_of(head), &queue_of(job))
        });
        heads
    }

    /// The last position among the older siblings that can compete, before `starting` takes its gates.
    pub(crate) fn position_ahead(
        &self,
        job: &Job<'_>,
        ledger: &Ledger,
        starting: Option<Number>,
    ) -> Option<(Place, i64)> {
        let mut older = self.siblings(job, ledger);
        older.retain(|(head, _)| head.age() < job.age());
        let before = starting
            .filter(|_| !older.is_empty())
            .map(|it| self.before_start(it));
        let model = before.as_ref().unwrap_or(self);
        older.retain(|(head, _)| model.can_compete(head));
        older.iter().map(|(_, it)| (it.place, it.tag)).max()
    }

    /// A copy in which a starting head has let go of its holds, but taken nothing yet.
    fn before_start(&self, number: Number) -> Model {
        let start = self
            .facts
            .iter()
            .rposition(|it| matches!(it, Fact::Started(_)));
        let mut before = self.clone();
        before.facts.truncate(start.expect("a start"));
        before.facts.push(Fact::Due(number));
        before
    }

    pub(crate) fn position_behind(
        &self,
        job: &Job<'_>,
        ledger: &Ledger,
        deposed: &[Number],
    ) -> Option<(Place, i64)> {
        let former = self.former_heads(job, deposed);
        let is_successor = former.iter().any(|head| head.order() < job.order());
        let mut siblings = self.siblings(job, ledger).into_iter();
        let (_, younger) = siblings.find(|(head, _)| head.age() > job.age())?;
        (!is_successor).then_some((younger.place, younger.tag))
    }

    /// Moves a head that is about to be evaluated to its flow's position, if it must (S171).
    pub(crate) fn defer_to_flow(&mut self, head: Head) -> bool {
        if self.give_way(head) {
            return true;
        }
        let job = self.job(head.job);
        let fact = (self.place_of_older_lanes(&job))
            .map(|it| Fact::TurnJoined(queue_of(&job), flow_of(&job).3, it));
        let has_moved = fact.is_some();
        self.facts.extend(fact);
        has_moved
    }

    /// The last place among the older heads of its tenant, if a head that lacks a worker ranks before that (S170).
    pub(crate) fn place_of_older_lanes(&self, job: &Job<'_>) -> Option<Place> {
        let workers = self
            .workers_of(job)
            .filter(|_| self.has_format(7) && !self.has_worker(job))?;
        let (jobs, own) = (self.jobs(), self.rank(job));
        let is_older = |head: &Head| {
            let other = &jobs[head.job];
            head.rank.0 == own.0
                && other.age() < job.age()
                && self.workers_of(other).as_ref() == Some(&workers)
        };
        let places = self
            .heads()
            .into_iter()
            .filter(is_older)
            .map(|it| it.rank.1);
        places.max().filter(|last| *last > own.1 && last.1 > 0)
    }

    fn give_way(&mut self, head: Head) -> bool {
        let job = self.job(head.job);
        let (flow, queue) = (flow_of(&job), queue_of(&job));
        let state = self.flow(&flow).filter(|it| it.concerns(&job));
        let Some(mut state) = state
            .filter(|_| head.is_managed && queue.3.is_some())
            .cloned()
        else {
            return false;
        };
        let turn = state.turn.unwrap_or((job.age(), 0));
        let position = state.position.get_or_insert_with(|| match job.quota {
            None => (turn, 0, flow.0.clone()),
            Some(_) => {
                let new = self.placement_after_start(&job, turn);
                let ahead = self.position_ahead(&job, &new.ledger, None).into_iter();
                let (place, tag) = ahead.fold((new.place, new.tag), Ord::max);
                (place, tag, new.ledger.0)
            }
        });
        let (position, is_governed) = (position.clone(), job.quota.is_some());
        if (position.0, position.1) <= (head.rank.1, head.rank.2) || !self.can_compete(&job) {
            return false;
        }
        self.facts.push(Fact::Flow(flow.clone(), Some(state)));
        match is_governed {
            true => self.retag(head.job, position),
            false => self.facts.push(Fact::TurnJoined(queue, flow.3, position.0)),
        }
        true
    }

    /// The rank of the first head that a worker is offered to (S172).
    pub(crate) fn first_offer(&self) -> Option<Rank> {
        let (jobs, mut waits) = (self.jobs(), self.waits());
        waits.retain(|(head, wait)| awaits_offer(&jobs[head.job], &wait.gate));
        let names = |job: &Job<'_>| {
            let targets = match &job.plan.targets[..] {
                [] => vec![None],
                targets => Vec::from_iter(targets.iter().cloned().map(Some)),
            };
            // The workers that are dedicated to its event count as other targets (S184).
            let event = job.plan.event.clone().filter(|_| job.has_dedicated);
            let dedicated = targets.iter().map(|name| (event.clone(), name.clone()));
            let shared = targets.iter().filter(|_| !self.needs_filter(job));
            Vec::from_iter(dedicated.chain(shared.map(|name| (None, name.clone()))))
        };
        let is_offered = |head: &Head| {
            let job = &jobs[head.job];
            let workers = self.unreserved(job);
            names(job).iter().any(|name| {
                let has_room = workers.iter().any(|worker| {
                    let (event, target) = (&name.0, name.1.as_ref());
                    event.is_none() == self.filter_of(&worker.id).is_empty()
                        && target.is_none_or(|it| **it == *worker.id || worker.groups.contains(it))
                });
                let mut older = waits
                    .iter()
                    .map(|it| &jobs[it.0.job])
                    .filter(|it| it.seniority() < job.seniority());
                has_room && !older.any(|it| flow_of(it) == flow_of(job) && names(it).contains(name))
            })
        };
        let rank = |head: Head| {
            let state = self
                .flow(&flow_of(&jobs[head.job]))
                .filter(|it| it.concerns(&jobs[head.job]));
            let position = state.and_then(|state| state.position.as_ref());
            position.map_or(head.rank, |it| {
                head.rank
                    .max((head.rank.0, it.0, it.1, head.rank.3, head.job))
            })
        };
        waits
            .iter()
            .map(|it| it.0)
            .filter(is_offered)
            .map(rank)
            .min()
    }

    pub(crate) fn accept_offer(&mut self, job: Number) {
        self.facts.extend([
            Fact::Due(job),
            Fact::Contended(Gate::Worker),
            Fact::Cleared(job, Gate::Worker),
        ]);
    }
}

impl Model {
    /// Whether a job waits at any gate although it has no `queue` limit (S216).
    pub(crate) fn waits_by_default(&self, job: &Job<'_>) -> bool {
        let mut limits = job.limits.expect("resolved").iter();
        self.has_format(8)
            && !limits.any(|it| matches!(it.kind, LimitKind::Job(_) | LimitKind::Queue(_)))
    }
}
