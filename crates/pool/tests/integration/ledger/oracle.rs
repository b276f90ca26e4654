//! Budgets and reports as sums over plain lists of charges, resets and credits.

use std::collections::{BTreeMap, BTreeSet};

use super::*;

pub(super) type Name = &'static str;

/// A quota's shared budgets, or a tenant's.
type Holder = (Name, Option<Name>);

pub(super) struct Charge {
    at: Instant,
    tenant: Option<Name>,
    pub(super) amount: u64,
    pub(super) counts_for: BTreeSet<Name>,
    /// When an ancestor gained it, unless that was new.
    adopted_at: BTreeMap<Name, Instant>,
    /// The periods of the budgets from which it was reset.
    resets: BTreeMap<Holder, BTreeSet<Period>>,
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
    /// When each quota got a new descendant.
    adoptions: Vec<(Name, Instant)>,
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
            let reset = charge.resets.get(&holder);
            charge.at >= since && reset.is_none_or(|periods| !periods.contains(&period))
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
            .filter(|it| it.adopted_at.get(quota).is_none_or(|at| *at < range.end))
            .map(|it| it.amount)
            .sum()
    }

    /// Returns the charge's position.
    pub(super) fn charge(&mut self, quota: Name, tenant: Option<Name>, amount: u64) -> usize {
        self.charges.push(Charge {
            at: self.now,
            tenant,
            amount,
            counts_for: self.lineage(quota).into_iter().collect(),
            adopted_at: BTreeMap::new(),
            resets: BTreeMap::new(),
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

    /// A new ancestor gains what counted for the quota in the last 32 days.
    pub(super) fn put(&mut self, name: Name, quota: Quota) {
        let Some(former) = self.quotas.contains_key(name).then(|| self.lineage(name)) else {
            self.quotas.insert(name, quota);
            return;
        };
        self.edit(name, |oracle| drop(oracle.quotas.insert(name, quota)));
        let since = self.now.plus_us(-32 * 86_400_000_000);
        for ancestor in self
            .lineage(name)
            .into_iter()
            .filter(|it| !former.contains(it))
        {
            self.adoptions.push((ancestor, self.now));
            let calendar = self.calendar(ancestor);
            let today = period_at((split_calendar_name(&calendar).0, Period::Day), self.now);
            let is_new = self.created_at >= today.start;
            for charge in self.charges.iter_mut().filter(|it| it.at >= since) {
                if charge.counts_for.contains(name) && charge.counts_for.insert(ancestor) && !is_new
                {
                    charge.adopted_at.insert(ancestor, self.now);
                }
            }
        }
    }

    /// Whether a range may be part of a month that a new billing day had lengthened beyond 40 days when a child joined.
    pub(super) fn may_be_incomplete(&self, quota: Name, range: &Range<Instant>) -> bool {
        self.adoptions.iter().any(|(ancestor, at)| {
            *ancestor == quota
                && range.start.plus_s(40 * DAY_S) < *at
                && *at < range.end.plus_s(63 * DAY_S)
        })
    }

    fn periods(&self, (quota, tenant): Holder) -> Vec<Period> {
        self.rates(quota, tenant)
            .iter()
            .filter_map(period_of)
            .collect()
    }

    fn holders(quota: Name) -> impl Iterator<Item = Holder> {
        let tenants = super::property::TENANTS.map(Some).into_iter();
        tenants.chain([None]).map(move |tenant| (quota, tenant))
    }

    /// Changes a quota or its assignments. A budget that replaces another inherits its resets.
    pub(super) fn edit(&mut self, quota: Name, change: impl FnOnce(&mut Self)) {
        use Period::{Day, Month, Week};
        let old = Vec::from_iter(Self::holders(quota).map(|holder| self.periods(holder)));
        change(self);
        for (holder, before) in Self::holders(quota).zip(old) {
            let after = self.periods(holder);
            let is_removed = |period: &Period| before.contains(period) && !after.contains(period);
            for reset in self
                .charges
                .iter_mut()
                .filter_map(|it| it.resets.get_mut(&holder))
            {
                let old = std::mem::take(reset);
                for (period, nearest) in [
                    (Day, [Week, Month]),
                    (Week, [Month, Day]),
                    (Month, [Week, Day]),
                ] {
                    let is_reset = if old.contains(&period) && !before.contains(&period) {
                        true
                    } else if after.is_empty() && !before.is_empty() {
                        let mut candidates = [period].into_iter().chain(nearest);
                        candidates
                            .find(is_removed)
                            .is_some_and(|it| old.contains(&it))
                    } else if after.contains(&period) && !before.contains(&period) {
                        old.contains(&nearest.into_iter().find(is_removed).unwrap_or(period))
                    } else {
                        old.contains(&period)
                    };
                    reset.extend(is_reset.then_some(period));
                }
            }
        }
    }

    /// Resets the budgets with this period: a tenant's, or else the shared one and those of all tenants.
    pub(super) fn reset(&mut self, quota: Name, tenant: Option<Name>, period: Period) {
        for holder in Self::holders(quota).filter(|it| tenant.is_none() || it.1 == tenant) {
            // A tenant whose plan lacks the budget is reset as in the other plan (S225).
            let of_plans = (self.quotas[quota].tenant_limits())
                .filter(|_| tenant.is_none() && holder.1.is_some())
                .flat_map(|(_, limits)| &limits.rates);
            let rate = (self.rates(quota, holder.1).iter().chain(of_plans))
                .find(|it| period_of(it) == Some(period));
            let Some(rate) = rate else {
                continue;
            };
            let since = self.period(holder, rate).start;
            for charge in self.charges.iter_mut().filter(|it| it.at >= since) {
                if charge.counts_for.contains(quota) {
                    charge.resets.entry(holder).or_default().insert(period);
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
