//! Charges, refunds, stores and removes tenant rows.

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;

use smallvec::SmallVec;

use super::meters::Meters;
use super::row_hash;
use crate::collections::violations::Required;
use crate::model::job::{ScopeNumber, Ticket, Tickets};
use crate::model::memory::TenantSize;
use crate::model::named_quota::QuotaRate;
use crate::model::rate::RateOverride;
use crate::model::tenant::{TenantRow, TenantSet};
use crate::model::time::Instant;
use crate::model::window::packed::PackedWindow;
use crate::parts::definitions::Definitions;
use crate::parts::windows::Windows;
use crate::schema::header::Header;

/// A row between `open_row` and `store_row`.
pub(super) struct OpenRow<'a> {
    number: u64,
    set: u64,
    size: TenantSize,
    pub(super) meters: Meters<'a>,
}

impl Windows {
    /// Charges rates of a tenant whose windows are in its row.
    pub(crate) fn charge_tenant<'a>(
        &mut self,
        quota: &str,
        name: &Arc<str>,
        costs: impl Iterator<Item = (&'a QuotaRate, u64)>,
        header: &mut Header,
        definitions: &Definitions,
    ) -> Option<Tickets> {
        let (stamp, number) = (header.stamp, self.ensure_row(quota, name, definitions));
        let set = self.set_of(number)?;
        let mut row = self.open_row(number, &set, stamp.at)?;
        let mut tickets = Tickets::default();
        for (rate, cost) in costs {
            let window = row
                .meters
                .charge((rate, cost), stamp, &mut self.tables.history, || {
                    header.last.window += 1;
                    (
                        header.last.window,
                        rate.period().map(|period| {
                            definitions.window_end(period, Some((quota, name)), stamp.at)
                        }),
                    )
                });
            tickets.push(Ticket {
                scope: rate.tenant_gate(),
                window,
            });
        }
        self.store_row(row, stamp.at)?;
        Some(tickets)
    }

    /// Returns units to a window in a tenant's row, if `has_paid` accepts its gate and number.
    pub(in crate::parts::windows) fn refund_tenant(
        &mut self,
        id: &str,
        charge: (Instant, u64),
        now: Instant,
        has_paid: impl Fn(ScopeNumber, u64) -> bool,
    ) -> Option<()> {
        let (number, window) = self
            .tenant_of_window(id)
            .map(|(tenant, window)| (tenant.number, window))?;
        let set = self.set_of(number)?;
        let mut row = self.open_row(number, &set, now)?;
        for (rate, meter) in &mut row.meters.open {
            if rate.is_named_by(&window) && has_paid(rate.tenant_gate(), meter.number) {
                meter.refund(
                    charge,
                    RateOverride::default(),
                    now,
                    &mut self.tables.history,
                );
            }
        }
        row.meters.close_expired(now, self.history());
        self.store_row(row, now)
    }

    /// Applies missed edits and drops expired windows.
    pub(super) fn refresh_row(&mut self, number: u64, now: Instant) -> Option<()> {
        let set = self.set_of(number)?;
        let row = self.open_row(number, &set, now)?;
        self.store_row(row, now)
    }

    /// A new row is empty, and must be opened and stored next.
    pub(super) fn ensure_row(
        &mut self,
        quota: &str,
        name: &Arc<str>,
        definitions: &Definitions,
    ) -> u64 {
        if let Some(tenant) = self.tenant(quota, name) {
            return tenant.number;
        }
        let sets = &mut self.tables.tenant_sets;
        let set = self
            .tenants
            .by_quota
            .get(quota)
            .copied()
            .unwrap_or_else(|| {
                let number = sets.iter().next_back().map_or(0, |(last, _)| last + 1);
                let set = TenantSet {
                    quota: quota.into(),
                    ..TenantSet::default()
                };
                self.tenants.add_set(number, &set);
                sets.insert(number, Arc::new(set));
                number
            });
        let row = TenantRow {
            set,
            name: Arc::clone(name),
            version: sets.get(&set).required().map_or(0, |set| set.version),
            check_at: Instant::EPOCH,
            windows: Box::default(),
        };
        let number = self.tables.tenants.next_key();
        self.tenants.add_row(number, &row);
        // A change of plan first moves the windows into scopes, so a row's plan never changes.
        let plan = definitions.plan_of(quota, name);
        if !plan.is_empty() {
            self.tables.row_plans.insert(number, plan.into());
        }
        self.tables.tenants.insert(number, row);
        number
    }

    pub(super) fn set_of(&self, row: u64) -> Option<Arc<TenantSet>> {
        let row = self.tables.tenants.get(&row);
        row.and_then(|row| self.tables.tenant_sets.get(&row.set))
            .required()
            .cloned()
    }

    pub(crate) fn rate_in_set(&self, set: u64, window: &PackedWindow) -> Option<&QuotaRate> {
        self.tables
            .tenant_sets
            .get(&set)?
            .rate_of(window)
            .required()
    }

    pub(super) fn change_set(&mut self, number: u64, change: impl FnOnce(&mut TenantSet)) {
        let changed = self.tables.tenant_sets.change(&number, |set| {
            self.tenants.remove_set(number, set);
            change(Arc::make_mut(set));
            self.tenants.add_set(number, set);
        });
        changed.required();
    }

    /// The windows that are open now. This may write history, so `store_row` must follow.
    pub(super) fn open_row<'a>(
        &mut self,
        number: u64,
        set: &'a TenantSet,
        now: Instant,
    ) -> Option<OpenRow<'a>> {
        let (row, history) = (
            self.tables.tenants.get(&number).required()?,
            &mut self.tables.history,
        );
        let size = TenantSize::of(row, history);
        let mut meters = Meters::default();
        if set.is_discarded {
            meters
                .closed
                .extend(row.windows.iter().filter_map(PackedWindow::history_key));
        } else {
            meters = Meters::unpack(set, row);
            let plan = self.tables.row_plans.get(&number).map_or("", |plan| plan);
            for edit in set.edits_of(plan, row.version) {
                meters.replay(edit, number, history);
            }
            meters.close_expired(now, history);
        }
        Some(OpenRow {
            number,
            set: row.set,
            size,
            meters,
        })
    }

    /// Removes the row if it has no window.
    pub(super) fn store_row(
        &mut self,
        OpenRow {
            number,
            set,
            size,
            meters,
        }: OpenRow<'_>,
        now: Instant,
    ) -> Option<()> {
        for window in &meters.closed {
            self.discard_history(*window);
        }
        let mut windows = SmallVec::<[_; 2]>::new();
        for (rate, meter) in &meters.open {
            windows.push(PackedWindow::new(
                self.position_of_rate(set, rate).required()?,
                *meter,
            ));
        }
        let version = self.tables.tenant_sets.get(&set).required()?.version;
        let (index, history) = (&mut self.tenants, &self.tables.history);
        let unused = self.tables.tenants.change_and_seal(&number, |row| {
            let needed = meters.next_check(history);
            let check_at = if row.check_at <= now {
                needed
            } else {
                needed.min(row.check_at)
            };
            let scheduled = (!row.windows.is_empty()).then_some(row.check_at);
            index
                .checks
                .reschedule(number, scheduled, (!windows.is_empty()).then_some(check_at));
            let unused = index.count_uses(set, &row.windows, &windows);
            (row.version, row.check_at) = (version, check_at);
            if row.windows.len() == windows.len() {
                row.windows.clone_from_slice(&windows);
            } else {
                row.windows = windows[..].into();
            }
            index.resize(set, size, TenantSize::of(row, history));
            unused
        });
        for position in unused.required()? {
            self.change_set(set, |set| set.rates[position] = None);
        }
        if meters.open.is_empty() {
            self.remove_row(number).required()?;
        }
        Some(())
    }

    /// Adds the rate to the set's list if it is new.
    fn position_of_rate(&mut self, set: u64, rate: &QuotaRate) -> Option<u32> {
        let rates = &self.tables.tenant_sets.get(&set)?.rates;
        let is_same =
            |known: &QuotaRate| known.unit == rate.unit && known.settings() == rate.settings();
        if let Some(position) = rates
            .iter()
            .position(|known| known.as_ref().is_some_and(is_same))
        {
            return position.try_into().ok();
        }
        let position = rates
            .iter()
            .position(Option::is_none)
            .unwrap_or(rates.len());
        self.change_set(set, |TenantSet { rates, .. }| {
            rates.resize(rates.len().max(position + 1), None);
            rates[position] = Some(rate.clone());
        });
        position.try_into().ok()
    }

    fn remove_row(&mut self, number: u64) -> Option<()> {
        let TenantRow { set, name, .. } = self.tables.tenants.remove(&number)?;
        self.tables.row_plans.remove(&number);
        self.tenants.rows.remove(row_hash(set, &name), number);
        let names = &mut self.tenants.sets.get_mut(&set)?.names;
        names.remove(&name);
        if names.is_empty() {
            self.tenants.sets.remove(&set);
            let removed = self.tables.tenant_sets.remove(&set)?;
            self.tenants.remove_set(set, &removed);
        }
        Some(())
    }
}

impl super::TenantIndex {
    /// Returns the positions of the rates that no window refers to any more.
    fn count_uses(
        &mut self,
        set: u64,
        before: &[PackedWindow],
        after: &[PackedWindow],
    ) -> Vec<usize> {
        let [before, after] = [before, after].map(|windows| windows.iter().map(PackedWindow::rate));
        if before.clone().eq(after.clone()) {
            return Vec::new();
        }
        let uses = &mut self.sets.entry(set).or_default().uses;
        for rate in after {
            *uses.entry(rate).or_default() += 1;
        }
        let mut unused = Vec::new();
        for rate in before {
            match uses.get_mut(&rate) {
                Some(count) if *count > 1 => *count -= 1,
                _ => unused.extend(uses.remove(&rate).required().map(|_| rate)),
            }
        }
        unused
    }
}
