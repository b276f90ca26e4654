//! Keeps a *confined* key, one with `tenants` or `groups`, from using more of a quota's shared rates
//! than its tenant's rates allow, or more of an ancestor's than its own quota's do (S118).
//!
//! Takes and permits wait for those *inner* rates. Charges and overruns wait for nothing, so they count
//! in full against the innermost rates, and against the others only as far as those have room.

use alloc::format;
use alloc::sync::Arc;
use alloc::vec::Vec;

use super::QuotaView;
use crate::model::job::ScopeNumber;
use crate::model::limits::InvalidField;
use crate::model::named_quota::{Quota, QuotaRate};
use crate::model::quota::{Cost, JobOptions};
use crate::parts::gates::{Applicant, Need};

impl<'a> QuotaView<'a> {
    /// Rejects a cost that names a window where it must name a unit, since it could use up a shared
    /// rate without charging its tenant.
    pub(crate) fn check_confined_costs(self, costs: &[Cost]) -> Result<(), InvalidField> {
        let mut costs = costs.iter();
        let Some((cost, unit)) = costs.find_map(|cost| Some((cost, self.required_unit(cost)?)))
        else {
            return Ok(());
        };
        let allowed =
            format!("the unit {unit:?}, because the key is limited to its tenants or groups");
        Err(InvalidField::new(
            "cost",
            format!("{:?}", cost.window),
            allowed,
        ))
    }

    /// The unit that a confined key must name instead of this window, so that all inner rates count it too.
    fn required_unit(self, cost: &Cost) -> Option<&'a str> {
        let named = self.gates.definitions.rate_named(&cost.window)?;
        let (pool, rate, is_tenants) = (named.pool, named.rate, named.is_tenants());
        if !is_tenants && self.guards_a_budget(pool, rate) {
            return Some(&rate.unit);
        }
        if !is_tenants && !is_budget(rate) {
            return None;
        }
        let family = self.gates.definitions.family(pool);
        let mut family = family
            .into_iter()
            .filter_map(|pool| self.gates.definitions.quota_at(pool));
        family
            .any(|stored| limits_tenants(&stored.quota, rate))
            .then_some(&rate.unit)
    }

    /// Whether this rate is a budget whose unit a descendant also limits, or an ancestor has a
    /// budget of its unit.
    fn guards_a_budget(self, pool: ScopeNumber, rate: &QuotaRate) -> bool {
        let rates_of = |pool| {
            let stored = self.gates.definitions.quota_at(pool).into_iter();
            stored
                .flat_map(|it| &it.quota.rates)
                .filter(|other| other.unit == rate.unit)
        };
        let mut below = self
            .gates
            .definitions
            .subtree(pool)
            .skip(1)
            .flat_map(rates_of);
        let mut above = self
            .gates
            .definitions
            .lineage(pool)
            .skip(1)
            .flat_map(rates_of);
        self.gates.features().confines_to_child()
            && ((is_budget(rate) && below.next().is_some()) || above.any(is_budget))
    }

    /// The maximum costs, without those that would hold more of a shared budget than the inner rates allow.
    pub(crate) fn confine_costs_max(self, job: &Applicant, costs: &[Cost]) -> Arc<[Cost]> {
        let is_unbounded = |budget: Need<'_>| {
            let below = job.quota_needs().filter(|need| {
                self.gates
                    .definitions
                    .ancestors_of(need.pool)
                    .contains(&budget.pool)
            });
            let mut inner = job
                .tenant_costs()
                .chain(below)
                .filter(|need| need.rate.unit == budget.rate.unit)
                .peekable();
            inner.peek().is_some() && inner.all(|need| need.rate.period().is_none())
        };
        let kept = costs.iter().filter(|cost| {
            let mut budgets = job
                .quota_needs()
                .filter(|need| need.rate.unit == cost.window && need.rate.period().is_some());
            cost.amount == 0 || !budgets.any(is_unbounded)
        });
        kept.cloned().collect()
    }

    /// Lowers what a confined key's charge adds to the shared rates.
    pub(crate) fn confine_charge(self, charge: &mut Applicant) {
        charge.is_confined = true;
        let mut options = charge.options().clone();
        for need in charge.quota_needs() {
            if let Some(room) = self.inner_room(charge, &need).filter(|it| *it < need.cost) {
                set_cost(&mut options.costs, &need, room);
            }
        }
        charge.options = Some(Arc::new(options));
    }

    /// Lowers the costs of a report in the same way.
    pub(super) fn confine_report(self, job: &Applicant, reported: &[Cost]) -> Vec<Cost> {
        let mut costs = reported.to_vec();
        costs.retain(|cost| self.required_unit(cost).is_none());
        for need in job.quota_needs() {
            let actual = JobOptions::named_cost(&costs, &need.id(), &need.rate.unit);
            let most = self.inner_room(job, &need).map(|room| need.cost + room);
            if let Some(most) = most.filter(|most| actual > Some(*most)) {
                set_cost(&mut costs, &need, most);
            }
        }
        costs
    }

    /// How much a job may add to a shared rate without waiting. `None` if no inner rate has that unit.
    fn inner_room(self, job: &Applicant, shared: &Need<'_>) -> Option<u64> {
        let (unit, window_s) = (&shared.rate.unit, shared.rate.settings().window_s);
        self.gates
            .inner_room(job, Some(shared.pool), unit, window_s)
    }
}

/// Here any rate of a day or more counts as a budget: using it up blocks the other tenants for hours.
fn is_budget(rate: &QuotaRate) -> bool {
    !rate.settings().is_short()
}

fn limits_tenants(quota: &Quota, rate: &QuotaRate) -> bool {
    let mut rates = quota.tenant_rates();
    rates.any(|other| other.unit == rate.unit)
}

/// Sets the cost of one window, which prevails over that of its unit.
fn set_cost(costs: &mut Vec<Cost>, need: &Need<'_>, amount: u64) {
    costs.retain(|cost| *cost.window != *need.id());
    costs.push(Cost {
        window: (*need.id()).into(),
        amount,
    });
}
