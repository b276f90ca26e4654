//! Requests that override or reset a quota, and name its rates by unit and length (S124, S126, S141).

use alloc::boxed::Box;
use alloc::format;
use alloc::vec::Vec;
use core::fmt::Display;

use serde::{Deserialize, Serialize};

use crate::model::id::{check_key, quoted};
use crate::model::limits::InvalidField;
use crate::model::named_quota::{Quota, QuotaRate};
use crate::model::time::Instant;

/// New values for some limits of a quota, or of one of its tenants.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuotaOverride {
    /// The quota.
    pub quota: Box<str>,
    /// The tenant whose rates are meant.
    pub tenant: Option<Box<str>>,
    /// Replaces the quota's `max`.
    pub max: Option<u32>,
    /// Each replaces the count of the rate with its unit and length.
    pub rates: Vec<QuotaRate>,
    /// When the new values expire.
    pub expires_at: Option<Instant>,
    /// The reason.
    pub note: Box<str>,
}

/// Selects some limits of a quota, or of one of its tenants.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuotaLimits {
    /// The quota.
    pub quota: Box<str>,
    /// The tenant whose rates are meant.
    pub tenant: Option<Box<str>>,
    /// Whether the quota's `max` is selected.
    pub max: bool,
    /// Only their units and lengths matter.
    pub rates: Vec<QuotaRate>,
}

/// Selects the rates whose usage a reset discards.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuotaReset {
    /// The quota.
    pub quota: Box<str>,
    /// Without one, the reset covers the shared rates and all tenants.
    pub tenant: Option<Box<str>>,
    /// Only their units and lengths matter. Empty means all rates shorter than a day.
    pub rates: Vec<QuotaRate>,
}

impl QuotaOverride {
    /// `rates` are those of the tenant, or else the shared ones.
    pub(crate) fn check(&self, rates: &[QuotaRate]) -> Result<(), InvalidField> {
        check_limits(rates, self.tenant.as_deref(), self.max, &self.rates)
    }
}

impl QuotaLimits {
    /// `rates` are those of the tenant, or else the shared ones.
    pub(crate) fn check(&self, rates: &[QuotaRate]) -> Result<(), InvalidField> {
        let max = self.max.then_some(true);
        check_limits(rates, self.tenant.as_deref(), max, &self.rates)
    }
}

impl QuotaReset {
    /// Whether the reset selects rates of this unit and length.
    #[must_use]
    pub fn covers(&self, rate: &QuotaRate) -> bool {
        if self.rates.is_empty() {
            return rate.settings().is_short();
        }
        self.rates.iter().any(|named| named.has_window_of(rate))
    }

    pub(crate) fn check(&self, quota: &Quota, rates: &[QuotaRate]) -> Result<(), InvalidField> {
        match &self.tenant {
            Some(tenant) => check_tenant_rates(rates, tenant, &self.rates),
            None => check_names(&self.rates, quota.all_rates(), "rates"),
        }
    }

    /// The selected per-tenant rates, if the reset is for all tenants.
    pub(crate) fn rates_of_all_tenants(&self, quota: &Quota) -> Vec<QuotaRate> {
        let rates = quota.distinct_tenant_rates().into_iter();
        rates
            .filter(|rate| self.tenant.is_none() && self.covers(rate))
            .cloned()
            .collect()
    }
}

/// Checks the budgets that a credit names.
pub(crate) fn check_budgets(
    rates: &[QuotaRate],
    tenant: Option<&str>,
    named: &[QuotaRate],
) -> Result<(), InvalidField> {
    if named.is_empty() {
        return Err(InvalidField::new(
            "rates",
            "no value",
            "at least one budget",
        ));
    }
    check_limits(rates, tenant, None::<u32>, named)
}

fn check_limits(
    rates: &[QuotaRate],
    tenant: Option<&str>,
    max: Option<impl Display>,
    named: &[QuotaRate],
) -> Result<(), InvalidField> {
    let Some(tenant) = tenant else {
        if max.is_none() && named.is_empty() {
            let allowed = "max, or at least one rate";
            return Err(InvalidField::new("rates", "no value", allowed));
        }
        return check_names(named, rates.iter(), "shared rates");
    };
    if let Some(max) = max {
        let allowed = "no value, because only rates can be overridden for one tenant";
        return Err(InvalidField::new("max", max, allowed));
    }
    if named.is_empty() {
        return Err(InvalidField::new("rates", "no value", "at least one rate"));
    }
    check_tenant_rates(rates, tenant, named)
}

fn check_tenant_rates(
    rates: &[QuotaRate],
    tenant: &str,
    named: &[QuotaRate],
) -> Result<(), InvalidField> {
    check_key("tenant", tenant)?;
    if rates.is_empty() {
        return Err(InvalidField::new(
            "tenant",
            format!("{tenant:?}"),
            "no value, because the tenant has no per-tenant rates",
        ));
    }
    check_names(named, rates.iter(), "per-tenant rates")
}

fn check_names<'a>(
    named: &[QuotaRate],
    defined: impl Iterator<Item = &'a QuotaRate>,
    kind: &str,
) -> Result<(), InvalidField> {
    let mut defined = Vec::from_iter(defined.map(QuotaRate::name));
    defined.sort();
    defined.dedup();
    for (position, rate) in named.iter().enumerate() {
        let allowed = if defined.is_empty() {
            format!("no value, because the quota has no {kind}")
        } else if !defined.contains(&rate.name()) {
            format!("one of the quota's {kind}: {}", defined.join(", "))
        } else if named[..position]
            .iter()
            .any(|earlier| earlier.has_window_of(rate))
        {
            "each rate at most once".into()
        } else {
            continue;
        };
        return Err(InvalidField::new(
            format!("rates[{position}]"),
            quoted(&rate.name()),
            allowed,
        ));
    }
    Ok(())
}
