//! Finds, reads and lists tenant rows.

use alloc::borrow::Cow;
use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops::Bound::{Excluded, Included, Unbounded};

use super::meters::Meters;
use super::row_hash;
use crate::model::id::QuotaWindow;
use crate::model::memory::{TenantMemory, TenantSize};
use crate::model::named_quota::QuotaRate;
use crate::model::rate::RateOverride;
use crate::model::tenant::{TenantRow, TenantSet};
use crate::model::time::Instant;
use crate::model::window::history::History;
use crate::model::window::packed::PackedWindow;
use crate::parts::windows::{OpenWindow, Windows};
use crate::schema::rows::Row;

/// A tenant that has a row.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Tenant<'a> {
    pub(super) number: u64,
    set: &'a TenantSet,
    row: &'a TenantRow,
    history: &'a History,
    plan: &'a str,
}

impl<'a> Tenant<'a> {
    pub(crate) fn bytes(self) -> u64 {
        TenantSize::of(self.row, self.history).bytes
    }

    /// The open window of one rate, with all edits applied.
    pub(crate) fn read(
        self,
        is_wanted: impl Fn(&QuotaRate) -> bool,
        at: Instant,
    ) -> Option<OpenWindow<'a>> {
        let Self {
            set, row, history, ..
        } = self;
        let edits = || set.edits_of(self.plan, row.version);
        let mut copy = None;
        let meter = if edits().next().is_none() {
            row.windows.iter().find_map(|window| {
                Some(
                    window.meter(
                        set.rate_of(window)
                            .filter(|rate| is_wanted(rate))?
                            .settings(),
                    ),
                )
            })?
        } else {
            // Opening a sliding window writes history, which a read must not store.
            if edits().any(|edit| edit.first_window.is_some()) {
                copy = Some(Box::new(
                    history.copy_of(row.windows.iter().filter_map(PackedWindow::history_key)),
                ));
            }
            let mut meters = Meters::unpack(set, row);
            for edit in edits() {
                match &mut copy {
                    Some(copy) => meters.replay(edit, self.number, copy),
                    None => meters.adjust(edit, history),
                }
            }
            meters.open.iter().find(|(rate, _)| is_wanted(rate))?.1
        };
        let reading = OpenWindow {
            meter,
            r#override: RateOverride::default(),
            stored: history,
            copy,
        };
        (!meter.is_expired(RateOverride::default(), at, reading.history())).then_some(reading)
    }
}

impl Windows {
    pub(crate) fn tenant_count(&self) -> usize {
        self.tables.tenants.len()
    }

    pub(crate) fn has_tenant_rows(&self) -> bool {
        self.tenant_count() > 0
    }

    pub(crate) fn tenant(&self, quota: &str, name: &str) -> Option<Tenant<'_>> {
        self.tenant_in(*self.tenants.by_quota.get(quota)?, name)
    }

    pub(super) fn tenant_in(&self, set: u64, name: &str) -> Option<Tenant<'_>> {
        self.tenants
            .rows
            .candidates(row_hash(set, name))
            .find_map(|number| {
                let row = self
                    .tables
                    .tenants
                    .get(&number)
                    .filter(|row| row.set == set && *row.name == *name)?;
                Some(Tenant {
                    number,
                    plan: self.tables.row_plans.get(&number).map_or("", |plan| plan),
                    set: self.tables.tenant_sets.get(&set)?,
                    row,
                    history: self.history(),
                })
            })
    }

    /// The row that would have the window with this ID.
    pub(crate) fn tenant_of_window<'id>(
        &self,
        id: &'id str,
    ) -> Option<(Tenant<'_>, QuotaWindow<'id>)> {
        let window = self.has_tenant_rows().then(|| QuotaWindow::parse(id))??;
        Some((self.tenant(&window.quota, window.tenant?)?, window))
    }

    /// The first tenant after this name that has a row.
    pub(crate) fn tenant_after(&self, quota: &str, after: &str) -> Option<&Arc<str>> {
        self.names_in(*self.tenants.by_quota.get(quota)?, after)
            .next()
    }

    pub(super) fn names_in(
        &self,
        set: u64,
        after: &str,
    ) -> impl Iterator<Item = &Arc<str>> + use<'_> {
        let later = (Excluded(Arc::from(after)), Unbounded);
        self.tenants
            .sets
            .get(&set)
            .map(|index| index.names.range(later))
            .into_iter()
            .flatten()
    }

    /// The greater IDs under which a row may have a window, in order. Skipping those without one could
    /// take long.
    pub(crate) fn tenant_window_ids(&self, after: &str) -> impl Iterator<Item = String> + use<'_> {
        // The cursor may be inside a quota, whose prefix then sorts before it.
        let from = after.split_inclusive('/').next().unwrap_or_default();
        let sets = self
            .tenants
            .by_prefix
            .range::<str, _>((Included(from), Unbounded));
        let after = String::from(after);
        let rates = sets.flat_map(|(_, number)| {
            self.rate_prefixes(*number)
                .into_iter()
                .map(|prefix| (*number, prefix))
        });
        let rates = rates.filter_map(move |(set, prefix)| {
            let from = after
                .strip_prefix(&prefix)
                .or((after < prefix).then_some(""))?;
            Some(
                self.names_in(set, from)
                    .map(move |name| [&*prefix, name].concat()),
            )
        });
        rates.flatten()
    }

    fn rate_prefixes(&self, set: u64) -> BTreeSet<String> {
        let set = self.tables.tenant_sets.get(&set).into_iter();
        set.flat_map(|set| {
            let rates = set
                .rates
                .iter()
                .flatten()
                .chain(set.edits.iter().flat_map(|edit| &edit.after));
            rates.map(|rate| rate.bucket_id(&set.quota, Some("")))
        })
        .collect()
    }

    /// Keeps a window ID until the next entry, for a view that borrows it. Rows store no IDs.
    pub(crate) fn intern_window_id(&self, id: &str) -> &str {
        self.tenants.name_arena.intern(id)
    }

    /// The size of all tenant rows, including those that await their removal.
    pub(crate) fn tenants_size(&self) -> TenantSize {
        self.tenants.size
    }

    pub(crate) fn tenant_memory(&self, quota: &str, budget_bytes: u64) -> TenantMemory {
        let set = self
            .tenants
            .by_quota
            .get(quota)
            .and_then(|set| self.tenants.sets.get(set));
        let (tenants, own) = set.map_or((0, 0), |set| (set.names.len() as u64, set.size.bytes));
        TenantMemory::new(tenants, own, self.tenants.size.bytes, budget_bytes)
    }

    pub(crate) fn quotas_with_tenants(&self) -> impl Iterator<Item = &str> {
        self.tenants.by_quota.iter().map(|(quota, _)| &**quota)
    }

    /// The rows of a tenant, for the partial copy of a dry run.
    pub(crate) fn rows_of_tenant(&self, quota: &str, name: &str) -> Vec<Row<'_>> {
        let Some(Tenant {
            number, set, row, ..
        }) = self.tenant(quota, name)
        else {
            return Vec::new();
        };
        let mut rows = Vec::from([
            Row::TenantSet(row.set, Cow::Borrowed(set)),
            Row::Tenant(number, Cow::Borrowed(row)),
        ]);
        rows.extend(
            self.tables
                .row_plans
                .get(&number)
                .map(|plan| Row::RowPlan(number, plan.clone())),
        );
        let windows = row.windows.iter().filter_map(PackedWindow::history_key);
        rows.extend(windows.flat_map(|window| self.history_rows(window)));
        rows
    }
}
