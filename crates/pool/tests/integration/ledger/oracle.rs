//! Budgets and reports as sums over plain lists of charges, resets and credits.

use std::collections::{BTreeMap, BTreeSet};

use super::*;

pub(super) type Name = &'static str;

/// The budgets that a reset has left alone, by quota and period.
type Spared = BTreeSet<(Name, Period)>;

pub(super) struct Charge {
    at: Instant,
    quota: Name,
    tenant: Option<Name>,
    pub(super) amount: u64,
    pub(super) counts_for: BTreeSet<Name>,
    /// The resets of shared budgets that cover it, and those of its tenant's.
    resets: [Vec<Spared>; 2],
}

struct Credit {
    at: Instant,
    holder: (Name, Option<Name>),
    period: Period,
    amount: u64,
}

#[derive(Default)]
pub(super) struct Oracle {
    pub(super) now: Instant,
    pub(super) created_at: Instant,
    pub(super) quotas: BTreeMap<Name, Quota>,
    pub(super) assigned: BTreeMap<(Name, Name), (Option<Name>, Option<u8>)>,
    pub(super) charges: Vec<Charge>,
    credits: Vec<Credit>,
}

pub(super) fn period_of(rate: &QuotaRate) -> Option<Period> {
    Some(rate.period().filter(|_| &*rate.unit == "tokens")?.1)
}

impl Oracle {
    /// A quota and its ancestors, nearest first.
    pub(super) fn lineage(&self, quota: Name) -> Vec<Name> {
        let mut names = vec![quota];
        for position in 0..self.quotas.len() {
            let Some(name) = names.get(position) else {
                break;
            };
            let parents = &self.quotas[name].options.parents;
            for parent in self
                .quotas
                .keys()
                .filter(|it| parents.contains(&(**it).into()))
            {
                if !names.contains(parent) {
                    names.push(parent);
                }
            }
        }
        names
    }

    pub(super) fn rates(&self, quota: Name, tenant: Option<Name>) -> &[QuotaRate] {
        let definition = &self.quotas[quota];
        let Some(tenant) = tenant else {
            return &definition.rates;
        };
        let plan = self.assigned.get(&(quota, tenant)).and_then(|it| it.0);
        let limits = definition
            .tenant_limits()
            .find(|it| it.0 == plan.unwrap_or(""));
        &limits.expect("a plan").1.rates
    }

    pub(super) fn period(
        &self,
        (quota, tenant): (Name, Option<Name>),
        rate: &QuotaRate,
    ) -> Range<Instant> {
        let (name, period) = rate.period().expect("a budget");
        let day = tenant.and_then(|it| self.assigned.get(&(quota, it))?.1);
        match day.filter(|_| period == Period::Month) {
            Some(day) => period_at(
                (&calendar_name(split_calendar_name(name).0, day), period),
                self.now,
            ),
            None => period_at((name, period), self.now),
        }
    }

    fn charges_of(&self, quota: Name, tenant: Option<Name>) -> impl Iterator<Item = &Charge> {
        let charges = self.charges.iter();
        charges.filter(move |it| {
            it.counts_for.contains(quota) && (tenant.is_none() || it.tenant == tenant)
        })
    }

    /// What a budget has counted, and its limit.
    pub(super) fn budget(&self, holder: (Name, Option<Name>), rate: &QuotaRate) -> (u64, u64) {
        let (since, period) = (
            self.period(holder, rate).start,
            period_of(rate).expect("a budget"),
        );
        let counted = self.charges_of(holder.0, holder.1).filter(|charge| {
            let mut resets = charge.resets[usize::from(holder.1.is_some())].iter();
            charge.at >= since && resets.all(|spared| spared.contains(&(holder.0, period)))
        });
        let credits = self.credits.iter();
        let credits =
            credits.filter(|it| (it.holder, it.period) == (holder, period) && it.at >= since);
        let credit: u64 = credits.map(|it| it.amount).sum();
        (counted.map(|it| it.amount).sum(), rate.count + credit)
    }

    pub(super) fn fits(&self, quota: Name, tenant: Option<Name>, amount: u64) -> bool {
        self.lineage(quota).into_iter().all(|name| {
            BTreeSet::from([None, tenant]).into_iter().all(|tenant| {
                let mut budgets = self
                    .rates(name, tenant)
                    .iter()
                    .filter(|it| period_of(it).is_some());
                budgets.all(|rate| {
                    let (used, limit) = self.budget((name, tenant), rate);
                    used + amount <= limit
                })
            })
        })
    }

    pub(super) fn total(&self, quota: Name, tenant: Option<Name>, range: &Range<Instant>) -> u64 {
        let charges = self.charges_of(quota, tenant);
        charges
            .filter(|it| range.contains(&it.at))
            .map(|it| it.amount)
            .sum()
    }

    /// Returns the charge's position.
    pub(super) fn charge(&mut self, quota: Name, tenant: Option<Name>, amount: u64) -> usize {
        self.charges.push(Charge {
            at: self.now,
            quota,
            tenant,
            amount,
            counts_for: self.lineage(quota).into_iter().collect(),
            resets: Default::default(),
        });
        self.charges.len() - 1
    }

    /// The calendar of the nearest monthly budget, or else the months in the zone of the nearest budget.
    pub(super) fn calendar(&self, quota: Name) -> Box<str> {
        let mut all = Vec::new();
        for (depth, name) in self.lineage(quota).into_iter().enumerate() {
            let quota = &self.quotas[name];
            for (position, rate) in quota.all_rates().enumerate() {
                let is_tenants = position >= quota.rates.len();
                all.extend(
                    rate.period()
                        .map(|it| (it.1 != Period::Month, depth, is_tenants, it.0)),
                );
            }
        }
        all.into_iter().min().expect("a budget").3.into()
    }

    /// A new ancestor gains what counts for the quota in its current periods.
    pub(super) fn put(&mut self, name: Name, quota: Quota) {
        let former = self.quotas.contains_key(name).then(|| self.lineage(name));
        self.quotas.insert(name, quota);
        for ancestor in self.lineage(name) {
            if former.as_ref().is_none_or(|it| it.contains(&ancestor)) {
                continue;
            }
            let month = period_at((&self.calendar(ancestor), Period::Month), self.now).start;
            let periods = self.quotas[ancestor].periods();
            let since = periods
                .map(|it| period_at(it, self.now).start)
                .fold(month, Instant::min);
            let is_new = self.created_at >= month;
            for charge in &mut self.charges {
                if charge.counts_for.contains(name) && (is_new || charge.at >= since) {
                    charge.counts_for.insert(ancestor);
                }
            }
        }
    }

    /// Resets the budgets with this period: a tenant's, or else the shared one and those of all tenants.
    pub(super) fn reset(&mut self, quota: Name, tenant: Option<Name>, period: Period) {
        let rates_in = |oracle: &Oracle, name: Name, of_tenants: bool| -> Vec<QuotaRate> {
            match tenant {
                None if of_tenants => oracle.quotas[name].tenant_rates().cloned().collect(),
                _ => oracle.rates(name, tenant).to_vec(),
            }
        };
        let named = [false, true].map(|it| rates_in(self, quota, it)).concat();
        let named = named.iter().filter(|it| period_of(it) == Some(period));
        let since = named
            .map(|rate| self.period((quota, tenant), rate).start)
            .min();
        let since = since.expect("a budget with that period");
        let has_billing_days = self
            .assigned
            .iter()
            .any(|(key, it)| key.0 == quota && it.1.is_some());
        let has_tenant_month = rates_in(self, quota, true)
            .iter()
            .any(|it| period_of(it) == Some(Period::Month));
        let recent = self.now.plus_us(-32 * 86_400_000_000);
        for of_tenants in [false, true]
            .into_iter()
            .filter(|it| *it || tenant.is_none())
        {
            let varies = of_tenants
                && tenant.is_none()
                && period == Period::Month
                && has_billing_days
                && has_tenant_month;
            let since = if varies { recent } else { since };
            for spender in Vec::from_iter(self.quotas.keys().copied()) {
                let own = self
                    .charges
                    .iter()
                    .filter(|it| it.quota == spender && it.at >= recent);
                let mut spared = Spared::new();
                for name in BTreeSet::from_iter(own.flat_map(|it| it.counts_for.clone())) {
                    let rates = rates_in(self, name, of_tenants);
                    spared.extend(rates.iter().filter_map(period_of).map(|it| (name, it)));
                }
                spared.remove(&(quota, period));
                for charge in self.charges.iter_mut().filter(|it| it.quota == spender) {
                    let is_meant = charge.counts_for.contains(quota)
                        && (tenant.is_none() || charge.tenant == tenant);
                    if is_meant && charge.at >= since {
                        charge.resets[usize::from(of_tenants)].push(spared.clone());
                    }
                }
            }
        }
    }

    pub(super) fn credit(&mut self, holder: (Name, Option<Name>), period: Period, amount: u64) {
        let at = self.now;
        self.credits.push(Credit {
            at,
            holder,
            period,
            amount,
        });
    }

    pub(super) fn clear_credits(&mut self, holder: (Name, Option<Name>), rate: &QuotaRate) {
        let (since, period) = (self.period(holder, rate).start, period_of(rate));
        self.credits
            .retain(|it| (it.holder, Some(it.period)) != (holder, period) || it.at < since);
    }
}
