//! Sets and removes the override of a pool or bucket (S33).

use alloc::format;

use super::Scopes;
use crate::model::audit::ACTOR_BYTES_MAX;
use crate::model::definitions::Override;
use crate::model::job::ScopeNumber;
use crate::model::limits::{COUNT_MAX, InvalidField, within};
use crate::model::outcome::{Outcome, Refusal};
use crate::model::rate::saturate;
use crate::model::validation::truncate;
use crate::parts::gates::Gates;
use crate::parts::windows::{FullOverride, OverriddenLimit};

impl Scopes<'_> {
    /// `large_count` replaces the override's own count, which has only 32 bits (S68).
    pub(crate) fn put_override(
        &mut self,
        name: &str,
        r#override: &Override,
        large_count: Option<u64>,
        actor: &str,
    ) -> Result<Outcome, Refusal> {
        let new = checked_override(self.gates(), name, r#override, large_count, actor)?;
        self.windows.check_override_room([name])?;
        let scope = self.windows.ensure_scope(name, self.header);
        self.change_override(scope, None, Some(new));
        Ok(Outcome::Done)
    }

    /// Succeeds even if there is no override.
    pub(crate) fn delete_override(&mut self, name: &str) -> Outcome {
        let scope = self.windows.number(name);
        if let Some(scope) = scope.filter(|_| self.windows.override_of(name).is_some()) {
            self.change_override(scope, None, None);
            self.scheduler().drop_unused_scope(scope);
        }
        Outcome::Done
    }

    /// Sets or removes the override of one limit, or with `None` of the whole scope, and wakes
    /// everything that waits in the scope.
    pub(crate) fn change_override(
        &mut self,
        scope: ScopeNumber,
        limit: Option<OverriddenLimit>,
        new: Option<FullOverride>,
    ) {
        let before = self.windows.rate_override_at(scope);
        self.windows
            .set_override(scope, limit, new, self.header, self.definitions);
        self.load_tenant_at(scope);
        self.gauges().touch_window(scope);
        self.scheduler().override_changed(scope, before);
        self.waiters.deadlock_candidates.add_newest(self.jobs);
    }
}

/// Validates an override of the scope `name`, and returns it as it is stored.
pub(crate) fn checked_override(
    gates: Gates<'_>,
    name: &str,
    r#override: &Override,
    large_count: Option<u64>,
    actor: &str,
) -> Result<FullOverride, Refusal> {
    let definitions = gates.definitions;
    let mut r#override = r#override.clone();
    r#override.count = large_count.map(|_| 0).or(r#override.count);
    r#override.check(name).map_err(Refusal::Invalid)?;
    definitions.check_window_id(name)?;
    definitions.check_override_length(name, &r#override)?;
    if let Some(count) = large_count {
        within("count", count, 0, COUNT_MAX).map_err(Refusal::Invalid)?;
        r#override.count = Some(saturate(count));
    }
    if let Some(expires_at) = r#override.expires_at
        && expires_at <= gates.now()
    {
        let allowed = format!("a time later than now ({})", gates.now());
        let error = InvalidField::new("expires_at", expires_at, allowed);
        return Err(Refusal::Invalid(error));
    }
    let belongs_to_quota =
        definitions.quota_of_pool(name).is_some() || definitions.rate_named(name).is_some();
    let author = (belongs_to_quota && gates.features().has_quota_overrides())
        .then(|| truncate(actor, ACTOR_BYTES_MAX).into());
    Ok(FullOverride {
        r#override,
        large_count,
        author,
    })
}
