//! Exhaustive consistency checks of tables and indexes.
//!
//! Debug builds check small states after every command, so every test also covers these invariants.

use crate::model::job::{Job, JobNumber, KindNumber, ScopeNumber, State};
use crate::model::queue::QueueKey;
use crate::model::queue_order::{job_of, order_of};
use crate::model::scope::{Gate, Waits};
use crate::state::Pool;
use crate::state::applicant::Applicant;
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
            if self.row_with_id(&job.id) != Some(number) {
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
                *running.entry(pool).or_default() += u32::from(self.holds_slot(number, job));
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
        self.check_listing()?;
        self.check_history()?;
        self.check_classes()?;
        self.check_managed()?;
        self.check_head_rows()?;
        self.check_quota_indexes()?;
        self.check_servers()
    }

    fn holds_slot(&self, number: JobNumber, job: &Job) -> bool {
        job.current().is_some() && !self.borrows_slot(number)
    }

    fn check_quota_indexes(&self) -> Result<(), String> {
        let (mut running, mut deadlines) = (BTreeMap::new(), BTreeSet::new());
        for (number, job) in self.jobs.iter() {
            let tenant = self.launch_options(number).tenant.clone();
            if let Some(key) = job
                .pool
                .zip(tenant)
                .filter(|_| self.holds_slot(number, job))
            {
                *running.entry(key).or_default() += 1;
            }
            let deadline = self
                .queue_deadline(number)
                .filter(|_| job.state == State::Queued);
            deadlines.extend(deadline.map(|at| (at, number)));
        }
        if !running.iter().eq(self.index.tenants_running.iter()) {
            return Err("the tenants' running counts do not match their jobs".into());
        }
        if !deadlines.iter().eq(self.index.queue_deadlines.iter()) {
            return Err("the queue deadlines do not match the queued jobs".into());
        }
        let scopes: BTreeSet<_> = self
            .quotas
            .iter()
            .flat_map(|(pool, it)| it.scopes(*pool))
            .collect();
        let exist = scopes.iter().all(|scope| self.scopes.get(scope).is_some());
        if !exist || !scopes.iter().eq(self.index.quota_scopes.iter()) {
            return Err("the scopes of the quotas are missing or indexed wrongly".into());
        }
        Ok(())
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
            .flat_map(|(pool, known)| {
                let orders = known.queue.iter().chain(known.tenant_jobs.iter());
                orders.map(move |order| (pool, job_of(order)))
            })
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
                let finished = self.index.finished.tier(self.tier_of(job));
                !queued && job.pool.is_none() && finished.contains(&(end.at, number))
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
        let managed = self.queues.get(&QueueKey::without_tenant(pool));
        let heads = (scope.head.map(|it| it.job), managed.map(|it| it.head));
        let expected = match self.first_without_tenant(pool) {
            Some((first, true)) => (None, Some(job_of(first))),
            first => (first.map(|(first, _)| job_of(first)), None),
        };
        if heads != expected {
            return Err(format!(
                "{}: the head is not the first of the queue",
                scope.name
            ));
        }
        let Some(head) = scope.head else {
            return Ok(());
        };
        let Some(job) = self.applicant(head.job) else {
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

    fn check_is_blocked(&self, head: &Applicant) -> Result<(), String> {
        if self.has_leftover_heads() || self.check_gates(head, 0, self.now()).is_err() {
            return Ok(());
        }
        Err(format!("{:?} waits although it could start", head.number()))
    }

    /// A head in a waiter class must have its own gates open, and its event must exist.
    fn check_class_member(&self, head: &Applicant, class: KindNumber) -> Result<(), String> {
        let (job, known) = (head.number(), self.index.classes.get(class));
        if known.is_none_or(|class| class.heads.first_from(head.order) != Some(head.order)) {
            return Err(format!("{job:?} is missing from its waiter class"));
        }
        let own = self.check_own_gates(head, self.now());
        if own.is_err() || self.event_is_missing(&head.interned) {
            return Err(format!("{job:?} must not be in a waiter class"));
        }
        Ok(())
    }

    /// Each tenant queue has a row, the index matches the rows, and every hold is in force (S64).
    fn check_managed(&self) -> Result<(), String> {
        let mut tenant_queues = self.index.tenant_queues.iter();
        if let Some((key, _)) = tenant_queues.find(|(key, _)| self.queues.get(key).is_none()) {
            return Err(format!("{key:?} has no head"));
        }
        let managed = &self.index.managed;
        if managed.iter().count() != self.queues.len() {
            return Err("the managed heads do not match their queues".into());
        }
        for (key, queue) in self.queues.iter() {
            let first = self.jobs_in(key).and_then(|jobs| jobs.first());
            let head = managed.get(queue.head).filter(|head| {
                (&head.job.queue, Some(head.job.order)) == (key, first)
                    && head.rank == self.rank_of(&head.job)
                    && head.status == self.status_at(&head.job, queue.gate)
            });
            let Some(head) = head else {
                return Err(format!("the head of {key:?} is indexed wrongly"));
            };
            let mut holds = head.holds();
            if self.has_opened_for(head)
                || holds.any(|(_, it)| managed.lines.holder(it) != Some(head.rank))
            {
                return Err(format!("the head of {key:?} must not hold its gates"));
            }
            self.check_is_blocked(&head.job)?;
        }
        Ok(())
    }

    /// Only heads have tags, gates and reservations, and only queued work has accounts (S93–S95).
    fn check_head_rows(&self) -> Result<(), String> {
        let managed = &self.index.managed;
        let governed = managed.iter().filter(|head| head.job.quota.is_some());
        if !governed
            .map(|head| head.rank.job)
            .eq(self.head_tags.iter().map(|(job, _)| *job))
        {
            return Err("the tags do not match the heads of quotas".into());
        }
        let mut reservations = BTreeSet::new();
        for (job, stored) in self.head_gates.iter() {
            let head = managed.get(*job);
            let Some(head) = head.filter(|it| it.kept.iter().map(|it| &it.0).eq(&stored.kept))
            else {
                return Err(format!("the kept gates of {job:?} are indexed wrongly"));
            };
            reservations.extend(stored.reservation.map(|it| (head.rank, it.server)));
        }
        if !managed.reservations().eq(reservations) {
            return Err("the reservations do not match their index".into());
        }
        let accounts = self
            .share_accounts
            .iter()
            .map(|((pool, at, _), _)| (*pool, *at));
        let mut clocks = self
            .share_clocks
            .iter()
            .map(|(key, _)| *key)
            .chain(accounts);
        if !clocks.all(|key| self.has_queued_at(key)) {
            return Err("a clock or account outlived its queued jobs".into());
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
        let mut expiries = BTreeSet::new();
        for (number, at) in self.server_expiries.iter() {
            if self.servers.get(number).map(|it| it.is_idle()) != Some(at.is_some()) {
                return Err(format!("{number:?} must expire if and only if it is idle"));
            }
            expiries.extend(at.map(|at| (at, *number)));
        }
        if !self.index.server_expiries.iter().eq(&expiries) {
            return Err("the server expiries do not match their index".into());
        }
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
        const ROWS_MAX: usize = 64;
        let size = self.jobs.len() + self.servers.len() + self.quotas.len();
        if !self.is_partial && size <= ROWS_MAX && context.budget > 0 {
            let holds = self.check_invariants();
            assert!(holds.is_ok(), "{holds:?}");
        }
    }
}
