//! Costs, tenants, usage reports, backoffs and takes, with their validation (S62–S73).
//!
//! These types are stored since format 2.

use alloc::boxed::Box;
use alloc::format;
use alloc::sync::Arc;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::model::id::{check_backoff_scope, check_key, check_scope_name, check_unit};
use crate::model::limits::{COUNT_MAX, InvalidField, RateLimit, validate_rate, within};

pub use crate::model::rate::Rate;

/// Maximum number of costs per submission or report.
pub const COSTS_MAX: usize = 16;

/// The longest backoff in format 2, in seconds (S66).
pub const BACKOFF_S_MAX: u64 = 86_400;

/// The longest backoff from format 3, in seconds: any month, with a clock change (S83).
pub const LONG_BACKOFF_S_MAX: u64 = 32 * 86_400;

/// Maximum number of pools and buckets that back off at once (S66).
pub const BACKOFFS_MAX: usize = 100_000;

/// How often a throttled job is requeued without using a retry (S67).
pub const THROTTLES_MAX: u32 = 10;

/// The exit code of a throttled attempt that reported 0 and cannot be requeued: `EX_TEMPFAIL`.
pub const CODE_THROTTLED: i32 = 75;

/// A take opens no window while this many are open (S72).
pub const OPEN_WINDOWS_MAX: usize = 1_000_000;

/// A sliding take is rejected while all sliding windows together store this many times (S72).
pub const HISTORY_RUNS_MAX: usize = 10_000_000;

/// The units that a start takes from one window (S62).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cost {
    /// The pool or bucket, or a unit of the job's quota (S81).
    pub window: Box<str>,
    /// The units.
    pub amount: u64,
}

/// The fields that format 2 adds to a submission.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobOptions {
    /// The costs. Other windows are charged 1 (S62).
    pub costs: Vec<Cost>,
    /// The tenant (S69).
    pub tenant: Option<Arc<str>>,
    /// Whether only the submission's own `rate` limits apply (S73).
    pub drops_inherited_rates: bool,
}

/// What a completion reports besides its result.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// The actual costs (S65).
    pub costs: Vec<Cost>,
    /// Set if the attempt was throttled (S67).
    pub throttle: Option<Throttle>,
}

/// An attempt was told to retry later (S67).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Throttle {
    /// The backoff, in seconds.
    pub retry_after_s: u64,
    /// The pool or bucket to back off. Defaults to all windows of the job.
    pub window: Option<Box<str>>,
}

/// The actual cost of an attempt, for the meta log (S65).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settlement {
    /// The pool or bucket.
    pub window: Box<str>,
    /// The units taken at the start.
    pub charged: u64,
    /// The units reported.
    pub actual: u64,
}

/// A charge to a bucket without a job (S72).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Take {
    /// The bucket and its settings. The mode is ignored.
    pub limit: RateLimit,
    /// The units.
    pub cost: u64,
}

impl Cost {
    /// Whether it is for a window ID, and not for a unit.
    #[must_use]
    pub fn names_window(&self) -> bool {
        self.window.contains(':')
    }
}

impl JobOptions {
    /// The options of a submission that uses none.
    pub const NONE: JobOptions = JobOptions {
        costs: Vec::new(),
        tenant: None,
        drops_inherited_rates: false,
    };

    /// Whether no option is used.
    #[must_use]
    pub fn is_default(&self) -> bool {
        self.costs.is_empty() && self.tenant.is_none() && !self.drops_inherited_rates
    }

    /// The units that a start takes from a pool's or bucket's window.
    #[must_use]
    pub fn cost_of(&self, window: &str) -> u64 {
        let cost = self.costs.iter().find(|cost| *cost.window == *window);
        cost.map_or(1, |cost| cost.amount)
    }

    /// The units that a start takes from the window of a quota's rate (S81).
    pub(crate) fn cost_of_rate(&self, window: &str, unit: &str) -> u64 {
        Self::named_cost(&self.costs, window, unit).unwrap_or(1)
    }

    pub(crate) fn names_window(&self) -> bool {
        self.costs.iter().any(Cost::names_window)
    }

    /// The cost under the first of two names that has one. Each is a window ID or a unit.
    pub(crate) fn named_cost(costs: &[Cost], preferred: &str, fallback: &str) -> Option<u64> {
        let named = |name: &str| costs.iter().find(|cost| *cost.window == *name);
        Some(named(preferred).or_else(|| named(fallback))?.amount)
    }

    /// Validates everything that does not depend on the job's limits.
    ///
    /// # Errors
    /// Returns the first invalid field.
    pub fn check(&self) -> Result<(), InvalidField> {
        check_tenant_and_costs(self.tenant.as_deref(), &self.costs)
    }
}

impl Report {
    /// Whether there is nothing to report.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.costs.is_empty() && self.throttle.is_none()
    }

    /// Validates everything that does not depend on the job.
    ///
    /// # Errors
    /// Returns the first invalid field.
    pub fn check(&self) -> Result<(), InvalidField> {
        if let Some(throttle) = &self.throttle {
            let seconds = throttle.retry_after_s;
            within("throttled.retry_after_s", seconds, 1, LONG_BACKOFF_S_MAX)?;
            if let Some(window) = &throttle.window {
                check_scope_name("throttled.window", window)?;
            }
        }
        check_costs(&self.costs, 0)
    }
}

impl Take {
    /// The declared settings of the bucket.
    #[must_use]
    pub fn rate(&self) -> Rate {
        Rate::of_bucket(&self.limit)
    }

    /// Validates the settings, and checks that the cost fits them.
    ///
    /// # Errors
    /// Returns the first invalid field.
    pub fn check(&self) -> Result<(), InvalidField> {
        validate_rate(&self.limit)?;
        within("cost", self.cost, 1, self.rate().capacity())
    }
}

/// Validates a backoff (S66).
///
/// # Errors
/// Returns the first invalid field.
pub fn check_backoff(scope: &str, for_s: u64) -> Result<(), InvalidField> {
    check_backoff_scope(scope)?;
    within("for_s", for_s, 1, LONG_BACKOFF_S_MAX)
}

pub(crate) fn check_tenant_and_costs(
    tenant: Option<&str>,
    costs: &[Cost],
) -> Result<(), InvalidField> {
    if let Some(tenant) = tenant {
        check_key("tenant", tenant)?;
    }
    check_costs(costs, 1)
}

/// Checks costs that may name only units.
pub(crate) fn check_units(field: &str, costs: &[Cost]) -> Result<(), InvalidField> {
    within(field, costs.len() as u64, 0, COSTS_MAX as u64)?;
    costs.iter().try_for_each(|Cost { window, amount }| {
        check_unit(field, window)?;
        within(window, *amount, 0, COUNT_MAX).map_err(|error| error.under(field))
    })
}

fn check_costs(costs: &[Cost], least: u64) -> Result<(), InvalidField> {
    if costs.len() > COSTS_MAX {
        let given = format!("{} windows", costs.len());
        return Err(InvalidField::new(
            "cost",
            given,
            format!("at most {COSTS_MAX}"),
        ));
    }
    for (position, Cost { window, amount }) in costs.iter().enumerate() {
        // Every window's ID has a prefix, so a name without one was meant as a unit.
        let least = if window.contains(':') {
            check_scope_name("cost", window)?;
            least
        } else {
            check_unit("cost", window)?;
            0
        };
        within(window, *amount, least, COUNT_MAX).map_err(|error| error.under("cost"))?;
        if costs[..position].iter().any(|it| it.window == *window) {
            let given = format!("\"{window}\" twice");
            return Err(InvalidField::new("cost", given, "one cost per window"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_cost_name_gets_the_syntax_that_was_meant() {
        let allowed = |name: &str| {
            let cost = Cost {
                window: name.into(),
                amount: 1,
            };
            check_costs(&[cost], 1).unwrap_err().allowed
        };
        assert!(allowed("Tokens").starts_with("1 to 32 of the characters a-z"));
        assert!(allowed("bucket:mail").contains("rate:"));
    }
}
