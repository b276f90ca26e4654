//! Accounts for windows, slots and workers without asking the pool, and finds waste (S97).

use super::driver::{Change, Driver, Record};
use super::work::{Kind, Window, Work};
use fermata_pool::id::QuotaWindow;
use fermata_pool::limits::Style;
use fermata_pool::named_quota::{Quota, QuotaRate};
use std::collections::{BTreeMap, BTreeSet};

/// What a job needs from one window.
#[derive(Debug)]
pub(super) struct RateNeed {
    id: String,
    pub(super) window: Window,
    cost: u64,
    reserve: u64,
    /// Whether a report of tokens settles it.
    counts_tokens: bool,
    owner: Owner,
}

/// Whose work a limit concerns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Owner {
    Tenant,
    Key,
    /// A pool without a quota.
    Pool,
    Quota,
}

/// A concurrency limit, with the number of slots that the job may fill.
#[derive(Debug)]
pub(super) struct SlotNeed {
    id: String,
    most: u64,
    owner: Owner,
}

/// The gates of a job, apart from its worker.
#[derive(Debug, Default)]
pub(super) struct Needs {
    pub(super) rates: Vec<RateNeed>,
    pub(super) slots: Vec<SlotNeed>,
    /// The IDs whose pause stops the job.
    scopes: Vec<String>,
}

impl Needs {
    pub(super) fn of(work: &Work, quotas: &[Quota]) -> Needs {
        let mut needs = Needs::default();
        if let Some(own) = quotas.iter().find(|it| *it.name == work.pool) {
            let is_level = |it: &&Quota| *it == own || own.options.parents.contains(&it.name);
            for quota in quotas.iter().filter(is_level) {
                let percent = quota.reserve_percent * u64::from(work.priority < 0);
                needs.add_limits(
                    work,
                    (Owner::Quota, &quota.name),
                    (quota.max, &quota.rates),
                    percent,
                );
                needs.scopes.push(format!("cap:{}", quota.name));
                if let Some(tenant) = &work.tenant {
                    let limits = (quota.per_tenant.max, &*quota.per_tenant.rates);
                    let id = QuotaWindow::whole_tenant(&quota.name, tenant);
                    needs.add_limits(work, (Owner::Tenant, &id), limits, 0);
                    needs.scopes.push(id);
                }
            }
        } else {
            let rates = Vec::from_iter(work.window.map(|it| it.of_unit("tokens")));
            let max = Some(work.slots).filter(|it| *it > 0);
            needs.add_limits(work, (Owner::Pool, &work.pool), (max, &rates), 0);
            needs.scopes.push(format!("cap:{}", work.pool));
        }
        needs
            .scopes
            .extend(work.keys.iter().map(|key| format!("rate:{}", key.name)));
        needs.rates.extend(work.keys.iter().map(|key| RateNeed {
            id: key.name.clone(),
            window: key.window,
            cost: key.cost,
            reserve: 0,
            counts_tokens: false,
            owner: Owner::Key,
        }));
        needs
    }

    fn add_limits(
        &mut self,
        work: &Work,
        (owner, name): (Owner, &str),
        (max, rates): (Option<u64>, &[QuotaRate]),
        reserve_percent: u64,
    ) {
        let reserve = |size: u64| (size * reserve_percent).div_ceil(100).min(size - 1);
        if let Some(max) = max.filter(|_| work.kind == Kind::Job) {
            let (id, most) = (name.into(), max - reserve(max));
            self.slots.push(SlotNeed { id, most, owner });
        }
        for rate in rates {
            let (settings, counts_tokens) = (rate.settings(), &*rate.unit == "tokens");
            self.rates.push(RateNeed {
                id: format!("{name} {}/{}s", rate.unit, settings.window_s),
                window: Window::new(rate.count, settings.window_s.into(), settings.style),
                cost: if counts_tokens { work.tokens } else { 1 },
                reserve: reserve(rate.count),
                counts_tokens,
                owner,
            });
        }
    }
}

#[derive(Debug)]
struct Charge {
    job: usize,
    at: i64,
    units: u64,
}

#[derive(Debug)]
struct Meter {
    window: Window,
    /// The charges that still count. For a token bucket, those since it was last full.
    charges: Vec<Charge>,
    /// The tokens that a bucket lacks, times its length in microseconds.
    missing: i64,
    now: i64,
}

impl Meter {
    fn advance(&mut self, now: i64) {
        let refill = (now - self.now) * self.window.count as i64;
        (self.missing, self.now) = ((self.missing - refill).max(0), now);
        let length = self.window.length_us();
        self.charges.retain(|it| match self.window.style {
            Style::Fixed => it.at / length == now / length,
            Style::Sliding => it.at + length > now,
            Style::TokenBucket => self.missing > 0,
        });
    }

    fn charge(&mut self, job: usize, units: u64) {
        let at = self.now;
        self.charges.push(Charge { job, at, units });
        self.missing += units as i64 * self.window.length_us();
    }

    fn settle(&mut self, job: usize, actual: u64) {
        if let Some(charge) = self.charges.iter_mut().find(|it| it.job == job) {
            self.missing -= (charge.units - actual) as i64 * self.window.length_us();
            charge.units = actual;
            self.advance(self.now);
        }
    }

    /// When `needed` units are free, if `extra` more are charged now.
    fn opens_at(&self, needed: u64, extra: u64) -> i64 {
        let (count, length) = (self.window.count as i64, self.window.length_us());
        let mut excess = (needed + extra) as i64 - count;
        if self.window.style == Style::TokenBucket {
            return self.now + ((self.missing + excess * length).max(0) + count - 1) / count;
        }
        excess += self.charges.iter().map(|it| it.units as i64).sum::<i64>();
        if excess <= 0 {
            return self.now;
        }
        if self.window.style == Style::Fixed {
            return (self.now / length + 1) * length;
        }
        let last_to_leave = self.charges.iter().find(|it| {
            excess -= it.units as i64;
            excess <= 0
        });
        last_to_leave.map_or(self.now, |it| it.at) + length
    }
}

pub(super) struct Ledger {
    quotas: Vec<Quota>,
    meters: BTreeMap<String, Meter>,
    /// The running jobs under each concurrency limit.
    running: BTreeMap<String, u64>,
    /// The capacity and load of each worker.
    workers: BTreeMap<String, (u64, u64)>,
    /// The needs of every job, by ID.
    needs: Vec<Needs>,
    pub(super) waiting: BTreeSet<usize>,
    /// The pools whose heads may be ranked by turn (S69).
    pools_with_turns: BTreeSet<String>,
    /// The paused IDs and the absent workers.
    pub(super) stopped: BTreeSet<String>,
    now: i64,
}

impl Ledger {
    pub(super) fn new(quotas: &[Quota], workers: &[(String, u64)]) -> Ledger {
        let idle = |(id, capacity): &(String, u64)| (id.clone(), (*capacity, 0));
        Ledger {
            quotas: quotas.to_vec(),
            meters: BTreeMap::new(),
            running: BTreeMap::new(),
            workers: workers.iter().map(idle).collect(),
            needs: Vec::new(),
            waiting: BTreeSet::new(),
            pools_with_turns: BTreeSet::new(),
            stopped: BTreeSet::new(),
            now: 0,
        }
    }

    pub(super) fn advance(&mut self, now: i64) {
        self.now = now;
        self.meters.values_mut().for_each(|it| it.advance(now));
    }

    /// Records the driver's last changes, and checks that no start broke a limit. A denied take
    /// counts as waiting until the next call, so that it is checked for waste too.
    pub(super) fn record(&mut self, driver: &Driver) {
        self.advance(driver.now);
        self.forget_denied(&driver.jobs);
        for &(job, change) in &driver.changes {
            let record = &driver.jobs[job];
            match change {
                Change::Submitted => self.submit(job, &record.work),
                Change::Started => self.start(job, record),
                Change::Completed => self.complete(job, record),
                Change::Rejected => {
                    let may_be_denied = matches!(record.work.kind, Kind::Take | Kind::KeyTake);
                    assert!(may_be_denied, "aborted: {record:?}");
                }
            }
        }
    }

    pub(super) fn forget_denied(&mut self, jobs: &[Record]) {
        self.waiting.retain(|job| jobs[*job].aborted.is_none());
    }

    /// Checks "No waste" (S97) and law 8.
    ///
    /// Turns are not tracked, so some order that agrees with the known ranks must justify all waits.
    /// Two heads whose gates are open therefore cannot justify each other.
    pub(super) fn check_no_waste(&self, jobs: &[Record]) {
        let heads = self.heads(jobs).into_iter();
        let (mut open, mut justified): (Vec<_>, Vec<_>) =
            heads.partition(|job| self.is_open(*job, &jobs[*job].work));
        while let Some(at) = open
            .iter()
            .position(|it| self.delays(*it, &justified, jobs))
        {
            justified.push(open.swap_remove(at));
        }
        let describe = |job: &usize| format!("\n  {job}: {:?}", jobs[*job]);
        assert!(
            open.is_empty(),
            "at {} µs, these heads wait although they would delay nobody:{}\nOther heads:{}\n\
             Running: {:?}\nServers: {:?}\nWindows: {:?}",
            self.now,
            String::from_iter(open.iter().map(describe)),
            String::from_iter(justified.iter().map(describe)),
            self.running,
            self.workers,
            self.meters,
        );
    }

    fn submit(&mut self, job: usize, work: &Work) {
        let needs = Needs::of(work, &self.quotas);
        for need in &needs.rates {
            self.meters.entry(need.id.clone()).or_insert(Meter {
                window: need.window,
                charges: Vec::new(),
                missing: 0,
                now: self.now,
            });
        }
        for SlotNeed { id, .. } in &needs.slots {
            self.running.entry(id.clone()).or_default();
        }
        if work.tenant.is_some() || work.is_governed() {
            self.pools_with_turns.insert(work.pool.clone());
        }
        self.needs.push(needs);
        self.waiting.insert(job);
    }

    fn start(&mut self, job: usize, record: &Record) {
        assert!(self.is_open(job, &record.work), "over a limit: {record:?}");
        self.waiting.remove(&job);
        for need in &self.needs[job].rates {
            let meter = self.meters.get_mut(&need.id).expect("a meter");
            meter.charge(job, need.cost);
        }
        for SlotNeed { id, .. } in &self.needs[job].slots {
            *self.running.get_mut(id).expect("a count") += 1;
        }
        if let Some(worker) = &record.worker {
            let (capacity, load) = self.workers.get_mut(&**worker).expect("a server");
            *load += record.work.weight;
            assert!(load <= capacity, "overloads its server: {record:?}");
        }
    }

    fn complete(&mut self, job: usize, record: &Record) {
        for need in &self.needs[job].rates {
            if let Some(actual) = record.work.actual.filter(|_| need.counts_tokens) {
                let meter = self.meters.get_mut(&need.id).expect("a meter");
                meter.settle(job, actual);
            }
        }
        for SlotNeed { id, .. } in &self.needs[job].slots {
            *self.running.get_mut(id).expect("a count") -= 1;
        }
        if let Some(worker) = &record.worker {
            self.workers.get_mut(&**worker).expect("a server").1 -= record.work.weight;
        }
    }

    /// The first job of each lane (S19, S169).
    fn heads(&self, jobs: &[Record]) -> Vec<usize> {
        let mut heads = BTreeMap::new();
        for &job in &self.waiting {
            let work = &jobs[job].work;
            let keys = BTreeSet::from_iter(work.keys.iter().map(|key| &key.name));
            let gates = (work.kind == Kind::Job, keys, work.weight, &work.targets);
            let queue = (&work.pool, &work.tenant, gates);
            let head = heads.entry(queue).or_insert(job);
            if work.priority > jobs[*head].work.priority {
                *head = job;
            }
        }
        heads.into_values().collect()
    }

    fn opens_at(&self, need: &RateNeed, extra: u64) -> i64 {
        self.meters[&need.id].opens_at(need.cost + need.reserve, extra)
    }

    /// The workers on which the job fits, with their capacity and the room that it would leave.
    fn workers_for(&self, work: &Work) -> impl Iterator<Item = (&str, u64, u64)> {
        self.workers.iter().filter_map(|(id, (capacity, load))| {
            let left = capacity.checked_sub(load + work.weight)?;
            (targets(work, id) && !self.stopped.contains(id)).then_some((
                id.as_str(),
                *capacity,
                left,
            ))
        })
    }

    pub(super) fn is_idle(&self, worker: &str) -> bool {
        self.workers[worker].1 == 0
    }

    fn is_paused(&self, job: usize) -> bool {
        self.needs[job]
            .scopes
            .iter()
            .any(|id| self.stopped.contains(id))
    }

    fn has_no_worker(&self, work: &Work) -> bool {
        let could_run = |(id, (capacity, _)): (&String, &(u64, u64))| {
            targets(work, id) && work.weight <= *capacity && !self.stopped.contains(id)
        };
        work.weight > 0 && !self.workers.iter().any(could_run)
    }

    /// When the last of a job's rates with one of these owners opens.
    fn rates_open_at(&self, job: usize, owners: &[Owner]) -> i64 {
        let rates = self.needs[job]
            .rates
            .iter()
            .filter(|it| owners.contains(&it.owner));
        rates
            .map(|it| self.opens_at(it, 0))
            .fold(self.now, i64::max)
    }

    /// Law 8: whether a waiting job may hold a gate of this owner. A worker is shared as a quota is.
    fn may_hold(&self, job: usize, work: &Work, owner: Owner) -> bool {
        if self.has_no_worker(work) || (self.is_paused(job) && owner != Owner::Tenant) {
            return false;
        }
        let is_full = |it: &SlotNeed| it.owner == Owner::Tenant && self.running[&it.id] >= it.most;
        // A job waits for the rate that opens last.
        let waits_for = |own, others: &[Owner]| {
            self.rates_open_at(job, &[own]) > self.rates_open_at(job, others)
        };
        let waits_for_tenant = self.needs[job].slots.iter().any(is_full)
            || waits_for(Owner::Tenant, &[Owner::Key, Owner::Pool, Owner::Quota]);
        match owner {
            Owner::Tenant => true,
            // These are the job's own keys, and only the jobs that have them too are concerned.
            Owner::Key | Owner::Pool => !waits_for_tenant,
            Owner::Quota => !waits_for_tenant && !waits_for(Owner::Key, &[Owner::Quota]),
        }
    }

    fn is_open(&self, job: usize, work: &Work) -> bool {
        let Needs { rates, slots, .. } = &self.needs[job];
        !self.is_paused(job)
            && rates.iter().all(|it| self.opens_at(it, 0) == self.now)
            && slots.iter().all(|it| self.running[&it.id] < it.most)
            && (work.weight == 0 || self.workers_for(work).next().is_some())
    }

    fn may_precede(&self, first: usize, second: usize, jobs: &[Record]) -> bool {
        let (one, other) = (&jobs[first].work, &jobs[second].work);
        let has_turns = |work: &Work| self.pools_with_turns.contains(&work.pool);
        if other.kind == Kind::KeyTake {
            true
        } else if one.priority == other.priority {
            first < second || has_turns(one) || has_turns(other)
        } else {
            one.priority > other.priority
        }
    }

    /// Whether starting the job would use what an earlier one of the `heads` needs.
    fn delays(&self, job: usize, heads: &[usize], jobs: &[Record]) -> bool {
        let (work, own) = (&jobs[job].work, &self.needs[job]);
        let earlier = || heads.iter().filter(|it| self.may_precede(**it, job, jobs));
        let may_hold = |head: usize, owner| self.may_hold(head, &jobs[head].work, owner);
        let takes_last_slot = |head: &usize| {
            self.needs[*head].slots.iter().any(|need| {
                let owner = if need.owner == Owner::Pool {
                    Owner::Quota
                } else {
                    need.owner
                };
                own.slots.iter().any(|it| it.id == need.id)
                    && self.running[&need.id] + 1 >= need.most
                    && may_hold(*head, owner)
            })
        };
        let delays_rate = |head: &usize| {
            let all = [Owner::Tenant, Owner::Key, Owner::Pool, Owner::Quota];
            // A running job may be waiting for the take.
            let yields = work.kind != Kind::Job && self.rates_open_at(*head, &all) == self.now;
            // These windows are short, so a take from a key can wait for the next one instead.
            let fits_beside = |own: Option<&RateNeed>, need: &RateNeed| {
                work.kind == Kind::KeyTake
                    && own.is_some_and(|it| it.cost + need.cost <= need.window.count)
            };
            self.needs[*head].rates.iter().any(|need| {
                let shared = own.rates.iter().find(|it| it.id == need.id);
                shared.is_some_and(|it| self.opens_at(need, it.cost) > self.opens_at(need, 0))
                    && may_hold(*head, need.owner)
                    && (!yields || fits_beside(shared, need))
            })
        };
        let reservers = Vec::from_iter(earlier().copied().filter(|it| may_hold(*it, Owner::Quota)));
        let takes_place = |place| Self::is_claimed(place, &reservers, jobs);
        // The exception of xyOps (S170).
        let lacks_worker = |head: &usize| {
            let other = &jobs[*head].work;
            !self.is_paused(*head)
                && (&other.pool, &other.tenant) == (&work.pool, &work.tenant)
                && !work.is_governed()
                && work.weight.min(other.weight) > 0
                && self
                    .workers_for(other)
                    .all(|it| Self::is_claimed(it, heads, jobs))
        };
        earlier().any(|head| lacks_worker(head) || takes_last_slot(head) || delays_rate(head))
            || (work.weight > 0 && self.workers_for(work).all(takes_place))
    }

    /// Whether one of the `heads` could run on a worker, but not in the room that a job would leave there.
    fn is_claimed(place: (&str, u64, u64), heads: &[usize], jobs: &[Record]) -> bool {
        let (worker, capacity, left) = place;
        let mut others = heads.iter().map(|it| &jobs[*it].work);
        others.any(|it| targets(it, worker) && (left + 1..=capacity).contains(&it.weight))
    }
}

fn targets(work: &Work, worker: &str) -> bool {
    work.targets.is_empty() || work.targets.iter().any(|it| it == worker)
}
