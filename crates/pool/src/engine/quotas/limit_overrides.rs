//! Validates a request that sets or clears the overrides of single limits of a quota (S141).

use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;

use super::QuotaView;
use crate::engine::scopes::checked_override;
use crate::model::definitions::Override;
use crate::model::limits::{AMOUNT_MAX, within};
use crate::model::named_quota::pool_of;
use crate::model::outcome::Refusal;
use crate::model::quota_controls::{QuotaLimits, QuotaOverride};
use crate::parts::windows::{FullOverride, OverriddenLimit};

/// The new override of one limit, or `None` to clear it.
pub(crate) struct LimitChange {
    /// The ID of the pool or window.
    pub(crate) id: String,
    pub(crate) limit: OverriddenLimit,
    pub(crate) new: Option<FullOverride>,
}

impl<'a> QuotaView<'a> {
    pub(crate) fn limits_to_override(
        self,
        request: &QuotaOverride,
        actor: &str,
    ) -> Result<Vec<LimitChange>, Refusal> {
        let quota = &self.gates.definitions.quota_named(&request.quota)?.1.quota;
        let tenant = request.tenant.as_deref();
        request
            .check(self.gates.definitions.rates_of(quota, tenant))
            .map_err(Refusal::Invalid)?;
        let change = |id: String, limit, amount, count| {
            let old = self.gates.windows.named_limit_override(&id, limit);
            let kept = old.filter(|old| {
                request.note.is_empty() && old.r#override.expires_at == request.expires_at
            });
            let r#override = Override {
                amount,
                expires_at: request.expires_at,
                note: kept.map_or_else(|| request.note.clone(), |old| old.r#override.note),
                ..Override::default()
            };
            let new = Some(checked_override(
                self.gates,
                &id,
                &r#override,
                count,
                actor,
            )?);
            Ok::<_, Refusal>(LimitChange { id, limit, new })
        };
        let mut changes = Vec::new();
        if let Some(max) = request.max {
            within("max", max.into(), 0, AMOUNT_MAX).map_err(Refusal::Invalid)?;
            let state = pool_of(&quota.name);
            changes.push(change(state, OverriddenLimit::Max, Some(max), None)?);
        }
        for rate in &request.rates {
            let id = quota.window_id(rate, tenant);
            changes.push(change(id, OverriddenLimit::Rate, None, Some(rate.count))?);
        }
        let ids = BTreeSet::from_iter(changes.iter().map(|change| change.id.as_str()));
        self.gates.windows.check_override_room(ids)?;
        Ok(changes)
    }

    /// Succeeds even if a limit has no override.
    pub(crate) fn limits_to_clear(self, limits: &QuotaLimits) -> Result<Vec<LimitChange>, Refusal> {
        let quota = &self.gates.definitions.quota_named(&limits.quota)?.1.quota;
        let tenant = limits.tenant.as_deref();
        limits
            .check(self.gates.definitions.rates_of(quota, tenant))
            .map_err(Refusal::Invalid)?;
        let max = (limits.max).then(|| (pool_of(&quota.name), OverriddenLimit::Max));
        let rates = limits.rates.iter();
        let rates = rates.map(|rate| (quota.window_id(rate, tenant), OverriddenLimit::Rate));
        let cleared = |(id, limit)| LimitChange {
            id,
            limit,
            new: None,
        };
        Ok(max.into_iter().chain(rates).map(cleared).collect())
    }
}
