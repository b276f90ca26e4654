//! Checks the queues and heads against the jobs and gates, by scanning all of them.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;

use super::managed::oversized::Passed;
use crate::collections::sorted::SortedSet;
use crate::model::job::{ClassNumber, ScopeNumber, State};
use crate::model::scope::{Gate, Waits};
use crate::parts::gates::Applicant;
use crate::parts::waiters::lanes::listed_queue;
use crate::parts::waiters::statistics::demand::DemandIndex;
use crate::parts::waiters::statistics::queue_ages::QueueAges;
use crate::parts::waiters::{ManagedHead, WaitersView};

impl WaitersView<'_> {
    pub(crate) fn check_invariants(self) -> Result<(), String> {
        self.check_queues()?;
        for (number, _) in self.gates.windows.iter() {
            self.check_head(number)?;
        }
        self.check_classes()?;
        self.check_managed()?;
        self.check_flows()?;
        self.check_head_rows()
    }

    fn check_queues(self) -> Result<(), String> {
        let (mut ages, mut demand) = (QueueAges::default(), DemandIndex::default());
        let (mut queued, mut deadlines) = (BTreeSet::new(), SortedSet::default());
        for (number, job) in self
            .gates
            .jobs
            .iter()
            .filter(|(_, job)| job.state == State::Queued)
        {
            let pool = job.pool.ok_or("a queued job has no pool")?;
            queued.insert((pool, number));
            ages.add(job);
            demand.update(
                true,
                &self.gates.jobs.interned(job),
                (self.gates.jobs.queue_order(number, job), pool),
            );
            deadlines.reschedule(number, None, self.gates.jobs.queue_deadline(number));
        }
        let waiters = self.waiters;
        let mut listed = BTreeSet::new();
        for (pool, _) in waiters.scopes.iter() {
            self.gates
                .windows
                .scope(*pool)
                .ok_or("a queue outlived its scope")?;
            listed.extend(
                waiters
                    .queued_in(*pool, self.gates.jobs)
                    .map(|job| (*pool, job)),
            );
        }
        if listed != queued || waiters.queued_total != queued.len() as u64 {
            return Err("the queues do not match the queued jobs".into());
        }
        if ages != waiters.queue_ages
            || demand != waiters.demand
            || deadlines != waiters.queue_deadlines
        {
            return Err("the ages, demand or deadlines do not match the queued jobs".into());
        }
        Ok(())
    }

    fn check_head(self, pool: ScopeNumber) -> Result<(), String> {
        let Some(scope) = self.gates.windows.scope(pool) else {
            return Ok(());
        };
        let sole = self.waiters.sole_queue(pool);
        let managed = sole
            .as_ref()
            .and_then(|it| self.waiters.tables.queues.get(it));
        let heads = (scope.head.map(|it| it.job), managed.map(|it| it.head));
        let expected = match sole
            .as_ref()
            .and_then(|it| Some((it, self.first_of_sole(it)?)))
        {
            Some((sole, (_, true))) => (
                None,
                self.find_head(sole, &mut Passed::new())
                    .map(|order| self.gates.jobs.job_at(order)),
            ),
            first => (
                first.map(|(_, (first, _))| self.gates.jobs.job_at(first)),
                None,
            ),
        };
        // A dormant head is chosen again when it wakes.
        let is_dormant = sole.is_some_and(|it| self.waiters.is_dormant(&it));
        if heads != expected && !is_dormant {
            return Err(format!(
                "{}: the head is not the first of the queue",
                scope.name
            ));
        }
        let Some(head) = scope.head else {
            return Ok(());
        };
        let Some(job) = self.gates.applicant(head.job) else {
            return Err(format!("{}: the head job does not exist", scope.name));
        };
        if let Waits::InKind(class) = head.waits {
            self.check_class_member(&job, class)?;
        }
        if self.gate_of(head) == Gate::Due {
            return Ok(());
        }
        self.check_is_blocked(&job)
    }

    fn check_is_blocked(self, head: &Applicant) -> Result<(), String> {
        // A reservation of a later head wakes nobody when it is made: neither a head that awaits an
        // offer, nor those behind its hold.
        let managed = &self.waiters.managed;
        let workers = self.resources_of(head).into_iter();
        let workers = workers.filter(|(resource, _)| resource.is_workers());
        let holders = workers.filter_map(|(resource, _)| managed.lines.holder(&resource));
        let awaits_offer = (holders.map(|holder| holder.job).chain([head.number()]))
            .any(|job| managed.get(job).is_some_and(ManagedHead::awaits_offer))
            && self.gates.fleet.worker_for(&head.interned).is_none();
        if self.waiters.has_leftover_heads()
            || self.check_gates(head, 0, self.now()).is_err()
            || self.first_lacking_worker(head).is_some()
            || awaits_offer
        {
            return Ok(());
        }
        Err(format!("{:?} waits although it could start", head.number()))
    }

    /// A head in a waiter class must have its own gates open, and its event must exist.
    fn check_class_member(self, head: &Applicant, class: ClassNumber) -> Result<(), String> {
        let (job, known) = (head.number(), self.waiters.classes.get(class));
        if known.is_none_or(|class| class.heads.first_from(head.order) != Some(head.order)) {
            return Err(format!("{job:?} is missing from its waiter class"));
        }
        let own = self.gates.check_own_gates(head, self.now());
        if own.is_err() || self.gates.definitions.event_is_missing(&head.interned) {
            return Err(format!("{job:?} must not be in a waiter class"));
        }
        Ok(())
    }

    /// Each queue has a head, the index matches the rows, and every hold is in force (S64).
    fn check_managed(self) -> Result<(), String> {
        let others = self.waiters.other_queues.iter().map(|(key, _)| key.clone());
        let mut queues = others.chain(self.waiters.lanes.iter().map(listed_queue));
        if let Some(key) =
            queues.find(|key| self.head_of(key).is_none() && !self.gates.is_being_split(key))
        {
            return Err(format!("{key:?} has no head"));
        }
        let managed = &self.waiters.managed;
        let dormant = self.waiters.dormant.iter().count();
        if dormant != self.waiters.tables.dormant_queues.len()
            || managed.iter().count() + dormant != self.waiters.tables.queues.len()
        {
            return Err("the managed heads do not match their queues".into());
        }
        for (key, queue) in self
            .waiters
            .tables
            .queues
            .iter()
            .filter(|(key, _)| !self.waiters.is_dormant(key))
        {
            let first = self.find_head(key, &mut Passed::new());
            let head = managed.get(queue.head).filter(|head| {
                (&head.job.queue, Some(head.job.order)) == (key, first)
                    && managed.lines.rank(head.rank) == self.rank_of(&head.job)
                    && head.status == self.status_at(&head.job, queue.gate)
            });
            let Some(head) = head else {
                let head = managed.get(queue.head).map(|it| (it.rank, &it.status));
                return Err(format!(
                    "{key:?} begins at {:?}, but has {queue:?} and {head:?}",
                    first.map(|order| self.gates.jobs.job_at(order))
                ));
            };
            let mut holds = head.holds();
            if self.has_opened_for(head)
                || holds.any(|(_, it)| managed.lines.holder(it) != Some(head.rank))
            {
                return Err(format!("the head of {key:?} must not hold its gates"));
            }
            // The end of a vendor's stop can reveal a hard blocker, and no timer runs for that.
            let is_slowed = |pool| self.gates.windows.slowdown(pool).is_some();
            if let Some(gate) = self
                .hard_blocker_of(head)
                .filter(|_| !head.job.pools().any(is_slowed))
            {
                return Err(format!("the head of {key:?} must wait for {gate:?}"));
            }
            self.check_is_blocked(&self.current(&head.job))?;
        }
        Ok(())
    }

    /// Only a flow with queued work has a row, and only its due heads follow it (S171).
    fn check_flows(self) -> Result<(), String> {
        let (waiters, tables) = (self.waiters, &self.waiters.tables);
        if let Some((flow, _)) = tables
            .flows
            .iter()
            .find(|(it, _)| !waiters.is_backlogged(it))
        {
            return Err(format!("{flow:?} outlived its queued jobs"));
        }
        for ((flow, ticket), ()) in tables.followers.iter() {
            let job = self.gates.jobs.ticket_holder(*ticket);
            let queue = self.gates.queue_of(job);
            let head = queue.and_then(|queue| self.head_of(&queue));
            if head != Some((job, Gate::Due)) || tables.flows.get(flow).is_none() {
                return Err(format!("{job:?} must not follow {flow:?}"));
            }
        }
        Ok(())
    }

    /// Checks that only queue heads have finish tags, held gates and worker reservations, and that
    /// only tenants with queued work have fair queueing accounts (S93–S95).
    fn check_head_rows(self) -> Result<(), String> {
        let managed = &self.waiters.managed;
        let governed = managed.iter().filter(|head| head.job.quota.is_some());
        let tagged = self.waiters.tables.head_tags.iter().map(|(job, _)| *job);
        let heads = governed
            .map(|head| head.rank.job)
            .chain(self.waiters.dormant.iter());
        if !BTreeSet::from_iter(heads).into_iter().eq(tagged) {
            return Err("the tags do not match the heads of quotas".into());
        }
        let mut reservations = BTreeSet::new();
        let dormant = BTreeSet::from_iter(self.waiters.dormant.iter());
        for (job, stored) in self.waiters.tables.head_gates.iter() {
            if dormant.contains(job) && !self.waiters.keeps_gates(*job) {
                continue;
            }
            let head = managed.get(*job);
            let Some(head) = head.filter(|it| it.kept.iter().map(|it| &it.0).eq(&stored.kept))
            else {
                return Err(format!("the kept gates of {job:?} are indexed wrongly"));
            };
            reservations.extend(stored.reservation.map(|it| (head.rank, it.worker)));
        }
        if !managed.reservations().eq(reservations) {
            return Err("the reservations do not match their index".into());
        }
        let tables = &self.waiters.tables;
        let accounts = tables.share_accounts.iter().map(|(key, _)| (key.0, key.1));
        let mut clocks = accounts.chain(tables.share_clocks.iter().map(|(key, _)| *key));
        if !clocks.all(|(pool, priority)| self.has_clock(pool, priority)) {
            return Err("a clock or account outlived its queued jobs".into());
        }
        Ok(())
    }

    /// Each segment starts at a head, adjacent segments have different gates, and a class's first
    /// head at each gate is its representative.
    fn check_classes(self) -> Result<(), String> {
        let classes = &self.waiters.classes;
        let sizes = classes.classes.values().map(|class| class.heads.len());
        let heads = self
            .gates
            .windows
            .iter()
            .filter_map(|(_, scope)| scope.head);
        let in_classes = heads.filter(|head| matches!(head.waits, Waits::InKind(_)));
        if sizes.sum::<usize>() != in_classes.count() {
            return Err("waiter class sizes do not match the heads".into());
        }
        let mut last = None;
        let mut firsts = BTreeMap::new();
        for ((class, begin), gate) in self.waiters.tables.segments.iter() {
            let known = classes.get(*class);
            let is_head = known.is_some_and(|it| it.heads.first_from(*begin) == Some(*begin));
            let may_be = *gate == Gate::Due || gate.is_shared_by(ScopeNumber::default());
            if !is_head || !may_be || last == Some((*class, *gate)) {
                return Err(format!("invalid segment for {gate:?} at {begin}"));
            }
            last = Some((*class, *gate));
            firsts.entry((*class, *gate)).or_insert(*begin);
        }
        for (number, class) in classes.classes.iter() {
            let begin = self.waiters.tables.segments.range((*number, 0)..).next();
            let begin = begin.map(|((class, begin), _)| (*class, *begin));
            if begin != class.heads.first().map(|first| (*number, first)) {
                return Err(format!("{number:?} has a head outside all segments"));
            }
        }
        let representatives = classes
            .representatives
            .iter()
            .map(|(key, (order, _))| (*key, *order));
        if classes.segment_starts.len() != self.waiters.tables.segments.len()
            || !firsts.into_iter().eq(representatives)
        {
            return Err("a class representative is not its first head".into());
        }
        Ok(())
    }
}
