//! Creates pools and buckets on first use, finds them, and removes them when unused.
//!
//! The stored format also puts a pool's job counts and the head of its queue in this row. They
//! are set from outside. This part reads only `members`, to tell whether the scope is idle.

use crate::collections::violations::Required;
use crate::model::job::ScopeNumber;
use crate::model::named_quota::QuotaRate;
use crate::model::scope::{Head, Scope};
use crate::parts::windows::Windows;
use crate::schema::header::Header;
use alloc::boxed::Box;
use alloc::string::String;
use alloc::sync::Arc;
use core::ops::Bound;

impl Windows {
    pub(crate) fn scope(&self, number: ScopeNumber) -> Option<&Scope> {
        self.tables.scopes.get(&number).map(|scope| &**scope)
    }

    pub(crate) fn number(&self, name: &str) -> Option<ScopeNumber> {
        self.scope_names.get(name).copied()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (ScopeNumber, &Scope)> {
        self.tables
            .scopes
            .iter()
            .map(|(number, scope)| (*number, &**scope))
    }

    /// The scopes with a greater name, in name order.
    pub(crate) fn names_after(
        &self,
        name: &str,
    ) -> impl Iterator<Item = (&str, ScopeNumber)> + use<'_> {
        let later = self
            .scope_names
            .range::<str, _>((Bound::Excluded(name), Bound::Unbounded));
        later.map(|(name, number)| (&**name, *number))
    }

    /// The scopes whose names continue this prefix, in name order.
    pub(crate) fn names_under(&self, prefix: String) -> impl Iterator<Item = (&str, ScopeNumber)> {
        self.names_after(&prefix)
            .take_while(move |(name, _)| name.starts_with(&prefix))
    }

    /// The tenants after the cursor for which one of a quota's per-tenant rates has a scope.
    pub(crate) fn tenants_with_window<'a>(
        &'a self,
        quota: &str,
        rate: &QuotaRate,
        after: &str,
    ) -> impl Iterator<Item = (&'a str, ScopeNumber)> + use<'a> {
        let (prefix, from) = (
            rate.bucket_id(quota, Some("")),
            rate.bucket_id(quota, Some(after)),
        );
        let names = self.names_after(&from);
        names.map_while(move |(name, scope)| Some((name.strip_prefix(&*prefix)?, scope)))
    }

    /// Looks up a scope, creating it if needed. A tenant's windows first move from its row into
    /// scopes.
    pub(crate) fn ensure_scope(&mut self, name: &str, header: &mut Header) -> ScopeNumber {
        if let Some(number) = self.number(name) {
            return number;
        }
        if self.expand_for(name, header) {
            return self.ensure_scope(name, header);
        }
        header.last.scope += 1;
        let number = ScopeNumber(header.last.scope);
        let scope = Scope {
            name: name.into(),
            ..Scope::default()
        };
        self.tables.scopes.insert(number, Box::new(scope));
        self.scope_names.insert(Arc::from(name), number);
        self.tenants.add_scope(name, number);

        number
    }

    /// Whether a scope exists without a job, window, override, credit, backoff or pause.
    pub(crate) fn is_idle(&self, number: ScopeNumber) -> bool {
        self.scope(number).is_some_and(|scope| {
            scope.members == 0
                && scope.window.is_none()
                && scope.sizes.is_none()
                && self.credit_at(number).is_none()
                && self.tables.backoffs.get(&number).is_none()
                && self.tables.pauses.get(&number).is_none()
        })
    }

    /// Removes a scope. The caller has checked that it is idle, and that no head or quota needs it.
    pub(crate) fn remove_scope(&mut self, number: ScopeNumber) {
        if let Some(scope) = self.tables.scopes.remove(&number).required() {
            self.scope_names.remove(&*scope.name);
            self.tenants.remove_scope(&scope.name, number);
        }
    }

    /// Adjusts the number of a pool's unfinished jobs.
    pub(crate) fn count_members(&mut self, pool: ScopeNumber, by: i32) {
        self.change_scope(pool, |scope| {
            scope.members = scope.members.checked_add_signed(by).required().unwrap_or(0);
        });
    }

    /// Adjusts the number of a pool's slots that are in use.
    pub(crate) fn count_running(&mut self, pool: ScopeNumber, by: i32) {
        self.change_scope(pool, |scope| {
            scope.running = scope.running.checked_add_signed(by).required().unwrap_or(0);
        });
    }

    pub(crate) fn head(&self, pool: ScopeNumber) -> Option<Head> {
        self.scope(pool)?.head
    }

    pub(crate) fn set_head(&mut self, pool: ScopeNumber, head: Option<Head>) {
        self.change_scope(pool, |scope| scope.head = head);
    }

    #[track_caller]
    pub(super) fn change_scope<R>(
        &mut self,
        number: ScopeNumber,
        change: impl FnOnce(&mut Scope) -> R,
    ) -> Option<R> {
        self.tables
            .scopes
            .change(&number, |scope| change(scope))
            .required()
    }
}
