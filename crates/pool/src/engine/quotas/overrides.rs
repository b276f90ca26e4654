//! Keeps overrides and backoffs attached to the rates that they were meant for (S90, S141).

use alloc::string::String;
use alloc::vec::Vec;

use crate::engine::Pool;
use crate::model::job::ScopeNumber;
use crate::model::limits::InvalidField;
use crate::model::named_quota::{Quota, QuotaRate, UNIT_DEFAULT, pool_of};
use crate::model::outcome::Refusal;
use crate::model::window::carry_over::added;
use crate::parts::windows::{FullOverride, OverriddenLimit};

/// The window ID that has a rate's override before an edit, and the one that has it afterwards, if any.
pub(super) type OverrideMove = (String, Option<String>);

/// Where an edit from the rates `before` to the rates `after` takes their overrides.
pub(super) fn override_moves(
    (old, before): (&Quota, &[QuotaRate]),
    (new, after): (&Quota, &[QuotaRate]),
    tenant: Option<&str>,
) -> Vec<OverrideMove> {
    let new_id = |rate: &QuotaRate| {
        let kept = after.iter().find(|kept| kept.has_window_of(rate));
        kept.map(|kept| new.window_id(kept, tenant))
    };
    let earlier = before.iter();
    let earlier = earlier.map(|rate| (old.window_id(rate, tenant), new_id(rate)));
    // An override can be set by ID before its rate exists.
    let added = added(before, after).map(|rate| (rate.bucket_id(&new.name, tenant), new_id(rate)));
    earlier.chain(added).collect()
}

impl Pool {
    /// Where the override of a pool's own rate goes when a quota gives the pool its first rates.
    pub(super) fn move_of_pool_override(&self, new: &Quota) -> Option<OverrideMove> {
        let pool = pool_of(&new.name);
        let window = self.windows.named_window(&pool, self.now());
        let own_s = window.map(|(_, meter)| meter.settings.window_s);
        let closest = new.rates.iter().min_by_key(|rate| {
            let window_s = rate.settings().window_s;
            let differs = (*rate.unit != *UNIT_DEFAULT, Some(window_s) != own_s);
            (differs, window_s, rate.bucket_id(&new.name, None))
        })?;
        Some((pool, Some(new.window_id(closest, None))))
    }

    /// The windows must be detached. No head is woken, because the edit makes them all due.
    pub(super) fn move_overrides(&mut self, moves: Vec<OverrideMove>) {
        if !self.features().overrides_each_limit() {
            return;
        }
        let mut arriving = Vec::new();
        for (from, to) in moves {
            if to.as_ref() != Some(&from)
                && let Some(r#override) = self.named_limit_override(&from, OverriddenLimit::Rate)
            {
                self.store_rate_override(&from, None);
                arriving.extend(to.map(|to| (to, r#override)));
            }
        }
        for (to, r#override) in arriving {
            self.store_rate_override(&to, Some(r#override));
        }
    }

    fn store_rate_override(&mut self, id: &str, new: Option<FullOverride>) {
        let scope = self.windows.ensure_scope(id, &mut self.header);
        let limit = Some(OverriddenLimit::Rate);
        self.windows
            .set_override(scope, limit, new, &self.header, &self.definitions);
    }

    /// Removes the overrides of a deleted quota's rates, so that a new one of its name does not get them.
    pub(super) fn drop_rate_overrides(&mut self, pool: ScopeNumber, quota: &Quota) {
        if !self.features().overrides_each_limit() {
            return;
        }
        let (first, limit) = (quota.rates.first().map(|_| pool), OverriddenLimit::Rate);
        for scope in first.into_iter().chain(self.quota_buckets(pool)) {
            if self.windows.limit_override(scope, limit).is_some() {
                self.change_override(scope, Some(limit), None);
                self.scheduler().drop_unused_scope(scope);
            }
        }
    }

    /// Before format 5, rejects an edit after which an override would apply to another rate or unit.
    pub(super) fn check_overrides_stay(&self, old: &Quota, new: &Quota) -> Result<(), Refusal> {
        if self.features().overrides_each_limit() {
            return Ok(());
        }
        let rates = new.rates.iter();
        let kept = rates.filter(|rate| old.rates.iter().any(|it| it.has_window_of(rate)));
        let ids = kept.map(|rate| [old.window_id(rate, None), new.window_id(rate, None)]);
        let moved = ids.filter(|[before, after]| before != after).flatten();
        let firsts = old.rates.first().zip(new.rates.first());
        let has_new_unit = firsts.is_some_and(|(before, after)| before.unit != after.unit);
        let mut affected = moved.chain(has_new_unit.then(|| pool_of(&new.name)));
        if !affected.any(|id| self.windows.named_rate_override(&id).is_set()) {
            return Ok(());
        }
        let given = "another first rate, while the old or the new one has an override";
        let allowed = "the same first rate, or clear its override first";
        Err(Refusal::Invalid(InvalidField::new("rates", given, allowed)))
    }

    /// Gives the pool the backoff of a bucket that has become its window. From format 5 it also gets
    /// that of a removed rate, as it would if that rate had been the first.
    pub(super) fn move_backoffs_to_pool(&mut self, old: Option<&Quota>, quota: &Quota) {
        let old = old.filter(|_| self.features().overrides_each_limit());
        let removed = old.into_iter();
        let removed = removed.flat_map(|old| added(&quota.rates, &old.rates));
        for rate in quota.rates.first().into_iter().chain(removed) {
            if let Some(scope) = self.windows.number(&rate.bucket_id(&quota.name, None))
                && let Some(until) = self.windows.backoff_of(scope, self.now())
            {
                let key = self.windows.backoff_sender(scope).cloned();
                self.remove_backoff(scope);
                self.extend_backoff(&pool_of(&quota.name), until, key);
            }
        }
    }
}
