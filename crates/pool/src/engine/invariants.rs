//! Exhaustive consistency checks of tables and indexes.
//!
//! Debug builds check small states after every command, so every test also covers these invariants.

use crate::model::job::{Job, JobNumber, KindNumber, ScopeNumber, State};
use crate::model::queue_order::{job_of, order_of};
use crate::model::scope::{Gate, Waits};
use crate::state::Pool;
use crate::state::index::demand::DemandIndex;
use crate::state::index::queue_ages::QueueAges;
use crate::state::index::usage::SharedRow;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;

impl Pool {
    /// Checks all invariants by scanning the whole state.
    ///
    /// # Errors
    /// Describes the first violation.
    pub fn check_invariants(&self) -> Result<(), String> {
        let mut running: BTreeMap<ScopeNumber, u32> = BTreeMap::new();
        let mut members: BTreeMap<ScopeNumber, u32> = BTreeMap::new();
        let mut unfinished = 0;
        let mut queue_ages = QueueAges::default();
        let mut demand = DemandIndex::default();
        let queued = self.queued_jobs();
        for (number, job) in self.jobs.iter() {
            if self.terms.get(&job.terms).is_none() || self.index.interner.get(job.terms).is_none()
            {
                return Err(format!("{} has no job spec", job.id));
            }
            if self.number_of_job(&job.id) != Some(number) {
                return Err(format!("{} is not found by its id", job.id));
            }
            if let (State::Queued, Some(pool)) = (&job.state, job.pool) {
                let order = order_of(number, job);
                queue_ages.add(job);
                demand.update(true, &self.interned(job), (order, pool));
            }
            unfinished += u64::from(!matches!(job.state, State::Ended(_)));
            if let Some(pool) = job.pool {
                *members.entry(pool).or_default() += 1;
                *running.entry(pool).or_default() += u32::from(job.current().is_some());
            }
            let is_queued = job
                .pool
                .is_some_and(|pool| queued.contains(&(pool, number)));
            self.check_job(number, job, is_queued)?;
        }
        if queue_ages != self.index.queue_ages {
            return Err("the queue ages do not match the queued jobs".into());
        }
        if demand != self.index.demand {
            return Err("the demand index does not match the queued jobs".into());
        }
        if unfinished != self.header.unfinished {
            return Err(format!(
                "{unfinished} unfinished, {} counted",
                self.header.unfinished
            ));
        }
        for (number, scope) in self.scopes.iter() {
            let name = &scope.name;
            let (running, members) = (running.remove(number), members.remove(number));
            if (running.unwrap_or(0), members.unwrap_or(0)) != (scope.running, scope.members) {
                return Err(format!(
                    "{name}: {running:?} of {members:?} run, {} of {} counted",
                    scope.running, scope.members
                ));
            }
            self.check_head(*number)?;
        }
        self.check_usage()?;
        self.check_classes()?;
        self.check_servers()
    }

    fn check_usage(&self) -> Result<(), String> {
        let usage = self.recount_usage();
        if usage != self.index.usage {
            return Err(format!("{usage:?} in use, {:?} counted", self.index.usage));
        }
        let mut shared = self.shared_params.iter();
        if shared.any(|(key, _)| !usage.all.refers_to(SharedRow::Params(*key))) {
            return Err("shared parameters are unused".into());
        }
        Ok(())
    }

    fn queued_jobs(&self) -> BTreeSet<(ScopeNumber, JobNumber)> {
        let pools = self
            .scopes
            .iter()
            .filter_map(|(pool, _)| Some((*pool, self.index.scopes.get(pool)?)));
        pools
            .flat_map(|(pool, known)| known.queue.iter().map(move |order| (pool, job_of(order))))
            .collect()
    }

    fn check_job(&self, number: JobNumber, job: &Job, queued: bool) -> Result<(), String> {
        let found = match &job.state {
            State::Delayed { due } => !queued && self.index.delayed.contains(&(*due, number)),
            State::Queued => queued,
            State::Starting(attempt) => {
                let deadline = attempt.deadline.map(|at| (at, number));
                !queued && deadline.is_some_and(|it| self.index.starting.contains(&it))
            }
            State::Active(_) => !queued,
            State::Ended(end) => {
                !queued && job.pool.is_none() && self.index.finished.contains(&(end.at, number))
            }
        };
        if found {
            Ok(())
        } else {
            Err(format!("{} is in the wrong index: {job:?}", job.id))
        }
    }

    fn check_head(&self, pool: ScopeNumber) -> Result<(), String> {
        let Some(scope) = self.scopes.get(&pool) else {
            return Ok(());
        };
        let first = self
            .index
            .scopes
            .get(&pool)
            .and_then(|known| known.queue.first());
        if scope.head.map(|head| head.job) != first.map(job_of) {
            return Err(format!(
                "{}: the head is not the first of the queue",
                scope.name
            ));
        }
        let Some(head) = scope.head else {
            return Ok(());
        };
        let Some(job) = self.jobs.get(&head.job) else {
            return Err(format!("{}: the head job does not exist", scope.name));
        };
        if let Waits::InKind(class) = head.waits {
            self.check_class_member(pool, job, class, order_of(head.job, job))?;
        }
        if self.gate_of(head) == Gate::Due || !self.index.candidates.is_empty() {
            // Scheduling continues in the next entry.
            return Ok(());
        }
        match self.check_gates(pool, &self.interned(job), 0, self.now()) {
            Ok(_) => Err(format!("{} is waiting although it could start", job.id)),
            Err(_) => Ok(()),
        }
    }

    /// A head in a waiter class must have its own gates open, and its event must exist.
    fn check_class_member(
        &self,
        pool: ScopeNumber,
        job: &Job,
        class: KindNumber,
        order: u64,
    ) -> Result<(), String> {
        let interned = self.interned(job);
        let known = self.index.classes.get(class);
        if known.is_none_or(|class| class.heads.first_from(order) != Some(order)) {
            return Err(format!("{} is missing from its waiter class", job.id));
        }
        let own = self.check_own_gates(pool, &interned.rules, self.now());
        if own.is_err() || self.event_is_missing(&interned) {
            return Err(format!("{} must not be in a waiter class", job.id));
        }
        Ok(())
    }

    /// Each segment starts at a head, adjacent segments have different gates, and a class's first
    /// head at each gate is its representative.
    fn check_classes(&self) -> Result<(), String> {
        let classes = &self.index.classes;
        let sizes = classes.classes.values().map(|class| class.heads.len());
        let heads = self.scopes.iter().filter_map(|(_, scope)| scope.head);
        let in_classes = heads.filter(|head| matches!(head.waits, Waits::InKind(_)));
        if sizes.sum::<usize>() != in_classes.count() {
            return Err("waiter class sizes do not match the heads".into());
        }
        let mut last = None;
        let mut firsts = BTreeMap::new();
        for ((class, begin), gate) in self.segments.iter() {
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
            let begin = self.segments.range((*number, 0)..).next();
            let begin = begin.map(|((class, begin), _)| (*class, *begin));
            if begin != class.heads.first().map(|first| (*number, first)) {
                return Err(format!("{number:?} has a head outside all segments"));
            }
        }
        let representatives = classes
            .representatives
            .iter()
            .map(|(key, (order, _))| (*key, *order));
        if classes.segment_starts.len() != self.segments.len()
            || !firsts.into_iter().eq(representatives)
        {
            return Err("a class representative is not its first head".into());
        }
        Ok(())
    }

    fn check_servers(&self) -> Result<(), String> {
        for (number, server) in self.servers.iter() {
            let held = (*number, JobNumber(0))..=(*number, JobNumber(u64::MAX));
            let (mut jobs, mut used) = (0, 0);
            for (_, job) in self.index.held.range(held) {
                let attempt = self.jobs.get(job).and_then(|job| job.current());
                let Some(attempt) = attempt.filter(|it| it.server == Some(*number)) else {
                    return Err(format!(
                        "{} has a stale attempt in the index",
                        server.definition.id
                    ));
                };
                jobs += 1;
                used += attempt.weight;
            }
            if (jobs, used) != (server.jobs, server.used) {
                return Err(format!("{} has wrong load counters", server.definition.id));
            }
        }
        Ok(())
    }

    /// Skips large states, partial copies and entries that exhausted their budget.
    #[cfg(debug_assertions)]
    pub(crate) fn assert_invariants_if_small(&self, context: &super::context::ApplyContext) {
        const JOBS_AND_SERVERS_MAX: usize = 64;
        let size = self.jobs.len() + self.servers.len();
        if !self.is_partial && size <= JOBS_AND_SERVERS_MAX && context.budget > 0 {
            let holds = self.check_invariants();
            assert!(holds.is_ok(), "{holds:?}");
        }
    }
}
