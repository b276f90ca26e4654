//! Fits an estimated cost to a job's quota, its ancestors and its tenant's plans.
//!
//! The pool rejects a cost in an unknown unit, or one that can never fit (S81). An estimate is a guess,
//! so it is lowered instead, and the settlement charges the rest.

use std::collections::BTreeMap;

use fermata_api::bounds::COSTS_MAX;
use fermata_api::estimates::{CompletionFit, Fitted, SubmissionFit, UnitLimit};
use fermata_ids::amount::{MONEY, number};
use fermata_pool::ClusterState;
use fermata_pool::attribute::find_attribute;
use fermata_pool::limits::InvalidField;
use fermata_pool::named_quota::{Quota, UNIT_DEFAULT};
use fermata_pool::query::{CostLimit, CostLimits, JobView};
use fermata_pool::time::Instant;

use super::costs::costs_by_window;

pub(crate) type Amounts = BTreeMap<String, u64>;

/// A submission's costs as they were sent.
#[derive(Clone)]
pub(crate) struct Estimate {
    pub(crate) cost: Amounts,
    pub(crate) cost_max: Amounts,
    pub(crate) fit: SubmissionFit,
}

pub(crate) struct FittedCost {
    pub(crate) cost: Amounts,
    pub(crate) cost_max: Amounts,
    pub(crate) findings: Fitted,
}

impl Estimate {
    pub(crate) fn fit_to(&self, limits: &CostLimits<'_>) -> Result<FittedCost, InvalidField> {
        let mut findings = findings(limits.quotas.iter().copied());
        let limit_of = |unit: &str| findings.units.get(unit).copied();
        let is_limited = |unit: &str| limit_of(unit) > Some(UnitLimit::Unlimited);
        if let Some(unit) = self.fit.unknown.iter().find(|unit| is_limited(unit)) {
            let allowed = "only units that the quota has no rate of";
            return Err(InvalidField::new(
                "fit.unknown",
                format!("{unit:?}"),
                allowed,
            ));
        }
        let cost = self.lowered_cost(limits);
        let (mut cost_max, mut unreserved) = (Amounts::new(), Vec::new());
        for (unit, &worst) in &self.cost_max {
            let estimate = cost.get(unit).copied();
            if worst == 0 && estimate == Some(0) && is_limited(unit) {
                cost_max.insert(unit.clone(), 0);
            }
            if limit_of(unit) != Some(UnitLimit::Budget) {
                continue;
            }
            let budgets = rates_of(limits, unit).filter(|rate| rate.is_budget);
            let most = budgets.map(CostLimit::cost_max).min().unwrap_or(u64::MAX);
            let held = match self.fit.stated_max.get(unit) {
                _ if worst <= most => worst,
                None => continue,
                Some(&stated) if stated <= most => stated,
                Some(&stated) if unit == MONEY => return Err(exceeds_budget(stated, most)),
                Some(_) => {
                    unreserved.push(unit.clone());
                    continue;
                }
            };
            if held > estimate.unwrap_or(0) {
                cost_max.insert(unit.clone(), held);
            }
        }
        findings.unreserved = unreserved;
        Ok(FittedCost {
            cost,
            cost_max,
            findings,
        })
    }

    fn lowered_cost(&self, limits: &CostLimits<'_>) -> Amounts {
        let mut cost = counted(limits, self.cost.clone(), &self.fit.short_term);
        // Only budgets hold `cost_max`, but every rate of money tracks the bill.
        let others = rates_of(limits, MONEY).filter(|rate| !rate.is_budget);
        if let Some(smallest) = others.map(|rate| rate.capacity).min()
            && let Some(&stated) = self.fit.stated_max.get(MONEY)
            && (cost.get(MONEY).unwrap_or(&0) + 1..=smallest).contains(&stated)
        {
            cost.insert(MONEY.to_owned(), stated);
        }
        for rate in &limits.rates {
            let most = rate.cost_max().max(1);
            if let Some(amount) = rate.shared_window.as_ref().and_then(|id| cost.get_mut(id)) {
                // A submission's cost for a window's ID cannot be 0.
                *amount = (*amount).clamp(1, most);
            } else if let Some(amount) = cost.get_mut(&*rate.unit) {
                *amount = most.min(*amount);
            }
        }
        cost
    }
}

/// Lists the units of a quota and its ancestors.
pub(crate) fn findings<'a>(quotas: impl Iterator<Item = &'a Quota>) -> Fitted {
    let mut findings = Fitted::default();
    for quota in quotas {
        let declared = quota.units.iter().map(|it| (it, UnitLimit::Unlimited));
        let limited = quota.all_rates().map(|rate| match rate.period() {
            Some(_) => (&rate.unit, UnitLimit::Budget),
            None => (&rate.unit, UnitLimit::Rate),
        });
        for (unit, limit) in declared.chain(limited) {
            let known = findings.units.entry(unit.to_string()).or_insert(limit);
            *known = limit.max(*known);
        }
    }
    findings
}

/// The cost to settle. A job that has ended has nothing left to settle.
pub(crate) fn of_completion(
    state: &ClusterState,
    job: &str,
    mut cost: Amounts,
    fit: CompletionFit,
) -> Amounts {
    let (Some(view), Some(limits)) = (state.job(job), state.cost_limits_of_job(job)) else {
        return Amounts::new();
    };
    let mut short_term = fit.short_term;
    if fit.incomplete {
        for (unit, held) in held(state, &view) {
            let seen = cost.get(&unit).copied().unwrap_or(0);
            if held > seen {
                // One long maximum would block a short rate of tokens.
                if unit != MONEY {
                    short_term.entry(unit.clone()).or_insert(seen);
                }
                cost.insert(unit, held);
            }
        }
    }
    counted(&limits, cost, &short_term)
}

/// The worst case that a job holds, in budgets or in other rates of money.
fn held(state: &ClusterState, view: &JobView<'_>) -> Amounts {
    let mut held = costs_by_window(&state.job_options(view.number).costs);
    held.retain(|unit, _| unit == MONEY);
    held.extend(cost_max(state, view));
    held
}

pub(crate) fn cost_max(state: &ClusterState, view: &JobView<'_>) -> Amounts {
    let costs = find_attribute!(state.job_attributes(view.number), CostsMax);
    costs.map_or_default(|costs| costs_by_window(costs))
}

/// A cost of 0 for everything that a job's start has charged. A unit that it did not name has cost it 1.
pub(crate) fn refund(state: &ClusterState, view: &JobView<'_>, at: Instant) -> Amounts {
    let named = state.job_options(view.number).costs.iter();
    let named = named.map(|cost| cost.window.to_string());
    let rates = state.job_rates(view, at).into_iter();
    let limited = rates.map(|rate| rate.unit.map_or(rate.window, String::from));
    let limits = state.cost_limits_of_job(&view.job.id).unwrap_or_default();
    let requests = limits.quotas.first().map(|_| UNIT_DEFAULT);
    let counted = limits.quotas.iter().flat_map(|quota| quota.units());
    let counted = requests.into_iter().chain(counted);
    let mut cost = Amounts::new();
    // A quota can count more units than one cost may name, so those with a limit come first.
    for name in named.chain(limited).chain(counted.map(String::from)) {
        if cost.len() < COSTS_MAX {
            cost.insert(name, 0);
        }
    }
    cost
}

/// Drops the units that no quota counts, and gives each short rate its own amount by its window's ID.
fn counted(limits: &CostLimits<'_>, mut cost: Amounts, short_term: &Amounts) -> Amounts {
    let counts = |quota: &&Quota, unit: &str| unit == UNIT_DEFAULT || quota.has_unit(unit);
    cost.retain(|name, _| name.contains(':') || limits.quotas.iter().any(|it| counts(it, name)));
    for rate in limits.rates.iter().filter(|rate| rate.is_short) {
        if let Some(window) = &rate.shared_window
            && let Some(amount) = short_term.get(&*rate.unit)
            && cost.get(&*rate.unit) != Some(amount)
            && cost.len() < COSTS_MAX
        {
            cost.insert(window.clone(), *amount);
        }
    }
    cost
}

fn rates_of<'a>(limits: &'a CostLimits<'_>, unit: &'a str) -> impl Iterator<Item = &'a CostLimit> {
    limits.rates.iter().filter(move |rate| *rate.unit == *unit)
}

fn exceeds_budget(stated: u64, most: u64) -> InvalidField {
    let [stated, most] = [stated, most].map(|count| format!("{count} ({})", number(MONEY, count)));
    let allowed = format!("at most {most}, the capacity of the job's smallest budget");
    InvalidField::new(MONEY, stated, allowed).under("cost_max")
}
