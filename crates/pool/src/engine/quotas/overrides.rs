//! Keeps overrides and backoffs attached to the rates that they were meant for (S90).

use crate::model::definitions::Override;
use crate::model::id::parse_quota_bucket;
use crate::model::limits::{InvalidField, Style};
use crate::model::named_quota::{Quota, pool_of};
use crate::model::outcome::Refusal;
use crate::state::Pool;
use alloc::format;

impl Pool {
    /// Rejects the `quota:` ID of a quota's first rate, whose window is the pool's.
    pub(crate) fn check_window_id(&self, id: &str) -> Result<(), Refusal> {
        let quota = parse_quota_bucket(id).and_then(|(name, ..)| self.quota_named(&name).ok());
        let Some(quota) = quota.map(|(_, stored)| &stored.quota) else {
            return Ok(());
        };
        let first = quota.rates.first();
        if first.is_none_or(|rate| rate.bucket_id(&quota.name, None) != id) {
            return Ok(());
        }
        let pool = pool_of(&quota.name);
        let allowed = format!("{pool:?}, which is the window of the quota's first rate");
        Err(Refusal::Invalid(InvalidField::new(
            "id",
            format!("{id:?}"),
            allowed,
        )))
    }

    /// Rejects another length for a quota's fixed window.
    pub(crate) fn check_override_length(&self, id: &str, sizes: &Override) -> Result<(), Refusal> {
        let settings = self.quota_rate_of(id).map(|rate| rate.settings());
        match settings.zip(sizes.window_s) {
            Some((rate, window_s)) if rate.style == Style::Fixed && window_s != rate.window_s => {
                let allowed = "no value, because that would end the rate's window early; \
                               add a rate to the quota instead";
                Err(Refusal::Invalid(InvalidField::new(
                    "window_s", window_s, allowed,
                )))
            }
            _ => Ok(()),
        }
    }

    /// Rejects an edit after which an override would apply to another rate or unit.
    pub(super) fn check_overrides_stay(&self, old: &Quota, new: &Quota) -> Result<(), Refusal> {
        let rates = new.rates.iter();
        let kept = rates.filter(|rate| old.rates.iter().any(|it| it.has_window_of(rate)));
        let ids = kept.map(|rate| [old.window_id(rate, None), new.window_id(rate, None)]);
        let moved = ids.filter(|[before, after]| before != after).flatten();
        let firsts = old.rates.first().zip(new.rates.first());
        let has_new_unit = firsts.is_some_and(|(before, after)| before.unit != after.unit);
        let mut affected = moved.chain(has_new_unit.then(|| pool_of(&new.name)));
        let Some(id) = affected.find(|id| self.named_rate_override(id).is_set()) else {
            return Ok(());
        };
        let given = format!("an order that changes which rate the override of {id:?} applies to");
        let allowed = "the same first rate, or clear its override first";
        Err(Refusal::Invalid(InvalidField::new("rates", given, allowed)))
    }

    /// Gives the pool the backoff of a bucket that has become its window.
    pub(super) fn move_backoff_to_pool(&mut self, quota: &Quota) {
        let bucket = quota
            .rates
            .first()
            .map(|it| it.bucket_id(&quota.name, None));
        let scope = bucket.and_then(|id| self.index.scope_names.get(&*id).copied());
        if let Some(scope) = scope
            && let Some(until) = self.backoff_of(scope, self.now())
        {
            let key = self.backoff_keys.get(&scope).cloned();
            self.remove_backoff(scope);
            self.extend_backoff(&pool_of(&quota.name), until, key);
        }
    }
}
