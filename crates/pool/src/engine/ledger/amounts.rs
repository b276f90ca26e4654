//! Turns the costs of a start, or the report of its completion, into the ledger's columns (S149).

use alloc::vec::Vec;

use smallvec::SmallVec;

use super::Bookkeeper;
use crate::model::calendar::Period;
use crate::model::ledger::{Amounts, Column, Entries, Sums};
use crate::model::named_quota::UNIT_DEFAULT;
use crate::model::quota::{Cost, JobOptions};
use crate::parts::gates::{Applicant, Need};

/// The cost that names a unit, or else the window of its first rate. A cost by window ID can be a
/// reservation that mirrors a vendor's limiter, so the unit's goes first.
fn named_cost(job: &Applicant, costs: &[Cost], unit: &str) -> Option<u64> {
    JobOptions::named_cost(costs, unit, unit).or_else(|| {
        costs.iter().find(|cost| cost.names_window())?;
        let mut needs = job.quota_needs().chain(job.tenant_costs());
        let window = needs.find(|need| *need.rate.unit == *unit)?.id();
        JobOptions::named_cost(costs, &window, &window)
    })
}

/// An amount for each unit.
type Units<'a> = SmallVec<[(&'a str, i64); 4]>;

/// What a start spends. A unit without a rate counts only where a cost names it.
pub(crate) fn units_of(job: &Applicant) -> Units<'_> {
    let rates = job.levels().flat_map(|it| it.stored.quota.all_rates());
    let limited = rates.map(|rate| &*rate.unit).chain([UNIT_DEFAULT]);
    let limited = limited.map(|unit| (unit, Some(1)));
    let costs = &job.options().costs;
    let named = costs.iter().filter(|cost| !cost.names_window());
    let mut units = Units::new();
    for (unit, default) in limited.chain(named.map(|cost| (&*cost.window, None))) {
        if units.iter().all(|(known, _)| *known != unit)
            && let Some(amount) = named_cost(job, costs, unit).or(default)
        {
            units.push((unit, (amount * u64::from(job.count)).cast_signed()));
        }
    }
    units
}

/// A budget whose count may differ from what was spent, and so may need an adjustment.
enum Target<'a> {
    /// A shared or per-tenant budget that exists.
    Rate(Need<'a>, Period),
    /// A shared budget that one of the job's quotas may gain. `None` stands for any future ancestor's.
    Future(Option<(usize, Period)>),
}

/// The actual costs of a completion.
#[derive(Clone, Copy)]
pub(crate) struct Reported<'a> {
    pub(crate) costs: &'a [Cost],
    /// The same costs, capped if the key is restricted to tenants or groups.
    pub(crate) confined: &'a [Cost],
    pub(crate) is_confined: bool,
}

impl Bookkeeper<'_> {
    /// What a start adds to the columns of a book, given its [`units_of`].
    pub(super) fn amounts_of_start(
        &mut self,
        job: &Applicant,
        book: u32,
        units: &[(&str, i64)],
    ) -> Amounts {
        let mut amounts = Amounts::default();
        amounts.common.reserve(units.len() + 3);
        let may_differ = job.is_confined || job.costs_max.is_some() || job.options().names_window();
        for &(unit, amount) in units {
            let column = self.ledger.ensure_unit(book, unit, self.header.now());
            amounts.common.extend(column.map(|it| (it, amount)));
            if may_differ {
                self.add_adjustments(job, book, unit, amount, &mut amounts, |keeper, target| {
                    match target {
                        Target::Rate(need, _) => need.cost.cast_signed(),
                        Target::Future(_) if !job.is_confined => amount,
                        Target::Future(of) => amount.min(keeper.future_room(job, unit, *of)),
                    }
                });
            }
        }
        amounts
    }

    /// What a report changes about the `charged` amounts, for each unit that it concerns.
    pub(super) fn amounts_of_report<'a>(
        &mut self,
        job: &'a Applicant,
        book: u32,
        charged: &Amounts,
        reported: Reported<'a>,
    ) -> Vec<(&'a str, Amounts)> {
        let mut units = Vec::from_iter(units_of(job).into_iter().map(|(unit, _)| unit));
        for cost in reported.costs {
            if !units.contains(&&*cost.window) && job.records(&cost.window) {
                units.push(&cost.window);
            }
        }
        let changes = units.into_iter().filter_map(|unit| {
            let change = self.change_of_unit(job, book, unit, charged, reported)?;
            Some((unit, change))
        });
        changes.collect()
    }

    fn change_of_unit(
        &mut self,
        job: &Applicant,
        number: u32,
        unit: &str,
        charged: &Amounts,
        reported: Reported<'_>,
    ) -> Option<Amounts> {
        let actual = named_cost(job, reported.costs, unit).map(u64::cast_signed);
        let names_window = reported.confined.iter().any(Cost::names_window);
        if actual.is_none() && !names_window {
            return None;
        }
        let column = self.ledger.ensure_unit(number, unit, self.header.now())?;
        let spent = charged.common.iter().find(|(of, _)| *of == column);
        let spent = spent.map_or(0, |(_, amount)| *amount);
        let (amount, mut settled) = (actual.unwrap_or(spent), Amounts::default());
        let was_adjusted = !charged.shared.is_empty() || !charged.tenant.is_empty();
        if reported.is_confined || names_window || was_adjusted {
            self.add_adjustments(job, number, unit, amount, &mut settled, |keeper, target| {
                let before = keeper.counted_before(job, number, unit, charged, target);
                match (target, actual) {
                    (Target::Rate(need, _), _) => {
                        let named = JobOptions::named_cost(reported.confined, &need.id(), unit);
                        named.map_or(before, u64::cast_signed)
                    }
                    (Target::Future(of), Some(actual)) if reported.is_confined => {
                        actual.min(before.saturating_add(keeper.future_room(job, unit, *of)))
                    }
                    (Target::Future(_), _) => actual.unwrap_or(before),
                }
            });
        }
        let book = self.ledger.book(number)?;
        let difference = |new: Entries, old: &Entries| {
            let is_of_unit = |column| matches!(book.column(column), Some(Column::Adjustment(of, _)) if **of == *unit);
            let old = old.iter().filter(|(column, _)| is_of_unit(*column));
            let mut sums = Sums::default();
            sums.add(
                new.into_iter()
                    .chain(old.map(|(column, it)| (*column, -it))),
            );
            sums.entries().filter(|(_, it)| *it != 0).collect()
        };
        Some(Amounts {
            common: Vec::from([(column, amount - spent)]),
            shared: difference(settled.shared, &charged.shared),
            tenant: difference(settled.tenant, &charged.tenant),
        })
    }

    fn counted_before(
        &self,
        job: &Applicant,
        book: u32,
        unit: &str,
        charged: &Amounts,
        target: &Target<'_>,
    ) -> i64 {
        let (quota, period) = target.budget(job).unwrap_or(("", Period::Month));
        let is_tenants = matches!(target, Target::Rate(need, _) if need.is_tenants());
        let book = self.ledger.book(book);
        book.map_or(0, |book| {
            book.counted(charged, quota, is_tenants, unit, period)
        })
    }

    /// Adds the differences between what was spent of a unit and what each budget has `counted`.
    fn add_adjustments(
        &mut self,
        job: &Applicant,
        book: u32,
        unit: &str,
        spent: i64,
        amounts: &mut Amounts,
        counted: impl Fn(&Self, &Target<'_>) -> i64,
    ) {
        let of_all_shared = counted(self, &Target::Future(None)) - spent;
        for target in targets(job, unit) {
            let (entries, base) = match &target {
                Target::Rate(need, _) if need.is_tenants() => (&mut amounts.tenant, spent),
                Target::Future(None) => (&mut amounts.shared, spent),
                _ => (&mut amounts.shared, spent + of_all_shared),
            };
            let difference = counted(self, &target) - base;
            if difference != 0 {
                let budget = target
                    .budget(job)
                    .map(|(quota, period)| (quota.into(), period));
                let column = Column::Adjustment(unit.into(), budget);
                let column = self.ledger.ensure_column(book, column, self.header.now());
                entries.extend(column.map(|column| (column, difference)));
            }
        }
    }

    /// How much a key that is restricted to tenants or groups may add to a budget that does not
    /// exist yet.
    fn future_room(&self, job: &Applicant, unit: &str, of: Option<(usize, Period)>) -> i64 {
        let pool = of.and_then(|(depth, _)| job.pools().nth(depth));
        let period = of.map_or(Period::Month, |(_, period)| period);
        let room = self.gates().inner_room(job, pool, unit, period.nominal_s());
        room.map_or(i64::MAX, u64::cast_signed)
    }
}

fn targets<'a>(job: &'a Applicant, unit: &str) -> Vec<Target<'a>> {
    let needs = job.quota_needs().chain(job.tenant_costs());
    let needs = needs.filter(|need| *need.rate.unit == *unit);
    let rates = needs.filter_map(|need| Some((need.rate.period()?.1, need)));
    let mut targets = Vec::from_iter(rates.map(|(period, need)| Target::Rate(need, period)));
    for (depth, level) in job.levels().enumerate() {
        for period in [Period::Day, Period::Week, Period::Month] {
            let mut rates = level.stored.quota.rates.iter();
            if !rates.any(|it| it.is_budget_of(unit, period)) {
                targets.push(Target::Future(Some((depth, period))));
            }
        }
    }
    targets.push(Target::Future(None));
    targets
}

impl Target<'_> {
    fn budget<'a>(&self, job: &'a Applicant) -> Option<(&'a str, Period)> {
        let (level, period) = match self {
            Target::Rate(need, period) => (job.level(need.pool)?, *period),
            Target::Future(of) => of.and_then(|it| Some((job.levels().nth(it.0)?, it.1)))?,
        };
        Some((&level.stored.quota.name, period))
    }
}
