//! Starts, extends, clears and sweeps backoffs (S66).

use alloc::sync::Arc;

use crate::engine::Pool;
use crate::model::id::check_backoff_scope;
use crate::model::job::ScopeNumber;
use crate::model::outcome::{Outcome, Refusal};
use crate::model::quota::check_backoff;
use crate::model::retention::SWEPT_PER_ENTRY_MAX;
use crate::model::time::Instant;

impl Pool {
    /// The id of the API key that set the end of a backoff (S106).
    #[must_use]
    pub fn backoff_key(&self, name: &str) -> Option<&str> {
        let scope = self.windows.number(name)?;
        self.windows.backoff_sender(scope).map(|key| &**key)
    }

    pub(crate) fn back_off(
        &mut self,
        name: &str,
        for_s: u64,
        key: Option<&Arc<str>>,
    ) -> Result<Outcome, Refusal> {
        check_backoff(name, for_s).map_err(Refusal::Invalid)?;
        self.definitions.check_window_id(name)?;
        self.windows.check_backoff_room(name)?;
        self.extend_backoff(name, self.backoff_end(for_s, key), key.cloned());
        Ok(Outcome::Done)
    }

    /// When a backoff that this key requests would end.
    pub(crate) fn backoff_end(&self, for_s: u64, key: Option<&Arc<str>>) -> Instant {
        let max_s = self.access.backoff_max_s_of(key);
        self.now().plus_s(max_s.map_or(for_s, |max| for_s.min(max)))
    }

    pub(crate) fn extend_backoff(&mut self, name: &str, until: Instant, key: Option<Arc<str>>) {
        let scope = self.windows.ensure_scope(name, &mut self.header);
        self.windows.extend_backoff(scope, until, key);
        self.load_window(scope);
    }

    pub(crate) fn clear_backoff(&mut self, name: &str) -> Result<Outcome, Refusal> {
        check_backoff_scope(name).map_err(Refusal::Invalid)?;
        if let Some(scope) = self.windows.number(name) {
            self.remove_backoff(scope);
        }
        Ok(Outcome::Done)
    }

    /// Removes a bounded number of ended backoffs. Their waiters have deadlines of their own.
    pub(crate) fn sweep_backoffs(&mut self) {
        for _ in 0..SWEPT_PER_ENTRY_MAX {
            let Some(scope) = self.windows.ended_backoff(self.now()) else {
                break;
            };
            self.remove_backoff(scope);
        }
    }

    pub(crate) fn remove_backoff(&mut self, scope: ScopeNumber) {
        if self.windows.remove_backoff(scope) {
            self.scheduler().drop_unused_scope(scope);
        }
    }

    /// When the backoff of a pool or bucket ends, if it lasts beyond `at` (S66).
    #[must_use]
    pub fn backoff_until(&self, name: &str, at: Instant) -> Option<Instant> {
        self.windows
            .backoff_of(self.windows.number(name)?, at.max(self.now()))
    }
}
