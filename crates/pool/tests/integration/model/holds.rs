//! The model's holds: awaited gates, backfilling and kept gates (S64, S84, S91–S93).

use fermata_pool::limits::Mode;
use fermata_pool::time::{Boundaries, Instant};

use super::coverage::Case;
use super::gates::{blocked_at, gates_of, wakes};
use super::hard_blockers::yields;
use super::history::{Fact, Gate, Job, Model, Number, Wait, override_change};
use super::job_spec;
use super::lanes::{awaits_offer, obstructs_nobody};
use super::named_quotas::{is_tenant_backoff, is_tenant_window, reserve_at};
use super::turns::{Head, queue_of};
use super::windows::Opening;

/// A head and a gate that it waits for or keeps.
pub(crate) type Hold = (Head, Gate);

pub(crate) fn is_tenant_gate(gate: &Gate) -> bool {
    match gate {
        Gate::Rate(scope) => is_tenant_window(scope),
        other => matches!(other, Gate::TenantSlot(_)),
    }
}

/// Whether this is a pool's slot or window, which format 2 holds as one gate (S64).
fn is_pool_gate(gate: &Gate) -> bool {
    match gate {
        Gate::Rate(scope) => !scope.starts_with("rate:"),
        other => matches!(other, Gate::Slot(_)),
    }
}

impl Model {
    /// Whether S91 to S97 apply.
    pub(crate) fn is_fair(&self) -> bool {
        self.has_format(3)
    }

    /// Whether another job needs the gate that the first one holds.
    fn shares(&self, holder: &Job<'_>, gate: &Gate, other: &Job<'_>) -> bool {
        let workers = |job: &Job<'_>| {
            let event = job.plan.event.clone().filter(|_| job.has_dedicated);
            (
                job.plan.executor,
                job.plan.targets.clone(),
                job.weight(),
                event,
            )
        };
        match gate {
            Gate::Event => holder.plan.event == other.plan.event,
            Gate::Worker => match (self.workers_of(holder), self.workers_of(other)) {
                (None, None) => workers(holder) == workers(other),
                (ours, theirs) => ours == theirs,
            },
            // Only a hold blocks a take here (S86).
            Gate::Slot(pool) => other.is_under(pool) && holder.is_take() == other.is_take(),
            Gate::TenantSlot(pool) => {
                other.is_under(pool) && holder.tenant() == other.tenant() && !other.is_take()
            }
            Gate::Rate(_) => gates_of(other).contains(gate),
        }
    }

    /// Whether the job's cost exceeds the capacity in effect at this gate (S62, S81).
    pub(crate) fn is_oversized(&self, job: &Job<'_>, gate: &Gate) -> bool {
        let Gate::Rate(scope) = gate else {
            return false;
        };
        let demand = self.demand(job, scope);
        matches!(demand, Some((needed, Some(capacity))) if (1..needed).contains(&capacity))
    }

    /// Whether later jobs of its queue pass the job (S138).
    pub(crate) fn is_passed_over(&self, job: &Job<'_>) -> bool {
        let is_quotas =
            |gate: &Gate| matches!(gate, Gate::Rate(scope) if !scope.starts_with("rate:"));
        job.quota.is_some()
            && !job.plan.options.costs.is_empty()
            && self.has_format(4)
            && gates_of(job)
                .iter()
                .any(|gate| is_quotas(gate) && self.is_oversized(job, gate))
    }

    /// The managed heads that wait for a gate, by rank.
    pub(crate) fn waits(&self) -> Vec<(Head, &Wait)> {
        if !self.has_options() {
            return Vec::new();
        }
        let jobs = self.jobs();
        let managed = self.heads().into_iter().filter(|head| head.is_managed);
        managed
            .filter_map(|head| Some((head, self.wait_of(&jobs, head.job)?)))
            .collect()
    }

    /// The held gates, by the holder's rank. A kept worker gate is only a reservation (S94).
    pub(crate) fn holds(&self) -> Vec<Hold> {
        let mut holds = Vec::new();
        for (head, wait) in self.waits() {
            if !self.is_oversized(&self.job(head.job), &wait.gate) && !is_tenant_backoff(&wait.gate)
            {
                let gates = std::iter::once(&wait.gate).chain(&wait.kept);
                holds.extend(gates.map(|gate| (head, gate.clone())));
            }
        }
        holds
    }

    /// The holds of earlier heads on gates that the job needs.
    fn holds_ahead<'a>(&self, holds: &'a [Hold], job: &Job<'_>) -> Vec<&'a Hold> {
        if holds.is_empty() {
            return Vec::new();
        }
        let (jobs, rank) = (self.jobs(), self.rank(job));
        let is_ahead = |(head, gate): &&Hold| {
            let holder = &jobs[head.job];
            let displaces = || {
                queue_of(job) == queue_of(holder)
                    && (job.order() < holder.order() || self.is_passed_over(holder))
            };
            head.rank < rank && self.shares(holder, gate, job) && !displaces()
        };
        holds.iter().filter(is_ahead).collect()
    }

    /// The gates at which earlier heads hold the job back, by their rank and in gate order.
    pub(crate) fn held_against(&self, job: &Job<'_>) -> Vec<Gate> {
        self.held_among(&self.holds(), job)
    }

    fn is_yielded(&self, job: &Job<'_>, (head, gate): &Hold) -> bool {
        job.is_nested_work && self.waits_for(head.job).is_some_and(|it| yields(gate, &it))
    }

    /// Whether an earlier head's hold blocks the job.
    fn blocks(&self, holds: &[Hold], job: &Job<'_>, hold: &Hold) -> bool {
        let (holder, gate) = (self.job(hold.0.job), &hold.1);
        !self.is_yielded(job, hold)
            && (!self.passes(job, &holder, gate)
                || self.has_same_count_class(job, &holder, gate)
                    && self.delays_other_count(holds, job, gate))
    }

    /// Whether a due head stays due, behind the holder of one of its lines.
    pub(crate) fn is_held_back(&self, holds: &[Hold], job: &Job<'_>) -> bool {
        self.holds_ahead(holds, job).into_iter().any(|hold| {
            self.has_same_count_class(job, &self.job(hold.0.job), &hold.1)
                && self.blocks(holds, job, hold)
        })
    }

    pub(crate) fn held_among(&self, holds: &[Hold], job: &Job<'_>) -> Vec<Gate> {
        let mut ahead = self.holds_ahead(holds, job);
        ahead.retain(|hold| self.blocks(holds, job, hold));
        ahead.sort_by_key(|(head, gate)| {
            (head.rank, gates_of(job).iter().position(|it| it == gate))
        });
        ahead.into_iter().map(|(_, gate)| gate.clone()).collect()
    }

    /// Whether a held gate is open for a later job, which cannot delay the holder there (S92).
    fn passes(&self, job: &Job<'_>, holder: &Job<'_>, gate: &Gate) -> bool {
        if !self.is_fair() || !self.is_open(job, gate) {
            return false;
        }
        match gate {
            Gate::Rate(scope) => {
                let charge = job_spec::charges(job).into_iter().find(|it| it.0 == *scope);
                charge.is_none_or(|(.., cost)| self.leaves_enough(holder, scope, cost))
            }
            Gate::Slot(pool) => {
                let running = self.running(pool) as u64 + 1;
                let amount = self.effective_amount(holder, pool).map(u64::from);
                amount.is_none_or(|amount| running + reserve_at(holder, pool, amount) < amount)
            }
            Gate::TenantSlot(pool) => {
                let max = holder.level(pool).and_then(|level| level.limits().max);
                self.waits_for(holder.number).as_ref() != Some(gate)
                    && max.is_none_or(|max| self.slots_of_tenant(holder, pool) + 1 < max)
            }
            Gate::Event => self.event_admits(holder, 2),
            Gate::Worker => false,
        }
    }

    /// Whether a copy of the window, charged now, opens for the holder by the time that its
    /// awaited gate does (S92).
    pub(crate) fn leaves_enough(&self, holder: &Job<'_>, scope: &str, cost: u64) -> bool {
        let rate = job_spec::rates(holder)
            .into_iter()
            .find(|it| *it.0 == *scope);
        let (Some((_, settings, _)), Some((needed, _))) = (rate, self.demand(holder, scope)) else {
            return true;
        };
        let starts_at = match self.waits_for(holder.number) {
            Some(Gate::Rate(awaited)) => self.opening_for(holder, &awaited),
            _ => match self.opening_for(holder, scope) {
                Opening::Never => Opening::Open,
                opening => opening,
            },
        };
        let unused = || self.unused_window(scope, settings);
        let mut copy = self.window(scope).unwrap_or_else(unused);
        copy.add(cost);
        copy.with_job_count(self.own_rate(holder, scope))
            .opening(needed)
            <= starts_at
    }

    /// The holds that a starting job passes.
    pub(crate) fn backfills(&self, job: &Job<'_>) -> Vec<Case> {
        if !self.is_fair() {
            return Vec::new();
        }
        let (holds, charges) = (self.holds(), job_spec::charges(job));
        let case = |(_, gate): &Hold| match gate {
            Gate::Rate(scope) if charges.iter().any(|it| it.0 == *scope) => {
                Some(Case::Backfill(self.window(scope)?.settings.style))
            }
            Gate::Slot(_) => Some(Case::BackfillOfSlot),
            _ => None,
        };
        let ahead = self.holds_ahead(&holds, job);
        ahead.into_iter().filter_map(case).collect()
    }

    /// Records the gate that blocked a head. A managed head takes its gates over from later ones.
    pub(crate) fn block(&mut self, number: Number, gate: Gate) {
        let mut wait = Wait {
            gate,
            kept: Vec::new(),
            reservation: None,
        };
        let is_managed = |it: &Head| it.job == number && it.is_managed;
        if !(self.has_options() && self.heads().iter().any(is_managed)) {
            return self.push(Fact::Blocked(number, wait));
        }
        let (job, holds) = (self.job(number), self.holds());
        if self.is_held_back(&holds, &job) {
            return;
        }
        let first = wait.gate.clone();
        if self.is_fair() {
            let mut next = Some(self.awaited(&job, &first));
            while let Some(gate) = next {
                wait.kept = self.kept(&job, &gate, &holds);
                wait.gate = gate;
                wait.reservation = self.reservation_for(&job, &wait);
                next = self.hard_blocker(&job, &wait).map(|gate| match gate {
                    Gate::Rate(_) if is_tenant_gate(&gate) => self.awaited(&job, &gate),
                    other => other,
                });
            }
            wait.kept.retain(|gate| *gate != Gate::Worker);
        }
        let is_taken = |held: &Gate| {
            *held == wait.gate
                || wait.kept.contains(held)
                || !self.is_fair() && is_pool_gate(held) && is_pool_gate(&wait.gate)
        };
        let loses = |(head, held): &&Hold| {
            is_taken(held)
                && self.shares(&self.job(head.job), held, &job)
                && self.has_same_count_class(&self.job(head.job), &job, held)
                && !self.is_oversized(&job, &wait.gate)
        };
        let mut displaced: Vec<Number> = holds.iter().filter(loses).map(|it| it.0.job).collect();
        displaced.extend(
            wait.reservation
                .as_ref()
                .and_then(|it| self.reserver(&it.worker)),
        );
        let case = self.case_of_wait(&job, &wait.gate);
        self.facts.extend(case.map(Fact::Reached));
        self.reach_if(wait.gate != first, Case::LaterRateAwaited);
        self.facts.extend(displaced.into_iter().map(Fact::Due));
        self.push(Fact::Blocked(number, wait));
    }

    /// The gate that a head waits for, given the first that blocks it (S91).
    fn awaited(&self, job: &Job<'_>, first: &Gate) -> Gate {
        if self.has_no_usable_worker(job) {
            return Gate::Worker;
        }
        let Gate::Rate(scope) = first else {
            return first.clone();
        };
        if is_tenant_backoff(first) {
            return first.clone();
        }
        let depth = |gate: &Gate| job.depth_of(gate).or(job.levels.len().checked_sub(1));
        let mut last = (self.opening_for(job, scope), first.clone());
        for gate in gates_of(job) {
            if let Gate::Rate(scope) = &gate
                && is_tenant_gate(&gate) == is_tenant_gate(first)
                && depth(&gate) == depth(first)
                && blocked_at(job, gate.clone()).mode != Some(Mode::Skip)
                && self.opening_for(job, scope) > last.0
            {
                last = (self.opening_for(job, scope), gate);
            }
        }
        last.1
    }

    /// The gates that a head has cleared, the latest last (S93).
    fn cleared(&self, number: Number) -> Vec<Gate> {
        let mut cleared = Vec::new();
        for fact in &self.facts {
            match fact {
                Fact::Cleared(job, gate) if *job == number => {
                    cleared.retain(|other| other != gate);
                    cleared.push(gate.clone());
                }
                Fact::Deposed(job) if *job == number => cleared.clear(),
                _ => {}
            }
        }
        cleared
    }

    /// The gates that a head keeps while it waits for another (S93).
    fn kept(&self, job: &Job<'_>, awaited: &Gate, holds: &[Hold]) -> Vec<Gate> {
        let mut kept = self.cleared(job.number);
        let waits_again = kept.contains(awaited) && kept.last() != Some(awaited);
        let (ahead, cleared) = (self.holds_ahead(holds, job), kept.clone());
        let is_held_by_inner = |gate: &Gate| {
            holds.iter().any(|(head, held)| {
                let holder = self.job(head.job);
                held == gate
                    && holder.is_nested_work
                    && self.shares(&holder, held, job)
                    && self.has_same_count_class(&holder, job, held)
            })
        };
        let tenant_max = |pool: &str| job.level(pool).and_then(|level| level.limits().max);
        kept.retain(|gate| !matches!(gate, Gate::TenantSlot(pool) if tenant_max(pool).is_none()));
        kept.retain(|gate| {
            let is_allowed = match awaited {
                Gate::Rate(scope) => {
                    !self.is_suspended(scope) && self.opening_for(job, scope) != Opening::Never
                }
                Gate::Slot(pool) => {
                    let is_older = |kept| self.creation_of(kept) < self.creation_of(pool);
                    self.effective_amount(job, pool) != Some(0)
                        && (matches!(gate, Gate::Worker | Gate::Event)
                            || matches!(gate, Gate::Slot(kept) if is_older(kept)))
                }
                Gate::TenantSlot(pool) => {
                    *gate == Gate::Worker
                        && tenant_max(pool) > Some(0)
                        && self.effective_amount(job, &job_spec::pool_of(job)) != Some(0)
                }
                Gate::Event => *gate == Gate::Worker && !self.event_is_paused(job),
                Gate::Worker => false,
            };
            let may_keep = match self.has_format(7) {
                true => self.may_keep(job, &cleared, gate, awaited),
                false => waits_again && is_allowed,
            };
            may_keep
                && !(yields(gate, awaited) && is_held_by_inner(gate))
                && gate != awaited
                && gates_of(job).contains(gate)
                && ahead.iter().all(|(head, held)| {
                    held != gate || !self.has_same_count_class(&self.job(head.job), job, held)
                })
        });
        kept
    }

    /// Records a fact that moves no job. A reset or override makes an awaited gate contended (S70).
    pub(crate) fn push_waking(&mut self, fact: Fact) {
        if matches!(fact, Fact::Reset(_)) || override_change(&fact).is_some() {
            for (head, gate) in self.holds() {
                if wakes(&fact, &gate) && self.waits_for(head.job).as_ref() == Some(&gate) {
                    self.facts.push(Fact::Contended(gate));
                }
            }
        }
        self.facts.push(fact);
    }

    /// Whether a head must be evaluated again although its gate is still closed (S84, S93, S94).
    fn must_reconsider(&self, job: &Job<'_>, wait: &Wait) -> bool {
        let cleared = self.cleared(job.number);
        let has_had_slot = cleared.iter().any(|it| matches!(it, Gate::TenantSlot(_)));
        let is_spared =
            |own: &Gate| cleared.contains(own) || has_had_slot && !is_tenant_backoff(own);
        let has_closed =
            |own: &Gate| is_tenant_gate(own) && !is_spared(own) && !self.is_open(job, own);
        let backs_off = matches!(&wait.gate, Gate::Rate(scope) if self.is_suspended(scope));
        let is_harmless = obstructs_nobody(job, wait)
            || wait.gate == Gate::Event
            || wait.gate == Gate::Worker && self.has_no_usable_worker(job)
            || wait.gate == Gate::Worker && self.has_format(7) && self.lacks_usable_worker(job);
        !is_tenant_gate(&wait.gate) && !is_harmless && gates_of(job).iter().any(has_closed)
            || backs_off && (!wait.kept.is_empty() || wait.reservation.is_some())
            || self.hard_blocker(job, wait).is_some()
            || wait.gate == Gate::Worker && self.place_of_older_lanes(job).is_some()
            || !self.has_format(7) && self.is_paused_below(job, &wait.gate)
            || self.is_fair() && self.reservation_is_stale(job, wait)
    }

    fn has_opened(&self, job: &Job<'_>, gate: &Gate) -> bool {
        !awaits_offer(job, gate)
            && self.is_open(job, gate)
            && !self.is_behind_other_count(job, gate)
    }

    /// Makes holders due, in submission order. The end of a reservation may open the worker gate for the next one.
    pub(crate) fn wake_holders(&mut self) {
        loop {
            let mut waits = self.waits();
            waits.sort_by_key(|(head, _)| head.job);
            let woken = waits.into_iter().find(|(head, wait)| {
                let job = self.job(head.job);
                !self.is_oversized(&job, &wait.gate)
                    && (self.has_opened(&job, &wait.gate) || self.must_reconsider(&job, wait))
            });
            let Some((head, wait)) = woken else {
                return;
            };
            let (job, gate) = (self.job(head.job), wait.gate.clone());
            let has_opened = self.has_opened(&job, &gate);
            let blocker = self.hard_blocker(&job, wait).filter(|_| !has_opened);
            let clears = self.is_fair()
                && match gate {
                    _ if blocker.is_some() => {
                        blocker.is_some_and(|it| self.is_own_limit(&job, &it))
                    }
                    Gate::TenantSlot(_) => has_opened && self.has_format(6),
                    Gate::Rate(_) if is_tenant_backoff(&gate) => false,
                    Gate::Worker => has_opened || self.reservation_is_stale(&job, wait),
                    Gate::Event | Gate::Slot(_) | Gate::Rate(_) => has_opened,
                };
            let shared = has_opened.then(|| self.sharing(head, &gate)).flatten();
            self.facts.extend(shared.into_iter().flatten());
            self.facts.push(Fact::Due(head.job));
            self.facts
                .extend(has_opened.then(|| Fact::Contended(gate.clone())));
            self.facts
                .extend(clears.then_some(Fact::Cleared(head.job, gate)));
        }
    }

    /// The first instant before `limit` at which time alone lets a head past a holder (S92).
    pub(crate) fn next_backfill(&self, limit: Option<Instant>) -> Option<Instant> {
        let holds = self.holds();
        if holds.is_empty() {
            return None;
        }
        let (jobs, heads) = (self.jobs(), self.heads());
        let mut instants = Vec::new();
        for head in &heads {
            for gate in self.held_among(&holds, &jobs[head.job]) {
                let Gate::Rate(scope) = gate else { continue };
                if let Opening::At(at) = self.opening_for(&jobs[head.job], &scope) {
                    instants.push(at);
                }
                instants.extend(self.window(&scope).and_then(|it| it.expires_at()));
                let needed = |job| {
                    self.demand(&jobs[job], &scope)
                        .map_or(0, |(units, _)| units)
                };
                for (holder, _) in holds.iter().filter(|it| it.1 == Gate::Rate(scope.clone())) {
                    let both = needed(head.job) + needed(holder.job);
                    let own = self.own_rate(&jobs[holder.job], &scope);
                    if let Opening::At(at) = self.opening(&scope, both, own) {
                        instants.push(at);
                    }
                }
            }
        }
        instants.retain(|at| limit.is_none_or(|limit| *at < limit));
        instants.sort();
        instants.dedup();
        instants.into_iter().find(|at| {
            let later = self.advanced_to(*at);
            let is_candidate = |head: &Head| later.is_candidate(head, &jobs[head.job], &holds);
            heads.iter().any(is_candidate)
        })
    }

    /// A copy in which only time has passed, in a zone whose offset stays the same.
    fn advanced_to(&self, at: Instant) -> Model {
        let (index, _, known) = self.entry();
        let next = |end: Instant, length_s: i64| {
            let length_us = length_s * 1_000_000;
            let passed = (at.us() - end.us()).div_euclid(length_us) + 1;
            end.plus_us(passed.max(0) * length_us)
        };
        let mut later = self.clone();
        later.facts.push(Fact::Entry {
            index,
            at,
            boundaries: Boundaries {
                second: next(known.second, 1),
                minute: next(known.minute, 60),
                hour: next(known.hour, 3_600),
                day: next(known.day, 86_400),
            },
        });
        later
    }
}
