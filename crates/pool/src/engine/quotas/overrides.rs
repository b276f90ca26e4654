//! Keeps overrides and backoffs attached to the rates that they were meant for (S90).

use crate::engine::Pool;
use crate::model::limits::InvalidField;
use crate::model::named_quota::{Quota, pool_of};
use crate::model::outcome::Refusal;

impl Pool {
    /// Rejects an edit after which an override would apply to another rate or unit.
    pub(super) fn check_overrides_stay(&self, old: &Quota, new: &Quota) -> Result<(), Refusal> {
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

    /// Gives the pool the backoff of a bucket that has become its window.
    pub(super) fn move_backoff_to_pool(&mut self, quota: &Quota) {
        let bucket = quota
            .rates
            .first()
            .map(|it| it.bucket_id(&quota.name, None));
        let scope = bucket.and_then(|id| self.windows.number(&id));
        if let Some(scope) = scope
            && let Some(until) = self.windows.backoff_of(scope, self.now())
        {
            let key = self.windows.backoff_sender(scope).cloned();
            self.remove_backoff(scope);
            self.extend_backoff(&pool_of(&quota.name), until, key);
        }
    }
}
