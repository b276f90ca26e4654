//! A reset of budgets, and how it follows them through edits (S150).

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cmp::Reverse;

use serde::{Deserialize, Serialize};

use crate::model::calendar::Period;
use crate::model::format::Features;
use crate::model::named_quota::QuotaRate;
use crate::model::time::Instant;

const PERIODS: [Period; 3] = [Period::Day, Period::Week, Period::Month];

/// Takes earlier spending out of budgets, but not out of reports (S150).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reset {
    /// It covers the segments that count for this quota from `since` on, and there the cells before
    /// `sequence`.
    pub(crate) quota: Arc<str>,
    pub(crate) since: Instant,
    pub(crate) sequence: u64,
    /// The segments of that time that did not count for the quota, which may gain them later.
    pub(crate) skipped: Vec<u64>,
    pub(crate) unit: Box<str>,
    pub(crate) budgets: ResetBudgets,
}

/// When the current month began for a tenant without a billing day, and then for each of the 31 days. It
/// replaces the `since` of a reset of all tenants, which is the earliest of them. Stored since format 7.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct MonthStarts(pub(crate) Vec<Instant>);

impl MonthStarts {
    pub(crate) fn billing_days() -> impl Iterator<Item = Option<u8>> {
        [None].into_iter().chain((1..=31).map(Some))
    }

    pub(crate) fn of(&self, billing_day: Option<u8>) -> Option<Instant> {
        self.0.get(usize::from(billing_day.unwrap_or(0))).copied()
    }
}

type Budgets = Vec<(Arc<str>, Period)>;

/// Which budgets of its unit a reset covers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Budgets", into = "Budgets")]
pub(crate) enum ResetBudgets {
    /// These of its own quota, by plan and period. Only a reset of all tenants names plans.
    Only(BTreeSet<(Arc<str>, Period)>),
    /// Written by format 5: those of any quota except these, by quota and period.
    AllBut(Budgets),
}

/// Both are stored as the list of format 5. `Only` begins with an empty name, which no quota has.
impl From<ResetBudgets> for Budgets {
    fn from(budgets: ResetBudgets) -> Self {
        match budgets {
            ResetBudgets::Only(named) => {
                let marker = (Arc::default(), Period::Day);
                [marker].into_iter().chain(named).collect()
            }
            ResetBudgets::AllBut(spared) => spared,
        }
    }
}

impl From<Budgets> for ResetBudgets {
    fn from(stored: Budgets) -> Self {
        if stored.first().is_some_and(|(name, _)| name.is_empty()) {
            Self::Only(stored.into_iter().skip(1).collect())
        } else {
            Self::AllBut(stored)
        }
    }
}

/// An edit or an assignment that gives a quota or a tenant other rates.
#[derive(Clone, Copy)]
pub(crate) struct RateChange<'a> {
    pub(crate) before: &'a [QuotaRate],
    pub(crate) after: &'a [QuotaRate],
    pub(crate) features: Features,
}

impl RateChange<'_> {
    /// Whether any budget begins or ends.
    pub(crate) fn changes_budgets(self) -> bool {
        let mut units = self.before.iter().chain(self.after).map(|rate| &rate.unit);
        units.any(|unit| periods_of(self.before, unit) != periods_of(self.after, unit))
    }

    /// The period whose resets a budget has afterwards. A new budget inherits from the removed one with the
    /// nearest period, and on a tie from the longer.
    pub(crate) fn predecessor(self, unit: &str, period: Period) -> Period {
        let [before, after] = [self.before, self.after].map(|rates| periods_of(rates, unit));
        let is_new = after.contains(&period) && !before.contains(&period);
        nearest(before.difference(&after).filter(|_| is_new), period)
    }

    /// The periods that a reset covers afterwards. If no budget is left, a later one inherits from the nearest.
    fn covered_after(self, unit: &str, covered: &BTreeSet<Period>) -> BTreeSet<Period> {
        let [before, after] = [self.before, self.after].map(|rates| periods_of(rates, unit));
        let is_covered = |period: &Period| {
            let awaits_budget = covered.contains(period) && !before.contains(period);
            if awaits_budget && self.features.resets_every_plan() {
                true
            } else if !after.is_empty() || before.is_empty() {
                covered.contains(&self.predecessor(unit, *period))
            } else if self.features.resets_own_months() {
                covered.contains(&nearest(before.iter(), *period))
            } else {
                before.is_subset(covered)
            }
        };
        PERIODS.into_iter().filter(is_covered).collect()
    }
}

/// The longer on a tie, and `period` itself if there is no other.
fn nearest<'a>(periods: impl Iterator<Item = &'a Period>, period: Period) -> Period {
    let distance = |old: &Period| ((*old as u8).abs_diff(period as u8), Reverse(*old));
    periods.copied().min_by_key(distance).unwrap_or(period)
}

fn periods_of(rates: &[QuotaRate], unit: &str) -> BTreeSet<Period> {
    let periods = PERIODS.into_iter();
    periods
        .filter(|period| rates.iter().any(|rate| rate.is_budget_of(unit, *period)))
        .collect()
}

impl Reset {
    pub(crate) fn covers(&self, quota: &str, plan: &str, period: Period) -> bool {
        let is = |name| move |(of, own): &(Arc<str>, Period)| (&**of, *own) == (name, period);
        match &self.budgets {
            ResetBudgets::Only(named) => *self.quota == *quota && named.iter().any(is(plan)),
            ResetBudgets::AllBut(spared) => !spared.iter().any(is(quota)),
        }
    }

    /// The periods that it covers in a plan. `None` unless it names budgets of this quota.
    pub(crate) fn periods(&self, quota: &str, plan: &str) -> Option<BTreeSet<Period>> {
        let is_named = matches!(self.budgets, ResetBudgets::Only(_)) && *self.quota == *quota;
        let covers = |period: &Period| self.covers(quota, plan, *period);
        is_named.then(|| PERIODS.into_iter().filter(covers).collect())
    }

    /// What [`Reset::periods`] must be after a change of the plan's rates.
    pub(crate) fn periods_after(
        &self,
        quota: &str,
        plan: &str,
        change: RateChange<'_>,
    ) -> Option<BTreeSet<Period>> {
        Some(change.covered_after(&self.unit, &self.periods(quota, plan)?))
    }

    /// Passes it on to the budgets that replace those of a plan.
    pub(crate) fn follow(&mut self, quota: &str, plan: &str, change: RateChange<'_>) {
        if let Some(periods) = self.periods_after(quota, plan, change)
            && let ResetBudgets::Only(named) = &mut self.budgets
        {
            named.retain(|(of, _)| **of != *plan);
            named.extend(periods.into_iter().map(|period| (plan.into(), period)));
        }
    }
}
