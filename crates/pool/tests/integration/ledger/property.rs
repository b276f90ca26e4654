//! Law 4: random spending, edits, rollovers and failovers leave budgets and reports equal to the oracle's sums.

use fermata_pool::limits::Style;
use fermata_pool::named_quota::QuotaOverride;

use super::oracle::{Name, Oracle, period_of};
use super::*;

/// Each may have the earlier ones as parents.
const QUOTAS: [Name; 4] = ["org", "team", "a", "b"];
pub(super) const TENANTS: [Name; 3] = ["t0", "t1", "t2"];
const ZONES: [[Name; 2]; 3] = [
    ["UTC", "Asia/Kolkata"],
    ["America/Los_Angeles", "Europe/Berlin"],
    ["Pacific/Kiritimati", "Pacific/Honolulu"],
];
const PERIODS: [Period; 3] = [Period::Month, Period::Day, Period::Week];

struct Work {
    id: String,
    quota: Name,
    tenant: Option<Name>,
    estimate: u64,
    /// Its charge, and its quota's lineage then.
    start: Option<(usize, Vec<Name>)>,
}

struct Run {
    cluster: Cluster,
    oracle: Oracle,
    random: u64,
    zones: [Name; 2],
    jobs: Vec<Work>,
    /// The months that have ended, each as its quota or tenant was billed.
    invoices: Vec<(Name, Option<Name>, Range<Instant>)>,
    waits: usize,
}

impl Run {
    fn below(&mut self, bound: usize) -> usize {
        self.random = self
            .random
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        (self.random >> 33) as usize % bound
    }

    fn pick<T: Copy>(&mut self, items: &[T]) -> T {
        items[self.below(items.len())]
    }

    fn tenant(&mut self) -> Option<Name> {
        TENANTS.get(self.below(4)).copied()
    }

    fn rates(&mut self, scale: u64) -> Vec<QuotaRate> {
        let mut rates = Vec::new();
        for period in PERIODS {
            if self.below(if period == Period::Month { 2 } else { 4 }) == 0 {
                let starts_on = if period == Period::Month {
                    self.pick(&[1, 15, 31])
                } else {
                    1
                };
                let (count, zone) = (scale * self.pick(&[2, 5, 20]), self.below(2));
                rates.push(budget(count, period, self.zones[zone], starts_on));
            }
        }
        if self.below(2) == 0 {
            let length = Length::Seconds {
                per_seconds: 60,
                style: Style::Fixed,
                burst: None,
            };
            rates.insert(
                self.below(rates.len() + 1),
                QuotaRate::new("tokens", 1 << 30, length),
            );
        }
        rates
    }

    /// Keeps a daily rate in both zones, so that the ledger always knows the midnights of either.
    fn edit(&mut self, position: usize) {
        let name = QUOTAS[position];
        let is_new = !self.oracle.quotas.contains_key(name);
        let mut quota = self
            .oracle
            .quotas
            .get(name)
            .cloned()
            .unwrap_or_else(|| recording(name, &[]));
        let part = if is_new { 0 } else { self.below(6) };
        if part == 0 {
            quota.rates = self.rates(400);
            for (unit, zone) in ["x", "y"].into_iter().zip(self.zones) {
                let length = budget(1, Period::Day, zone, 1).length;
                quota.rates.push(QuotaRate::new(unit, 1 << 30, length));
            }
        }
        if part == 1 || is_new {
            quota.per_tenant.rates = self.rates(100);
        }
        if part == 2 || is_new {
            quota.options.plans = vec![plan("gold", &self.rates(200))];
        }
        if part == 3 || is_new {
            let parents = QUOTAS[..position.min(2)]
                .iter()
                .filter(|_| self.below(2) == 0);
            quota.options.parents = parents.map(|it| (*it).into()).collect();
        }
        if part == 4 {
            quota.rates.reverse();
        }
        if part == 5 {
            let rates = quota.rates.iter_mut().chain(&mut quota.per_tenant.rates);
            rates.for_each(|rate| rate.count += 50);
        }
        self.cluster.store(&quota);
        self.oracle.put(name, quota);
    }

    fn some_budget(&mut self, quota: Name, tenant: Option<Name>) -> Option<QuotaRate> {
        let rates = self.oracle.rates(quota, tenant).iter();
        let budgets = Vec::from_iter(rates.filter(|it| period_of(it).is_some()).cloned());
        budgets.get(self.below(budgets.len().max(1))).cloned()
    }

    fn operate(&mut self, number: usize, quota: Name, tenant: Option<Name>) -> Option<()> {
        let mut rate = self.some_budget(quota, tenant)?;
        let period = period_of(&rate)?;
        match self.below(8) {
            0..3 => {
                self.cluster.succeed(reset(quota, tenant, &rate));
                self.oracle.reset(quota, tenant, period);
            }
            3..6 => {
                rate.count = 70;
                let request = credit(quota, tenant, &rate, &format!("c{number}"));
                for _ in 0..=self.below(2) {
                    self.cluster.succeed(Command::CreditQuota(request.clone()));
                }
                self.oracle.credit((quota, tenant), period, 70);
            }
            6 => {
                let mut request = credit(quota, tenant, &rate, "unused");
                request.clears = true;
                self.cluster.succeed(Command::CreditQuota(request));
                self.oracle.clear_credits((quota, tenant), &rate);
            }
            // An override that changes no count gives the tenant scopes for a moment.
            _ => {
                let mut request = Box::<QuotaOverride>::default();
                (request.quota, request.tenant) = (quota.into(), tenant.map(Into::into));
                (request.rates, request.expires_at) =
                    (vec![rate], Some(self.cluster.now.plus_s(1)));
                self.cluster.succeed(Command::OverrideQuota(request));
                self.check_budgets();
                self.wait(1);
            }
        }
        Some(())
    }

    fn assign(&mut self, quota: Name) {
        let (tenant, plan) = (self.pick(&TENANTS), self.pick(&[None, Some("gold")]));
        let day = self.pick(&[None, None, Some(9), Some(30)]);
        self.cluster.succeed(assign(quota, tenant, plan, day));
        self.oracle.edit(quota, |oracle| {
            let old = oracle.assigned.remove(&(quota, tenant)).unwrap_or_default();
            if plan.is_some() || day.is_some() {
                let assigned = (plan.or(old.0), day.or(old.1));
                oracle.assigned.insert((quota, tenant), assigned);
            }
        });
    }

    fn end_job(&mut self) {
        if self.jobs.is_empty() {
            return;
        }
        let position = self.below(self.jobs.len());
        let (work, actual) = (self.jobs.remove(position), self.below(200) as u64);
        let is_active = matches!(
            self.cluster.state.job_status(&work.id),
            Some(JobStatus::Active { .. })
        );
        match work.start {
            Some((charge, lineage)) if is_active || self.below(4) > 0 => {
                self.cluster.settle(&work.id, actual);
                let present = self.oracle.lineage(work.quota);
                if actual <= work.estimate || lineage.iter().any(|it| !present.contains(it)) {
                    self.oracle.charges[charge].amount = actual;
                } else {
                    self.oracle
                        .charge(work.quota, work.tenant, actual - work.estimate);
                }
            }
            start => {
                self.cluster.apply(Command::Cancel {
                    job: work.id.into(),
                });
                start.inspect(|(charge, _)| self.oracle.charges[*charge].amount = 0);
            }
        }
    }

    /// A takeover refunds the starts that were not confirmed.
    fn fail_over(&mut self) {
        for work in &mut self.jobs {
            if matches!(
                self.cluster.state.job_status(&work.id),
                Some(JobStatus::Starting { .. })
            ) {
                self.oracle.charges[work.start.take().expect("a start").0].amount = 0;
            }
        }
        self.cluster.restart();
        self.cluster.apply(Command::Takeover);
    }

    fn wait(&mut self, seconds: u64) {
        self.observe_starts();
        let until = self.cluster.now.plus_s(seconds);
        for quota in QUOTAS {
            let calendar = self.oracle.calendar(quota);
            let zone = split_calendar_name(&calendar).0;
            let days = self
                .oracle
                .assigned
                .iter()
                .filter(|(key, _)| key.0 == quota);
            let own = days.filter_map(|(key, it)| Some((Some(key.1), calendar_name(zone, it.1?))));
            for (tenant, name) in own.chain([(None, Box::from(&*calendar))]) {
                let month = period_at((&name, Period::Month), self.cluster.now);
                if month.end <= until {
                    self.invoices.push((quota, tenant, month));
                }
            }
        }
        self.cluster.advance_to(until);
        self.oracle.now = until;
    }

    fn step(&mut self, number: usize) {
        let (quota, tenant) = (self.pick(&QUOTAS), self.tenant());
        let amount = 1 + self.below(100) as u64;
        match self.below(100) {
            0..15 => {
                self.cluster.succeed(charge(quota, tenant, amount));
                self.oracle.charge(quota, tenant, amount);
            }
            15..35 => {
                let (fits, is_alone) = (
                    self.oracle.fits(quota, tenant, amount),
                    self.queued().count() == 0,
                );
                let passed = self.cluster.admits(quota, tenant, amount);
                assert!(
                    passed == fits || (fits && !is_alone),
                    "the take passed: {passed}"
                );
                passed.then(|| self.oracle.charge(quota, tenant, amount));
            }
            35..47 if self.jobs.len() < 8 => {
                let id = format!("j{number}");
                self.cluster.apply(submit(&id, quota, tenant, amount));
                self.jobs.push(Work {
                    id,
                    quota,
                    tenant,
                    estimate: amount,
                    start: None,
                });
            }
            35..56 => self.end_job(),
            56..66 => self.edit(number % QUOTAS.len()),
            66..71 => self.assign(quota),
            71..81 => drop(self.operate(number, quota, tenant)),
            81..83 => self.fail_over(),
            83..92 => self.wait(amount * 600),
            _ => self.wait(amount * 3_600),
        }
        self.observe_starts();
    }

    fn queued(&self) -> impl Iterator<Item = &Work> {
        self.jobs.iter().filter(|work| work.start.is_none())
    }

    fn observe_starts(&mut self) {
        for id in std::mem::take(&mut self.cluster.starts) {
            let work = self.jobs.iter_mut().find(|it| it.id == id).expect("a job");
            assert!(
                self.oracle.fits(work.quota, work.tenant, work.estimate),
                "{id} overspent"
            );
            let charge = self.oracle.charge(work.quota, work.tenant, work.estimate);
            work.start = Some((charge, self.oracle.lineage(work.quota)));
        }
        let is_blocked = |it: &Work| !self.oracle.fits(it.quota, it.tenant, it.estimate);
        let (queued, blocked) = (self.queued().count(), self.queued().any(is_blocked));
        assert!(
            queued == 0 || blocked,
            "jobs wait although all budgets have room"
        );
        self.waits += queued;
    }

    fn check_budgets(&self) {
        for (quota, tenant) in QUOTAS.into_iter().flat_map(|it| {
            [None]
                .into_iter()
                .chain(TENANTS.map(Some))
                .map(move |of| (it, of))
        }) {
            let rates = self.oracle.rates(quota, tenant).iter();
            for (rate, usage) in rates.zip(self.cluster.budgets(quota, tenant)) {
                if period_of(rate).is_some() {
                    let expected = self.oracle.budget((quota, tenant), rate);
                    assert_eq!((usage.used, usage.limit), expected, "{}", usage.window);
                    let end = self.oracle.period((quota, tenant), rate).end;
                    assert_eq!(usage.resets_at, Some(end), "{}", usage.window);
                }
            }
        }
    }

    fn check_report(&self, quota: Name, only: Option<Name>, range: &Range<Instant>) {
        let report = self.cluster.report(quota, range.clone());
        let mut rest = self.oracle.total(quota, None, range);
        for tenant in TENANTS
            .into_iter()
            .filter(|it| only.is_none_or(|only| only == *it))
        {
            let row = report.tenants.iter().find(|it| *it.0 == *tenant);
            let expected = self.oracle.total(quota, Some(tenant), range);
            assert_eq!(
                row.map_or(0, |it| it.1.units_of("tokens")),
                expected,
                "{quota} {tenant} {range:?}"
            );
            rest -= expected;
        }
        if only.is_none() {
            assert_eq!(
                tokens(&report),
                self.oracle.total(quota, None, range),
                "{quota} {range:?}"
            );
            let mut gaps = gaps(&report);
            gaps.retain(|gap| *gap != Gap::Expired || !self.oracle.may_be_incomplete(quota, range));
            assert_eq!((report.other.units_of("tokens"), gaps), (rest, vec![]));
        }
    }

    fn check_reports(&mut self) {
        for quota in QUOTAS {
            let (calendar, now) = (self.oracle.calendar(quota), self.cluster.now);
            self.check_report(quota, None, &period_at((&calendar, Period::Month), now));
            let earlier = now.plus_us(-(self.below(30) as i64) * 86_400_000_000);
            let day = period_at((split_calendar_name(&calendar).0, Period::Day), earlier);
            self.check_report(quota, None, &day);
        }
        for (quota, tenant, month) in &self.invoices {
            self.check_report(quota, *tenant, month);
        }
    }
}

#[test]
fn budgets_and_reports_equal_sums_over_plain_lists() {
    let seeds =
        std::env::var("FERMATA_LEDGER_SEEDS").map_or(24, |it| it.parse().expect("a number"));
    let (mut invoices, mut waits) = (0, 0);
    for seed in 0..seeds {
        // Shown if the test fails.
        println!("seed {seed}");
        let mut run = Run {
            cluster: cluster(),
            oracle: Oracle::default(),
            random: seed,
            zones: ZONES[seed as usize % ZONES.len()],
            jobs: Vec::new(),
            invoices: Vec::new(),
            waits: 0,
        };
        (run.oracle.now, run.oracle.created_at) = (run.cluster.now, run.cluster.now);
        (0..QUOTAS.len()).for_each(|position| run.edit(position));
        for number in 0..700 {
            run.step(number);
            run.check_budgets();
            if number % 50 == 49 {
                run.check_reports();
            }
        }
        (invoices, waits) = (invoices + run.invoices.len(), waits + run.waits);
    }
    assert!(
        invoices > 0 && waits > 0,
        "{invoices} months ended, and jobs waited {waits} times"
    );
}
