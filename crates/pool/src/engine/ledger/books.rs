//! Writes to the ledger without changing any window.

use alloc::sync::Arc;

use crate::model::job::ScopeNumber;
use crate::model::ledger::{Amounts, Position, column};
use crate::model::series::Activity;
use crate::parts::definitions::Definitions;
use crate::parts::jobs::Jobs;
use crate::parts::ledger::Ledger;
use crate::schema::header::Header;

pub(in crate::engine) struct Books<'a> {
    pub(in crate::engine) ledger: &'a mut Ledger,
    pub(in crate::engine) header: &'a Header,
    pub(in crate::engine) definitions: &'a Definitions,
    /// For the memory budget.
    pub(in crate::engine) jobs: &'a Jobs,
}

impl Books<'_> {
    /// The book of a pool's quota, ready for a charge. `None` without a quota or a ledger.
    pub(super) fn open(&mut self, pool: ScopeNumber) -> Option<u32> {
        let quota = &self.definitions.quota_at(pool)?.quota.name;
        let now = self.header.now();
        let describe = || self.definitions.new_segment(quota, now);
        let is_kept = self.ledger.is_kept(self.header.features());
        is_kept.then(|| self.ledger.open_book(quota, now, describe))
    }

    /// Returns where the amounts were recorded, which a correction needs.
    pub(super) fn post(
        &mut self,
        book: u32,
        tenant: Option<&Arc<str>>,
        amounts: &Amounts,
    ) -> Option<Position> {
        let budget_bytes = self.jobs.budget_bytes(self.header.features())?;
        self.ledger
            .post(book, tenant, amounts, budget_bytes, self.header.now())
    }

    /// Records what no budget counts, such as a failure or a denial (S154).
    pub(crate) fn post_activity(
        &mut self,
        pool: ScopeNumber,
        tenant: Option<&Arc<str>>,
        activity: &Activity<'_>,
    ) {
        let Some(book) = self.open(pool) else {
            return;
        };
        if activity.denials > 0 {
            self.ledger
                .record_denials(book, activity.denials, self.header.now());
        }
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
        let entries = entries.map(|(column, value)| (column, value.cast_signed()));
        let amounts = Amounts {
            common: entries.collect(),
            ..Amounts::default()
        };
        self.post(book, tenant, &amounts);
    }
}
