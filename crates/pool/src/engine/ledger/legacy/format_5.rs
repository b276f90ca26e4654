//! Resets and new ancestors on format 5 (S150).

use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::engine::ledger::Bookkeeper;
use crate::engine::ledger::resets::MONTH_US_MAX;
use crate::model::job::ScopeNumber;
use crate::model::ledger::{Reset, ResetBudgets};
use crate::model::named_quota::{Quota, QuotaRate};
use crate::model::time::Instant;
use crate::parts::ledger::ResetTarget;

/// A new ancestor gains only its own current periods, and its reports gain all of them.
pub(in crate::engine::ledger) fn adopted_since(
    keeper: &Bookkeeper<'_>,
    ancestor: &Quota,
    month_start: Instant,
) -> Instant {
    let start = |period| {
        keeper
            .definitions
            .period_at(period, None, keeper.now())
            .start
    };
    ancestor
        .periods()
        .map(start)
        .fold(month_start, Instant::min)
}

/// Records the reset for every target, even one that has no budget yet. It covers all budgets that are added later.
pub(in crate::engine::ledger) fn post_reset(
    keeper: &mut Bookkeeper<'_>,
    pool: ScopeNumber,
    quota: &Quota,
    targets: &[ResetTarget<'_>],
    covers: &dyn Fn(&QuotaRate) -> bool,
) {
    let (now, mut named) = (keeper.now(), BTreeSet::new());
    for &target in targets {
        for (_, rate) in keeper
            .rates_at(quota, target)
            .filter(|(_, rate)| covers(rate))
        {
            if let Some(period) = keeper
                .definitions
                .period_of(pool, target.tenant(), rate, now)
            {
                named.insert((
                    &rate.unit,
                    period.start,
                    keeper.has_billing_days(pool, target, rate),
                ));
            }
        }
    }
    for (unit, since, varies) in named {
        for &target in targets {
            let since = if varies && matches!(target, ResetTarget::AllTenants) {
                now.plus_us(-MONTH_US_MAX)
            } else {
                since
            };
            for book in Vec::from_iter(keeper.ledger.members(&quota.name)) {
                let reset = Reset {
                    quota: Arc::from(&*quota.name),
                    since,
                    sequence: 0,
                    skipped: Vec::new(),
                    unit: unit.clone(),
                    budgets: spared(keeper, book, target, quota, unit, covers),
                };
                keeper.ledger.reset(book, target, reset, None);
            }
        }
    }
}

/// The budgets of a unit that count a book's spending, other than those of `quota` that are reset.
fn spared(
    keeper: &Bookkeeper<'_>,
    book: u32,
    target: ResetTarget<'_>,
    quota: &Quota,
    unit: &str,
    covers: &dyn Fn(&QuotaRate) -> bool,
) -> ResetBudgets {
    let mut spared = BTreeSet::new();
    for name in keeper
        .ledger
        .quotas_of(book, keeper.now().plus_us(-MONTH_US_MAX))
    {
        let Ok((_, other)) = keeper.definitions.quota_named(&name) else {
            continue;
        };
        for (_, rate) in keeper.rates_at(&other.quota, target) {
            let is_reset = *name == *quota.name && covers(rate);
            if let Some((_, period)) = rate.period().filter(|_| *rate.unit == *unit && !is_reset) {
                spared.insert((Arc::clone(&name), period));
            }
        }
    }
    ResetBudgets::AllBut(spared.into_iter().collect())
}
