//! A submission with its attributes: the only form of a submission that the engine knows.

use alloc::format;

use crate::model::attribute::{Attribute, find_attribute};
use crate::model::command::{Executor, JobRequest};
use crate::model::id::{check_id, check_key};
use crate::model::limits::{DURATION_S_MAX, InvalidField, within};
use crate::model::quota::{JobOptions, check_units};

/// A submission with its attributes.
#[derive(Clone, Debug)]
pub struct Submission<'a> {
    /// The request.
    pub request: &'a JobRequest,
    /// All its attributes.
    pub attributes: &'a [Attribute],
    /// The attributes that the scheduler reads.
    pub(crate) options: JobOptions,
}

impl<'a> Submission<'a> {
    /// Combines a submission and its attributes.
    #[must_use]
    pub fn new(request: &'a JobRequest, attributes: &'a [Attribute]) -> Self {
        let costs = find_attribute!(attributes, Costs);
        let options = JobOptions {
            costs: costs.cloned().unwrap_or_default(),
            tenant: find_attribute!(attributes, Tenant).cloned(),
            drops_inherited_rates: attributes.contains(&Attribute::NoInheritedRates),
        };
        Self {
            request,
            attributes,
            options,
        }
    }

    /// The costs, tenant and choice of inherited rates.
    #[must_use]
    pub fn options(&self) -> &JobOptions {
        &self.options
    }

    /// Whether it has a cost or a maximum cost, which must fit its rates.
    pub(crate) fn has_costs(&self) -> bool {
        !self.options.costs.is_empty() || find_attribute!(self.attributes, CostsMax).is_some()
    }

    pub(crate) fn replaces(&self) -> bool {
        self.attributes.contains(&Attribute::Replace)
    }

    /// Validates the attributes, as far as they do not depend on the job's limits.
    ///
    /// # Errors
    /// Returns the first invalid field.
    pub fn check_attributes(&self) -> Result<(), InvalidField> {
        let timeout_s = find_attribute!(self.attributes, QueueTimeout);
        within(
            "queue_timeout_s",
            timeout_s.copied().unwrap_or(0),
            0,
            DURATION_S_MAX,
        )?;
        if let Some(key) = find_attribute!(self.attributes, DedupKey) {
            self.check_dedup_key(key)?;
        } else if self.replaces() {
            let allowed = "false unless the submission has a `dedup_key`";
            return Err(InvalidField::new("replace", true, allowed));
        }
        if let Some(max_s) = find_attribute!(self.attributes, DelayMax) {
            self.check_delay_max(*max_s)?;
        }
        if let Some(lender) = find_attribute!(self.attributes, Borrows) {
            check_id("borrows", lender)?;
        } else if let Some(attempt) = find_attribute!(self.attributes, BorrowsAttempt) {
            let allowed = "no value unless the submission has `borrows`";
            return Err(InvalidField::new("borrows_attempt", attempt, allowed));
        }
        if let Some(costs) = find_attribute!(self.attributes, CostsMax) {
            check_units("cost_max", costs)?;
        }
        self.options.check()
    }

    fn check_delay_max(&self, max_s: u64) -> Result<(), InvalidField> {
        let Some(delay_s) = self.request.delay_s.filter(|_| self.replaces()) else {
            let allowed = "no value unless the submission has `replace` and a `delay_s`";
            return Err(InvalidField::new("delay_max_s", max_s, allowed));
        };
        if max_s < delay_s {
            let allowed = format!("at least {delay_s}, the submission's `delay_s`");
            return Err(InvalidField::new("delay_max_s", max_s, allowed));
        }
        within("delay_max_s", max_s, 0, DURATION_S_MAX)
    }

    fn check_dedup_key(&self, key: &str) -> Result<(), InvalidField> {
        check_key("dedup_key", key)?;
        if self.request.event.is_none() {
            let allowed = "no value unless the submission names an event";
            return Err(InvalidField::new("dedup_key", "a key", allowed));
        }
        self.check_shareable(self.request.executor == Some(Executor::Caller))
    }

    /// Two callers that joined one job would both execute it (S101).
    pub(crate) fn check_shareable(&self, is_callers: bool) -> Result<(), InvalidField> {
        if is_callers && find_attribute!(self.attributes, DedupKey).is_some() {
            let allowed = "no value for a job that its caller executes";
            return Err(InvalidField::new("dedup_key", "a key", allowed));
        }
        Ok(())
    }
}
