//! Serves the lanes of a tenant as one *flow*: oldest head first, and within one share (S171). Its takes
//! and its free work are further flows on the same account, so that they need not wait out a backlog of jobs.
//!
//! A head is ranked when it becomes one. If another lane of its tenant has started a job since, that rank is
//! too good, and a tenant with 1,000 lanes would start 1,000 jobs in a row. Ranking every head again after
//! each start would take too long, so a head *gives way* only when it is about to be evaluated:
//!
//! 1. The first one after a start computes the flow's *position*, which is the rank that it would get now.
//! 2. It and all further ones move there, where they are ordered by age.
//! 3. In a flow with many lanes they *follow* the position from then on, and `lines` moves them in one step.
//!
//! A head whose event, buckets or workers are closed neither gives way nor sets the position, so work that cannot
//! start affects no other rank. A head that is older than the last start keeps its rank, or the tenant's other
//! lanes could starve it.

use alloc::sync::Arc;

use crate::collections::violations::Required;
use crate::model::command::Executor;
use crate::model::job::{JobNumber, ScopeNumber};
use crate::model::queue::{FlowKey, FlowPosition, FlowState, QueueKey, Rank, Tagged, Turn};
use crate::model::queue_order::{is_promoted, order};
use crate::model::share::AccountKey;
use crate::parts::gates::Applicant;
use crate::parts::waiters::managed::index::ManagedHead;
use crate::parts::waiters::{Scheduler, Waiters, WaitersView};

/// How many other heads of its flow a decision about one head examines. In a flow with more lanes, a head
/// that gives way becomes a follower. Part of the format.
const SIBLINGS_MAX: usize = 16;

impl Scheduler<'_> {
    /// Call this before evaluating a due head. Returns whether it has moved back instead.
    pub(in crate::parts::waiters) fn defer_to_flow(&mut self, number: JobNumber) -> bool {
        self.give_way(number) || self.move_behind_older_lanes(number)
    }

    fn move_behind_older_lanes(&mut self, number: JobNumber) -> bool {
        let found =
            self.waiters.managed.get(number).and_then(|head| {
                Some((self.view().position_of_older_lanes(head)?, head.job.clone()))
            });
        let Some((tagged, job)) = found else {
            return false;
        };
        let clock = job.pool;
        self.move_head(&job, FlowPosition { tagged, clock }, false);
        true
    }

    fn give_way(&mut self, number: JobNumber) -> bool {
        if self.waiters.tables.flows.len() == 0 {
            return false;
        }
        let head = self.waiters.managed.get(number);
        let Some(head) = head.filter(|head| head.job.queue.owner.is_lane()) else {
            return false;
        };
        let flow = head.job.flow();
        let Some(mut state) = self.waiters.tables.flows.get(&flow).copied() else {
            return false;
        };
        let job = head.job.clone();
        // A head needs a rank of its own to hold a gate.
        if self.waiters.is_follower(&flow, job.ticket()) {
            self.move_head(&job, state.position, false);
        }
        let Some(position) = self.view().position_to_take(&job, &state) else {
            return false;
        };
        if !state.is_current {
            self.release_passed_follower(&flow, &state);
            (state.position, state.is_current) = (position, true);
            self.waiters.managed.lines.move_flow(&flow, position.tagged);
            self.waiters.tables.flows.insert(flow, state);
        }
        let mut lanes = self.waiters.other_lanes(&job.queue);
        let follows = lanes.nth(SIBLINGS_MAX).is_some() && !is_promoted(job.order);
        drop(lanes);
        self.move_head(&job, position, follows);
        true
    }

    /// Leaves the oldest follower at the flow's old position, if a younger job has passed it.
    fn release_passed_follower(&mut self, flow: &FlowKey, state: &FlowState) {
        let oldest = self.waiters.oldest_follower(flow);
        let passed = oldest.filter(|ticket| *ticket < state.last_start);
        let passed = passed.map(|ticket| self.jobs.ticket_holder(ticket));
        if let Some(job) = passed.and_then(|job| self.gates().applicant(job)) {
            self.move_head(&job, state.position, false);
        }
    }

    /// Gives a due head a position of its flow as its own rank.
    fn move_head(&mut self, job: &Applicant, position: FlowPosition, follows: bool) {
        self.unindex_head(job.number());
        let (tables, follower) = (&mut self.waiters.tables, (job.flow(), job.ticket()));
        if follows {
            tables.followers.insert(follower, ());
        } else {
            tables.followers.remove(&follower);
        }
        let queue = tables.queues.change(&job.queue, |queue| {
            if job.quota.is_none() {
                queue.set_turn(job.priority(), position.tagged.place.turn());
            }
            queue.clone()
        });
        if job.quota.is_some() {
            self.retag_head(job, position);
        }
        queue.required().inspect(|queue| self.index_head(queue));
    }

    /// Lets a head that is out of the index keep the earlier rank that it is about to get.
    pub(super) fn exempt_from_flow(&mut self, job: &Applicant) {
        self.stop_following(&job.queue, job.number());
        let flows = &mut self.waiters.tables.flows;
        flows.change(&job.flow(), |state| {
            state.last_start = state.last_start.max(job.age.number());
        });
    }

    /// Call this while the head is out of the index.
    pub(super) fn stop_following(&mut self, queue: &QueueKey, job: JobNumber) {
        let followers = &mut self.waiters.tables.followers;
        if followers.len() > 0
            && let Some(flow) = self.jobs.get(job).and_then(|it| queue.flow(it.priority))
        {
            followers.remove(&(flow, self.jobs.ticket(job)));
        }
    }
}

impl Waiters {
    /// Whether a start from this job's lane can concern another lane.
    pub(super) fn tracks_flow(&self, job: &Applicant) -> bool {
        self.other_lanes(&job.queue).next().is_some() && self.is_backlogged(&job.flow())
            || (self.tables.flows.len() > 0 && self.tables.flows.get(&job.flow()).is_some())
    }

    pub(super) fn record_start(&mut self, job: &Applicant, turn: Option<Turn>) {
        let old = self
            .tables
            .flows
            .get(&job.flow())
            .copied()
            .unwrap_or_default();
        let state = FlowState {
            last_start: job.age.number(),
            turn: turn.or(old.turn),
            is_current: false,
            ..old
        };
        self.tables.flows.insert(job.flow(), state);
    }

    /// Forgets a flow whose last job has left this queue.
    pub(in crate::parts::waiters) fn close_flow(&mut self, queue: &QueueKey, priority: i8) {
        if self.tables.flows.len() > 0
            && let Some(flow) = queue.flow(priority)
            && !self.is_backlogged(&flow)
        {
            self.tables.flows.remove(&flow);
        }
    }

    /// Whether a pool's work without a tenant has started from one of several lanes.
    pub(in crate::parts::waiters) fn has_flow(&self, pool: ScopeNumber) -> bool {
        let mut flows = self
            .tables
            .flows
            .range(FlowKey::all_of(pool, None, i8::MIN..=i8::MAX));
        flows.next().is_some()
    }

    fn is_follower(&self, flow: &FlowKey, ticket: JobNumber) -> bool {
        let followers = &self.tables.followers;
        followers.len() > 0 && followers.get(&(flow.clone(), ticket)).is_some()
    }

    fn oldest_follower(&self, flow: &FlowKey) -> Option<JobNumber> {
        let all = (flow.clone(), JobNumber(0))..=(flow.clone(), JobNumber(u64::MAX));
        self.tables
            .followers
            .range(all)
            .next()
            .map(|((_, ticket), ())| *ticket)
    }

    /// The position of a head's flow, if the head follows it.
    pub(super) fn followed_position(&self, job: &Applicant) -> Option<Tagged> {
        let flow = (self.tables.followers.len() > 0).then(|| job.flow())?;
        let state = self.tables.flows.get(&flow)?;
        self.is_follower(&flow, job.ticket())
            .then_some(state.position.tagged)
    }

    /// The rank with which a waiting head would compete once it has given way.
    pub(super) fn rank_after_wake(&self, head: Rank) -> Rank {
        let flow = (self.tables.flows.len() > 0).then(|| self.managed.get(head.job));
        let state = flow
            .flatten()
            .and_then(|it| self.tables.flows.get(&it.job.flow()));
        let state = state.filter(|state| state.is_current && !head.is_older_than(state.last_start));
        state.map_or(head, |state| head.max(head.moved_to(state.position.tagged)))
    }
}

impl ManagedHead {
    /// Whether this head of a job's tenant is in another lane of its flow, with a tag from this clock.
    fn is_sibling_of(&self, job: &Applicant, clock: ScopeNumber) -> bool {
        let (own, other) = (self.job.queue.owner, job.queue.owner);
        self.clock == clock && own != other && own.class() == other.class()
    }
}

impl<'a> WaitersView<'a> {
    /// Whether only the gates of its pool and quotas can keep a lane's job from starting.
    pub(crate) fn may_compete(self, job: &Applicant) -> bool {
        let (gates, options) = (self.gates, job.options.as_deref());
        !job.queue.owner.is_lane()
            || (gates.is_event_open(job, self.now())
                && gates
                    .check_buckets(&job.interned, options, self.now())
                    .is_ok()
                && (job.interned.spec.executor != Executor::Worker || self.has_worker(job))
                && !gates.is_passed_over(&self.current(job)))
    }

    /// The heads of the job's tenant and priority that are older than `before`, youngest first.
    fn siblings(self, job: &Applicant, before: JobNumber) -> impl Iterator<Item = &'a ManagedHead> {
        self.heads_before(
            (job.pool, job.priority(), job.queue.tenant.as_ref()),
            before,
        )
    }

    fn heads_before(
        self,
        (pool, priority, tenant): (ScopeNumber, i8, Option<&Arc<str>>),
        before: JobNumber,
    ) -> impl Iterator<Item = &'a ManagedHead> {
        let orders = order(priority, JobNumber(0))..order(priority, before);
        let heads = self.waiters.managed.lane_heads(pool, tenant, orders);
        heads.rev().take(SIBLINGS_MAX)
    }

    /// Whether the job opens a lane, and its account has heads in lanes of which none can compete.
    pub(super) fn is_account_stalled(self, job: &Applicant, account: &AccountKey) -> bool {
        if !job.queue.owner.is_lane() || self.waiters.tables.queues.get(&job.queue).is_some() {
            return false;
        }
        let (pool, priority, tenant) = account;
        let next_job = JobNumber(self.gates.header.last.job + 1);
        let managed = &self.waiters.managed;
        let own = self.heads_before((*pool, *priority, tenant.as_ref()), next_job);
        let pins = (account.clone(), JobNumber(0))..(account.clone(), next_job);
        let pins = self.waiters.account_pins.range(pins).rev();
        let of_descendants = pins
            .take(SIBLINGS_MAX)
            .filter_map(|(_, job)| managed.get(*job))
            .filter(|head| head.job.queue.owner.is_lane());
        let mut heads = own.chain(of_descendants).peekable();
        heads.peek().is_some() && !heads.any(|head| self.may_compete(&head.job))
    }

    /// The last position among the older heads of a quota's flow that can compete. A cheaper job must not
    /// rank before them.
    pub(super) fn position_ahead(self, job: &Applicant, clock: ScopeNumber) -> Option<Tagged> {
        let siblings = self.siblings(job, job.age.number());
        let siblings = siblings.filter(|it| it.is_sibling_of(job, clock));
        siblings.fold(None, |last, older| {
            let position = Some(self.waiters.managed.lines.rank(older.rank).position());
            if position > last && self.may_compete(&older.job) {
                position
            } else {
                last
            }
        })
    }

    /// The position of the oldest younger head, if the job goes to the front of its lane after a delay or a
    /// requeue. It must not rank behind that one.
    pub(super) fn position_behind(self, job: &Applicant, clock: ScopeNumber) -> Option<Tagged> {
        let managed = &self.waiters.managed;
        let later = job.seniority() + 1..order(job.priority() - 1, JobNumber(0));
        let heads = managed.lane_heads(job.pool, job.queue.tenant.as_ref(), later);
        let younger = heads
            .take(SIBLINGS_MAX)
            .find(|it| it.is_sibling_of(job, clock))?;
        let former = self.waiters.tables.queues.get(&job.queue).map(|it| it.head);
        let former = former.and_then(|head| {
            Some(
                self.gates
                    .jobs
                    .queue_order(head, self.gates.jobs.get(head)?),
            )
        });
        let is_successor = former.is_some_and(|former| former < job.order);
        (!is_successor).then(|| managed.lines.rank(younger.rank).position())
    }

    /// The last position among the older heads of its tenant, if a head that lacks a worker ranks before that.
    /// It would otherwise hold up earlier jobs, and not only later ones (S170).
    pub(super) fn position_of_older_lanes(self, head: &ManagedHead) -> Option<Tagged> {
        let (job, lines) = (&head.job, &self.waiters.managed.lines);
        if !self.gates.features().orders_holds()
            || self.worker_gate_of(job).is_none()
            || self.has_worker(job)
        {
            return None;
        }
        let older = || self.siblings(job, job.age.number());
        let positions = older().filter(|it| self.worker_gate_of(&it.job).is_some());
        let positions = positions.map(|it| lines.rank(it.rank).position());
        // The flow's last turn stands for the heads that are not examined.
        let flow = older()
            .nth(SIBLINGS_MAX - 1)
            .and_then(|_| self.waiters.tables.flows.get(&job.flow()));
        let last = positions
            .chain(flow.map(|it| job.rank_in_turn(it.turn).position()))
            .max()?;
        (last > lines.rank(head.rank).position() && last.place.turn().is_some()).then_some(last)
    }

    /// The later position that a head must move to, if any.
    fn position_to_take(self, job: &Applicant, state: &FlowState) -> Option<FlowPosition> {
        let rank = self.waiters.managed.get(job.number())?.rank;
        if rank.is_older_than(state.last_start) {
            return None;
        }
        let own = rank.position();
        let position = if state.is_current {
            state.position
        } else {
            let new = self.new_position(job, own, state.turn);
            // `lines` can move followers only back.
            let has_followers = || self.waiters.oldest_follower(&job.flow()).is_some();
            let is_earlier = own < new.tagged && new < state.position;
            if is_earlier && has_followers() {
                state.position
            } else {
                new
            }
        };
        (own < position.tagged && self.may_compete(job)).then_some(position)
    }

    /// The position of a head after its flow's last start, given the one that it has.
    fn new_position(self, job: &Applicant, own: Tagged, turn: Option<Turn>) -> FlowPosition {
        if job.quota.is_none() {
            let tagged = job.rank_in_turn(turn).position();
            return FlowPosition {
                tagged,
                clock: job.pool,
            };
        }
        let account = self.account_of(job);
        let tagged = if own.tag <= self.waiters.balance_of(&account) {
            self.placed(job, &account, self.new_tag(job, &account), turn)
        } else {
            own
        };
        let ahead = self.position_ahead(job, account.0);
        FlowPosition {
            tagged: ahead.map_or(tagged, |ahead| ahead.max(tagged)),
            clock: account.0,
        }
    }
}
