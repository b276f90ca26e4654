//! Named quotas and the requests that use them, with their validation (S78, S86).
//!
//! These types are stored since format 3.

mod options;
mod rate;

use alloc::boxed::Box;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::model::calendar::{Period, split_calendar_name};
use crate::model::format::Features;
use crate::model::id::{ScopeId, check_id, check_key, check_unit};
use crate::model::limits::{AMOUNT_MAX, DURATION_S_MAX, InvalidField, Style, within};
use crate::model::quota::{Cost, JobOptions, check_tenant_and_costs};
use crate::model::validation::check_priority;

pub use options::{
    ANCESTORS_MAX, Assignment, DESCENDANTS_MAX, PLANS_MAX, Plan, PlanInheritance, QuotaOptions,
};

/// Maximum number of quotas.
pub const QUOTAS_MAX: usize = 100_000;

/// Maximum number of rates of a quota, and of its per-tenant limits.
pub const RATES_MAX: usize = 8;
/// Maximum number of units that a quota declares, and of the former units that it still accepts.
pub(crate) const UNITS_MAX: usize = 16;
/// The most takes that one take can stand for (S114).
pub const TAKE_COUNT_MAX: u32 = 1_000;

/// The queue length of a quota that sets none.
pub const QUEUE_DEFAULT: u64 = 10_000;

/// The unit of a rate that names none.
pub const UNIT_DEFAULT: &str = "requests";

/// Marks the number of a per-tenant rate. No scope has this bit.
pub(crate) const TENANT_GATE: u64 = 1 << 63;

/// A set of limits that governs the pool `cap:NAME` (S78).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Quota {
    /// Its name, which is also its capacity key.
    pub name: Box<str>,
    /// Maximum starting and active jobs. `None` means unlimited.
    pub max: Option<u64>,
    /// Maximum waiting jobs and takes.
    pub queue: u64,
    /// The rates. The first is the pool's window.
    pub rates: Vec<QuotaRate>,
    /// The limits of each tenant (S84).
    pub per_tenant: TenantLimits,
    /// The share of `max` and of each rate that negative priorities leave unused (S85).
    pub reserve_percent: u64,
    /// Encoded apart, because this struct is frozen. [`Command::put_quota`](crate::command::Command::put_quota) sends them.
    #[serde(skip)]
    pub options: QuotaOptions,
    /// The units that it records although no rate may limit them, in ascending order. Encoded apart too (S149).
    #[serde(skip)]
    pub units: Vec<Box<str>>,
    /// The units that it or an ancestor once had, most recent last. They are no part of the definition.
    #[serde(skip)]
    pub(crate) former_units: Vec<Box<str>>,
    /// How its plans were written. Encoded apart too (S226).
    #[serde(skip)]
    pub inheritance: Vec<PlanInheritance>,
}

/// The limits of each tenant of a quota (S84).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TenantLimits {
    /// Maximum starting and active jobs.
    pub max: Option<u64>,
    /// Maximum waiting jobs and takes.
    pub queue: Option<u64>,
    /// The rates.
    pub rates: Vec<QuotaRate>,
}

/// One rate of a quota.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuotaRate {
    /// What it counts.
    pub unit: Box<str>,
    /// Maximum units per window.
    pub count: u64,
    /// The window.
    pub length: Length,
}

/// The window of a [`QuotaRate`]. Stored by position: only append variants.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Length {
    /// A duration. A fixed window is aligned to UTC.
    Seconds {
        /// The duration.
        per_seconds: u64,
        /// The algorithm.
        style: Style,
        /// For `token_bucket` only. Defaults to the count.
        burst: Option<u64>,
    },
    /// A calendar period (S83).
    Period {
        /// The period.
        period: Period,
        /// An IANA zone, or another [calendar name](crate::named_quota::calendar_name). Only the leader can
        /// tell whether the zone exists.
        time_zone: Box<str>,
    },
}

/// A take from a quota, or a charge to it (S86).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuotaUse {
    /// The quota.
    pub quota: Box<str>,
    /// A job id, under which the result is kept. Required with a timeout.
    pub id: Option<Box<str>>,
    /// The costs, by unit or window ID.
    pub costs: Vec<Cost>,
    /// The tenant.
    pub tenant: Option<Arc<str>>,
    /// The priority.
    pub priority: i8,
    /// How long a take may wait, in seconds.
    pub timeout_s: u64,
    /// Whether the usage has already happened, and so is not checked.
    pub is_charge: bool,
}

impl Quota {
    /// A quota that limits only its queue.
    #[must_use]
    pub fn new(name: &str) -> Quota {
        Quota {
            name: name.into(),
            max: None,
            queue: QUEUE_DEFAULT,
            rates: Vec::new(),
            per_tenant: TenantLimits::default(),
            reserve_percent: 0,
            options: QuotaOptions::default(),
            units: Vec::new(),
            former_units: Vec::new(),
            inheritance: Vec::new(),
        }
    }

    /// The quota's rates, then those of its tenants.
    pub fn all_rates(&self) -> impl Iterator<Item = &QuotaRate> {
        self.rates.iter().chain(self.tenant_rates())
    }

    /// The zone and period of each rate that has them.
    pub fn periods(&self) -> impl Iterator<Item = (&str, Period)> {
        self.all_rates().filter_map(QuotaRate::period)
    }

    /// The zone of its first period, which its days of usage follow.
    #[must_use]
    pub fn time_zone(&self) -> Option<&str> {
        self.periods()
            .next()
            .map(|(calendar, _)| split_calendar_name(calendar).0)
    }

    /// Its periods, and from format 4 those of its reports (S130, S153).
    pub fn calendars(&self, features: Features) -> impl Iterator<Item = (&str, Period)> {
        let zone = self.time_zone().filter(|_| features.keeps_daily_totals());
        let of_zones = self.zone_calendars().filter(move |_| features.has_ledger());
        let of_reports = zone.map(|zone| (zone, Period::Day)).into_iter();
        self.periods().chain(of_reports).chain(of_zones)
    }

    /// The days and calendar months of each of its zones.
    pub(crate) fn zone_calendars(&self) -> impl Iterator<Item = (&str, Period)> {
        let zones = self.periods().map(|(name, _)| split_calendar_name(name).0);
        zones.flat_map(|zone| [(zone, Period::Day), (zone, Period::Month)])
    }

    /// The units of its rates, and those that it declares.
    pub fn defined_units(&self) -> impl Iterator<Item = &str> {
        let limited = self.all_rates().map(|rate| &*rate.unit);
        limited.chain(self.units.iter().map(|unit| &**unit))
    }

    /// Whether a cost may name this unit.
    #[must_use]
    pub fn has_unit(&self, unit: &str) -> bool {
        self.defined_units().any(|known| known == unit)
            || self.former_units.iter().any(|known| **known == *unit)
    }

    /// Whether any tenant may have a rate with a calendar period.
    pub(crate) fn has_tenant_budgets(&self) -> bool {
        self.tenant_rates().any(|rate| rate.period().is_some())
    }

    /// The window ID of one of the quota's rates, or of that rate for a tenant.
    #[must_use]
    pub fn window_id(&self, rate: &QuotaRate, tenant: Option<&str>) -> String {
        match self.rates.first() {
            Some(first) if tenant.is_none() && first.has_window_of(rate) => pool_of(&self.name),
            _ => rate.bucket_id(&self.name, tenant),
        }
    }

    /// The part of a limit that work of this priority leaves unused (S85).
    #[must_use]
    pub fn reserve(&self, size: u64, priority: i8) -> u64 {
        let percent = if priority < 0 {
            self.reserve_percent
        } else {
            0
        };
        let share = size.saturating_mul(percent).div_ceil(100);
        share.min(size.saturating_sub(1))
    }

    /// Validates the definition (S78).
    ///
    /// # Errors
    /// Returns the first invalid field.
    pub fn check(&self) -> Result<(), InvalidField> {
        check_key("name", &self.name)?;
        check_limits(self.max, Some(self.queue), &self.rates)?;
        let TenantLimits { max, queue, rates } = &self.per_tenant;
        check_limits(*max, *queue, rates).map_err(|error| error.under("per_tenant"))?;
        self.options.check()?;
        check_units(&self.units)?;
        within("reserve_percent", self.reserve_percent, 0, 99)
    }
}

fn check_units(units: &[Box<str>]) -> Result<(), InvalidField> {
    if units.len() > UNITS_MAX {
        let given = format!("{} units", units.len());
        return Err(InvalidField::new(
            "units",
            given,
            format!("at most {UNITS_MAX}"),
        ));
    }
    units
        .iter()
        .try_for_each(|unit| check_unit("units", unit))?;
    match units.windows(2).find(|pair| pair[0] >= pair[1]) {
        Some(pair) => {
            let given = format!("{:?} after {:?}", pair[1], pair[0]);
            Err(InvalidField::new("units", given, "each unit once"))
        }
        None => Ok(()),
    }
}

fn check_limits(
    max: Option<u64>,
    queue: Option<u64>,
    rates: &[QuotaRate],
) -> Result<(), InvalidField> {
    within("max", max.unwrap_or(1), 1, AMOUNT_MAX)?;
    within("queue", queue.unwrap_or(0), 0, AMOUNT_MAX)?;
    if rates.len() > RATES_MAX {
        let (given, allowed) = (
            format!("{} rates", rates.len()),
            format!("at most {RATES_MAX}"),
        );
        return Err(InvalidField::new("rates", given, allowed));
    }
    for (position, rate) in rates.iter().enumerate() {
        let here = format!("rates[{position}]");
        rate.check().map_err(|error| error.under(&here))?;
        if let Some(first) = rates[..position]
            .iter()
            .position(|it| it.has_window_of(rate))
        {
            let given = format!("a duplicate of rates[{first}]");
            return Err(InvalidField::new(
                here,
                given,
                "one rate per unit and length",
            ));
        }
    }
    Ok(())
}

/// The name of a quota's pool.
#[must_use]
pub fn pool_of(quota: &str) -> String {
    ScopeId::Capacity(quota).name()
}

impl QuotaUse {
    /// A take of the default costs that does not wait.
    #[must_use]
    pub fn new(quota: &str) -> QuotaUse {
        QuotaUse {
            quota: quota.into(),
            ..QuotaUse::default()
        }
    }

    pub(crate) fn options(&self) -> JobOptions {
        JobOptions {
            costs: self.costs.clone(),
            tenant: self.tenant.clone(),
            drops_inherited_rates: false,
        }
    }

    /// Checks that this may stand for `count` identical takes (S114).
    ///
    /// # Errors
    /// The count is out of range, or this is a charge, may wait or has no id.
    pub fn check_count(&self, count: u32) -> Result<(), InvalidField> {
        within("count", count.into(), 1, TAKE_COUNT_MAX.into())?;
        if self.is_charge || self.timeout_s > 0 {
            let allowed = "no value, except on a take without timeout_s";
            return Err(InvalidField::new("count", count, allowed));
        }
        if self.id.is_none() {
            return Err(InvalidField::new(
                "id",
                "no value",
                "an id, to record the result",
            ));
        }
        Ok(())
    }

    /// Validates everything that does not depend on the quota.
    ///
    /// # Errors
    /// Returns the first invalid field.
    pub fn check(&self) -> Result<(), InvalidField> {
        check_key("name", &self.quota)?;
        check_priority(self.priority)?;
        within("timeout_s", self.timeout_s, 0, DURATION_S_MAX)?;
        match &self.id {
            Some(id) => check_id("id", id)?,
            None if self.timeout_s > 0 => {
                return Err(InvalidField::new("id", "no value", "an id, to wait under"));
            }
            None => {}
        }
        check_tenant_and_costs(self.tenant.as_deref(), &self.costs)
    }
}
