//! Creates pools and buckets on first use, and removes them when unused.

use crate::model::job::ScopeNumber;
use crate::model::scope::Scope;
use crate::state::Pool;
use alloc::boxed::Box;
use alloc::sync::Arc;

impl Pool {
    /// Looks up a scope, creating it if needed.
    pub(crate) fn scope_of(&mut self, name: &str) -> ScopeNumber {
        if let Some(number) = self.index.scope_names.get(name) {
            return *number;
        }
        self.header.last.scope += 1;
        let number = ScopeNumber(self.header.last.scope);
        let scope = Scope {
            name: name.into(),
            ..Scope::default()
        };
        self.scopes.insert(number, Box::new(scope));
        self.index.scope_names.insert(Arc::from(name), number);
        self.index.scopes.insert(number, Box::default());
        number
    }

    pub(crate) fn drop_unused_scope(&mut self, number: ScopeNumber) {
        let Some(scope) = self.scopes.get(&number) else {
            return;
        };
        let needed = scope.members > 0
            || scope.window.is_some()
            || scope.sizes.is_some()
            || self.backoffs.get(&number).is_some()
            || self.has_rate_waiters(number)
            || self.index.quota_scopes.contains(&number);
        if !needed {
            self.index.scope_names.remove(&*scope.name);
            self.index.scopes.remove(&number);
            self.scopes.remove(&number);
        }
    }
}
