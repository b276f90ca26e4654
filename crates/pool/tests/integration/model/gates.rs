//! The model's admission and scheduling (S12, S16–S21, S80).

use fermata_pool::command::{Algo, Command, Executor};
use fermata_pool::limits::Mode;
use fermata_pool::outcome::Reason;
use fermata_pool::time::Instant;

use super::coverage::Case;
use super::families::Level;
use super::history::{
    Fact, Gate, Job, Model, Number, Phase, Plan, Scope, Start, Wait, override_change,
};
use super::holds::Hold;
use super::job_spec;
use super::lanes::{Migration, slot_mode, waits_for_worker};
use super::named_quotas::{
    is_tenant_backoff, is_tenant_window, pool_id, reserve_at, tenant_backoff_id,
};
use super::turns::{Head, queue_of};
use super::windows::Opening;

/// A blocking gate and its mode.
pub(crate) struct Blocked {
    pub(crate) gate: Gate,
    pub(crate) mode: Option<Mode>,
}

impl Blocked {
    pub(crate) fn reason(&self) -> Reason {
        match self.gate {
            Gate::Event | Gate::TenantSlot(_) | Gate::Slot(_) => Reason::ConcurrencyLimited,
            Gate::Rate(_) => Reason::RateLimited,
            Gate::Worker => Reason::NoWorker,
        }
    }
}

pub(crate) fn blocked_at(job: &Job<'_>, gate: Gate) -> Blocked {
    let mut rates = job_spec::rates(job).into_iter();
    let rate = rates.find(|(scope, ..)| gate == Gate::Rate(scope.clone()));
    let is_backoff = job.quota.is_some()
        && (gate == Gate::Rate(job_spec::pool_of(job)) || is_tenant_backoff(&gate));
    let is_slot = matches!(gate, Gate::Slot(_) | Gate::TenantSlot(_));
    let mode = match rate {
        None if gate == Gate::Event => Some(Mode::Wait),
        None if is_slot => slot_mode(job).filter(|_| job.migration == Migration::Done),
        None if is_backoff => job_spec::pool_mode(job.limits.expect("resolved")),
        rate => rate.and_then(|(_, _, mode)| mode),
    };
    Blocked { gate, mode }
}

/// A job's gates in the order in which they are checked (S12, S80).
pub(crate) fn gates_of(job: &Job<'_>) -> Vec<Gate> {
    let pool = job_spec::pool_of(job);
    let rates = job_spec::rates(job).into_iter().map(|(scope, ..)| scope);

    let (of_tenant, others): (Vec<Scope>, _) = rates.partition(|it| is_tenant_window(it));
    let mut gates = Vec::from_iter(job.has_event_gate.then_some(Gate::Event));
    gates.extend(
        job.levels
            .iter()
            .map(|level| Gate::TenantSlot(pool_id(level.quota))),
    );
    let backoff = |level: &Level<'_>| Some(tenant_backoff_id(level.quota, job.tenant()?));
    gates.extend(job.levels.iter().filter_map(backoff).map(Gate::Rate));
    gates.extend(of_tenant.into_iter().map(Gate::Rate));
    if job.quota.is_none() {
        gates.extend([Gate::Slot(pool.clone()), Gate::Rate(pool)]);
    }
    gates.extend(job.levels.iter().flat_map(|level| level.gates()));
    gates.extend(
        others
            .into_iter()
            .filter(|scope| scope.starts_with("rate:"))
            .map(Gate::Rate),
    );
    gates.push(Gate::Worker);
    gates
}

/// The members of a pool among these jobs.
fn members<'a>(jobs: &'a [Job<'a>], pool: &'a str) -> impl Iterator<Item = &'a Job<'a>> {
    jobs.iter()
        .filter(move |job| job.limits.is_some() && *job_spec::pool_of(job) == *pool)
}

/// Whether a fact wakes the head even if its gate stays closed (S32, S33).
pub(crate) fn wakes(fact: &Fact, gate: &Gate) -> bool {
    let changed = match fact {
        Fact::Reset(scope) => (!matches!(gate, Gate::Slot(_))).then_some(&**scope),
        other => override_change(other).map(|(scope, _)| scope),
    };
    changed.is_some_and(|scope| match gate {
        Gate::Rate(own) | Gate::Slot(own) => **own == *scope,
        Gate::Event | Gate::TenantSlot(_) | Gate::Worker => false,
    })
}

impl Model {
    pub(crate) fn running(&self, pool: &str) -> usize {
        self.jobs()
            .iter()
            .filter(|job| job.is_running() && job.is_under(pool))
            .count()
    }

    /// The jobs that wait in a pool, in the queue's order.
    pub(crate) fn queue(&self, pool: &str) -> Vec<Number> {
        let jobs = self.jobs();
        let mut waiting: Vec<&Job<'_>> = members(&jobs, pool)
            .filter(|job| job.phase == Phase::Queued)
            .collect();
        waiting.sort_by_key(|job| job.order());
        waiting.iter().map(|job| job.number).collect()
    }

    /// The effective concurrency limit, if any.
    pub(crate) fn effective_amount(&self, job: &Job<'_>, pool: &str) -> Option<u32> {
        let sizes = self.override_of(pool);
        let own = match job.level(pool) {
            Some(level) => level.quota.max.unwrap_or(0) as u32,
            None => job_spec::amount(job.limits.expect("resolved")),
        };
        sizes
            .and_then(|sizes| sizes.amount)
            .or(Some(own).filter(|own| *own > 0))
    }

    fn slot_is_open(&self, job: &Job<'_>, pool: &str) -> bool {
        let running = self.running(pool);
        match self.effective_amount(job, pool).map(u64::from) {
            Some(amount) if job.is_take() => amount > 0,
            Some(amount) => running as u64 + reserve_at(job, pool, amount) < amount,
            None => true,
        }
    }

    /// The slots of a pool that this job's tenant holds.
    pub(crate) fn slots_of_tenant(&self, job: &Job<'_>, pool: &str) -> u64 {
        let holds = |other: &&Job<'_>| {
            other.tenant() == job.tenant() && other.is_running() && other.is_under(pool)
        };
        self.jobs().iter().filter(holds).count() as u64
    }

    fn tenant_slot_is_open(&self, job: &Job<'_>, pool: &str) -> bool {
        let max = job.level(pool).and_then(|level| level.limits().max);
        max.filter(|_| job.tenant().is_some() && !job.is_take())
            .is_none_or(|max| self.slots_of_tenant(job, pool) < max)
    }

    pub(crate) fn has_worker(&self, job: &Job<'_>) -> bool {
        job.plan.executor == Executor::Caller || !self.eligible(job).is_empty()
    }

    /// The next start's position within its entry.
    fn ordinal(&self) -> u64 {
        let of_entry = self
            .facts
            .iter()
            .rev()
            .take_while(|fact| !matches!(fact, Fact::Entry { .. }));
        let is_start = |fact: &&Fact| match fact {
            Fact::Ended { job, result, .. } => result.is_ok() && self.job(*job).is_take(),
            other => matches!(other, Fact::Started(_)),
        };
        of_entry.filter(is_start).count() as u64
    }

    /// The event's last `round_robin` pick.
    fn last_pick(&self, event: Option<&str>) -> Option<Box<str>> {
        let jobs = self.jobs();
        let is_round_robin = |plan: &Plan| {
            plan.algo == Algo::RoundRobin
                && plan.executor == Executor::Worker
                && plan.event.as_deref() == event
        };
        // A recreated event starts afresh.
        let is_deletion = |fact: &Fact| match fact {
            Fact::Configured(Command::DeleteEvent { event: gone, .. }) => event == Some(&**gone),
            _ => false,
        };
        let mut since = self
            .facts
            .iter()
            .rev()
            .take_while(|fact| !is_deletion(fact));
        since.find_map(|fact| match fact {
            Fact::Started(start) if is_round_robin(jobs[start.job].plan) => start.worker.clone(),
            _ => None,
        })
    }

    pub(crate) fn pick(&self, job: &Job<'_>) -> Option<Box<str>> {
        if job.plan.executor == Executor::Caller {
            return None;
        }
        let eligible = self.preferred(job, self.eligible(job));
        let jobs = self.jobs();
        let load = |id: &str| jobs.iter().filter(|job| job.worker() == Some(id)).count();
        match job.plan.algo {
            Algo::FewestJobs => eligible.iter().min_by_key(|id| (load(id), *id)).cloned(),
            Algo::PreferFirst => eligible.first().cloned(),
            Algo::PreferLast => eligible.last().cloned(),
            Algo::RoundRobin => {
                let last = self.last_pick(job.plan.event.as_deref());
                let next = eligible
                    .iter()
                    .find(|id| last.as_ref().is_none_or(|it| it < *id));
                next.or(eligible.first()).cloned()
            }
            Algo::Random => {
                let place = (self.entry().0 + self.ordinal()) % eligible.len().max(1) as u64;
                eligible.get(place as usize).cloned()
            }
        }
    }

    /// The first gate that blocks the job (S12).
    pub(crate) fn first_blocked(&self, number: Number) -> Option<Blocked> {
        self.blocked(&self.job(number))
    }

    pub(crate) fn blocked(&self, job: &Job<'_>) -> Option<Blocked> {
        let closed = gates_of(job).into_iter().find(|it| !self.is_open(job, it));
        let held = || {
            self.held_against(job)
                .into_iter()
                .find(|it| *it != Gate::Worker)
        };
        Some(blocked_at(
            job,
            closed
                .or_else(held)
                .or_else(|| self.key_of_delayed_waiter(job))?,
        ))
    }

    pub(crate) fn waits_for(&self, number: Number) -> Option<Gate> {
        let wait = self.wait_of(&self.jobs(), number);
        wait.map(|wait| wait.gate.clone())
    }

    /// What last blocked a head, or `None` if it is due for evaluation (S20, S32, S33).
    pub(crate) fn wait_of(&self, jobs: &[Job<'_>], number: Number) -> Option<&Wait> {
        let mut facts = self.facts.iter().enumerate().rev();
        let (place, wait) = facts.find_map(|(place, fact)| match fact {
            Fact::Blocked(job, wait) if *job == number => Some((place, wait)),
            _ => None,
        })?;
        let job = &jobs[number];
        let ends_wait = |fact: &Fact| match fact {
            Fact::Started(start) => start.job == number,
            Fact::Deposed(head) => *head == number && job.quota.is_some() && self.has_format(4),
            Fact::Due(due) => *due == number,
            Fact::Queued(other) | Fact::Requeued { job: other, .. } => {
                !(job.quota.is_some() && self.has_format(4))
                    && jobs[*other].order() < job.order()
                    && queue_of(&jobs[*other]) == queue_of(job)
            }
            _ => wakes(fact, &wait.gate) || wait.kept.iter().any(|it| wakes(fact, it)),
        };
        (!self.facts[place..].iter().any(ends_wait)).then_some(wait)
    }

    /// Whether a gate is open for the job, apart from any hold.
    pub(crate) fn is_open(&self, job: &Job<'_>, gate: &Gate) -> bool {
        match gate {
            Gate::Event => self.event_admits(job, 1),
            Gate::TenantSlot(pool) => self.tenant_slot_is_open(job, pool),
            Gate::Slot(pool) => self.slot_is_open(job, pool),
            Gate::Worker => self.has_worker(job),
            Gate::Rate(scope) => self.opening_for(job, scope) == Opening::Open,
        }
    }

    /// Whether a head is evaluated now, unless an earlier one is (S20, S64).
    pub(crate) fn is_candidate(&self, head: &Head, job: &Job<'_>, holds: &[Hold]) -> bool {
        let held = || self.held_among(holds, job);
        match (self.waits_for(head.job), head.is_managed) {
            (None, true) => !self.is_held_back(holds, job),
            (None, false) => true,
            (Some(_), true) => false,
            (Some(gate), false) => {
                self.is_open(job, &gate)
                    && !held().contains(&gate)
                    && !self.is_behind_at_sliding_key(head, &gate)
                    && !self.delays_waiter(job, &gate)
            }
        }
    }

    /// Evaluates heads until no candidate remains (S20).
    pub(crate) fn schedule(&mut self) {
        while let Some(waiter) = self.next_worker_waiter() {
            self.consider_new(waiter);
            self.run_pass();
        }
        self.run_pass();
    }

    fn run_pass(&mut self) {
        loop {
            self.wake_holders();
            let (jobs, holds) = (self.jobs(), self.holds());
            let is_candidate = |head: &Head| self.is_candidate(head, &jobs[head.job], &holds);
            let head = self.heads().into_iter().find(is_candidate);
            let offer = self.first_offer();
            match (
                head,
                offer.filter(|it| head.is_none_or(|head| *it < head.rank)),
            ) {
                (_, Some((.., job))) => self.accept_offer(job),
                (Some(head), None) if self.defer_to_flow(head) => {}
                (Some(head), None) => self.consider_head(head),
                (None, None) => return,
            }
        }
    }

    fn event_is_missing(&self, number: Number) -> bool {
        let job = self.job(number);
        let event = job.plan.event.as_deref();
        event.is_some_and(|event| self.event(event).is_none())
    }

    fn consider_head(&mut self, head: Head) {
        let number = head.job;
        if self.event_is_missing(number) {
            return self.end(number, Err(Reason::EventMissing));
        }
        self.claim_windows(number);
        match self.first_blocked(number) {
            None if self.await_other_worker(number) => {}
            None => {
                self.start(number);
                if head.is_managed {
                    self.take_turn(head);
                }
            }
            Some(blocked) => {
                let skips = blocked.mode == Some(Mode::Skip) && !self.job(number).was_requeued;
                // A backoff or pause aborts no queued job (S96).
                let backs_off = matches!(&blocked.gate, Gate::Rate(it) if self.is_suspended(it));
                let is_spared = match &blocked.gate {
                    Gate::Rate(_) => backs_off && self.is_fair(),
                    gate => !skips || self.waits_for_slot_anyway(&self.job(number), gate),
                };
                if skips && !is_spared {
                    return self.end(number, Err(blocked.reason()));
                }
                self.reach_if(skips && backs_off, Case::SkipDuringBackoff);
                self.throttle(Some(&blocked));
                self.block(number, blocked.gate);
            }
        }
    }

    fn throttle(&mut self, blocked: Option<&Blocked>) {
        if blocked.is_some_and(|blocked| matches!(blocked.gate, Gate::Rate(_))) {
            self.push(Fact::Throttled);
        }
    }

    /// Runs admission for a new or due job (S16, S17).
    pub(crate) fn consider_new(&mut self, number: Number) {
        if self.event_is_missing(number) {
            return self.end(number, Err(Reason::EventMissing));
        }
        if self.job(number).limits.is_none() {
            self.resolve_limits(number);
            let job = self.job(number);
            if self.names_missing_quota(job.limits.expect("resolved")) || !self.costs_fit(&job) {
                return self.end(number, Err(Reason::RateLimited));
            }
        }
        self.claim_windows(number);
        let job = self.job(number);
        let blocked = self.blocked(&job);
        if blocked.is_none() && self.ahead_of(&job).is_empty() {
            if !self.await_other_worker(number) {
                self.start(number);
            }
            return;
        }
        if job.was_requeued {
            return self.enqueue(number, blocked);
        }
        match self.refusal(&job) {
            _ if job.plan.queue_timeout_s == Some(0) => self.time_out_in_queue(number),
            Some(reason) => self.end(number, Err(reason)),
            None => self.enqueue(number, blocked),
        }
    }

    /// The waiting jobs that precede a job in its queue and pool (S17).
    pub(crate) fn ahead_of(&self, job: &Job<'_>) -> Vec<Number> {
        let jobs = self.jobs();
        let mut ahead = self.queue(&job_spec::pool_of(job));
        ahead.retain(|other| {
            let other = &jobs[*other];
            other.order() < job.order()
                && queue_of(other) == queue_of(job)
                && !self.is_passed_over(other)
        });
        if ahead.is_empty() {
            ahead.extend(self.first_lacking_worker(job));
        }
        ahead
    }

    /// Why a new job that cannot start is not queued either (S16, S80, S84).
    pub(crate) fn refusal(&self, job: &Job<'_>) -> Option<Reason> {
        let limits = job.limits.expect("resolved");
        let own = self.blocked(job);
        if let Some(skipped) = own.as_ref().filter(|it| it.mode == Some(Mode::Skip)) {
            return Some(skipped.reason());
        }
        let head = || {
            let head = self.ahead_of(job)[0];
            let behind = || self.first_lacking_worker(&self.job(head));
            (self.first_blocked(head)).or_else(|| behind().map(|_| blocked_at(job, Gate::Worker)))
        };
        let gate = own.or_else(head).map(|blocked| blocked.gate);
        let blocked = || blocked_at(job, gate.clone().expect("the head cannot start"));
        let own_max = match self.has_format(6) {
            true => job_spec::non_zero_queue(limits),
            false => job_spec::queue(limits),
        };
        let own_max = own_max.map(u64::from);
        let waits = own_max.is_some()
            || job_spec::quota_name(limits).is_some()
            || self.waits_by_default(job)
            || self.is_paused(job)
            || job.is_triggered()
            || blocked().mode == Some(Mode::Wait)
            || self.has_format(6) && blocked().gate == Gate::Worker && waits_for_worker(job);
        let levels = self.queue_levels(job);
        let own_max = own_max.filter(|_| job.quota.is_none());
        if !waits || own_max == Some(0) || levels.iter().any(|level| level.quota.queue == 0) {
            return Some(blocked().reason());
        }
        let waiting = self.queue(&job_spec::pool_of(job));
        let waiting = waiting.iter().filter(|other| **other != job.number).count();
        let is_full = own_max.is_some_and(|max| waiting as u64 >= max)
            || levels.iter().any(|level| self.is_queue_full(job, *level));
        is_full.then_some(Reason::QueueFull)
    }

    fn enqueue(&mut self, number: Number, blocked: Option<Blocked>) {
        self.push(Fact::Queued(number));
        self.throttle(blocked.as_ref());
        if let Some(blocked) =
            blocked.filter(|_| self.heads().iter().any(|head| head.job == number))
        {
            self.block(number, blocked.gate);
        }
    }

    /// Starts a job whose gates are all open, and takes everything at once (S12).
    pub(crate) fn start(&mut self, number: Number) {
        let job = self.job(number);
        let (charges, confirms) = (job_spec::charges(&job), job.plan.confirms());
        let (worker, attempt, is_take) = (self.pick(&job), job.attempt + 1, job.is_take());
        let mut facts = Vec::from_iter(self.booking_of_start(&job));
        let is_charge = job.plan.take.as_ref().is_some_and(|it| it.is_charge);
        if !is_charge {
            facts.extend(self.backfills(&job).into_iter().map(Fact::Reached));
        }
        let is_reserved = worker
            .as_ref()
            .is_some_and(|it| self.reserver(it).is_some());
        let is_dedicated = worker.iter().any(|it| !self.filter_of(it).is_empty());
        self.reach_if(is_dedicated, Case::StartOnDedicatedWorker);
        self.reach_if(is_reserved, Case::StartOnReservedWorker);
        self.facts.extend(facts);
        if is_take {
            self.charge_all(charges);
            return self.end(number, Ok(0));
        }
        let mut taken = Vec::new();
        for (scope, settings, units) in charges {
            let window = self.prepare_window(&scope, settings, number);
            taken.push((scope, window, units));
        }
        let at = self.now();
        let deadline = at.plus_s(u64::from(self.settings().start_timeout_s));
        self.push(Fact::Started(Start {
            job: number,
            attempt,
            worker,
            taken,
            deadline,
        }));
        if confirms {
            self.push(Fact::Confirmed(number));
        }
    }

    /// The next instant at which time alone changes something.
    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        let mut instants: Vec<Instant> = Vec::new();
        for job in self.jobs() {
            match job.phase {
                Phase::Delayed(due) => instants.push(due),
                Phase::Starting => instants.extend(job.start.map(|start| start.deadline)),
                Phase::Active if job.stop.is_none() => instants.extend(self.time_limit_at(&job)),
                Phase::Queued => instants.extend(job.queue_deadline),
                Phase::Active | Phase::Ended(_) => {}
            }
        }
        for scope in self.scopes() {
            instants.extend(self.override_ends(&scope));
        }
        let mut awaited_by_plain = Vec::new();
        for head in self.heads() {
            let Some(Gate::Rate(scope)) = self.waits_for(head.job) else {
                continue;
            };
            let gate = Gate::Rate(scope.clone());
            if !head.is_managed {
                // In a sliding window, plain heads go in order (S197).
                if awaited_by_plain.contains(&gate) && self.is_sliding(&gate) {
                    continue;
                }
                awaited_by_plain.push(gate);
            }
            if let Opening::At(at) = self.opening_for(&self.job(head.job), &scope) {
                instants.push(at);
            }
        }
        instants.extend(self.pauses().iter().filter_map(|(_, pause)| pause.until));
        instants.extend(self.worker_expiries().into_iter().map(|(_, at)| at));
        let first = instants.into_iter().min();
        match self.is_fair() {
            true => self.next_backfill(first).or(first),
            false => first,
        }
    }

    /// When an active job reaches its time limit (S50).
    pub(crate) fn time_limit_at(&self, job: &Job<'_>) -> Option<Instant> {
        let duration_s = job_spec::time_limit_s(job.limits?)?;
        Some(job.confirmed_at.plus_s(duration_s))
    }

    /// Records a command that changes a definition.
    pub(crate) fn configure(&mut self, command: &Command) {
        self.push(Fact::Configured(command.clone()));
    }
}
