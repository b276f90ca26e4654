//! Spreads the cost of editing a quota with very many waiting tenants over several entries (S147).
//!
//! An edit that changes only numbers wakes the holders of those gates. Before any other, the leader commits
//! steps that make the back of a large backlog *dormant*, and later entries wake it.
//! The edit itself stays one command, and is correct without preparation. It then merely takes longer.

use super::{QuotaEdit, QuotaEditor};
use crate::model::attribute::find_attribute;
use crate::model::command::Command;
use crate::model::job::ScopeNumber;
use crate::model::named_quota::{Quota, QuotaRate};
use crate::model::outcome::{Outcome, Refusal};
use crate::model::rate::RateOverride;
use crate::parts::definitions::Definitions;
use crate::parts::waiters::WaitersView;

/// How long dormant heads wait for the next step or the edit, which a failover may lose. Part of the format.
const DORMANT_S: u64 = 2;

/// The command to commit first, if this one would visit a large backlog. Ask again after each.
pub(crate) fn preparation_for(view: WaitersView<'_>, command: &Command) -> Option<Command> {
    if let Command::By { command, .. } = command {
        return preparation_for(view, command);
    }
    let (command, attributes) = command.split_attributes();
    let gates = view.gates;
    let (pool, quota) = edited_quota(gates.definitions, command)?;
    if !gates.features().bounds_edits() || !view.has_large_backlog(pool) {
        return None;
    }
    let exceeds = |quota: &Quota, rate: &QuotaRate, count: u64| {
        let capacity = count.min(rate.settings().capacity());
        let mut pools = gates.definitions.subtree(pool);
        count > 0 && pools.any(|pool| view.may_exceed(pool, (quota, rate), capacity))
    };
    let has_oversized = |quota: &Quota| {
        quota.rates.iter().any(|rate| {
            let RateOverride { count, .. } = gates
                .windows
                .named_rate_override(&quota.window_id(rate, None));
            exceeds(quota, rate, count.unwrap_or(rate.count))
        })
    };
    let visits_all = match command {
        Command::PutQuota {
            quota: new,
            if_revision,
            ..
        } => {
            let QuotaEdit { old, new, changes } = QuotaEdit::of_command(gates, new, attributes);
            let revision = old?.revision;
            let is_valid = new.check().is_ok() && if_revision.is_none_or(|it| it == revision);
            let changes_heads = changes.gates || has_oversized(quota) || has_oversized(&new);
            is_valid && new != *quota && changes_heads
        }
        Command::ResetQuota(request) => {
            !request.rates_of_all_tenants(quota).is_empty() || has_oversized(quota)
        }
        Command::Reset { .. } => quota.has_tenant_rates() || has_oversized(quota),
        // A pause must not wait.
        Command::OverrideQuota(request) if request.max == Some(0) => false,
        Command::OverrideQuota(request) => {
            let lowers = |named: &QuotaRate| {
                let mut rates = quota.rates.iter().filter(|rate| rate.has_window_of(named));
                rates.any(|rate| exceeds(quota, rate, named.count))
            };
            request.rates.iter().any(lowers) || has_oversized(quota)
        }
        Command::PutOverride { scope, sizes } => {
            let count = find_attribute!(attributes, Count)
                .copied()
                .or(sizes.count.map(u64::from));
            let rate = gates.definitions.quota_rate_of(scope).zip(count);
            sizes.amount != Some(0) && rate.is_some_and(|(rate, count)| exceeds(quota, rate, count))
        }
        _ => has_oversized(quota),
    };
    visits_all.then(|| Command::PrepareEdit {
        quota: quota.name.clone(),
    })
}

/// The quota that a command edits, if the edit concerns all its tenants.
fn edited_quota<'a>(
    definitions: &'a Definitions,
    command: &Command,
) -> Option<(ScopeNumber, &'a Quota)> {
    let name = match command {
        Command::PutQuota { quota, .. } => &quota.name,
        Command::ResetQuota(request) if request.tenant.is_none() => &request.quota,
        Command::OverrideQuota(request) if request.tenant.is_none() => &request.quota,
        Command::ClearQuotaOverride(request) if request.tenant.is_none() => &request.quota,
        Command::Reset { scope }
        | Command::PutOverride { scope, .. }
        | Command::DeleteOverride { scope } => {
            let shared = definitions
                .rate_named(scope)
                .filter(|rate| !rate.is_tenants());
            let quota = definitions.quota_of_pool(scope);
            &quota.or(shared.map(|rate| rate.quota))?.name
        }
        _ => return None,
    };
    let (pool, stored) = definitions.quota_named(name).ok()?;
    Some((pool, &stored.quota))
}

impl QuotaEditor<'_> {
    pub(crate) fn prepare_edit(&mut self, quota: &str) -> Result<Outcome, Refusal> {
        let (pool, _) = self.definitions.quota_named(quota)?;
        for key in self.scheduler().put_to_sleep(pool) {
            if let Some((pool, tenant)) = key.owner.pool().zip(key.tenant) {
                self.scopes().release_tenant(pool, &tenant);
            }
        }
        for pool in self.definitions.subtree(pool) {
            self.waiters
                .wake_at(pool, self.header.now().plus_s(DORMANT_S));
        }
        Ok(Outcome::Done)
    }

    /// Lets the heads that were put to sleep for this command wake, whether or not it succeeded.
    pub(crate) fn end_preparation(&mut self, command: &Command) {
        if self.header.features().bounds_edits()
            && let Some((pool, _)) = edited_quota(self.definitions, command)
        {
            for pool in self.definitions.subtree(pool) {
                self.waiters.wake_at(pool, self.header.now());
            }
        }
    }
}
