//! The stored windows of a quota's tenants (S120). Since format 4.

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::model::job::{Attempt, ScopeNumber};
use crate::model::named_quota::{QuotaRate, TENANT_GATE};
use crate::model::time::{Instant, Stamp};
use crate::model::window::packed::PackedWindow;

/// All open windows of one tenant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TenantRow {
    pub(crate) set: u64,
    pub(crate) name: Arc<str>,
    /// The version of the set that the windows are adjusted to.
    pub(crate) version: u64,
    /// When to look for expired windows. A charge never postpones it, which saves an index update.
    pub(crate) check_at: Instant,
    pub(crate) windows: Box<[PackedWindow]>,
}

/// What the tenant rows of one quota share. It exists while it has rows, even without its quota.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TenantSet {
    pub(crate) quota: Box<str>,
    /// The quota was reset, so the rows only await their removal.
    pub(crate) is_discarded: bool,
    /// The rates that windows refer to, by position. An unused position is empty.
    pub(crate) rates: Vec<Option<QuotaRate>>,
    /// Counts the edits.
    pub(crate) version: u64,
    /// The latest edits, as far back as any row may need them.
    pub(crate) edits: Vec<TenantEdit>,
    /// A pass over the rows has brought those up to this name to at least this version.
    pub(crate) pass: Option<(Arc<str>, u64)>,
}

/// A change or reset of per-tenant rates, with everything needed to apply it later.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TenantEdit {
    pub(crate) stamp: Stamp,
    pub(crate) before: Vec<QuotaRate>,
    pub(crate) after: Vec<QuotaRate>,
    /// For each rate in `after`, the end of its period if it has one.
    pub(crate) period_ends: Vec<Option<Instant>>,
    /// Set if the edit adds a rate or changes a style, and so may open windows. Numbers from this one on
    /// are reserved for them, so that a window has the same number before and after it is stored.
    pub(crate) first_window: Option<u64>,
    /// The rates whose windows a reset discards. Such an edit changes nothing else.
    pub(crate) discarded: Vec<QuotaRate>,
    /// The plan whose tenants it concerns, which is empty for those without one. `None` means all.
    pub(crate) plan: Option<Box<str>>,
}

impl TenantSet {
    /// The edits after this version.
    pub(crate) fn edits_since(&self, version: u64) -> &[TenantEdit] {
        let missed = usize::try_from(self.version.saturating_sub(version)).unwrap_or(usize::MAX);
        &self.edits[self.edits.len().saturating_sub(missed)..]
    }

    /// Those of them that concern the tenants of a plan.
    pub(crate) fn edits_of<'a>(
        &'a self,
        plan: &str,
        version: u64,
    ) -> impl Iterator<Item = &'a TenantEdit> {
        self.edits_since(version)
            .iter()
            .filter(move |edit| edit.plan.as_deref().is_none_or(|edited| edited == plan))
    }

    pub(crate) fn rate_of(&self, window: &PackedWindow) -> Option<&QuotaRate> {
        self.rates.get(window.rate())?.as_ref()
    }
}

impl ScopeNumber {
    pub(crate) fn is_tenant_gate(self) -> bool {
        self.0 & TENANT_GATE != 0
    }
}

impl Attempt {
    /// Whether the start was charged to this window of this per-tenant rate.
    pub(crate) fn paid_tenant_window(&self, gate: ScopeNumber, window: u64) -> bool {
        // A start on format 3 names a scope, which the migration removes.
        let is_rate = |scope: ScopeNumber| scope == gate || !scope.is_tenant_gate();
        self.taken
            .as_slice()
            .iter()
            .any(|ticket| ticket.window == window && is_rate(ticket.scope))
    }
}
