//! Keeps a *confined* key, one with `tenants` or `groups`, from using more of a quota's shared rates
//! than its tenant's rates allow, or more of an ancestor's than its own quota's do (S118).
//!
//! Takes and permits wait for those *inner* rates. Charges and overruns wait for nothing, so they count
//! in full against the innermost rates, and against the others only as far as those have room.

use alloc::borrow::Cow;
use alloc::format;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::engine::Pool;
use crate::engine::jobs::resolve::PendingSpecs;
use crate::model::access::ApiKey;
use crate::model::attribute::{Attribute, find_attribute};
use crate::model::command::Launch;
use crate::model::job::ScopeNumber;
use crate::model::limits::InvalidField;
use crate::model::named_quota::{Quota, QuotaRate};
use crate::model::quota::{Cost, LaunchOptions};
use crate::model::submission::Submission;
use crate::parts::gates::{Applicant, Need};

/// A shared rate of a day or more is a budget: using it up blocks the other tenants for hours.
const BUDGET_S_MIN: u32 = 86_400;

impl Pool {
    fn is_confined(&self, key: &ApiKey) -> bool {
        let restrictions = self.access.restrictions(key);
        self.features().confines_costs()
            && restrictions.is_some_and(|it| it.tenants.is_some() || it.groups.is_some())
    }

    pub(crate) fn is_confined_id(&self, key: Option<&Arc<str>>) -> bool {
        let stored = key.and_then(|id| self.access.key(id));
        stored.is_some_and(|stored| self.is_confined(&stored.key))
    }

    /// Rejects a confined key's cost that could use up a shared rate without charging its tenant
    /// (S118).
    ///
    /// # Errors
    /// The first cost that names a window where it must name a unit.
    pub fn authorize_costs(&self, key: &ApiKey, costs: &[Cost]) -> Result<(), InvalidField> {
        let is_confined = !costs.is_empty() && self.is_confined(key);
        let mut costs = costs.iter().filter(|_| is_confined);
        match costs.find_map(|cost| Some((cost, self.required_unit(cost)?))) {
            Some((cost, unit)) => {
                let allowed = format!(
                    "the unit {unit:?}, because the key is limited to its tenants or groups"
                );
                Err(InvalidField::new(
                    "cost",
                    format!("{:?}", cost.window),
                    allowed,
                ))
            }
            None => Ok(()),
        }
    }

    /// The unit that a confined key must name instead of this window, so that all inner rates count it too.
    fn required_unit(&self, cost: &Cost) -> Option<&str> {
        let (quota, rate, is_tenants) = self.definitions.quota_window(&cost.window)?;

        let pool = self.definitions.pool_of_quota(&quota.name)?;
        if !is_tenants && self.guards_a_budget(pool, rate) {
            return Some(&rate.unit);
        }
        if !is_tenants && !is_budget(rate) {
            return None;
        }
        let family = self.definitions.family(pool);
        let mut family = family
            .into_iter()
            .filter_map(|pool| self.definitions.quota_at(pool));
        family
            .any(|stored| limits_tenants(&stored.quota, rate))
            .then_some(&rate.unit)
    }

    /// Whether this rate is a budget whose unit a descendant also limits, or an ancestor has a
    /// budget of its unit.
    fn guards_a_budget(&self, pool: ScopeNumber, rate: &QuotaRate) -> bool {
        let rates_of = |pool| {
            let stored = self.definitions.quota_at(pool).into_iter();
            stored
                .flat_map(|it| &it.quota.rates)
                .filter(|other| other.unit == rate.unit)
        };
        let mut below = self.definitions.subtree(pool).skip(1).flat_map(rates_of);
        let mut above = self.definitions.lineage(pool).skip(1).flat_map(rates_of);
        self.features().confines_to_child()
            && ((is_budget(rate) && below.next().is_some()) || above.any(is_budget))
    }

    /// Drops the maximum costs with which a confined key would hold more of a shared budget than its inner
    /// rates allow.
    pub(crate) fn confine_costs_max(
        &self,
        key: &ApiKey,
        launch: &Launch,
        attributes: &mut Vec<Attribute>,
        pending: Option<&PendingSpecs>,
    ) -> Option<()> {
        let costs =
            Arc::clone(find_attribute!(attributes, CostsMax).filter(|_| self.is_confined(key))?);
        attributes.retain(|it| !matches!(it, Attribute::CostsMax(_)));
        let submission = Submission::new(launch, attributes);
        let job = self.applicant_for(
            &submission,
            &self.resolve_launch(&submission, pending).ok()?,
        );
        let is_unbounded = |budget: Need<'_>| {
            let below = job.quota_needs().filter(|need| {
                self.definitions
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
        attributes.push(Attribute::CostsMax(kept.cloned().collect()));
        Some(())
    }

    /// Lowers what a confined key's charge adds to the shared rates.
    pub(super) fn confine_charge(&self, charge: &mut Applicant, key: Option<&Arc<str>>) {
        if !self.is_confined_id(key) {
            return;
        }
        charge.is_confined = true;
        let mut options = charge.options().clone();
        for need in charge.quota_needs() {
            if let Some(room) = self.inner_room(charge, &need).filter(|it| *it < need.cost) {
                set_cost(&mut options.costs, &need, room);
            }
        }
        charge.options = Some(Arc::new(options));
    }

    /// The costs to settle for a report. Those of a confined key are lowered like its charges.
    pub(crate) fn confine_report<'a>(
        &self,
        job: &Applicant,
        reported: &'a [Cost],
        key: Option<&Arc<str>>,
    ) -> Cow<'a, [Cost]> {
        if reported.is_empty() || !self.is_confined_id(key) {
            return Cow::Borrowed(reported);
        }
        let mut costs = reported.to_vec();
        costs.retain(|cost| self.required_unit(cost).is_none());
        for need in job.quota_needs() {
            let actual = LaunchOptions::named_cost(&costs, &need.window(), &need.rate.unit);
            let most = self.inner_room(job, &need).map(|room| need.cost + room);
            if let Some(most) = most.filter(|most| actual > Some(*most)) {
                set_cost(&mut costs, &need, most);
            }
        }
        Cow::Owned(costs)
    }

    /// How much a job may add to a shared rate without waiting. `None` if no inner rate has that unit.
    fn inner_room(&self, job: &Applicant, shared: &Need<'_>) -> Option<u64> {
        let rate = (&*shared.rate.unit, shared.rate.settings().window_s);
        self.room_within(job, Some(shared.pool), rate)
    }

    /// The same for a rate of this unit and length in one of its pools, or else in a future ancestor of all.
    pub(crate) fn room_within(
        &self,
        job: &Applicant,
        pool: Option<ScopeNumber>,
        (unit, window_s): (&str, u32),
    ) -> Option<u64> {
        let now = self.now();
        let room = |need: Need<'_>| {
            let (rate, r#override) = (need.rate.settings(), self.gates().override_of(&need));
            let used = self
                .gates()
                .read(&need, now)
                .map_or(0, |window| window.used(now));
            // An honest overrun of a short rate must still reach a longer one, which tracks the bill.
            let limits = if rate.window_s < window_s { 2 } else { 1 };
            (limits * rate.under(r#override).capacity()).saturating_sub(used)
        };
        let of_descendants = job.quota_needs().filter(|need| {
            let ancestors = self.definitions.ancestors_of(need.pool);
            self.features().confines_to_child() && pool.is_none_or(|it| ancestors.contains(&it))
        });
        let needs = self.gates().tenant_needs_of(job).chain(of_descendants);
        needs
            .filter(|need| *need.rate.unit == *unit)
            .map(room)
            .min()
    }
}

fn is_budget(rate: &QuotaRate) -> bool {
    rate.settings().window_s >= BUDGET_S_MIN
}

fn limits_tenants(quota: &Quota, rate: &QuotaRate) -> bool {
    let mut rates = quota.tenant_rates();
    rates.any(|other| other.unit == rate.unit)
}

/// Sets the cost of one window, which prevails over that of its unit.
fn set_cost(costs: &mut Vec<Cost>, need: &Need<'_>, amount: u64) {
    costs.retain(|cost| *cost.window != *need.window());
    costs.push(Cost {
        window: (*need.window()).into(),
        amount,
    });
}
