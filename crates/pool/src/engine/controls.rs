//! The commands that reset windows, or override the limits of a quota by name (S32, S141).

use alloc::vec::Vec;

use crate::engine::ClusterState;
use crate::engine::quotas::LimitChange;
use crate::model::attribute::Attribute;
use crate::model::id::check_scope_name;
use crate::model::outcome::{Outcome, Refusal};

impl ClusterState {
    /// Discards the window of a pool or bucket, if it has one.
    pub(super) fn reset(&mut self, name: &str) -> Result<Outcome, Refusal> {
        check_scope_name("id", name).map_err(Refusal::Invalid)?;
        self.definitions.check_window_id(name)?;
        self.quota_editor().prepare_reset(name);
        if let Some(scope) = self.windows.number(name) {
            self.scopes().reset(scope);
        }
        Ok(Outcome::Done)
    }

    /// Discards all windows, including those that an override keeps alive (S32, S181).
    pub(super) fn reset_all(&mut self, attributes: &[Attribute]) -> Result<Outcome, Refusal> {
        let keeps_budgets = attributes.contains(&Attribute::KeepBudgets);
        self.quota_editor().prepare_reset_all(keeps_budgets)?;
        let is_kept = |name| keeps_budgets && self.definitions.is_long_rate(name);
        let open = self.windows.iter();
        let open = open.filter(|(_, scope)| scope.window.is_some() && !is_kept(&scope.name));
        for scope in Vec::from_iter(open.map(|(number, _)| number)) {
            self.scopes().reset(scope);
        }
        Ok(Outcome::Done)
    }

    /// Sets or clears overrides. Each limit gets its own audit record.
    pub(super) fn change_limits(&mut self, changes: Vec<LimitChange>, actor: &str, index: u64) {
        for LimitChange { id, limit, new } in changes {
            let old = self.windows.named_limit_override(&id, limit);
            let draft = self
                .auditor()
                .draft_limit_record(&id, old.as_ref(), new.as_ref());
            if old.is_some() || new.is_some() {
                let scope = self.windows.ensure_scope(&id, &mut self.header);
                self.scopes().change_override(scope, Some(limit), new);
                self.scheduler().drop_unused_scope(scope);
            }
            self.access
                .store_audit_record(actor, draft, None, index, &mut self.header);
        }
    }
}
