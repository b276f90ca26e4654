//! Returns what budgets hold for a running attempt beyond its estimate (S160).
//!
//! The ledger has that as an adjustment, so that reports show only the estimate.

use alloc::sync::Arc;

use crate::engine::Pool;
use crate::model::attribute::find_attribute;
use crate::model::job::JobNumber;
use crate::model::ledger::{Amounts, AttemptCharge, Column, Entries};

impl Pool {
    /// Call this before an attempt is settled or ends. A second call changes nothing.
    pub(crate) fn release_reservation(&mut self, job: JobNumber) -> Option<()> {
        let costs = Arc::clone(find_attribute!(self.jobs.attributes(job), CostsMax)?);
        let mut charge = self.ledger.take_charge(job)?;
        let tenant = self.jobs.launch_options(job).tenant.clone();
        self.release_adjustments(&mut charge, tenant.as_ref(), |unit| {
            costs.iter().any(|cost| *cost.window == *unit)
        });
        self.ledger.store_charge(job, charge);
        Some(())
    }

    pub(super) fn release_adjustments(
        &mut self,
        charge: &mut AttemptCharge,
        tenant: Option<&Arc<str>>,
        is_reserved: impl Fn(&str) -> bool,
    ) -> Option<()> {
        let book = self.ledger.book(charge.position.book)?;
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
        (change != Amounts::default()).then(|| self.correct(charge.position, tenant, &change))
    }
}
