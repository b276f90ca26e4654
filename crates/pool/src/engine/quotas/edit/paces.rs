//! Ends the paces and slowdowns that an edit outdates (S134, S135, S157).

use alloc::vec::Vec;

use super::QuotaEditor;
use crate::model::job::ScopeNumber;
use crate::model::named_quota::QuotaRate;
use crate::schema::header::StoredQuota;

impl QuotaEditor<'_> {
    /// Ends the paces of a quota whose rates or `follow_vendor` change. If its rates are only reordered, each
    /// keeps its pace.
    pub(super) fn move_paces(&mut self, pool: ScopeNumber, old: &StoredQuota, new: &StoredQuota) {
        let (before, after) = (&old.quota.rates, &new.quota.rates);
        let keeps_following = old.quota.options.follow_vendor == new.quota.options.follow_vendor;
        if old.quota.reserve_percent != new.quota.reserve_percent {
            for pool in self.definitions.subtree(pool) {
                self.windows.recheck_slowdown(pool);
            }
        }
        if keeps_following && before == after {
            return;
        }
        let is_reordered = self.header.features().ignores_order()
            && keeps_following
            && before.len() == after.len()
            && before.iter().all(|rate| after.contains(rate));
        // Slowdowns do not depend on budgets, so raising a budget must not end one.
        let has_short_rates_of = |one: &[QuotaRate], other: &[QuotaRate]| {
            other
                .iter()
                .all(|rate| rate.period().is_some() || one.contains(rate))
        };
        if !(keeps_following
            && has_short_rates_of(before, after)
            && has_short_rates_of(after, before))
        {
            self.end_slowdowns(pool);
        }
        let paces = Vec::from_iter(
            old.scopes(pool)
                .map(|scope| self.windows.remove_pace(scope)),
        );
        for (rate, pace) in before.iter().zip(paces).filter(|_| is_reordered) {
            let position = after.iter().position(|other| other == rate);
            if let Some((position, pace)) = position.zip(pace) {
                self.windows.restore_pace(new.windows[position].0, pace);
            }
        }
    }

    /// Ends the slowdowns that depend on a quota's rates: its own and its descendants'.
    pub(super) fn end_slowdowns(&mut self, pool: ScopeNumber) {
        for pool in self.definitions.subtree(pool) {
            self.windows.remove_slowdown(pool);
        }
    }
}
