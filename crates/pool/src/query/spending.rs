//! What each quota under a parent has spent, from the ledger (S164).

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cmp::Reverse;
use core::ops::Range;

use crate::engine::ClusterState;
use crate::model::ledger::{Book, DAYS_KEPT_US, Gap, MONTHS_KEPT_US};
use crate::model::named_quota::{UNIT_DEFAULT, pool_of};
use crate::model::series::Counts;
use crate::model::time::Instant;
use crate::parts::ledger::ReportEnd;
use crate::query::QueryView;

/// The spending of a quota or of one of its tenants.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Spending {
    /// The time that it covers.
    pub range: Range<Instant>,
    /// The sum of `quotas`.
    pub total: Counts,
    /// The work that named each quota: this one, its descendants, and former ones that spent something.
    pub quotas: BTreeMap<Arc<str>, Counts>,
    /// Why it is too low.
    pub incomplete: BTreeSet<Gap>,
}

impl ClusterState {
    /// The range is widened to whole days, or to `month_starts` where days are no longer kept.
    #[must_use]
    pub fn spending(
        &self,
        (quota, tenant): (&str, Option<&Arc<str>>),
        range: &Range<Instant>,
        month_starts: &[Instant],
        now: Instant,
    ) -> Spending {
        let (zone, _) = self.definitions.report_calendar(quota);
        let period_at = |at: Instant| {
            if at >= now.plus_us(-DAYS_KEPT_US) {
                return self.definitions.day_at(zone, at);
            }
            let starts = || month_starts.iter().copied();
            starts().filter(|it| *it <= at).max().unwrap_or(at)
                ..starts().filter(|it| *it > at).min().unwrap_or(at)
        };
        let widen = |at, wider| {
            if month_starts.contains(&at) {
                at
            } else {
                wider
            }
        };
        let range = widen(range.start, period_at(range.start).start)
            ..widen(range.end, period_at(range.end.plus_us(-1)).end);
        let mut spending = Spending::default();
        let pools = self.definitions.pool_of_quota(quota).into_iter();
        let names = pools.flat_map(|pool| self.query_view().quota_names_under(pool));
        spending
            .quotas
            .extend(names.map(|name| (name.into(), Counts::default())));
        for reader in self
            .query_view()
            .book_readers(quota, ReportEnd::new(range.end, month_starts))
        {
            if let Some(counts) = &reader.spent(tenant, &range) {
                spending.total.merge(counts);
                spending
                    .quotas
                    .entry(Arc::clone(reader.quota()))
                    .or_default()
                    .merge(counts);
            }
        }
        self.query_view()
            .attribute_migrated(quota, tenant, &range, &mut spending.quotas);
        // Unless it is out of columns, a full ledger loses only the names of tenants.
        let counts_all_gaps = tenant.is_some() || self.ledger.may_lack_units(quota, &range);
        let gaps = self.ledger.gaps(quota, &range).map(|(gap, _)| *gap);
        spending
            .incomplete
            .extend(gaps.filter(|gap| counts_all_gaps || *gap == Gap::Expired));
        let oldest = now.plus_us(-MONTHS_KEPT_US);
        let is_too_old =
            range.start < oldest && !self.query_view().began_after(&pool_of(quota), oldest);
        if is_too_old || self.ledger.migration().is_some() {
            spending.incomplete.insert(Gap::Expired);
        }
        Spending { range, ..spending }
    }

    /// Those of `units` for which the ledger has no room, in a quota or one of its descendants (S148).
    #[must_use]
    pub fn units_without_room<'a>(
        &self,
        quota: &str,
        units: &BTreeSet<&'a str>,
    ) -> BTreeSet<&'a str> {
        let unused = Book::default();
        let books = self
            .ledger
            .members(quota)
            .filter_map(|number| self.ledger.book(number));
        let beyond = books.chain([&unused]).flat_map(|book| {
            let new = units.iter().filter(|unit| book.unit_column(unit).is_none());
            new.skip(book.free_columns())
        });
        beyond.copied().collect()
    }

    /// Whether a tenant has spending, queued work or a plan in a quota or its descendants.
    #[must_use]
    pub fn knows_tenant(&self, quota: &str, tenant: &str) -> bool {
        let (pools, tenant) = (
            self.definitions.pool_of_quota(quota).into_iter(),
            Arc::from(tenant),
        );
        pools
            .flat_map(|pool| self.definitions.subtree(pool))
            .any(|pool| {
                let name = self
                    .definitions
                    .quota_at(pool)
                    .map_or("", |stored| &stored.quota.name);
                self.ledger.has_account(name, &tenant)
                    || self.tenant_plan(name, &tenant).is_some()
                    || self.waiters.waiting_of(pool, &tenant) > 0
            })
    }

    /// Up to `most` of [`ClusterState::quota_tenants`] and of the tenants that have only spending, in name order.
    #[must_use]
    pub fn known_tenants(&self, quota: &str, after: &Arc<str>, most: usize) -> Vec<Arc<str>> {
        let mut names = BTreeSet::from_iter(self.quota_tenants(quota, after).take(most));
        for book in self.ledger.members(quota) {
            for (name, _) in self.ledger.tenants_after(book, after) {
                names.insert(Arc::clone(name));
                if names.len() > most && names.pop_last().as_ref() == Some(name) {
                    break;
                }
            }
        }
        Vec::from_iter(names)
    }
}

impl QueryView<'_> {
    /// Format 4 recorded a charge again in each ancestor. This moves those copies from the quota's own row to
    /// the descendants that were charged.
    fn attribute_migrated(
        self,
        quota: &str,
        tenant: Option<&Arc<str>>,
        range: &Range<Instant>,
        rows: &mut BTreeMap<Arc<str>, Counts>,
    ) {
        let mut copies = BTreeMap::from_iter(rows.keys().filter_map(|name| {
            Some((
                Arc::clone(name),
                self.gates
                    .ledger
                    .copied_to(quota, name)?
                    .spent(tenant, range)?,
            ))
        }));
        let mut names = Vec::from_iter(copies.keys().cloned());
        // Children come first, because their parents' history includes theirs.
        names.sort_by_cached_key(|name| Reverse(self.quota_lineage(name).count()));
        for name in names {
            let own = copies.remove(&name).unwrap_or_default();
            for ancestor in self.quota_lineage(&name) {
                // An ancestor recorded only the units that it limited.
                let mut copy = own.clone();
                copy.units.retain(|(unit, _)| {
                    **unit == *UNIT_DEFAULT
                        || ancestor.all_rates().any(|rate| rate.unit == *unit)
                        || ancestor.former_units.contains(unit)
                });
                if *ancestor.name == *quota {
                    let moved = rows.entry(quota.into()).or_default().split_off(&copy);
                    rows.entry(Arc::clone(&name)).or_default().merge(&moved);
                } else if let Some(counts) = copies.get_mut(&*ancestor.name) {
                    counts.split_off(&copy);
                }
            }
        }
    }
}
