//! Records starts, refunds, settlements and denials in the ledger (S148, S149, S154).

use alloc::sync::Arc;
use alloc::vec::Vec;

use smallvec::SmallVec;

use super::amounts::{Reported, units_of};
use crate::engine::Pool;
use crate::model::id::check_key;
use crate::model::job::{JobNumber, ScopeNumber};
use crate::model::ledger::{
    Amounts, AttemptCharge, DENIALS_PER_COMMAND_MAX, Denials, Entries, Position, column,
};
use crate::model::limits::within;
use crate::model::named_quota::QuotaUse;
use crate::model::outcome::{Outcome, Refusal};
use crate::model::quota::Cost;
use crate::model::series::Activity;
use crate::model::time::Instant;
use crate::parts::gates::Applicant;

/// The changes that a completion's report makes to the ledger, computed before any window changes.
pub(crate) struct LedgerSettlement<'a> {
    charge: AttemptCharge,
    changes: Vec<(&'a str, Amounts)>,
}

fn entries_of(activity: &Activity<'_>) -> impl Iterator<Item = (u8, i64)> + use<> {
    let entries = [
        (column::STARTS, activity.starts),
        (column::WAIT_US, activity.wait_us),
        (column::WAIT_MAX_US, activity.wait_us),
        (column::FAILURES, activity.failures),
        (column::THROTTLES, activity.throttles),
        (column::BACKOFFS, activity.backoffs),
        (column::DENIALS, activity.denials),
    ];
    let entries = entries.into_iter().filter(|(_, value)| *value > 0);
    entries.map(|(column, value)| (column, value.cast_signed()))
}

impl Amounts {
    fn of(activity: &Activity<'_>) -> Amounts {
        Amounts {
            common: entries_of(activity).collect(),
            ..Amounts::default()
        }
    }

    fn negated(&self) -> Amounts {
        let negated = |entries: &Entries| entries.iter().map(|(of, it)| (*of, -it)).collect();
        Amounts {
            common: negated(&self.common),
            shared: negated(&self.shared),
            tenant: negated(&self.tenant),
        }
    }

    /// Whether this change raises a unit's count. If the spending is unchanged, the budget
    /// adjustments decide.
    fn is_overrun(&self) -> bool {
        let mut values = [&self.common, &self.shared, &self.tenant]
            .into_iter()
            .flatten();
        values
            .find(|(_, it)| *it != 0)
            .is_some_and(|(_, it)| *it > 0)
    }
}

impl Pool {
    /// The book of a pool's quota, ready for a charge.
    pub(super) fn open_book(&mut self, pool: ScopeNumber) -> Option<u32> {
        let (quota, now) = (&self.definitions.quota_at(pool)?.quota.name, self.now());
        let describe = || self.definitions.new_segment(quota, now);
        (self.keeps_ledger()).then(|| self.ledger.open_book(quota, now, describe))
    }

    pub(super) fn post(
        &mut self,
        account: (u32, Option<&Arc<str>>),
        amounts: &Amounts,
    ) -> Option<Position> {
        let budget_bytes = self.jobs.budget_bytes(self.features())?;
        self.ledger.post(account, amounts, budget_bytes, self.now())
    }

    /// What a start spends of each unit. Empty if it has no quota, or the format has no ledger.
    pub(crate) fn ledger_units<'a>(&self, job: &'a Applicant) -> SmallVec<[(&'a str, i64); 4]> {
        if self.features().has_ledger() && job.quota.is_some() {
            units_of(job)
        } else {
            SmallVec::new()
        }
    }

    /// Records a start, take or charge. It must precede the charges to the job's windows.
    pub(crate) fn post_start(&mut self, job: &Applicant, units: &[(&str, i64)]) -> Option<()> {
        let (book, tenant) = (self.open_book(job.pool)?, job.queue.tenant.as_ref());
        if let Some(tenant) = tenant {
            for level in job.levels() {
                self.load_budgets((level.pool, tenant), &level.tenant_limits().rates);
            }
        }
        let mut amounts = self.amounts_of_start(job, book, units);
        amounts.common.push((column::STARTS, job.count.into()));
        let position = self.post((book, tenant), &amounts)?;
        if !job.is_take() {
            self.remember_charge(job, position, amounts);
        }
        Some(())
    }

    pub(super) fn remember_charge(
        &mut self,
        job: &Applicant,
        position: Position,
        amounts: Amounts,
    ) {
        let charge = AttemptCharge {
            position,
            amounts,
            ancestors: job.pools().skip(1).collect(),
        };
        self.ledger.store_charge(job.number(), charge);
    }

    /// Records anything but a start and its units.
    pub(crate) fn post_activity(
        &mut self,
        pool: ScopeNumber,
        tenant: Option<&Arc<str>>,
        activity: &Activity<'_>,
    ) -> Option<()> {
        let book = self.open_book(pool)?;
        if activity.denials > 0 {
            self.ledger
                .count_recent_denials(book, activity.denials, self.now());
        }
        self.post((book, tenant), &Amounts::of(activity)).map(drop)
    }

    /// Forgets the charge of an attempt that ends, and refunds it if the attempt was never confirmed.
    pub(crate) fn release_charge(
        &mut self,
        job: JobNumber,
        refunds: bool,
    ) -> Option<AttemptCharge> {
        let charge = self.ledger.take_charge(job)?;
        if refunds {
            let tenant = self.jobs.launch_options(job).tenant.clone();
            self.correct(charge.position, tenant.as_ref(), &charge.amounts.negated());
        }
        Some(charge)
    }

    /// `None` without a ledger, where budgets are settled like other rates.
    pub(crate) fn prepare_settlement<'a>(
        &mut self,
        job: &'a Applicant,
        (costs, confined): (&'a [Cost], &'a [Cost]),
        is_confined: bool,
    ) -> Option<LedgerSettlement<'a>> {
        costs.first()?;
        let stored = self.ledger.charge_of(job.number()).cloned();
        // An attempt that began before its pool had a quota was charged nothing.
        let charge = stored.or_else(|| self.empty_charge(job))?;
        let reported = Reported {
            costs,
            confined,
            is_confined,
        };
        Some(self.settlement_of(job, charge, reported))
    }

    pub(super) fn empty_charge(&mut self, job: &Applicant) -> Option<AttemptCharge> {
        let (book, amounts) = (self.open_book(job.pool)?, Amounts::default());
        Some(AttemptCharge {
            position: self.post((book, job.queue.tenant.as_ref()), &amounts)?,
            amounts,
            ancestors: job.pools().skip(1).collect(),
        })
    }

    pub(super) fn settlement_of<'a>(
        &mut self,
        job: &'a Applicant,
        charge: AttemptCharge,
        reported: Reported<'a>,
    ) -> LedgerSettlement<'a> {
        let changes =
            self.amounts_of_report((job, charge.position.book), &charge.amounts, reported);
        LedgerSettlement { charge, changes }
    }

    /// A surplus returns to where it was charged. An overrun is charged now, unless that would miss a
    /// parent that the quota has left since.
    pub(crate) fn post_settlement(
        &mut self,
        job: &Applicant,
        settlement: &LedgerSettlement<'_>,
        started_at: Instant,
    ) {
        let (LedgerSettlement { charge, changes }, tenant) =
            (settlement, job.queue.tenant.as_ref());
        let book = job
            .quota
            .as_ref()
            .and_then(|it| self.ledger.book_of(&it.quota.name));
        // Column numbers differ between books, and the changes use those of the book that the start
        // was charged to.
        let has_left = book != Some(charge.position.book)
            || charge.ancestors.iter().any(|it| job.level(*it).is_none());
        for (_, change) in changes {
            if !change.is_overrun() || has_left {
                self.correct(charge.position, tenant, change);
            } else if let Some(book) = self.open_book(job.pool) {
                let budgets = self.budgets_above(job.pool, tenant);
                if let Some(position) = self.post((book, tenant), change) {
                    self.adjust_budgets(&budgets, (position, tenant), change);
                }
            }
        }
        let units = Vec::from_iter(settlement.differences());
        self.record_settlement(job, (started_at, &charge.ancestors), &units);
    }

    pub(super) fn correct(
        &mut self,
        position: Position,
        tenant: Option<&Arc<str>>,
        change: &Amounts,
    ) {
        let budgets = self.budgets_at(position, tenant);
        self.ledger.correct(position, tenant, change);
        self.adjust_budgets(&budgets, (position, tenant), change);
    }

    /// A quota may have been deleted since, so an unknown one is skipped.
    pub(crate) fn count_denials(&mut self, all: &[Denials]) -> Result<Outcome, Refusal> {
        within(
            "denials",
            all.len() as u64,
            0,
            DENIALS_PER_COMMAND_MAX as u64,
        )
        .map_err(Refusal::Invalid)?;
        let mut tenants = all.iter().filter_map(|it| it.tenant.as_deref());
        tenants
            .try_for_each(|tenant| check_key("tenant", tenant))
            .map_err(Refusal::Invalid)?;
        for denials in all.iter().filter(|it| it.count > 0) {
            if let Some(pool) = self.definitions.pool_of_quota(&denials.quota) {
                self.record_denials(pool, denials.tenant.as_ref(), denials.count.into());
                let take = QuotaUse {
                    costs: denials.costs.clone(),
                    tenant: denials.tenant.clone(),
                    ..QuotaUse::new(&denials.quota)
                };
                if let Ok(job) = self.describe_use(&take) {
                    self.record_last_denials(&job);
                }
            }
        }
        Ok(Outcome::Done)
    }
}

impl LedgerSettlement<'_> {
    /// By how much each unit's actual cost exceeds what was charged.
    pub(crate) fn differences(&self) -> impl Iterator<Item = (&str, i64)> {
        let changes = self.changes.iter();
        changes.filter_map(|(unit, change)| Some((*unit, change.common.first()?.1)))
    }

    pub(crate) fn surplus(&self, unit: &str) -> u64 {
        let difference = self.differences().find(|(of, _)| *of == unit);
        difference.map_or(0, |(_, it)| (-it).max(0).unsigned_abs())
    }

    /// The ancestors that the job's quota had at the start.
    pub(crate) fn ancestors(&self) -> &[ScopeNumber] {
        &self.charge.ancestors
    }
}
