//! The model's turns by cost: shares, clocks, accounts, tags and places (S95).

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use fermata_pool::command::Command;
use fermata_pool::named_quota::QuotaRate;
use fermata_pool::quota::Cost;

use super::coverage::Case;
use super::history::{Fact, Gate, Job, Model, Number, Scope};
use super::job_spec;
use super::named_quotas::{rates_of, settings_of};
use super::turns::{Head, Place, Queue, queue_of};

const AHEAD_US_MAX: i64 = 32 * 86_400 * 1_000_000;
const DEBTS_MAX: usize = 16;

/// A quota's pool and a priority.
pub(crate) type Ledger = (Scope, i8);
type Tenant = Option<Arc<str>>;

/// A change of a ledger.
#[derive(Clone, Debug)]
pub(crate) enum Booking {
    ClockStarted,
    ClockStopped,
    Opened(Tenant),
    Closed(Tenant),
    /// The account is at most this (S136).
    Lowered(Tenant, i64),
    /// Only a start has a tag.
    Added {
        tenant: Tenant,
        tag: Option<i64>,
        share_us: i64,
        period_us: i64,
    },
}

/// A head's tag, and the place that it got for a turn.
#[derive(Clone, Debug)]
pub(crate) struct Placement {
    job: Number,
    ledger: Ledger,
    tag: i64,
    turn: Place,
    place: Place,
}

/// A ledger as derived from the history.
#[derive(Default)]
struct Balances {
    clock: i64,
    accounts: BTreeMap<Tenant, i64>,
    debts: Vec<(Tenant, i64)>,
}

impl Balances {
    /// The tenant's account, or where it would open.
    fn of(&self, tenant: &Tenant) -> i64 {
        let debt = self.debts.iter().find(|it| it.0 == *tenant);
        let opening = debt.map_or(self.clock, |it| it.1.max(self.clock));
        self.accounts.get(tenant).copied().unwrap_or(opening)
    }

    fn set(&mut self, tenant: &Tenant, balance: i64, is_open: bool) {
        self.accounts.remove(tenant);
        self.debts.retain(|it| it.0 != *tenant);
        if is_open {
            self.accounts.insert(tenant.clone(), balance);
        } else if balance > self.clock {
            self.debts.push((tenant.clone(), balance));
            self.debts.sort_by_key(|it| (Reverse(it.1), it.0.clone()));
            self.debts.truncate(DEBTS_MAX);
        }
    }

    fn book(&mut self, booking: &Booking) {
        match booking {
            Booking::ClockStarted | Booking::ClockStopped => {}
            Booking::Opened(tenant) => self.set(tenant, self.of(tenant), true),
            Booking::Lowered(tenant, most) => self.set(tenant, self.of(tenant).min(*most), true),
            Booking::Closed(tenant) => self.set(tenant, self.of(tenant), false),
            Booking::Added {
                tenant,
                tag,
                share_us,
                period_us,
            } => {
                let balance = self.of(tenant) + share_us;
                self.clock = self.clock.max(tag.unwrap_or(0));
                let balance = balance
                    .max(0)
                    .clamp(self.clock - period_us, self.clock + AHEAD_US_MAX);
                let is_open = self.accounts.contains_key(tenant);
                self.set(
                    tenant,
                    if is_open {
                        balance
                    } else {
                        tag.unwrap_or(balance)
                    },
                    is_open,
                );
            }
        }
    }
}

fn ledger_of(job: &Job<'_>) -> Ledger {
    (job_spec::pool_of(job), job.plan.priority)
}

fn shared_rates<'a>(job: &Job<'a>) -> Vec<(Scope, &'a QuotaRate)> {
    job.levels
        .iter()
        .flat_map(|level| rates_of(level.quota, None))
        .collect()
}

/// The time that the slowest rate needs to supply a cost, given for each window and rate.
fn supply_us(job: &Job<'_>, cost: impl Fn(&str, &QuotaRate) -> u64) -> i64 {
    let times = shared_rates(job).into_iter().map(|(scope, rate)| {
        let length_us = u128::from(settings_of(rate).window_s) * 1_000_000;
        (u128::from(cost(&scope, rate)) * length_us).div_ceil(rate.count.into())
    });
    times.max().unwrap_or(0).try_into().unwrap_or(i64::MAX)
}

/// The share of the job's costs, or of the `actual` ones where given.
fn share_us(job: &Job<'_>, actual: &[Cost]) -> i64 {
    let mut time_us = supply_us(job, |scope, _| {
        job_spec::amount_for(job, actual, scope).unwrap_or(job_spec::cost(job, scope))
    });
    if job
        .levels
        .iter()
        .any(|level| !level.quota.options.plans.is_empty())
        && shared_rates(job).is_empty()
    {
        time_us = 1_000_000;
    }
    ((time_us as u64).div_ceil(job.plan_weight()) as i64).clamp(1, AHEAD_US_MAX)
}

fn added(job: &Job<'_>, tag: Option<i64>, share_us: i64) -> Fact {
    let period_us = supply_us(job, |_, rate| {
        let rates = job.levels.iter().flat_map(|level| &level.quota.rates);
        let of_unit = rates.filter(|it| it.unit == rate.unit);
        of_unit.map(|it| it.count).fold(rate.count, u64::min)
    });
    let booking = Booking::Added {
        tenant: job.plan.options.tenant.clone(),
        tag,
        share_us,
        period_us,
    };
    Fact::Booked(ledger_of(job), booking)
}

impl Model {
    /// The ledgers that have a clock.
    fn ledgers(&self) -> BTreeMap<&Ledger, Balances> {
        let mut ledgers = BTreeMap::new();
        for fact in &self.facts {
            match fact {
                Fact::Booked(ledger, Booking::ClockStarted) => {
                    ledgers.insert(ledger, Balances::default());
                }
                Fact::Booked(ledger, Booking::ClockStopped) => {
                    ledgers.remove(ledger);
                }
                Fact::Booked(ledger, booking) => {
                    ledgers.entry(ledger).and_modify(|it| it.book(booking));
                }
                _ => {}
            }
        }
        ledgers
    }

    fn placements(&self) -> Vec<&Placement> {
        let mut placements: Vec<&Placement> = Vec::new();
        for fact in &self.facts {
            match fact {
                Fact::Placed(placement) => {
                    placements.retain(|it| it.job != placement.job);
                    placements.push(placement);
                }
                Fact::Deposed(job) => placements.retain(|it| it.job != *job),
                _ => {}
            }
        }
        placements
    }

    /// The place and tag that a governed job has as a head with this turn, or would get.
    pub(crate) fn place_and_tag(&self, job: &Job<'_>, turn: Place) -> (Place, i64) {
        let (ledger, mut others) = (ledger_of(job), self.placements());
        let tag = match others.iter().find(|it| it.job == job.number) {
            Some(own) if own.turn == turn => return (own.place, own.tag),
            Some(own) => own.tag,
            None => {
                let balances = self.ledgers().remove(&ledger).unwrap_or_default();
                let tenant = &job.plan.options.tenant;
                let is_new = self.has_format(4) && !balances.accounts.contains_key(tenant);
                balances.of(tenant) + (share_us(job, &[]) - i64::from(is_new)).max(1)
            }
        };
        others.retain(|it| it.ledger == ledger);
        let place = others.iter().fold(turn, |place, other| match other.tag {
            lower if lower < tag => place.max(other.place),
            higher if higher > tag => place.min(other.place),
            _ => place,
        });
        (place, tag)
    }

    pub(crate) fn booking_of_start(&self, job: &Job<'_>) -> Option<Fact> {
        job.quota?;
        let is_charge = job.plan.take.as_ref().is_some_and(|it| it.is_charge);
        let tag = (!is_charge).then(|| self.rank(job).2);
        Some(added(job, tag, share_us(job, &[])))
    }

    /// Notes a scarce rate, or gives a free slot to the tenant that holds the fewest (S136).
    pub(crate) fn sharing(&self, holder: Head, gate: &Gate) -> Option<Vec<Fact>> {
        let jobs = self.jobs();
        let (job, pool) = (&jobs[holder.job], job_spec::pool_of(&jobs[holder.job]));
        let quota = job.quota.filter(|_| self.has_format(4))?;
        if let Gate::Rate(scope) = gate {
            let (_, rate) = shared_rates(job).into_iter().find(|(id, _)| id == scope)?;
            return Some(vec![Fact::ScarceRates(
                pool,
                self.now()
                    .plus_s(settings_of(rate).window_s.min(3_600).into()),
            )]);
        }
        let Gate::Slot(slots) = gate else { return None };
        let is_deletion = |fact: &Fact| match fact {
            Fact::Configured(Command::DeleteQuota { quota: name, .. }) => *name == quota.name,
            _ => false,
        };
        let is_scarce = |fact: &Fact| match fact {
            Fact::ScarceRates(of, until) => *of == pool && self.now() <= *until,
            _ => false,
        };
        let mut facts = self
            .facts
            .iter()
            .rev()
            .take_while(|fact| !is_deletion(fact));
        if facts.any(is_scarce) {
            return None;
        }
        // The scenarios' weights all divide this.
        let held = |job: &&Job<'_>| self.slots_of_tenant(job, slots) * 60 / job.plan_weight();
        let later = self
            .heads()
            .into_iter()
            .filter(|head| head.rank > holder.rank)
            .map(|head| &jobs[head.job]);
        let rivals = later.filter(|other| {
            ledger_of(other) == ledger_of(job)
                && !other.is_take()
                && self.waits_for(other.number).is_none()
        });
        let lightest = rivals
            .min_by_key(held)
            .filter(|other| held(other) < held(&job))?;
        let (place, tag) = (holder.rank.1, (holder.rank.2 - 1).max(0));
        let lowered = Booking::Lowered(
            lightest.plan.options.tenant.clone(),
            (tag - share_us(lightest, &[])).max(0),
        );
        Some(vec![
            Fact::Placed(Placement {
                job: lightest.number,
                ledger: ledger_of(job),
                tag,
                turn: self.turn(lightest),
                place,
            }),
            Fact::Booked(ledger_of(job), lowered),
        ])
    }

    /// Books the difference between the actual and the charged share.
    pub(crate) fn settle_account(&mut self, number: Number, actual: &[Cost]) {
        let job = self.job(number);
        if job.quota.is_none() || actual.is_empty() {
            return;
        }
        let difference = share_us(&job, actual) - share_us(&job, &[]);
        let has_clock = self.ledgers().contains_key(&ledger_of(&job));
        self.facts.push(added(&job, None, difference));
        self.reach_if(has_clock && difference != 0, Case::Settlement);
    }

    /// Brings clocks, accounts and tags in line with the queues. Heads are placed in the order of
    /// the queues that have just `turned`, or else by tenant.
    pub(crate) fn update_accounts(&mut self, turned: &[Queue]) {
        if self.quotas().is_empty() {
            return;
        }
        let (jobs, mut heads, ledgers) = (self.jobs(), self.heads(), self.ledgers());
        heads.sort_by_key(|head| {
            let queue = queue_of(&jobs[head.job]);
            (turned.iter().position(|it| *it == queue), queue.1)
        });
        let queued = jobs.iter().filter(|it| it.in_queue && it.quota.is_some());
        let queued: Vec<_> = queued
            .map(|it| (ledger_of(it), &it.plan.options.tenant))
            .collect();
        let mut facts = Vec::new();
        for (ledger, _) in queued.iter().filter(|it| !ledgers.contains_key(&it.0)) {
            facts.push(Fact::Booked(ledger.clone(), Booking::ClockStarted));
        }
        for (&ledger, balances) in &ledgers {
            for tenant in balances.accounts.keys() {
                if !queued.contains(&(ledger.clone(), tenant)) {
                    facts.push(Fact::Booked(
                        ledger.clone(),
                        Booking::Closed(tenant.clone()),
                    ));
                }
            }
            if queued.iter().all(|it| it.0 != *ledger) {
                facts.push(Fact::Booked(ledger.clone(), Booking::ClockStopped));
            }
        }
        let placed = self.placements().into_iter().map(|it| it.job);
        let deposed = placed.filter(|job| heads.iter().all(|head| head.job != *job));
        facts.extend(deposed.map(Fact::Deposed));
        self.facts.extend(facts);
        for head in heads {
            let facts = self.place(&self.job(head.job));
            self.facts.extend(facts);
        }
    }

    /// The facts that fix the tag and place of a head, if it is new or has a new turn.
    fn place(&self, job: &Job<'_>) -> Vec<Fact> {
        let turn = self.turn(job);
        let is_current = |it: &&Placement| it.job == job.number && it.turn == turn;
        if job.quota.is_none() || self.placements().iter().any(is_current) {
            return Vec::new();
        }
        let (ledger, tenant) = (ledger_of(job), &job.plan.options.tenant);
        let (place, tag) = self.place_and_tag(job, turn);
        let balances = &self.ledgers()[&ledger];
        let has_debt =
            !balances.accounts.contains_key(tenant) && balances.of(tenant) > balances.clock;
        let cases = [
            (place < turn, Case::PlaceBeforeTurn),
            (place > turn, Case::PlaceAfterTurn),
            (has_debt, Case::Debt),
            (balances.debts.len() == DEBTS_MAX, Case::MostDebts),
        ];
        let cases = cases.into_iter().filter(|it| it.0);
        let mut facts: Vec<Fact> = cases.map(|it| Fact::Reached(it.1)).collect();
        facts.push(Fact::Booked(
            ledger.clone(),
            Booking::Opened(tenant.clone()),
        ));
        facts.push(Fact::Placed(Placement {
            job: job.number,
            ledger,
            tag,
            turn,
            place,
        }));
        facts
    }
}
