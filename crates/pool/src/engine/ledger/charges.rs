//! Records starts, refunds and settlements in the ledger (S148, S149).

use alloc::vec::Vec;

use super::Bookkeeper;
use super::amounts::Reported;
use crate::model::job::{JobNumber, ScopeNumber};
use crate::model::ledger::{Amounts, AttemptCharge, Entries, Position, column};
use crate::parts::gates::Applicant;

/// The changes that a completion's report makes to the ledger, computed before any window changes.
pub(crate) struct LedgerSettlement<'a> {
    charge: AttemptCharge,
    changes: Vec<(&'a str, Amounts)>,
}

impl Amounts {
    fn negated(&self) -> Amounts {
        let negated = |entries: &Entries| {
            let entries = entries.iter();
            entries.map(|(column, amount)| (*column, -amount)).collect()
        };
        Amounts {
            common: negated(&self.common),
            shared: negated(&self.shared),
            tenant: negated(&self.tenant),
        }
    }

    /// Whether this change raises a unit's count. If the spending is unchanged, the budget
    /// adjustments decide.
    fn is_overrun(&self) -> bool {
        let entries = [&self.common, &self.shared, &self.tenant].into_iter();
        let mut amounts = entries.flatten().map(|(_, amount)| *amount);
        amounts.find(|amount| *amount != 0) > Some(0)
    }
}

impl Bookkeeper<'_> {
    /// Records a start, take or charge. The caller then charges the job's windows.
    pub(crate) fn post_start(&mut self, job: &Applicant, units: &[(&str, i64)]) {
        let Some(book) = self.books().open(job.pool) else {
            return;
        };
        for rate in job.levels().flat_map(|level| job.tenant_rates_in(level)) {
            self.scopes().load_budget(&rate);
        }
        let mut amounts = self.amounts_of_start(job, book, units);
        amounts.common.push((column::STARTS, job.count.into()));
        let position = self.books().post(book, job.queue.tenant.as_ref(), &amounts);
        if let Some(position) = position.filter(|_| !job.is_take()) {
            let charge = charge_of(job, position, amounts);
            self.ledger.store_charge(job.number(), charge);
        }
    }

    /// Takes back the charge of an attempt that was never confirmed, also from the budgets. Returns
    /// the ancestors that the job's quota had at the start.
    pub(crate) fn refund_start(&mut self, job: JobNumber) -> Vec<ScopeNumber> {
        let Some(charge) = self.ledger.take_charge(job) else {
            return Vec::new();
        };
        let tenant = self.jobs.job_options(job).tenant.as_ref();
        self.correct(charge.position, tenant, &charge.amounts.negated());
        charge.ancestors
    }

    /// `None` without a ledger, where budgets are settled like other rates.
    pub(crate) fn prepare_settlement<'j>(
        &mut self,
        job: &'j Applicant,
        reported: Reported<'j>,
    ) -> Option<LedgerSettlement<'j>> {
        if reported.costs.is_empty() {
            return None;
        }
        let stored = self.ledger.charge_of(job.number()).cloned();
        // An attempt that began before its pool had a quota was charged nothing.
        let charge = stored.or_else(|| self.empty_charge(job))?;
        Some(self.settlement_of(job, charge, reported))
    }

    pub(crate) fn empty_charge(&mut self, job: &Applicant) -> Option<AttemptCharge> {
        let (book, amounts) = (self.books().open(job.pool)?, Amounts::default());
        let position = self
            .books()
            .post(book, job.queue.tenant.as_ref(), &amounts)?;
        Some(charge_of(job, position, amounts))
    }

    pub(crate) fn settlement_of<'j>(
        &mut self,
        job: &'j Applicant,
        charge: AttemptCharge,
        reported: Reported<'j>,
    ) -> LedgerSettlement<'j> {
        let changes = self.amounts_of_report(job, charge.position.book, &charge.amounts, reported);
        LedgerSettlement { charge, changes }
    }

    /// A surplus returns to where it was charged. An overrun is charged now, unless that would miss a
    /// parent that the quota has left since.
    pub(crate) fn post_settlement(&mut self, job: &Applicant, settlement: &LedgerSettlement<'_>) {
        let LedgerSettlement { charge, changes } = settlement;
        let (quota, tenant) = (job.quota.as_ref(), job.queue.tenant.as_ref());
        let book = quota.and_then(|stored| self.ledger.book_of(&stored.quota.name));
        // Column numbers differ between books, and the changes use those of the book that the start
        // was charged to.
        let has_left = book != Some(charge.position.book)
            || (charge.ancestors.iter()).any(|pool| job.level(*pool).is_none());
        for (_, change) in changes {
            if change.is_overrun() && !has_left {
                self.add(job.pool, tenant, change);
            } else {
                self.correct(charge.position, tenant, change);
            }
        }
    }
}

pub(super) fn charge_of(job: &Applicant, position: Position, amounts: Amounts) -> AttemptCharge {
    AttemptCharge {
        position,
        amounts,
        ancestors: job.pools().skip(1).collect(),
    }
}

impl LedgerSettlement<'_> {
    /// By how much each unit's actual cost exceeds what was charged.
    pub(crate) fn differences(&self) -> impl Iterator<Item = (&str, i64)> {
        let changes = self.changes.iter();
        changes.filter_map(|(unit, change)| Some((*unit, change.common.first()?.1)))
    }

    pub(crate) fn surplus(&self, unit: &str) -> u64 {
        let found = self.differences().find(|(of, _)| *of == unit);
        found.map_or(0, |(_, difference)| (-difference).max(0).unsigned_abs())
    }

    /// The ancestors that the job's quota had at the start.
    pub(crate) fn ancestors(&self) -> &[ScopeNumber] {
        &self.charge.ancestors
    }
}
