//! Starts, extends and clears backoffs and pauses (S66, S183).

use alloc::sync::Arc;

use super::Scopes;
use crate::model::attribute::{Attribute, find_attribute};
use crate::model::id::check_backoff_scope;
use crate::model::job::ScopeNumber;
use crate::model::outcome::{Outcome, Refusal};
use crate::model::pause::Pause;
use crate::model::quota::check_backoff;
use crate::model::time::Instant;
use crate::parts::access::Access;

/// The API key that asks for a backoff, if any, and the longest one that it may cause (S106).
#[derive(Clone, Copy)]
pub(crate) struct BackoffSender<'a> {
    key: Option<&'a Arc<str>>,
    max_s: Option<u64>,
}

impl<'a> BackoffSender<'a> {
    pub(crate) fn new(key: Option<&'a Arc<str>>, access: &Access) -> Self {
        let max_s = access.backoff_max_s_of(key);
        Self { key, max_s }
    }

    /// The longest backoff that its report may cause for a job with these attributes.
    pub(crate) fn max_s_for(self, job: &[Attribute]) -> u64 {
        let of_job = find_attribute!(job, BackoffMax).copied();
        (of_job.into_iter().chain(self.max_s)).fold(u64::MAX, u64::min)
    }

    /// When a backoff of `for_s` that begins now would end.
    pub(crate) fn end_of(self, for_s: u64, now: Instant) -> Instant {
        now.plus_s(self.max_s.map_or(for_s, |max_s| for_s.min(max_s)))
    }
}

impl Scopes<'_> {
    pub(crate) fn back_off(
        &mut self,
        name: &str,
        for_s: u64,
        sender: BackoffSender<'_>,
    ) -> Result<Outcome, Refusal> {
        check_backoff(name, for_s).map_err(Refusal::Invalid)?;
        self.definitions.check_window_id(name)?;
        self.windows.check_backoff_room(name)?;
        self.extend_backoff(name, sender.end_of(for_s, self.now()), sender.key.cloned());
        Ok(Outcome::Done)
    }

    pub(crate) fn extend_backoff(&mut self, name: &str, until: Instant, key: Option<Arc<str>>) {
        let scope = self.windows.ensure_scope(name, self.header);
        self.windows.extend_backoff(scope, until, key);
        self.load_tenant_at(scope);
    }

    pub(crate) fn clear_backoff(&mut self, name: &str) -> Result<Outcome, Refusal> {
        check_backoff_scope(name).map_err(Refusal::Invalid)?;
        if let Some(scope) = self.windows.number(name) {
            self.remove_backoff(scope);
        }
        Ok(Outcome::Done)
    }

    pub(crate) fn remove_backoff(&mut self, scope: ScopeNumber) {
        if self.windows.remove_backoff(scope) {
            self.scheduler().drop_unused_scope(scope);
        }
    }

    pub(crate) fn set_pause(&mut self, name: &str, pause: Pause) {
        let scope = self.windows.ensure_scope(name, self.header);
        self.windows.set_pause(scope, pause);
        self.load_tenant_at(scope);
    }

    pub(crate) fn remove_pause(&mut self, scope: ScopeNumber) {
        if self.windows.remove_pause(scope) {
            self.scheduler().drop_unused_scope(scope);
        }
    }
}
