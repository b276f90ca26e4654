//! Random limits, and random clients that keep them busy.

use super::driver::{Driver, Pace, Random};
use super::work::{Kind, MS, STYLES, Window, Work};
use fermata_pool::command::Command;
use fermata_pool::format::FORMAT_LATEST;
use fermata_pool::id::QuotaWindow;
use fermata_pool::limits::Style;
use fermata_pool::named_quota::Quota;
use std::collections::BTreeSet;

/// The longest that a job runs.
pub(super) const RUN_US_MAX: i64 = 900 * MS;
/// The longest window, in seconds.
pub(super) const PER_S_MAX: u64 = 3;
/// The least and most tokens that any window of tokens allows.
pub(super) const TOKENS: (u64, u64) = (60, 120);
/// The least tokens that a job in the quota costs, also after its settlement.
pub(super) const TOKENS_MIN: u64 = 4;

#[derive(Clone, Debug)]
pub(super) struct Workload {
    /// The first is the one whose rates bound the costs. A parent follows its children.
    pub(super) quotas: Vec<Quota>,
    pub(super) workers: Vec<(String, u64)>,
    /// A job without costs for each pool that has no quota.
    pools: Vec<Work>,
    keys: Vec<(String, Window)>,
    pub(super) clients: Vec<Client>,
}

#[derive(Clone, Debug)]
pub(super) struct Client {
    pub(super) work: Work,
    pub(super) in_flight: u64,
    /// Whether each request has a new tenant.
    pub(super) changes_tenant: bool,
    /// Its jobs take turns at this many further keys, which never block.
    lanes: u64,
}

fn window(random: &mut Random, (least, most): (u64, u64)) -> Window {
    let (count, per_s) = (random.between(least, most), random.between(1, PER_S_MAX));
    Window::new(count, per_s, random.pick(&STYLES))
}

fn quota(random: &mut Random) -> Quota {
    let mut quota = window(random, TOKENS).quota();
    if random.one_in(2) {
        quota
            .rates
            .push(window(random, (3, 12)).of_unit("requests"));
    }
    if random.one_in(3) {
        let rate = window(random, TOKENS).of_unit("tokens");
        quota.per_tenant.rates.push(rate);
    }
    quota.max = random.pick(&[None, Some(1), Some(2), Some(4)]);
    quota.per_tenant.max = random.pick(&[None, None, Some(1), Some(2)]);
    quota.reserve_percent = random.pick(&[0, 0, 25]);
    quota
}

/// A cost that is often small and sometimes all that fits.
fn cost(random: &mut Random, least: u64, most: u64) -> u64 {
    match random.between(0, 3) {
        0 => most,
        1 => random.between(least, most),
        _ => random.between(least, least.max(most / 5)),
    }
}

impl Workload {
    /// Each client has one of the `priorities`.
    pub(super) fn new(random: &mut Random, priorities: &[i8]) -> Workload {
        let workers = (0..random.between(1, 2)).map(|it| (format!("s{it}"), random.between(1, 5)));
        let workers = workers.collect();
        let keys = (0..3).map(|it| (format!("k{it}"), window(random, (2, 12))));
        let keys = keys.collect();
        let pools = (0..4).map(|number| Work {
            window: random.one_in(4).then(|| window(random, (4, 12))),
            ..Work::in_pool(&format!("p{number}"), random.between(0, 3))
        });
        let mut workload = Workload {
            pools: pools.collect(),
            quotas: vec![quota(random)],
            workers,
            keys,
            clients: Vec::new(),
        };
        for _ in 0..random.between(4, 10) {
            let priority = random.pick(priorities);
            let client = Client {
                work: workload.request(random, priority),
                in_flight: random.between(1, 4),
                changes_tenant: random.one_in(8),
                lanes: 0,
            };
            workload.clients.push(client);
        }
        workload
    }

    /// Like `new`, with more lanes for each tenant, and often with two quotas under a parent.
    pub(super) fn with_lanes(random: &mut Random, priorities: &[i8]) -> Workload {
        let mut workload = Workload::new(random, priorities);
        // Pacing delays jobs whose gates are open, and a token bucket is never paced (S135).
        for rate in &mut workload.quotas[0].rates {
            *rate = Window::new(rate.count, 1, Style::TokenBucket).of_unit(&rate.unit);
        }
        if random.one_in(2) {
            let [mut sibling, mut parent] = [0, 1].map(|_| workload.quotas[0].clone());
            (sibling.name, parent.name) = ("q-sibling".into(), "q-parent".into());
            parent.max = random.pick(&[None, Some(2), Some(3)]);
            sibling.options.parents = vec![parent.name.clone()];
            workload.quotas[0].options.parents = vec![parent.name.clone()];
            workload.quotas.extend([sibling, parent]);
        }
        let tenants = [None, Some("a".to_owned()), Some("b".to_owned())];
        for client in &mut workload.clients {
            if client.work.is_governed() {
                client.work.pool = random.pick(&workload.quotas).name.into();
            }
            if client.work.kind == Kind::Job {
                client.work.tenant = random.pick(&tenants);
                client.lanes = random.pick(&[0, 0, 3, 40]);
                client.in_flight = client.in_flight.max(client.lanes / 2);
            }
        }
        workload
    }

    /// The workers, and the IDs of the pools, keys and tenants that can be paused.
    pub(super) fn stoppable_ids(&self) -> Vec<String> {
        let mut ids = Vec::from_iter(self.workers.iter().map(|(id, _)| id.clone()));
        ids.extend(self.keys.iter().map(|(key, _)| format!("rate:{key}")));
        ids.extend(
            self.quotas
                .iter()
                .map(|quota| format!("cap:{}", quota.name)),
        );
        ids.push(format!("cap:{}", self.pools[0].pool));
        ids.push(QuotaWindow::whole_tenant(&self.quotas[0].name, "a"));
        ids
    }

    /// Leaves only the first quota, with the clients of all.
    pub(super) fn merge_quotas(&mut self) {
        self.quotas.truncate(1);
        self.quotas[0].options.parents.clear();
        for client in self.clients.iter_mut().filter(|it| it.work.is_governed()) {
            client.work.pool = self.quotas[0].name.to_string();
        }
    }

    /// A driver with the quotas, workers and clients.
    pub(super) fn driver(&self) -> Driver {
        let mut driver = Driver::new(FORMAT_LATEST);
        for quota in self.quotas.iter().rev().cloned() {
            driver.apply(Command::put_quota(quota, None, Vec::new(), Vec::new()));
        }
        self.start(&mut driver);
        driver
    }

    /// Removes all costs, tenants, takes and weights, and leaves one client in each pool without a quota.
    pub(super) fn make_plain(&mut self) {
        let is_job = |work: &Work| work.kind == Kind::Job && !work.is_governed();
        let mut pools = BTreeSet::new();
        self.clients
            .retain(|it| is_job(&it.work) && pools.insert(it.work.pool.clone()));
        for client in &mut self.clients {
            client.changes_tenant = false;
            (client.work.tenant, client.work.tokens) = (None, 1);
            (client.work.actual, client.work.weight) = (None, client.work.weight.min(1));
            client.work.keys.iter_mut().for_each(|key| key.cost = 1);
        }
    }

    /// A job that fits its limits, and needs each key and a worker with a chance of 1 in `odds`.
    pub(super) fn job(&self, random: &mut Random, priority: i8, odds: u64) -> Work {
        let has_costs = !random.one_in(3);
        let mut work = match random.one_in(2) {
            true => self.governed(random, priority),
            false => random.pick(&self.pools).priority(priority),
        };
        if let Some(window) = work.window.filter(|_| has_costs) {
            work.tokens = cost(random, 1, window.count);
        }
        if work.is_governed() && random.one_in(3) {
            work.actual = Some(random.between(TOKENS_MIN, work.tokens));
        }
        for (name, window) in &self.keys {
            if random.one_in(odds) {
                let most = if has_costs { window.count } else { 1 };
                work = work.key(name, *window, cost(random, 1, most));
            }
        }
        if random.one_in(odds) {
            let (worker, capacity) = random.pick(&self.workers);
            work.weight = cost(random, 1, capacity);
            work.targets = Vec::from_iter(random.one_in(2).then_some(worker));
        }
        work.tenant = tenant(random);
        work.runs(random.between(50_000, RUN_US_MAX as u64) as i64)
    }

    /// Adds the workers and clients to a driver.
    pub(super) fn start(&self, driver: &mut Driver) {
        for (id, capacity) in &self.workers {
            driver.add_worker(id, *capacity);
        }
        for (number, client) in self.clients.iter().cloned().enumerate() {
            let (mut sent, mut random) = (0, Random(number as u64));
            driver.add_client(Pace::InFlight(client.in_flight), move || {
                let (mut work, longest) = (client.work.clone(), client.work.run_us as u64);
                sent += 1;
                if client.changes_tenant && work.kind != Kind::KeyTake {
                    work = work.tenant(&format!("new{number}-{sent}"));
                }
                if client.lanes > 0 {
                    let window = Window::new(1_000_000, 1, Style::Fixed);
                    work = work.key(&format!("lane{}", sent % client.lanes), window, 1);
                }
                work.runs(random.between(longest / 2, longest) as i64)
            });
        }
    }

    fn governed(&self, random: &mut Random, priority: i8) -> Work {
        let quota = &self.quotas[0];
        let shared = quota.rates[0].count;
        let unreserved = shared - quota.reserve(shared, priority);
        let own = quota.per_tenant.rates.iter().map(|it| it.count);
        let most = own.fold(unreserved, u64::min);
        Work::in_quota(cost(random, TOKENS_MIN, most)).priority(priority)
    }

    fn request(&self, random: &mut Random, priority: i8) -> Work {
        let pause_us = random.between(50_000, 500_000) as i64;
        match random.between(0, 9) {
            0 => {
                let (name, window) = random.pick(&self.keys);
                let take = Work::in_pool("none", 0).kind(Kind::KeyTake).runs(pause_us);
                take.key(&name, window, cost(random, 1, window.count))
            }
            1 | 2 => Work {
                kind: random.pick(&[Kind::Take, Kind::WaitingTake]),
                tenant: tenant(random),
                ..self.governed(random, priority).runs(pause_us)
            },
            _ => self.job(random, priority, 4),
        }
    }
}

fn tenant(random: &mut Random) -> Option<String> {
    (!random.one_in(3)).then(|| format!("t{}", random.between(0, 3)))
}
