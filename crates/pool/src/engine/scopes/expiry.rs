//! Removes the backoffs, pauses, windows and overrides whose time has passed (S36).

use super::Scopes;
use crate::model::retention::SWEPT_PER_ENTRY_MAX;
use crate::parts::windows::OverriddenLimit;

impl Scopes<'_> {
    pub(crate) fn expire(&mut self) {
        self.sweep_backoffs();
        while let Some(scope) = self.windows.pause_ends().first_due(self.now()) {
            self.remove_pause(scope);
        }
        self.sweep_windows();
        self.end_overrides();
        self.expire_quota_rows();
        // A window may have stayed open only because of an override that has just ended.
        self.sweep_windows();
    }

    /// Removes a bounded number of ended backoffs. Their waiters have deadlines of their own.
    fn sweep_backoffs(&mut self) {
        for _ in 0..SWEPT_PER_ENTRY_MAX {
            let Some(scope) = self.windows.ended_backoff(self.now()) else {
                break;
            };
            self.remove_backoff(scope);
        }
    }

    /// Removes a bounded number of expired windows and leftover history rows.
    fn sweep_windows(&mut self) {
        for _ in 0..SWEPT_PER_ENTRY_MAX {
            let Some(scope) = self.windows.close_expired(self.now()) else {
                break;
            };
            self.scheduler().drop_unused_scope(scope);
        }
        self.windows.sweep_closed();
    }

    fn end_overrides(&mut self) {
        while let Some(scope) = self.windows.override_ends().first_due(self.now()) {
            let has_ended = |limit| {
                let ends_at = self.windows.override_end(scope, limit);
                ends_at.is_some_and(|at| at <= self.now())
            };
            let limit = match [OverriddenLimit::Max, OverriddenLimit::Rate].map(has_ended) {
                [true, false] => Some(OverriddenLimit::Max),
                [false, true] => Some(OverriddenLimit::Rate),
                _ => None,
            };
            self.change_override(scope, limit, None);
            self.scheduler().drop_unused_scope(scope);
        }
    }

    /// Removes the credits whose period has ended, and the expired windows in tenants' rows.
    fn expire_quota_rows(&mut self) {
        while let Some(scope) = self.windows.ended_credit(self.now()) {
            self.set_credit(scope, None);
        }
        self.windows.sweep_tenants(self.now());
    }
}
