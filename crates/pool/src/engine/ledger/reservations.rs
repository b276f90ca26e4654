//! Returns what budgets hold for a running attempt beyond its estimate (S160).
//!
//! A budget counts a job's maximum cost. The ledger has the part above the estimate as an adjustment, so
//! that reports show only the estimate. Work that outlasts its permit leaves both under a usage ID.

use alloc::sync::Arc;

use super::Bookkeeper;
use crate::model::attribute::find_attribute;
use crate::model::job::JobNumber;
use crate::model::ledger::{Amounts, AttemptCharge, Column, Entries};

/// As many usage IDs as one entry can add.
const EVICTED_PER_ENTRY_MAX: usize = 1_000;

impl Bookkeeper<'_> {
    /// Call this before an attempt is settled or ends. A second call changes nothing.
    pub(crate) fn release_reservation(&mut self, job: JobNumber) {
        if let Some(costs) = find_attribute!(self.jobs.attributes(job), CostsMax)
            && let Some(mut charge) = self.ledger.take_charge(job)
        {
            let tenant = self.jobs.job_options(job).tenant.as_ref();
            self.release_adjustments(&mut charge, tenant, |unit| {
                costs.iter().any(|cost| *cost.window == *unit)
            });
            self.ledger.store_charge(job, charge);
        }
    }

    /// Forgets old usage IDs. The estimate of one that was never settled stays charged.
    pub(super) fn evict_usage_ids(&mut self) {
        let Some(budget_bytes) = self.jobs.budget_bytes(self.header.features()) else {
            return;
        };
        for _ in 0..EVICTED_PER_ENTRY_MAX {
            let Some(usage) = self.ledger.evict_usage(budget_bytes, self.now()) else {
                break;
            };
            if let Some(mut charge) = usage.estimate {
                self.release_adjustments(&mut charge, usage.tenant.as_ref(), |_| true);
            }
        }
    }

    pub(crate) fn release_adjustments(
        &mut self,
        charge: &mut AttemptCharge,
        tenant: Option<&Arc<str>>,
        is_reserved: impl Fn(&str) -> bool,
    ) {
        let Some(book) = self.ledger.book(charge.position.book) else {
            return;
        };
        let take = |entries: &mut Entries| {
            let taken = entries.extract_if(.., |(column, _)| {
                matches!(book.column(*column), Some(Column::Adjustment(unit, _)) if is_reserved(unit))
            });
            taken.map(|(column, amount)| (column, -amount)).collect()
        };
        let change = Amounts {
            shared: take(&mut charge.amounts.shared),
            tenant: take(&mut charge.amounts.tenant),
            ..Amounts::default()
        };
        if change != Amounts::default() {
            self.correct(charge.position, tenant, &change);
        }
    }
}
