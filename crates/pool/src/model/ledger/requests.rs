//! The commands that write to the ledger without a charge.

use alloc::boxed::Box;
use alloc::format;
use alloc::sync::Arc;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::model::id::{check_id, quoted};
use crate::model::limits::{COUNT_MAX, InvalidField, within};
use crate::model::named_quota::QuotaRate;
use crate::model::quota::Cost;
use crate::model::quota_controls::check_budgets;
use crate::model::validation::check_title;

/// Maximum number of [`Denials`] in one command.
pub const DENIALS_PER_COMMAND_MAX: usize = 500;

/// Adds to budgets of a quota or of one tenant for the current period, or withdraws such credits (S151).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuotaCredit {
    /// The quota.
    pub quota: Box<str>,
    /// The tenant whose budgets are meant.
    pub tenant: Option<Arc<str>>,
    /// The budgets by unit and period, each with the count to add.
    pub rates: Vec<QuotaRate>,
    /// Withdraws the credits of these budgets instead, and ignores the counts.
    pub clears: bool,
    /// A repeat with this id adds nothing.
    pub id: Option<Box<str>>,
    /// The reason.
    pub note: Box<str>,
}

impl QuotaCredit {
    /// `rates` are those of the tenant, or else the shared ones.
    pub(crate) fn check(&self, rates: &[QuotaRate]) -> Result<(), InvalidField> {
        for (position, rate) in self.rates.iter().enumerate() {
            let field = format!("rates[{position}]");
            if rate.period().is_none() {
                let allowed = "a budget: a rate per day, week or month";
                return Err(InvalidField::new(field, quoted(&rate.name()), allowed));
            }
            if !self.clears {
                within("count", rate.count, 1, COUNT_MAX).map_err(|error| error.under(&field))?;
            }
        }
        check_budgets(rates, self.tenant.as_deref(), &self.rates)?;
        self.id.iter().try_for_each(|id| check_id("id", id))?;
        check_title("note", &self.note)
    }
}

/// Takes that the leader denied without an entry of their own (S154).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Denials {
    /// The quota.
    pub quota: Box<str>,
    /// The tenant.
    pub tenant: Option<Arc<str>>,
    /// How many takes were denied.
    pub count: u32,
    /// The costs of one of them, by unit.
    pub costs: Vec<Cost>,
}
