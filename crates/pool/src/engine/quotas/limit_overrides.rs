//! Sets and clears the overrides of single limits of a quota (S141).

use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;

use crate::engine::Pool;
use crate::model::definitions::Override;
use crate::model::limits::{AMOUNT_MAX, within};
use crate::model::named_quota::pool_of;
use crate::model::outcome::Refusal;
use crate::model::quota_controls::{QuotaLimits, QuotaOverride};
use crate::parts::windows::{FullOverride, OverriddenLimit};

/// A window ID, one of its limits, and that limit's new override.
type LimitChange = (String, OverriddenLimit, Option<FullOverride>);

impl Pool {
    pub(crate) fn override_limits(
        &mut self,
        request: &QuotaOverride,
        actor: &str,
        index: u64,
    ) -> Result<(), Refusal> {
        let quota = &self.definitions.quota_named(&request.quota)?.1.quota;
        let tenant = request.tenant.as_deref();
        request
            .check(self.definitions.rates_of(quota, tenant))
            .map_err(Refusal::Invalid)?;
        let change = |id: String, limit, amount, count| {
            let old = self.named_limit_override(&id, limit);
            let kept = old.filter(|old| {
                request.note.is_empty() && old.r#override.expires_at == request.expires_at
            });
            let r#override = Override {
                amount,
                expires_at: request.expires_at,
                note: kept.map_or_else(|| request.note.clone(), |old| old.r#override.note),
                ..Override::default()
            };
            let new = self.checked_override(&id, &r#override, count, actor)?;
            Ok::<LimitChange, Refusal>((id, limit, Some(new)))
        };
        let mut changes = Vec::new();
        if let Some(max) = request.max {
            within("max", max.into(), 0, AMOUNT_MAX).map_err(Refusal::Invalid)?;
            let pool = pool_of(&quota.name);
            changes.push(change(pool, OverriddenLimit::Max, Some(max), None)?);
        }
        for rate in &request.rates {
            let id = quota.window_id(rate, tenant);
            changes.push(change(id, OverriddenLimit::Rate, None, Some(rate.count))?);
        }
        let ids = BTreeSet::from_iter(changes.iter().map(|(id, ..)| id.as_str()));
        self.windows.check_override_room(ids)?;
        self.change_limits(changes, actor, index);
        Ok(())
    }

    /// Succeeds even if a limit has no override.
    pub(crate) fn clear_limit_overrides(
        &mut self,
        limits: &QuotaLimits,
        actor: &str,
        index: u64,
    ) -> Result<(), Refusal> {
        let quota = &self.definitions.quota_named(&limits.quota)?.1.quota;
        let tenant = limits.tenant.as_deref();
        limits
            .check(self.definitions.rates_of(quota, tenant))
            .map_err(Refusal::Invalid)?;
        let max = (limits.max).then(|| (pool_of(&quota.name), OverriddenLimit::Max, None));
        let rates = limits.rates.iter();
        let rates = rates.map(|rate| (quota.window_id(rate, tenant), OverriddenLimit::Rate, None));
        self.change_limits(max.into_iter().chain(rates).collect(), actor, index);
        Ok(())
    }

    /// Each limit gets its own audit record.
    fn change_limits(&mut self, changes: Vec<LimitChange>, actor: &str, index: u64) {
        for (id, limit, new) in changes {
            let old = self.named_limit_override(&id, limit);
            let draft = self.draft_limit_record(&id, old.as_ref(), new.as_ref());
            if old.is_some() || new.is_some() {
                let scope = self.windows.ensure_scope(&id, &mut self.header);
                self.change_override(scope, Some(limit), new);
                self.scheduler().drop_unused_scope(scope);
            }
            self.access
                .store_audit_record(actor, draft, None, index, &mut self.header);
        }
    }

    pub(super) fn named_limit_override(
        &self,
        id: &str,
        limit: OverriddenLimit,
    ) -> Option<FullOverride> {
        self.windows.limit_override(self.windows.number(id)?, limit)
    }
}
