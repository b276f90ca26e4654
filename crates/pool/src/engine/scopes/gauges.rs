//! *Touches* the scopes that an entry changes. The usage history samples them at its end (S103).

use crate::model::id::QuotaWindow;
use crate::model::job::ScopeNumber;
use crate::model::series::{SeriesNumber, has_history};
use crate::parts::definitions::Definitions;
use crate::parts::usage::Usage;
use crate::parts::windows::Windows;
use crate::schema::header::Header;

pub(in crate::engine) struct Gauges<'a> {
    pub(in crate::engine) usage: &'a mut Usage,
    pub(in crate::engine) header: &'a Header,
    pub(in crate::engine) definitions: &'a Definitions,
    pub(in crate::engine) windows: &'a Windows,
}

impl Gauges<'_> {
    /// Notes a change to a pool or bucket. Returns its series, if it is recorded.
    pub(crate) fn touch(&mut self, scope: ScopeNumber) -> Option<SeriesNumber> {
        if !self.usage.is_recorded(self.header.features()) {
            return None;
        }
        if let Some(known) = self.usage.touched(scope) {
            return known;
        }
        let name = &self.windows.scope(scope)?.name;
        if !has_history(name) {
            return None;
        }
        let is_quota = self.definitions.quota_at(scope).is_some();
        let series = self.usage.touch(scope, name, is_quota, self.header.now());
        self.touch_ancestors(scope);
        series
    }

    /// An ancestor's jobs and rates change with those of its descendants.
    pub(crate) fn touch_ancestors(&mut self, pool: ScopeNumber) {
        for ancestor in self.definitions.ancestors_of(pool) {
            self.touch_rates(*ancestor);
        }
    }

    /// Notes a change to the usage or limit of a pool's or bucket's rates.
    pub(crate) fn touch_rates(&mut self, scope: ScopeNumber) {
        if self.touch(scope).is_some() {
            self.usage.mark_new_rates(scope);
        }
    }

    /// [`Gauges::touch_rates`] for any window. One of a quota's buckets stands for the quota.
    pub(crate) fn touch_window(&mut self, scope: ScopeNumber) {
        let row = self.windows.scope(scope);
        let window = row.and_then(|row| QuotaWindow::parse(&row.name));
        let pool = window.and_then(|window| self.definitions.pool_of_quota(&window.quota));
        self.touch_rates(pool.unwrap_or(scope));
    }

    /// Notes that a quota was stored or deleted.
    pub(crate) fn touch_quota(&mut self, pool: ScopeNumber) {
        // The pool may have been denied a series earlier in this entry.
        self.usage.forget_touch(pool);
        self.touch_rates(pool);
    }
}
