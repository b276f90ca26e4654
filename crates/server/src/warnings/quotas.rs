//! Warnings about the definition of a quota, before it is stored.

use std::collections::BTreeSet;

use fermata_api::warnings::EditWarning;
use fermata_ids::amount::MONEY;
use fermata_pool::ClusterState;
use fermata_pool::named_quota::{Period, QUEUE_DEFAULT, Quota, QuotaRate, split_calendar_name};
use fermata_pool::time::Instant;

use super::changes;
use super::keys::unprotected_budgets;
use super::limits::{below_usage, tiny_amount, tiny_burst};
use super::tenants::{NewLimits, oversized_jobs, stopped_tenants};
use crate::convert::names;

/// How many different quotas and tenants of isolated keys an edit checks. Most have the same limits.
const ISOLATED_USES_MAX: usize = 256;

/// The stored quotas, with some of them replaced.
#[derive(Clone, Copy)]
struct Draft<'a> {
    state: &'a ClusterState,
    edits: &'a [Quota],
}

/// Returns the warnings for `quota`, which is one of `edits`: the likely mistakes that storing them
/// would introduce, and whatever overrides or exceeds its limits.
pub(crate) fn warnings(
    state: &ClusterState,
    quota: &Quota,
    edits: &[Quota],
    moved: &NewLimits,
    at: Instant,
) -> Vec<EditWarning> {
    // A deliberate choice is not questioned again at every later edit.
    let known = Draft { state, edits: &[] }.mistakes(&quota.name, at);
    let mut warnings = Vec::new();
    for warning in (Draft { state, edits }).mistakes(&quota.name, at) {
        if !known.contains(&warning) && !warnings.contains(&warning) {
            warnings.push(warning);
        }
    }
    warnings.extend(changes::warnings(state, quota));
    warnings.extend(stopped_tenants(state, quota, moved, at));
    warnings.extend(oversized_jobs(&state.oversized_under(quota, moved)));
    warnings
}

impl<'a> Draft<'a> {
    fn quota(self, name: &str) -> Option<&'a Quota> {
        let edited = self.edits.iter().find(|quota| *quota.name == *name);
        edited.or_else(|| Some(self.state.quota(name)?.definition))
    }

    /// A quota and its ancestors, nearest first. The edits may still have a cycle.
    fn lineage(self, name: &str) -> Vec<&'a Quota> {
        let (mut found, mut next) = (Vec::from_iter(self.quota(name)), 0);
        while let Some(&quota) = found.get(next) {
            for parent in &quota.options.parents {
                if found.iter().all(|known| known.name != *parent) {
                    found.extend(self.quota(parent));
                }
            }
            next += 1;
        }
        found
    }

    fn mistakes(self, name: &str, at: Instant) -> Vec<EditWarning> {
        let (lineage, mut warnings) = (self.lineage(name), Vec::new());
        let Some(quota) = lineage.first() else {
            return warnings;
        };
        for rate in &quota.rates {
            let limit = format!("{} of quota \"{name}\"", names::rate(rate));
            warnings.extend(tiny_amount(&limit, rate, rate.count));
            warnings.extend(tiny_burst(&limit, rate));
            let (used, credit) = self
                .state
                .budget_use_under((name, None), &quota.rates, rate, at)
                .unwrap_or_default();
            warnings.extend(below_usage(
                &limit,
                rate,
                used,
                rate.count.saturating_add(credit),
            ));
        }
        // A new ancestor also counts what the quota has spent so far.
        let is_new = |it: &&&Quota| {
            self.state
                .quota_lineage(name)
                .all(|old| old.name != it.name)
        };
        for ancestor in lineage[1..].iter().filter(is_new) {
            for rate in &ancestor.rates {
                let own = self.state.budget_gain(name, &ancestor.name, rate, at);
                let (used, credit) = self
                    .state
                    .budget_use_under((&ancestor.name, None), &ancestor.rates, rate, at)
                    .unwrap_or_default();
                let limit = format!("{} of quota \"{}\"", names::rate(rate), ancestor.name);
                warnings.extend(below_usage(
                    &limit,
                    rate,
                    own.saturating_add(used),
                    rate.count.saturating_add(credit),
                ));
            }
        }
        for rate in quota.tenant_rates() {
            let limit = format!("{} of a tenant of quota \"{name}\"", names::rate(rate));
            warnings.extend(tiny_amount(&limit, rate, rate.count));
            warnings.extend(tiny_burst(&limit, rate));
        }
        let children = self
            .state
            .quota_children(name)
            .filter_map(|child| self.quota(child));
        for relative in lineage.iter().copied().chain(children) {
            warnings.extend(similar_units(quota, relative));
            warnings.extend(
                shortened_queue(quota, relative).or_else(|| shortened_queue(relative, quota)),
            );
        }
        warnings.extend(dollar_unit(quota));
        warnings.extend(other_months(quota));
        warnings.extend(self.unrecorded_units(name, &lineage));
        for (used, tenant) in self.state.isolated_uses(name).take(ISOLATED_USES_MAX) {
            let lineage = self.lineage(used);
            warnings.extend(unprotected_budgets(
                self.state,
                &lineage,
                tenant,
                "an isolated key",
            ));
        }
        warnings
    }

    fn unrecorded_units(self, name: &str, lineage: &[&Quota]) -> Vec<EditWarning> {
        let all = BTreeSet::from_iter(lineage.iter().flat_map(|quota| units(quota)));
        let warning = |unit| {
            let message = format!(
                "the ledger has no room for the unit {unit} in quota \"{name}\" or a descendant, so reports \
                 lack its spending and an edit can empty its budgets; use a quota with a new name"
            );
            EditWarning::new("too_many_units", message)
        };
        self.state
            .units_without_room(name, &all)
            .into_iter()
            .map(warning)
            .collect()
    }
}

fn units(quota: &Quota) -> BTreeSet<&str> {
    let limited = quota.all_rates().map(|rate| &rate.unit);
    limited.chain(&quota.units).map(|unit| &**unit).collect()
}

/// Warns of two units that look like spellings of the same one. Callers would send only one of
/// them, and the rate of the other would count 1 for each call.
fn similar_units(quota: &Quota, relative: &Quota) -> Vec<EditWarning> {
    // Short names, and names that differ in a number, are usually meant to differ.
    let letters = |unit: &str| unit.replace(|c: char| c.is_ascii_digit(), "");
    let is_similar = |one: &str, other: &str| {
        one.len().min(other.len()) > 3 && strsim::osa_distance(&letters(one), &letters(other)) == 1
    };
    let mut warnings = Vec::new();
    for own in units(quota) {
        let others = units(relative).into_iter();
        for other in others
            .filter(|other| is_similar(own, other) && (quota.name != relative.name || own < *other))
        {
            let whose = if quota.name == relative.name {
                "also".to_owned()
            } else {
                format!("quota \"{}\"", relative.name)
            };
            let message = format!(
                "quota \"{}\" counts {own}, but {whose} counts {other}; a cost in one does not \
                 count in the other",
                quota.name
            );
            warnings.push(EditWarning::new("similar_unit", message));
        }
    }
    warnings
}

/// Prices are charged in `microusd`, so `usd=500/month` would count calls instead of dollars.
fn dollar_unit(quota: &Quota) -> Option<EditWarning> {
    units(quota).get("usd")?;
    let message = format!(
        "quota \"{}\" counts a unit named usd, but prices are charged in {MONEY}; write a budget \
         in dollars as 500usd/month",
        quota.name
    );
    Some(EditWarning::new("similar_unit", message))
}

/// Unlike the default, a queue that is set also limits the children.
fn shortened_queue(parent: &Quota, child: &Quota) -> Option<EditWarning> {
    let are_set = parent.queue != QUEUE_DEFAULT && child.queue != QUEUE_DEFAULT;
    (are_set && parent.queue < child.queue && child.options.parents.contains(&parent.name)).then(
        || {
            let message = format!(
                "quota \"{}\" has a queue of {}, but its parent \"{}\" lets only {} wait in all",
                child.name, child.queue, parent.name, parent.queue
            );
            EditWarning::new("parent_queue", message)
        },
    )
}

fn monthly_calendar(rate: &QuotaRate) -> Option<&str> {
    Some(
        rate.period()
            .filter(|(_, period)| *period == Period::Month)?
            .0,
    )
}

/// Warns of tenant budgets whose time zone or billing day differs from that of the quota's reports.
/// Such a budget would reset in the middle of an invoiced month.
fn other_months(quota: &Quota) -> Vec<EditWarning> {
    let shared = quota.rates.iter().filter_map(monthly_calendar).min();
    let governing = shared.or_else(|| quota.tenant_rates().filter_map(monthly_calendar).min());
    let warning = |rate: &QuotaRate| {
        monthly_calendar(rate).filter(|own| Some(*own) != governing)?;
        let (zone, day) = split_calendar_name(governing?);
        let message = format!(
            "the months of the tenant rate {} differ from those of the reports; to align them, \
             give it time_zone={zone},starts_on={day}",
            rate.name()
        );
        Some(EditWarning::new("calendar", message))
    };
    quota.tenant_rates().filter_map(warning).collect()
}
