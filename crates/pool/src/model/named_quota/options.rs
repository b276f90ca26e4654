//! A quota's parents and plans (S131, S132). Stored since format 4.

use alloc::boxed::Box;
use alloc::format;
use alloc::sync::Arc;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::{Quota, QuotaRate, TenantLimits, check_limits};
use crate::model::id::{check_id, check_key};
use crate::model::limits::{InvalidField, within};
use alloc::collections::BTreeSet;

/// Maximum number of a quota's parents, their parents, and so on.
pub const ANCESTORS_MAX: usize = 4;
/// Maximum number of quotas under one ancestor, whose running jobs are summed for each start.
pub const DESCENDANTS_MAX: usize = 256;
/// Maximum number of plans of a quota.
pub const PLANS_MAX: usize = 16;
const WEIGHT_MAX: u64 = 1_000;

/// The parts of a quota's definition that came with format 4.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuotaOptions {
    /// The quotas that its jobs and takes must also pass.
    pub parents: Vec<Box<str>>,
    /// Its plans, by name.
    pub plans: Vec<Plan>,
    /// Whether reports of the vendor's limits may slow it (S134).
    pub follow_vendor: bool,
}

/// The limits that apply to some tenants instead of the quota's per-tenant limits.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plan {
    /// Its name.
    pub name: Box<str>,
    /// The limits of each of its tenants.
    pub limits: TenantLimits,
    /// Scales each tenant's share of a contended quota.
    pub weight: u64,
}

/// How a plan relates to the quota's per-tenant limits (S226). Stored since format 8.
///
/// A [`Plan`] has all the limits that apply to its tenants, so no rule reads this. The HTTP server needs it to show
/// the plan as it was written, and thus to resolve it again at the next edit.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlanInheritance {
    /// The plan's name.
    pub plan: Box<str>,
    /// The names of its limits that are copies of per-tenant limits.
    pub followed: Vec<Box<str>>,
    /// The names of the limits that it lifts although the quota has none of that name yet.
    pub lifted: Vec<Box<str>>,
}

/// The plan of one tenant.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Assignment {
    /// The quota.
    pub quota: Box<str>,
    /// The tenant.
    pub tenant: Arc<str>,
    /// `None` ends the assignment, or keeps the plan if the command has a
    /// [`BillingDay`](crate::attribute::Attribute::BillingDay).
    pub plan: Option<Box<str>>,
}

impl QuotaOptions {
    pub(super) fn check(&self) -> Result<(), InvalidField> {
        for (field, count, most) in [
            ("parents", self.parents.len(), ANCESTORS_MAX),
            ("plans", self.plans.len(), PLANS_MAX),
        ] {
            if count > most {
                return Err(InvalidField::new(
                    field,
                    format!("{count} {field}"),
                    format!("at most {most}"),
                ));
            }
        }
        for (position, parent) in self.parents.iter().enumerate() {
            let field = format!("parents[{position}]");
            check_key(&field, parent)?;
            if self.parents[..position].contains(parent) {
                return Err(InvalidField::new(
                    field,
                    format!("{parent:?}"),
                    "each parent at most once",
                ));
            }
        }
        if !self.plans.is_sorted_by(|one, next| one.name < next.name) {
            return Err(InvalidField::new(
                "plans",
                "another order",
                "distinct names in ascending order",
            ));
        }
        for Plan {
            name,
            limits,
            weight,
        } in &self.plans
        {
            check_id("plans", name)?;
            check_limits(limits.max, limits.queue, &limits.rates)
                .and_then(|()| within("weight", *weight, 1, WEIGHT_MAX))
                .map_err(|error| error.under(&format!("plans.{name}")))?;
        }
        Ok(())
    }
}

impl Quota {
    /// The per-tenant limits under the empty name, and then each plan's.
    pub fn tenant_limits(&self) -> impl Iterator<Item = (&str, &TenantLimits)> {
        let plans = self
            .options
            .plans
            .iter()
            .map(|plan| (&*plan.name, &plan.limits));
        core::iter::once(("", &self.per_tenant)).chain(plans)
    }

    /// The rates that any tenant may have.
    pub fn tenant_rates(&self) -> impl Iterator<Item = &QuotaRate> {
        self.tenant_limits().flat_map(|(_, limits)| &limits.rates)
    }

    /// One of [`Quota::tenant_rates`] for each unit and length.
    #[must_use]
    pub fn distinct_tenant_rates(&self) -> Vec<&QuotaRate> {
        let mut rates: Vec<&QuotaRate> = Vec::new();
        for rate in self.tenant_rates() {
            if !rates.iter().any(|known| known.has_window_of(rate)) {
                rates.push(rate);
            }
        }
        rates
    }

    /// Whether both definitions give jobs the same gates, and tenants the same `max` and rates. An edit
    /// that does not makes the scheduler look at every waiting head again.
    pub(crate) fn has_shape_of(&self, other: &Quota) -> bool {
        // Every field is listed, so that a new one cannot be forgotten. `per_tenant` and
        // `options` are compared below, and the others change at most how much a gate allows.
        let Quota {
            rates,
            per_tenant: _,
            options: _,
            name: _,
            max: _,
            queue: _,
            reserve_percent: _,
            units: _,
            former_units: _,
            inheritance: _,
        } = self;
        let tenant_gates =
            |quota| Quota::tenant_limits(quota).map(|(plan, it)| (plan, it.max, &it.rates));
        let parents = |quota: &Quota| BTreeSet::from_iter(quota.options.parents.clone());
        parents(self) == parents(other)
            && tenant_gates(self).eq(tenant_gates(other))
            && rates.len() == other.rates.len()
            && rates
                .iter()
                .zip(&other.rates)
                .all(|(one, other)| one.has_window_of(other))
    }

    pub(crate) fn has_tenant_rates(&self) -> bool {
        self.tenant_rates().next().is_some()
    }

    /// Empty if the quota has no such plan.
    pub(crate) fn rates_of_plan(&self, plan: &str) -> &[QuotaRate] {
        self.tenant_limits()
            .find(|(name, _)| *name == plan)
            .map_or(&[], |(_, limits)| &limits.rates)
    }
}
