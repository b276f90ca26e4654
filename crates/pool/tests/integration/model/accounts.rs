//! The model's turns by cost: shares, clocks, accounts, tags and places (S95, S144).

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use fermata_pool::named_quota::QuotaRate;
use fermata_pool::quota::Cost;

use super::coverage::Case;
use super::families::lineage;
use super::history::{Fact, Job, Model, Number, Scope};
use super::job_spec;
use super::lanes::{Position, lane_of};
use super::named_quotas::{pool_id, rates_of, settings_of};
use super::turns::{Head, Place, Queue, queue_of};

const AHEAD_US_MAX: i64 = 32 * 86_400 * 1_000_000;
const DEBTS_MAX: usize = 16;

/// A quota's pool and a priority.
pub(crate) type Ledger = (Scope, i8);

/// Whom an account belongs to.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Tenant {
    /// The quota's own work without a tenant.
    Unnamed,
    /// A descendant's work without a tenant.
    Descendant(Scope),
    Named(Arc<str>),
}

/// A change of a ledger.
#[derive(Clone, Debug)]
pub(crate) enum Booking {
    ClockStarted,
    ClockStopped,
    Opened(Tenant),
    Closed(Tenant),
    /// The account is at most this (S136).
    Lowered(Tenant, i64),
    /// A stalled tenant's account is at least the clock (S171).
    Resumed(Tenant),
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
    pub(crate) job: Number,
    pub(crate) ledger: Ledger,
    pub(crate) tag: i64,
    turn: Place,
    pub(crate) place: Place,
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
            Booking::Resumed(tenant) => self.set(tenant, self.of(tenant).max(self.clock), true),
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

/// A job's account in one of its quotas.
pub(crate) fn account_in(job: &Job<'_>, pool: &Scope) -> (Ledger, Tenant) {
    let own = job_spec::pool_of(job);
    let tenant = match &job.plan.options.tenant {
        Some(name) => Tenant::Named(name.clone()),
        None if own == *pool => Tenant::Unnamed,
        None => Tenant::Descendant(own),
    };
    ((pool.clone(), job.priority), tenant)
}

/// The time that the slowest rate needs to supply a cost, given for each window and rate.
fn supply_us(rates: &[(Scope, &QuotaRate)], cost: impl Fn(&str, &QuotaRate) -> u64) -> i64 {
    let times = rates.iter().map(|(scope, rate)| {
        let length_us = u128::from(settings_of(rate).window_s) * 1_000_000;
        (u128::from(cost(scope, rate)) * length_us).div_ceil(rate.count.into())
    });
    times.max().unwrap_or(0).try_into().unwrap_or(i64::MAX)
}

/// The place directly before another.
fn place_before((job, turn): Place) -> Place {
    turn.checked_sub(1)
        .map_or_else(|| (job - 1, usize::MAX), |turn| (job, turn))
}

impl Model {
    /// The job's shared rates in this pool's quota and in that quota's ancestors.
    fn rates_from<'a>(&self, job: &Job<'a>, pool: &str) -> Vec<(Scope, &'a QuotaRate)> {
        let mut levels = job.levels.clone();
        if *job_spec::pool_of(job) != *pool {
            let quotas = self.quotas();
            let quota = quotas.iter().find(|it| *pool_id(it) == *pool);
            let counted = quota.map_or(Vec::new(), |it| lineage(&quotas, it, true));
            levels.retain(|level| counted.contains(&level.quota));
        }
        Vec::from_iter(levels.iter().flat_map(|it| rates_of(it.quota, None)))
    }

    /// The share of the job's costs, or of the `actual` ones where given.
    fn share_us(&self, job: &Job<'_>, pool: &str, actual: &[Cost]) -> i64 {
        let rates = self.rates_from(job, pool);
        let mut time_us = supply_us(&rates, |scope, _| {
            job_spec::amount_for(job, actual, scope).unwrap_or(job_spec::cost(job, scope))
        });
        let has_plans = (job.levels.iter()).any(|level| !level.quota.options.plans.is_empty());
        if rates.is_empty() && (has_plans || (job.has_relatives && self.has_format(5))) {
            time_us = 1_000_000;
        }
        ((time_us as u64).div_ceil(job.plan_weight()) as i64).clamp(1, AHEAD_US_MAX)
    }

    fn added(&self, job: &Job<'_>, pool: &Scope, tag: Option<i64>, share_us: i64) -> Fact {
        let rates = self.rates_from(job, pool);
        let period_us = supply_us(&rates, |_, rate| {
            let of_unit = rates.iter().filter(|it| it.1.unit == rate.unit);
            of_unit.map(|it| it.1.count).fold(rate.count, u64::min)
        });
        let (ledger, tenant) = account_in(job, pool);
        let booking = Booking::Added {
            tenant,
            tag,
            share_us,
            period_us,
        };
        Fact::Booked(ledger, booking)
    }

    /// The ancestor from whose account a job has had a tag since it entered its queue.
    fn host_of(&self, job: &Job<'_>) -> Option<Scope> {
        if !job.in_queue {
            return None;
        }
        let enters = |fact: &Fact| match fact {
            Fact::Queued(number) | Fact::Requeued { job: number, .. } => *number == job.number,
            _ => false,
        };
        let mut since = self.facts.iter().rev().take_while(|fact| !enters(fact));
        let last = since.find_map(|fact| match fact {
            Fact::Placed(it) if it.job == job.number => Some(it.ledger.0.clone()),
            _ => None,
        });
        last.filter(|pool| *pool != job_spec::pool_of(job))
    }

    /// The pool of the account that a job has, or would use now.
    fn account_pool(&self, job: &Job<'_>, starting: Option<Number>) -> Scope {
        let placement = self
            .placements()
            .into_iter()
            .find(|it| it.job == job.number);
        let pool = placement.map(|it| it.ledger.0.clone());
        pool.or_else(|| self.host_of(job))
            .unwrap_or_else(|| self.bottleneck(job, starting))
    }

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

    /// The pool, priority, tenant and amount of each open account.
    pub(crate) fn balances(&self) -> Vec<(Scope, i8, Tenant, i64)> {
        let mut found = Vec::new();
        for ((pool, priority), balances) in self.ledgers() {
            let accounts = balances.accounts.into_iter();
            found
                .extend(accounts.map(|(tenant, amount)| (pool.clone(), *priority, tenant, amount)));
        }
        found
    }

    pub(crate) fn placements(&self) -> Vec<&Placement> {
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
        let placement = self.placement(job, turn, None);
        (placement.place, placement.tag)
    }

    fn placement(&self, job: &Job<'_>, turn: Place, starting: Option<Number>) -> Placement {
        let (ledger, tag) = match self.placements().iter().find(|it| it.job == job.number) {
            Some(own) if own.turn == turn => return (*own).clone(),
            Some(own) => (own.ledger.clone(), own.tag),
            None => self.new_tag(job, &self.account_pool(job, starting), false),
        };
        self.placed(job, (ledger, tag), turn)
    }

    /// Like `placement`, with the corrections of S171. `deposed` are the heads that have just left.
    pub(crate) fn placement_in_flow(
        &self,
        job: &Job<'_>,
        turn: Place,
        starting: Option<Number>,
        deposed: &[Number],
    ) -> Placement {
        let mut own = self.placement(job, turn, starting);
        if lane_of(job).is_none() || self.placements().iter().any(|it| it.job == job.number) {
            return own;
        }
        if self.is_stalled(job, &own.ledger.0, deposed) {
            own = self.placed(job, self.new_tag(job, &own.ledger.0, true), turn);
        }
        let ahead = self.position_ahead(job, &own.ledger, starting);
        let behind = self.position_behind(job, &own.ledger, deposed);
        let position = ahead.into_iter().fold((own.place, own.tag), Ord::max);
        (own.place, own.tag) = behind.into_iter().fold(position, Ord::min);
        own
    }

    /// The tag that a job would get from its tenant's account in this pool.
    fn new_tag(&self, job: &Job<'_>, pool: &Scope, is_stalled: bool) -> (Ledger, i64) {
        let (ledger, tenant) = account_in(job, pool);
        let balances = self.ledgers().remove(&ledger).unwrap_or_default();
        let is_new = self.has_format(4) && (is_stalled || !balances.accounts.contains_key(&tenant));
        let share_us = self.share_us(job, pool, &[]) - i64::from(is_new);
        let floor = if is_stalled { balances.clock } else { 0 };
        (ledger, balances.of(&tenant).max(floor) + share_us.max(1))
    }

    /// The placement of a head under its flow's turn: a new one if its tenant has spent its tag (S171).
    pub(crate) fn placement_after_start(&self, job: &Job<'_>, turn: Place) -> Placement {
        let own = self.placement(job, self.turn(job), None);
        let balances = self.ledgers().remove(&own.ledger).unwrap_or_default();
        if own.tag > balances.of(&account_in(job, &own.ledger.0).1) {
            return own;
        }
        self.placed(job, self.new_tag(job, &own.ledger.0, false), turn)
    }

    /// Gives a head its flow's position.
    pub(crate) fn retag(&mut self, number: Number, (place, tag, clock): Position) {
        let job = self.job(number);
        let (ledger, tenant) = account_in(&job, &clock);
        let placement = Placement {
            job: number,
            ledger: ledger.clone(),
            tag,
            turn: self.turn(&job),
            place,
        };
        let opened = Fact::Booked(ledger, Booking::Opened(tenant));
        self.facts.extend([opened, Fact::Placed(placement)]);
        self.close_accounts();
    }

    fn placed(&self, job: &Job<'_>, (ledger, tag): (Ledger, i64), turn: Place) -> Placement {
        let mut others = self.placements();
        others.retain(|it| it.ledger == ledger);
        others.sort_by_key(|it| (it.tag, it.place));
        let lower = others.iter().rfind(|it| it.tag < tag);
        let higher = others.iter().find(|it| it.tag > tag);
        let place = lower.map_or(turn, |it| turn.max(it.place));
        Placement {
            job: job.number,
            ledger,
            tag,
            turn,
            place: higher.map_or(place, |it| place.min(it.place)),
        }
    }

    pub(crate) fn booking_of_start(&self, job: &Job<'_>) -> Option<Fact> {
        job.quota?;
        let is_charge = job.plan.take.as_ref().is_some_and(|it| it.is_charge);
        let pool = self.account_pool(job, None);
        // The positions of its siblings only rank a job that starts on arrival (S171).
        let tag =
            (!is_charge).then(
                || match self.placements().iter().find(|it| it.job == job.number) {
                    Some(placed) => placed.tag,
                    None => self.new_tag(job, &pool, self.is_stalled(job, &pool, &[])).1,
                },
            );
        Some(self.added(job, &pool, tag, self.share_us(job, &pool, &[])))
    }

    /// The facts that put a head in front of a holder (S136, S144).
    pub(crate) fn move_before(&self, job: &Job<'_>, holder: Head) -> Vec<Fact> {
        let mut moved = self.placement(job, self.turn(job), None);
        let (_, place, tag, ..) = holder.rank;
        let pool = self.account_pool(&self.job(holder.job), None);
        if moved.ledger.0 != pool {
            moved.place = place_before(place);
            return vec![Fact::Placed(moved)];
        }
        (moved.place, moved.tag) = (place, (tag - 1).max(0));
        let most = (moved.tag - self.share_us(job, &pool, &[])).max(0);
        let (ledger, tenant) = account_in(job, &pool);
        let lowered = Fact::Booked(ledger, Booking::Lowered(tenant, most));
        vec![Fact::Placed(moved), lowered]
    }

    /// Books the difference between the actual and the charged share.
    pub(crate) fn settle_account(&mut self, number: Number, actual: &[Cost]) {
        let job = self.job(number);
        if job.quota.is_none() || actual.is_empty() {
            return;
        }
        let pool = self.account_pool(&job, None);
        let difference = self.share_us(&job, &pool, actual) - self.share_us(&job, &pool, &[]);
        let has_clock = self.ledgers().contains_key(&account_in(&job, &pool).0);
        self.facts.push(self.added(&job, &pool, None, difference));
        self.reach_if(has_clock && difference != 0, Case::Settlement);
    }

    /// The accounts and the clocks that the queued jobs keep open.
    fn accounts_in_use(&self) -> (Vec<(Ledger, Tenant)>, Vec<Ledger>) {
        let (mut accounts, mut clocks) = (Vec::new(), Vec::new());
        let spans_children = self.has_format(5);
        for job in self
            .jobs()
            .iter()
            .filter(|it| it.in_queue && it.quota.is_some())
        {
            let pools = [job_spec::pool_of(job)]
                .into_iter()
                .chain(self.host_of(job));
            accounts.extend(pools.map(|pool| account_in(job, &pool)));
            let levels = job.levels.iter().filter(|_| spans_children);
            clocks.extend(levels.map(|level| (pool_id(level.quota), job.priority)));
        }
        clocks.extend(accounts.iter().map(|it| it.0.clone()));
        (accounts, clocks)
    }

    /// Brings clocks, accounts and tags in line with the queues. Heads are placed in the order of
    /// the queues that have just `turned`, or else by quota and tenant.
    pub(crate) fn update_accounts(&mut self, turned: &[Queue], starting: Option<Number>) {
        if self.quotas().is_empty() {
            return;
        }
        let (jobs, mut heads, ledgers) = (self.jobs(), self.heads(), self.ledgers());
        heads.sort_by_cached_key(|head| {
            let queue = queue_of(&jobs[head.job]);
            let position = turned.iter().position(|it| *it == queue);
            let age = queue.3.map(|_| jobs[head.job].order());
            (position, self.creation_of(&queue.0), queue.1, age)
        });
        let (_, mut clocks) = self.accounts_in_use();
        clocks.retain(|ledger| !ledgers.contains_key(ledger));
        let started = |ledger| Fact::Booked(ledger, Booking::ClockStarted);
        let mut facts = Vec::from_iter(clocks.into_iter().map(started));
        let placed = self.placements().into_iter().map(|it| it.job);
        let deposed = placed.filter(|job| heads.iter().all(|head| head.job != *job));
        let deposed = Vec::from_iter(deposed);
        facts.extend(deposed.iter().copied().map(Fact::Deposed));
        self.facts.extend(facts);
        for head in heads {
            let facts = self.place(&self.job(head.job), starting, &deposed);
            self.facts.extend(facts);
        }
        // A new head may continue the account of the job that has left.
        self.close_accounts();
    }

    fn close_accounts(&mut self) {
        let ((accounts, clocks), mut facts) = (self.accounts_in_use(), Vec::new());
        for (ledger, balances) in self.ledgers() {
            for tenant in balances.accounts.into_keys() {
                if !accounts.contains(&(ledger.clone(), tenant.clone())) {
                    facts.push(Fact::Booked(ledger.clone(), Booking::Closed(tenant)));
                }
            }
            if !clocks.contains(ledger) {
                facts.push(Fact::Booked(ledger.clone(), Booking::ClockStopped));
            }
        }
        self.facts.extend(facts);
    }

    /// The facts that fix the tag and place of a head, if it is new or has a new turn.
    fn place(&self, job: &Job<'_>, starting: Option<Number>, deposed: &[Number]) -> Vec<Fact> {
        let turn = self.turn(job);
        let is_current = |it: &&Placement| it.job == job.number && it.turn == turn;
        if job.quota.is_none() || self.placements().iter().any(is_current) {
            return Vec::new();
        }
        let placement = self.placement_in_flow(job, turn, starting, deposed);
        let (ledger, tenant) = account_in(job, &placement.ledger.0);
        let balances = &self.ledgers()[&ledger];
        let has_debt =
            !balances.accounts.contains_key(&tenant) && balances.of(&tenant) > balances.clock;
        let cases = [
            (placement.place < turn, Case::PlaceBeforeTurn),
            (placement.place > turn, Case::PlaceAfterTurn),
            (has_debt, Case::Debt),
            (balances.debts.len() == DEBTS_MAX, Case::MostDebts),
        ];
        let cases = cases.into_iter().filter(|it| it.0);
        let mut facts: Vec<Fact> = cases.map(|it| Fact::Reached(it.1)).collect();
        let is_new = self.placements().iter().all(|it| it.job != job.number);
        if is_new && self.is_stalled(job, &ledger.0, deposed) {
            facts.push(Fact::Booked(
                ledger.clone(),
                Booking::Resumed(tenant.clone()),
            ));
        }
        facts.push(Fact::Booked(ledger, Booking::Opened(tenant)));
        facts.push(Fact::Placed(placement));
        facts
    }
}
