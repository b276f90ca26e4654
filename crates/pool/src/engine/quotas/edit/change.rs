//! An edit of a quota as a value: the two definitions, and what differs between them (S78, S82).
//!
//! A new field that decides which jobs can start belongs in `Quota::has_shape_of`, and so in `Changes::gates`.
//! If it needs other work than that, give it a flag in [`Changes`] and act on it in `steps`.

use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use alloc::vec::Vec;

use super::legacy;
use crate::model::attribute::Attribute;
use crate::model::calendar::Period;
use crate::model::job::ScopeNumber;
use crate::model::limits::InvalidField;
use crate::model::named_quota::Quota;
use crate::model::outcome::Refusal;
use crate::parts::gates::Gates;
use crate::schema::header::StoredQuota;

pub(crate) struct QuotaEdit {
    /// `None` if the edit creates the quota.
    pub(super) old: Option<Arc<StoredQuota>>,
    pub(super) new: Quota,
    pub(super) changes: Changes,
}

/// What an edit changes. Creating a quota changes all of these.
#[derive(Clone, Copy)]
pub(super) struct Changes {
    /// Which gates jobs have, and not only how much those allow. Heads must then be detached.
    pub(super) gates: bool,
    pub(super) parents: bool,
    /// The shared rates in any way, including their counts and order.
    pub(super) rates: bool,
    /// Which budgets exist or what periods they have, so that their counts must be reloaded.
    pub(super) budgets: bool,
    /// The rates of any plan, which each tenant's row must follow.
    pub(super) tenant_rates: bool,
}

impl QuotaEdit {
    /// The edit of a command, whose attributes carry the fields that came after format 3.
    pub(crate) fn of_command(gates: Gates<'_>, quota: &Quota, attributes: &[Attribute]) -> Self {
        Self::new(gates, quota.with_fields_from(attributes))
    }

    pub(crate) fn new(gates: Gates<'_>, mut new: Quota) -> Self {
        let stored = gates.definitions.quota_named(&new.name).ok();
        let stored = stored.map(|(_, stored)| Arc::clone(stored));
        let old = stored.as_ref().map(|stored| &stored.quota);
        new.former_units = old.map_or_else(Vec::new, |old| old.former_units.clone());
        let keeps_gates =
            gates.features().bounds_edits() && old.is_some_and(|old| old.has_shape_of(&new));
        let changes = Changes {
            gates: !keeps_gates,
            parents: !keeps_gates
                && old.is_none_or(|old| old.options.parents != new.options.parents),
            rates: old.is_none_or(|old| old.rates != new.rates),
            budgets: old.is_none_or(|old| budgets_of(old) != budgets_of(&new)),
            tenant_rates: old.is_none_or(|old| {
                let mut plans = new.tenant_limits();
                plans.any(|(plan, limits)| old.rates_of_plan(plan) != limits.rates)
            }),
        };
        Self {
            old: stored,
            new,
            changes,
        }
    }

    pub(super) fn old_quota(&self) -> Option<&Quota> {
        self.old.as_ref().map(|stored| &stored.quota)
    }

    /// Checks the edit against the quota's overrides, tenants and parents. Returns the pools that share
    /// a limit with the quota.
    pub(crate) fn check_state(&self, gates: Gates<'_>) -> Result<BTreeSet<ScopeNumber>, Refusal> {
        if let Some(old) = self.old_quota()
            && !gates.features().overrides_each_limit()
        {
            legacy::check_overrides_stay(gates.windows, old, &self.new)?;
        }
        if self.changes.tenant_rates && !gates.windows.can_edit_tenants(&self.new.name) {
            let allowed =
                "no change until the earlier ones have reached every tenant; try again in a minute";
            let invalid = InvalidField::new("per_tenant.rates", "another change", allowed);
            return Err(Refusal::Invalid(invalid));
        }
        let checked = gates.definitions.check_plans_stay(&self.new);
        checked
            .and_then(|()| gates.definitions.check_parents(&self.new))
            .map_err(Refusal::Invalid)
    }
}

/// The plan, unit and calendar of each budget. The shared ones have no plan.
fn budgets_of(quota: &Quota) -> BTreeSet<(Option<&str>, &str, (&str, Period))> {
    let of_tenants = quota.tenant_limits().flat_map(|(plan, limits)| {
        let rates = limits.rates.iter();
        rates.map(move |rate| (Some(plan), rate))
    });
    let shared = quota.rates.iter().map(|rate| (None, rate));
    let rates = shared.chain(of_tenants);
    rates
        .filter_map(|(plan, rate)| Some((plan, &*rate.unit, rate.period()?)))
        .collect()
}
